"""Three nodes on loopback, one topic with a slow producer, and groups of each client and size that read it."""

import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.chaos.cluster import DEADLINE_S, Broken, Cluster, Node
from tests.chaos.parts.disruptions.applications import LIBRDKAFKA, Program
from tests.chaos.parts.disruptions.counting import PARTITION_COUNT

from .members import RECORDS_PER_SECOND, TOPIC, Client, Group, Member
from .proxy import Close, Proxy

# The disconnect grace of a new cluster.
GRACE_S = 12
# The longer of the two protocols' defaults.
HEARTBEAT_INTERVAL_S = 5
# All processes share one machine, so a pause must not start an election.
PROPERTIES = {"coordinator.election.timeout.ms": "3000", "coordinator.heartbeat.interval.ms": "500"}


class Event(NamedTuple):
    """Of a group's timeline."""

    # Since the scenario began.
    time_s: float
    kind: str
    host: str
    summary: str


class ProxiedNodes(Cluster):
    """A client that comes from one of `hosts` is told to reach every node at that host."""

    def __init__(self, directory: Path, hosts: list[str]) -> None:
        super().__init__(directory, properties=PROPERTIES)
        self.hosts = hosts

    def config(self, node: Node) -> str:
        rules = [f"PLAINTEXT@{host}/32://{host}:{node.kafka}" for host in self.hosts]
        return super().config(node).replace("[broker]\n", f"[broker]\nadvertised = {json.dumps(rules)}\n")


class Trial:
    def __init__(self, directory: Path, clients: list[Client], sizes: list[int]) -> None:
        self.clients, self.sizes = clients, sizes
        self.cluster = ProxiedNodes(directory, [f"127.77.0.{number + 1}" for number in range(len(clients) * sum(sizes))])
        self.groups: list[Group] = []
        self.producer: Program | None = None
        self.began = time.monotonic()

    def start(self) -> None:
        self.cluster.found()
        self.cluster.create_topic(TOPIC, PARTITION_COUNT)
        command = [*LIBRDKAFKA, self.cluster.brokers, TOPIC, "produce", str(PARTITION_COUNT), str(RECORDS_PER_SECOND), "0"]
        self.producer = Program(command, self.cluster.directory / "producer.log")

    def prepare(self, is_static: bool) -> None:
        """Afterwards, all members are of this kind, read, and have sent a heartbeat since their last rebalance."""
        if not self.groups or self.groups[0].is_static != is_static:
            self.replace_groups(is_static)
        self.settle()
        self.wait(HEARTBEAT_INTERVAL_S + 1)
        self.settle()
        self.began = time.monotonic()

    def replace_groups(self, is_static: bool) -> None:
        self.close_groups()
        ports = [node.kafka for node in self.cluster.nodes.values()]
        proxies = (Proxy(host, ports) for host in self.cluster.hosts)
        self.groups = [Group(client, [next(proxies) for _ in range(size)], is_static, self.cluster.directory)
                       for client in self.clients for size in self.sizes if client.has_instance_id or not is_static]
        for member in self.members():
            member.proxy.start()
            # Dozens of starting members would otherwise take the cores from the nodes and the proxies.
            member.start(niceness=10)

    def members(self) -> list[Member]:
        return [member for group in self.groups for member in group.members]

    def settle(self) -> None:
        if not self.wait(DEADLINE_S, lambda: all(group.is_settled() for group in self.groups)):
            raise Broken(f"not every member reads in {', '.join(group.name for group in self.groups if not group.is_settled())}")

    def wait(self, timeout_s: float, is_over: Callable[[], bool] = lambda: False) -> bool:
        """Follows the members' output meanwhile. Returns whether `is_over` ended the wait."""
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            self.cluster.check()
            self.producer.new_events()
            for member in self.members():
                member.update()
            if is_over():
                return True
            time.sleep(0.2)
        return False

    def times_to_read(self, groups: list[Group]) -> dict[str, float]:
        """Waits until each group has read all partitions at once. Returns when, in seconds since the scenario began."""
        times: dict[str, float] = {}

        def have_all_read() -> bool:
            for group in groups:
                if group.reads_all_partitions():
                    times.setdefault(group.name, time.monotonic() - self.began)
            return len(times) == len(groups)

        if not self.wait(DEADLINE_S, have_all_read):
            raise Broken(f"not every partition is read in {', '.join(group.name for group in groups if group.name not in times)}")
        return times

    def timeline(self, group: Group) -> list[Event]:
        """The events of members since the scenario began, oldest first."""
        output = self.cluster.ask("group", "explain", group.name, "--format", "json")
        elapsed_s = time.monotonic() - self.began
        timeline = json.loads(output)["timeline"]
        if not timeline:
            raise Broken(f"the timeline of {group.name} is empty")
        events = [Event(elapsed_s - one["age_ms"] / 1000, one["kind"], one["member"]["client_host"].lstrip("/"), one["summary"])
                  for one in reversed(timeline) if one["member"]]
        return [event for event in events if event.time_s >= 0]

    def close_groups(self) -> None:
        for member in self.members():
            member.kill()
            member.proxy.stop(Close.RST)

    def close(self) -> None:
        self.close_groups()
        if self.producer:
            self.producer.kill()
        self.cluster.close()
