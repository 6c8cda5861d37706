"""Groups of stock consumers on their defaults. Each member is a process, and reaches the nodes through a proxy of its own."""

import itertools
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from tests.chaos.parts.disruptions import applications
from tests.chaos.parts.disruptions.applications import CACHE, GO_PROGRAM, JAVA, LIBRDKAFKA, SOURCES, Program
from tests.chaos.parts.disruptions.counting import PARTITION_COUNT

from .proxy import Proxy

TOPIC = "numbers"
RECORDS_PER_SECOND = 1
# A partition that is being read delivers a record within this time.
READING_S = PARTITION_COUNT / RECORDS_PER_SECOND + 1.5
RESTART_DELAY_S = 1


class Client(NamedTuple):
    library: str
    protocol: str
    program: list[str | Path]
    # A closed connection shortens the sessions of this library.
    has_grace: bool = True
    session_timeout_s: int = 45
    has_instance_id: bool = True

    @property
    def name(self) -> str:
        return f"{self.library}-{self.protocol}"


CLIENTS = [
    *(Client(library, protocol, program)
      for library, program in {"java": JAVA, "librdkafka": LIBRDKAFKA, "franz-go": [GO_PROGRAM]}.items() for protocol in ("classic", "consumer")),
    Client("sarama", "classic", [CACHE / "sarama-steady"], session_timeout_s=10),
    Client("kafka-go", "classic", [CACHE / "kafka-go-steady"], has_grace=False, session_timeout_s=30, has_instance_id=False),
    Client("kafkajs", "classic", ["env", f"NODE_PATH={CACHE}/kafkajs/node_modules", "node", SOURCES / "kafkajs/steady.js"],
           has_grace=False, session_timeout_s=30, has_instance_id=False),
]


def build() -> None:
    applications.build()
    if code := subprocess.run([SOURCES / "kafkajs/setup"]).returncode:
        sys.exit(code)
    for library in ("sarama", "kafka-go"):
        subprocess.run(["go", "build", "-buildvcs=false", "-o", CACHE / f"{library}-steady", "./steady"], cwd=SOURCES / library, check=True)


class Group:
    def __init__(self, client: Client, proxies: list[Proxy], is_static: bool, directory: Path) -> None:
        self.client, self.is_static = client, is_static
        self.name = f"{client.name}-{len(proxies)}{'-static' if is_static else ''}"
        self.members = [Member(self, proxy, directory / f"{self.name}.{index}") for index, proxy in enumerate(proxies)]
        # The faults that hit one member hit this one.
        self.first = self.members[0]

    def reads_all_partitions(self) -> bool:
        return len(set().union(*(member.partitions() for member in self.members))) == PARTITION_COUNT

    def is_settled(self) -> bool:
        shares = [member.partitions() for member in self.members]
        return all(shares) and sum(map(len, shares)) == PARTITION_COUNT and self.reads_all_partitions()


class Member:
    """`stem` begins the names of its files."""

    def __init__(self, group: Group, proxy: Proxy, stem: Path) -> None:
        self.proxy, self.busy_file = proxy, Path(f"{stem}.busy")
        self.logs = (Path(f"{stem}.{number}.log") for number in itertools.count())
        brokers = ",".join(f"{proxy.host}:{port}" for port in proxy.ports)
        settings = [f"group.id={group.name}", f"group.protocol={group.client.protocol}", *([f"group.instance.id={stem.name}"] if group.is_static else [])]
        self.command = [*group.client.program, brokers, TOPIC, "consume", *settings]
        self.program: Program | None = None
        # For each partition, when this script last saw the running process deliver a record.
        self.read_at: dict[int, float] = {}
        # Without a supervisor, a process that ends by itself breaks the run.
        self.is_supervised = False
        self.restart_at: float | None = None

    def start(self, niceness: int = 0) -> None:
        command = ["nice", "-n", str(niceness), *self.command]
        self.program, self.restart_at = Program(command, next(self.logs), env=os.environ | {"BUSY_FILE": str(self.busy_file)}), None

    def kill(self) -> None:
        if self.program:
            self.program.kill()
        self.program, self.read_at, self.restart_at = None, {}, None

    def update(self) -> None:
        now = time.monotonic()
        if self.is_supervised and self.program and self.program.process.poll() is not None:
            self.kill()
            self.restart_at = now + RESTART_DELAY_S
        elif self.restart_at and now >= self.restart_at:
            self.start()
        elif self.program:
            events = self.program.read_events() if self.is_supervised else self.program.new_events()
            self.read_at |= {event.number % PARTITION_COUNT: now for _, event in events}

    def partitions(self) -> set[int]:
        """Those that it is reading."""
        return {partition for partition, at in self.read_at.items() if at > time.monotonic() - READING_S}
