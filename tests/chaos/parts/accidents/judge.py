"""A judge outside the cluster: it writes and reads as a new client would, and holds health and readiness to what it finds."""

import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.chaos import protocol
from tests.chaos.checks import Checks
from tests.chaos.cluster import Broken
from tests.chaos.operated import name
from tests.chaos.protocol import Partition, Placement, ProducerId, Record

TOPIC = "probe"
PARTITIONS = [(TOPIC, index) for index in range(6)]
NO_PRODUCER = ProducerId(-1, -1, None)
REPLICA_COUNT, MIN_ISR_COUNT = 3, 2
TIMEOUT_S, LOOK_INTERVAL_S = 3, 2.5
# A look may take as long as the whole hold, and two may miss an ISR that flaps.
HOLD_LOOK_COUNT_MIN = 3
# Enough to try each replica once.
LEADER_CHANGE_COUNT_MAX = 3
GREEN_IN_OUTAGE = "green during an outage"


@dataclass
class Fault:
    """What the judge knows of a fault. The defaults describe a well cluster."""

    title: str
    # The other nodes must be ready.
    hit: set[int] = field(default_factory=set)
    # Nodes whose Kafka port no client reaches.
    hidden: set[int] = field(default_factory=set)
    # Nodes that can store no record.
    stuck: set[int] = field(default_factory=set)
    # Each follower with a leader from which it cannot fetch.
    cut_fetches: set[tuple[int, int]] = field(default_factory=set)
    # Whether the cluster has the means to serve every partition.
    is_survivable: bool = True


class Service(NamedTuple):
    """`placement` is the view of the node that served, else that of a node that claims to lead."""

    placement: Placement | None
    failure: str | None


class Look(NamedTuple):
    services: dict[Partition, Service]
    # The metadata of each node that responds.
    views: dict[int, dict[Partition, Placement]]
    readiness: dict[int, str]
    complaints: list[str]
    is_red: bool


class Judge:
    """Has a topic of its own, because the load accounts for every offset and a probe's outcome may be unknown."""

    def __init__(self, checks: Checks) -> None:
        self.checks, self.cluster = checks, checks.cluster
        self.acknowledged: list[tuple[Partition, int, bytes]] = []

    def open(self) -> None:
        self.cluster.operate(f"topic create {TOPIC} --if-not-exists -p {len(PARTITIONS)} -r {REPLICA_COUNT}")
        self.watch(Fault("before the fault"), 0)

    def close(self) -> None:
        self.watch(Fault("after the fault"), 0)
        for tp, offset, value in self.acknowledged:
            if value not in self.cluster.ask_leader(protocol.fetch, tp, offset):
                raise Broken(f"lost data: {name(tp)}@{offset} is not the record that was acknowledged there")
        self.cluster.operate(f"topic delete {TOPIC} --if-exists")

    def watch(self, fault: Fault, hold_s: float) -> None:
        """Returns once nothing was wrong, and no leader or ISR changed, for `hold_s`. That must begin within the patience."""
        cluster, course = self.cluster, Course(self.cluster.patience_s / 4)
        cluster.note(f"judge: {fault.title}")
        began, noted = time.monotonic(), None
        while True:
            cluster.check()
            at_s = time.monotonic() - began
            found = course.add(at_s, self.look(fault), fault)
            if found.keys() != noted:
                cluster.note(f"judge, after {at_s:.0f} s: {told(found) or 'nothing is wrong'}")
                noted = found.keys()
            is_over = at_s > cluster.patience_s if found else course.has_held(hold_s)
            if is_over and (verdict := found | course.offences):
                raise Broken(f"{fault.title}, after {at_s:.0f} s: {told(verdict)}")
            if is_over:
                return
            time.sleep(max(0, began + at_s + LOOK_INTERVAL_S - time.monotonic()))

    def look(self, fault: Fault) -> Look:
        nodes = sorted(self.cluster.nodes.keys() - fault.hidden)
        with ThreadPoolExecutor(1 + len(nodes) + len(PARTITIONS)) as pool:
            complaints, readiness = pool.submit(self.checks.health), pool.map(self.cluster.readiness, nodes)
            views = {node: view for node, view in zip(nodes, pool.map(self.view, nodes), strict=True) if view}
            services = pool.map(lambda tp: self.service(tp, views), PARTITIONS)
        return Look(dict(zip(PARTITIONS, services, strict=True)), views, dict(zip(nodes, readiness, strict=True)),
                    complaints.result(), self.checks.was_red)

    def view(self, node: int) -> dict[Partition, Placement]:
        with suppress(OSError):
            return self.cluster.placements(self.cluster.kafka(node))
        return {}

    def service(self, tp: Partition, views: dict[int, dict[Partition, Placement]]) -> Service:
        service = Service(None, "no node within reach leads")
        for node, view in views.items():
            if tp in view and view[tp].leader == node:
                try:
                    self.write_and_read(tp, node)
                    return Service(view[tp], None)
                except OSError as error:
                    service = Service(view[tp], f"node {node}: {error}")
        return service

    def write_and_read(self, tp: Partition, node: int) -> None:
        address, now_ns = self.cluster.kafka(node), time.time_ns()
        record = Record(b"probe", b"%d" % now_ns, now_ns // 1_000_000)
        offset = protocol.produce(address, tp, NO_PRODUCER, -1, record, TIMEOUT_S)
        self.acknowledged.append((tp, offset, record.value))
        if record.value not in protocol.fetch(address, tp, offset, TIMEOUT_S):
            raise OSError(f"a fetch does not return offset {offset}")


class Course:
    """What only a series of looks shows."""

    def __init__(self, health_delay_s: float) -> None:
        self.health_delay_s = health_delay_s
        # Findings that fail the run although they may end.
        self.offences: dict[str, str] = {}
        # The times of the looks since the last finding.
        self.right_at_s: list[float] = []
        self.since_s: dict[str, float] = {}
        self.placements: dict[Partition, Placement] = {}
        self.leader_changes: Counter[Partition] = Counter()

    def add(self, at_s: float, look: Look, fault: Fault) -> dict[str, str]:
        """Returns an example of each kind of finding."""
        found = dict([*service_findings(look, fault), *health_findings(look, fault), *readiness_findings(look, fault)])
        for tp, (now, _) in look.services.items():
            if now and (before := self.placements.setdefault(tp, now)) != now:
                found["not steady"] = f"{name(tp)} went from {before} to {now}"
                self.placements[tp] = now
                self.leader_changes[tp] += before.leader != now.leader
                if self.leader_changes[tp] > LEADER_CHANGE_COUNT_MAX:
                    self.offences["flapping"] = f"{name(tp)} changed its leader {self.leader_changes[tp]} times"
        self.since_s = {kind: self.since_s.get(kind, at_s) for kind in found}
        if (green_s := at_s - self.since_s.get(GREEN_IN_OUTAGE, at_s)) > self.health_delay_s:
            self.offences[GREEN_IN_OUTAGE] = f"for {green_s:.0f} s"
        self.right_at_s = [] if found else [*self.right_at_s, at_s]
        return found

    def has_held(self, hold_s: float) -> bool:
        return not hold_s or (len(self.right_at_s) >= HOLD_LOOK_COUNT_MIN and self.right_at_s[-1] - self.right_at_s[0] >= hold_s)


def service_findings(look: Look, fault: Fault) -> Iterator[tuple[str, str]]:
    failures = [f"{name(tp)}: {failure}" for tp, (_, failure) in look.services.items() if failure]
    if failures and fault.is_survivable:
        yield "outage", f"{len(failures)} of {len(look.services)} partitions, such as {failures[0]}"
    for tp, (placed, _) in look.services.items():
        if placed and any(node in fault.stuck or (node, placed.leader) in fault.cut_fetches for node in placed.isr):
            yield "in sync without fetching", f"{name(tp)} is {placed}"
        if placed and not fault.hit and len(placed.isr) < REPLICA_COUNT:
            yield "under-replicated", f"{name(tp)} is {placed}"


def health_findings(look: Look, fault: Fault) -> Iterator[tuple[str, str]]:
    """Either colour is right for a fault that leaves every partition served with a full ISR."""
    unserved = [tp for tp, service in look.services.items() if service.failure]
    at_risk = [tp for tp, (placed, _) in look.services.items() if placed and len(placed.isr) <= MIN_ISR_COUNT]
    if look.is_red:
        if not (fault.hit or unserved or at_risk):
            yield "red on a well cluster", look.complaints[0]
    elif unserved:
        yield GREEN_IN_OUTAGE, name(unserved[0])
    elif at_risk:
        yield "green one failure before an outage", name(at_risk[0])
    for node in fault.stuck:
        if not any(f"broker {node}" in text and ("disk" in text or "director" in text) for text in look.complaints):
            yield "health does not name the stuck disk", f"of broker {node}"


def readiness_findings(look: Look, fault: Fault) -> Iterator[tuple[str, str]]:
    """A client that knows only a ready node must find the leaders there."""
    leaders = {tp: placed.leader for tp, (placed, failure) in look.services.items() if not failure}
    for node, readiness in look.readiness.items():
        view = look.views.get(node)
        if readiness != "ready":
            if node not in fault.hit:
                yield "a well node is unready", f"node {node}: {readiness}"
        elif node in fault.stuck:
            yield "ready with a stuck disk", f"node {node}"
        elif not view or any(tp not in view or view[tp].leader != leader for tp, leader in leaders.items()):
            yield "a ready node does not name the leaders", f"node {node}"


def told(findings: dict[str, str]) -> str:
    return "; ".join(f"{kind} ({example})" for kind, example in findings.items())
