"""A producer and a consumer of each client, as processes. A client's program takes `BROKERS TOPIC ROLE`:

  produce PARTITIONS RATE FIRST SETTING...   sends RATE numbers a second from FIRST on, each as 100 digits to the partition NUMBER % PARTITIONS
  consume SETTING...                         reads in the group `group.id`, by default TOPIC. Its handler waits while the file $BUSY_FILE exists.

It prints `EVENT NUMBER TIME_NS` when a record is `sent`, `acknowledged`, `failed` or `consumed`. Any other line is its log.
"""

import math
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, TopicPartition

from tests.chaos.cluster import Broken, Cluster, spawn, until
from tests.harness.nodes import ROOT

from .counting import PARTITION_COUNT, Event, History

SOURCES = ROOT / "tests/clients"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg/clients"
JARS, CLASSES, GO_PROGRAM = CACHE / "java-4.4.0/*", CACHE / "java-steady", CACHE / "franz-go-steady"
MANUAL = ROOT / "docs/develop/failover.md"
RECORDS_PER_SECOND = 60
EVENT = re.compile(rb"(sent|acknowledged|failed|consumed) (\d+) (\d+)\n")


class Client(NamedTuple):
    name: str
    topic: str
    program: list[str | Path]
    is_idempotent: bool
    # For a silent broker. franz-go has no bound, because it can pick that broker again for metadata.
    default_timeout_s: float
    producer_settings: tuple[str, ...] = ()

    def short_timeouts(self) -> list[str]:
        """The settings that the manual recommends for this library."""
        library = self.name.partition(",")[0]
        return re.findall("`(.*?)`", re.search(rf"(?m)^\| {library} \|.*", MANUAL.read_text())[0])


# The optimizing compiler would take the cores from the brokers.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmn16m", "-cp", f"{CLASSES}:{JARS}", "Steady"]
LIBRDKAFKA = [sys.executable, SOURCES / "confluent-kafka/steady.py"]
CLIENTS = [
    Client("Java", "java", JAVA, is_idempotent=True, default_timeout_s=30),
    Client("librdkafka", "librdkafka", LIBRDKAFKA, is_idempotent=False, default_timeout_s=60),
    Client("franz-go", "franz-go", [GO_PROGRAM], is_idempotent=True, default_timeout_s=math.inf),
    Client("librdkafka, acks=1", "acks-1", LIBRDKAFKA, is_idempotent=False, default_timeout_s=60, producer_settings=("acks=1",)),
]


def build() -> None:
    """Call it outside the sandbox, because it may download."""
    if code := subprocess.run([SOURCES / "java/setup"]).returncode:
        sys.exit(code)
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-Xlint:all,-path", "-Werror", "-proc:none", "-cp", JARS, "-d", CLASSES,
                    SOURCES / "java/Steady.java"], check=True)
    subprocess.run(["go", "build", "-buildvcs=false", "-o", GO_PROGRAM, "./steady"], cwd=SOURCES / "franz-go", check=True)


class Application:
    def __init__(self, client: Client, cluster: Cluster) -> None:
        self.client, self.cluster, self.history = client, cluster, History()
        self.sent_count = 0
        self.unanswered: set[int] = set()
        # For each partition, the highest number.
        self.newest = {kind: [-1] * PARTITION_COUNT for kind in ("acknowledged", "consumed")}
        self.consumer = self.start("consume")
        self.producer = self.start_producer([])

    def replace_producer(self, settings: list[str]) -> None:
        """Call it between rows, because the records in flight get no outcome."""
        self.update()
        self.producer.kill()
        self.note(self.producer.read_events())
        self.unanswered.clear()
        self.producer = self.start_producer(settings)

    def restart_consumer(self) -> None:
        """With SIGKILL, so the consumer neither commits nor leaves its group."""
        self.update()
        self.consumer.kill()
        self.note(self.consumer.read_events())
        self.consumer = self.start("consume")

    def start_producer(self, settings: list[str]) -> "Program":
        return self.start("produce", *map(str, (PARTITION_COUNT, RECORDS_PER_SECOND, self.sent_count)), *self.client.producer_settings, *settings)

    def start(self, role: str, *arguments: str) -> "Program":
        command = [*self.client.program, self.cluster.brokers, self.client.topic, role, *arguments]
        return Program(command, self.cluster.directory / f"{self.client.topic}-{role}-{self.sent_count}.log")

    def next_number(self) -> int:
        self.update()
        return self.sent_count

    def has_passed(self, number: int) -> bool:
        """Whether all earlier sends have an outcome, and each partition has acknowledged and delivered this record or a later one."""
        self.update()
        return min([*self.unanswered, *self.newest["acknowledged"], *self.newest["consumed"]]) >= number

    def update(self) -> None:
        self.note(self.producer.new_events() + self.consumer.new_events())

    def note(self, events: list[tuple[str, Event]]) -> None:
        for kind, event in events:
            getattr(self.history, kind).append(event)
            if kind == "sent":
                self.sent_count = event.number + 1
                self.unanswered.add(event.number)
                continue

            if kind != "consumed":
                self.unanswered.remove(event.number)
            if newest := self.newest.get(kind):
                index = event.number % PARTITION_COUNT
                newest[index] = max(newest[index], event.number)

    def read_log(self, start_offsets: list[int]) -> list[int]:
        """The numbers that a new consumer finds from there to the end."""
        reader = Consumer({"bootstrap.servers": self.cluster.brokers, "group.id": "reader", "enable.auto.commit": False,
                           "enable.partition.eof": True, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 0, "log_level": 0})
        reader.assign([TopicPartition(self.client.topic, index, offset) for index, offset in enumerate(start_offsets)])
        numbers, ended = [], set()

        def has_read_all() -> bool:
            for record in reader.consume(10_000, 0.02):
                if not record.error():
                    numbers.append(int(record.value()))
                elif record.error().code() == KafkaError._PARTITION_EOF:
                    ended.add(record.partition())
            return len(ended) == PARTITION_COUNT

        try:
            until(has_read_all, f"topic {self.client.topic} cannot be read to its end", interval_s=0)
        finally:
            reader.close()
        return numbers

    def close(self) -> None:
        self.producer.kill()
        self.consumer.kill()


class Program:
    """It prints to a file, so it never waits for this script."""

    def __init__(self, command: list[str | Path], log: Path, **options: object) -> None:
        self.process, self.log, self.read_position = spawn(command, log, **options), log, 0

    def new_events(self) -> list[tuple[str, Event]]:
        if self.process.poll() is not None:
            raise Broken(f"{self.log.stem} ended with {self.process.returncode}:\n{self.log.read_text()[-2000:]}")
        return self.read_events()

    def read_events(self) -> list[tuple[str, Event]]:
        with self.log.open("rb") as file:
            file.seek(self.read_position)
            output = file.read()
        self.read_position += output.rfind(b"\n") + 1
        return [(kind.decode(), Event(int(number), int(time_ns) / 1e9)) for kind, number, time_ns in EVENT.findall(output)]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
