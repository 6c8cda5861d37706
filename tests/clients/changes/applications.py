"""Producers and groups as processes, with what they have reported. driver.rs describes the commands and the reports."""

import contextlib
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.harness.nodes import TARGET

OURS = Path(os.environ.get("CHAOS_BIN_DIR") or TARGET / "debug", "thalweg-changes-driver")
LIBRDKAFKA = [sys.executable, Path(__file__).with_name("librdkafka_driver.py")]
PRODUCERS = {"send": [OURS, "produce"], "librdkafka": [*LIBRDKAFKA, "produce"]}
CONSUMERS = {"poll": [OURS, "poll"], "dropped-poll": [OURS, "dropped-poll"], "dropped-recv": [OURS, "dropped-recv"], "librdkafka": [*LIBRDKAFKA, "poll"]}
ACKS = ("0", "1", "all")
MEMBERSHIPS = ("manual", "eager", "cooperative", "static", "kip-848")
BUDGET_BYTES = 2 << 20
# For connections, and for what the allocator keeps.
OVERHEAD_BYTES = 8 << 20


class Record(NamedTuple):
    # TOPIC:PARTITION
    tp: str
    offset: int
    key: str


class Driver:
    def __init__(self, command: list, log: Path) -> None:
        # A suspended driver would not see the end of its input.
        command = ["setpriv", "--pdeathsig", "KILL", *command]
        with log.open("w") as output, open(f"{log}.stderr", "w") as errors:
            self.process = subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=output, stderr=errors, bufsize=0)
        self.log, self.log_position = log, 0
        self.owned: list[str] = []
        self.pending_command_count = self.taken_count = 0
        self.first_memory_bytes = 0
        self.is_killed = False

    def tell(self, *words: object) -> None:
        self.pending_command_count += 1
        # `Application.reports` notices a process that has ended.
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(f"{' '.join(map(str, words))}\n".encode())

    def new_lines(self) -> list[str]:
        with self.log.open("rb") as file:
            file.seek(self.log_position)
            lines = [line for line in file if line.endswith(b"\n")]
        self.log_position += sum(map(len, lines))
        return [line.decode() for line in lines]

    def memory_growth_bytes(self) -> int:
        """Since the first call."""
        found = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())
        memory_bytes = int(found[1]) << 10 if found else 0
        self.first_memory_bytes = self.first_memory_bytes or memory_bytes
        return memory_bytes - self.first_memory_bytes

    def kill(self) -> None:
        self.is_killed = True
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()


class Application:
    """One cell of the table. It is stopped at its first fault, and the others go on."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.drivers: dict[str, Driver] = {}
        self.fault: str | None = None
        self.may_differ = False

    def require(self, holds: object, otherwise: str) -> None:
        if not holds and not self.fault:
            self.fault = otherwise
            self.kill()

    def reports(self) -> Iterator[tuple[Driver, list[str]]]:
        for name, driver in list(self.drivers.items()):
            code = driver.process.poll()
            yield from ((driver, line.split()) for line in driver.new_lines())
            if code is not None:
                self.require(code == 0 or driver.is_killed, f"ended with {code}: {Path(f'{driver.log}.stderr').read_text()[-300:].strip()}")
                self.drivers.pop(name).kill()

    def kill(self) -> None:
        for driver in self.drivers.values():
            driver.kill()


class Writer(Application):
    def __init__(self, client: str, acks: str, brokers: str, directory: Path) -> None:
        super().__init__(f"{client}.acks-{acks}")
        self.acks = acks
        self.command, self.log = [*PRODUCERS[client], brokers, directory.name, acks], directory / self.name
        self.sent_count = self.answered_count = 0
        self.last_keys: list[str] = []
        self.acknowledged: set[Record] = set()

    def start(self) -> None:
        self.drivers["producer"] = Driver(self.command, self.log)

    def send(self, count: int) -> None:
        self.last_keys = [f"{self.name}.{self.sent_count + number}" for number in range(count)]
        self.sent_count += count
        self.drivers["producer"].tell(*self.last_keys)

    def observe(self) -> None:
        for _, words in self.reports():
            self.answered_count += 1
            match words:
                case ["acknowledged", tp, offset, key] if self.acks != "0":
                    self.acknowledged.add(Record(tp, int(offset), key))
                case ["failed", *_]:
                    self.require(self.acks == "0", " ".join(words))


class Group(Application):
    def __init__(self, client: str, membership: str, brokers: str, directory: Path, max_poll_ms: int) -> None:
        super().__init__(f"{client}.{membership}")
        self.id, self.is_manual = f"{directory.name}.{self.name}", membership == "manual"
        self.command = [*CONSUMERS[client], brokers, self.id, membership]
        self.directory, self.max_poll_ms = directory, max_poll_ms
        # librdkafka can store an older commit after a newer one.
        self.orders_commits = client != "librdkafka"
        # librdkafka checks its queue only before a fetch, and states no bound for the process's memory.
        self.bounds_memory = client != "librdkafka"
        self.start_count = self.repeat_count = 0
        self.taken: set[Record] = set()
        self.committed: dict[str, int] = {}

    def start(self, member: str, topics: list[str], manual_partitions: list[str]) -> None:
        if self.is_manual and not manual_partitions:
            return
        self.start_count += 1
        log = self.directory / f"{self.name}.{self.start_count}{member}"
        self.drivers[member] = Driver([*self.command, member, self.max_poll_ms, BUDGET_BYTES], log)
        self.drivers[member].tell(*(["assign", *manual_partitions] if self.is_manual else ["subscribe", *topics]))

    def observe(self) -> None:
        for driver, words in self.reports():
            match words:
                case ["record", tp, offset, key]:
                    record = Record(tp, int(offset), key)
                    driver.taken_count += 1
                    self.repeat_count += record in self.taken
                    self.taken.add(record)
                case ["owns", *partitions]:
                    driver.owned = partitions
                case ["obeyed"]:
                    driver.pending_command_count -= 1

        for driver in self.drivers.values():
            if self.bounds_memory and driver.owned and not self.fault:
                growth = driver.memory_growth_bytes()
                self.require(growth <= BUDGET_BYTES + OVERHEAD_BYTES, f"memory grew by {growth >> 20} MiB")

    def shares(self, partitions: list[str]) -> bool:
        """Whether each partition has one owner, and each member a partition."""
        owners = Counter(tp for driver in self.drivers.values() for tp in driver.owned)
        return all(owners[tp] == 1 for tp in partitions) and all(self.is_manual or driver.owned for driver in self.drivers.values())
