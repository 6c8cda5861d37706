"""Workers on stock clients. A client's program takes `BROKERS TOPIC GROUP MODE COUNT WORK_MS`, and runs COUNT workers as threads.

  implicit   a share consumer on its defaults, whose next poll accepts the records
  explicit   a share consumer that acknowledges each record, and commits after each poll. It rejects a value that starts with `r`.
             Other values start with the number of attempts that it releases.
  consumer   a member of a consumer group

A worker sleeps WORK_MS for each record. It prints `TIME_US WORKER EVENT PARTITION OFFSET KEY VALUE`, with `-` for no key. The event is
`got` when the poll returns, and `accept`, `release` or `reject` before the client learns that outcome. A commit ends with
`TIME_US WORKER committed`.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.chaos import sandbox
from tests.chaos.cluster import Broken
from tests.harness.nodes import spawn

from .history import Event, Place

SOURCES = sandbox.HERE.parent / "clients"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg/clients"
JAVA_VERSION = "4.4.0"
PROGRAMS = {
    "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/java-{JAVA_VERSION}/*", SOURCES / "java/Worker.java"],
    "librdkafka": [sys.executable, SOURCES / "confluent-kafka/worker.py"],
    "franz-go": [CACHE / "franz-go-worker"],
}


def install(clients):
    """Exits if a client cannot be had. Call it outside the sandbox, which has no network."""
    if "java" in clients and (code := subprocess.run([SOURCES / "java/setup"]).returncode):
        sys.exit(code)
    if "franz-go" in clients:
        if not shutil.which("go"):
            print("not run: no Go")
            sys.exit(sandbox.NOT_RUN)
        subprocess.run(["go", "build", "-o", *PROGRAMS["franz-go"], "./worker"], cwd=SOURCES / "franz-go", check=True)


class Workers:
    """One process of workers, and its successors. `events` has what they printed until the last `read`."""

    def __init__(self, directory, client, brokers, topic, group, *, mode, count, work_ms):
        self.client, self.count, self.stem = client, count, directory / f"{group}-{client}"
        self.command = [*PROGRAMS[client], brokers, topic, group, mode, str(count), str(work_ms)]
        self.events, self.start_count = [], 0
        self.start()

    def start(self):
        self.start_count += 1
        self.output, self.position = Path(f"{self.stem}-{self.start_count}"), 0
        self.output.touch()
        self.active = set()
        self.process = spawn(["sh", "-c", 'exec "$@" >>"$0"', self.output, *self.command], f"{self.stem}.log")

    def read(self):
        """Returns the new events."""
        if self.process.poll() is not None:
            raise Broken(f"a client has ended with {self.process.returncode}; see {self.stem}.log")
        return self.read_output()

    def read_output(self):
        with self.output.open("rb") as file:
            file.seek(self.position)
            text = file.read()
        text = text[:text.rfind(b"\n") + 1]
        self.position += len(text)

        events = []
        for at_us, number, kind, *record in map(str.split, text.decode().splitlines()):
            place = Place(int(record[0]), int(record[1])) if record else None
            events.append(Event(int(at_us), f"{self.output.name}.{number}", kind, place, *record[2:]))
        self.events += events
        self.active.update(event.worker for event in events)
        return events

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.read_output()
