"""One system under one limit: the phases of the load, and what must hold in them."""

import contextlib
import math
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from tests.chaos import protocol
from tests.chaos.cluster import KAFKA, NODES, Broken, say, until

from .limits import repeating
from .loads import BULK, PARTITIONS, QUIET, Logins, Producers, Quiet, distinct_count, read_all
from .systems import System

MEMORY_MB_MAX = 512
# The leader may store so much more than it has acknowledged, or so many seconds of its capacity.
UNACKNOWLEDGED_MB_MAX, UNACKNOWLEDGED_S_MAX = 32, 5


@dataclass
class Phase:
    # Acknowledged units a second.
    rate: float = math.nan
    quiet_ms: list[float] = field(default_factory=lambda: [math.nan])

    def p99_ms(self) -> float:
        return self.quiet_ms[math.ceil(0.99 * len(self.quiet_ms)) - 1]


class Trial:
    """One node leads all partitions and another the coordinators. No fault touches the first, so it must lead throughout."""

    def __init__(self, system: System, seconds: float, is_benchmark: bool) -> None:
        self.system, self.seconds, self.is_benchmark = system, seconds, is_benchmark
        self.idle, self.capacity, self.restart, self.kill, self.after = (Phase() for _ in range(5))
        # By the offered multiple of the capacity.
        self.offered = {factor: Phase() for factor in ((0.5, 1, 1.5, 2) if is_benchmark else (2,))}
        self.memory_mb = self.unacknowledged_mb = 0.0
        self.stored_ratio = math.nan
        self.problems: set[str] = set()
        # The nodes that have been stopped or killed.
        self.disturbed: set[int] = set()

    def run(self) -> None:
        try:
            with contextlib.closing(self.system):
                self.start()
                self.run_load()
                self.verify()
        except (Broken, KafkaException, OSError) as error:
            self.expect(False, str(error))
        finally:
            for node in self.system.nodes.values():
                shutil.rmtree(node.home, ignore_errors=True)

    def run_load(self) -> None:
        system, limit = self.system, self.system.limit
        self.quiet = Quiet(system.brokers)
        self.load = Logins(system.nodes[self.leader].host) if limit.is_logins else Producers(system.brokers, limit.producer)
        with contextlib.closing(self.quiet), contextlib.closing(self.load), repeating(self.quiet.step), repeating(self.load.step):
            self.quiet.await_commit()
            with limit.applied(system, self.leader), repeating(self.watch):
                self.overload()
                self.disturb()
            system.start_dead()
            self.drain()

    def start(self) -> None:
        system = self.system
        system.found()
        for number in NODES:
            until(lambda number=number: self.serving(number) == set(NODES), "the brokers do not serve")
        coordinator = until(system.coordinator_leader, "the coordinators have no leader")
        self.leader, self.follower = (number for number in NODES if number != coordinator)
        self.coordinator = coordinator

        admin, replicas = AdminClient({"bootstrap.servers": system.brokers, "log_level": 0}), [self.leader, self.follower, coordinator]
        for topic, config in ((BULK, system.limit.topic), (QUIET, {})):
            admin.create_topics([NewTopic(topic, PARTITIONS, replica_assignment=[replicas] * PARTITIONS, config=config)])[topic].result()
            self.await_in_sync(topic)

    def overload(self) -> None:
        term = self.system.term()
        if self.is_benchmark:
            self.measure("warm-up", Phase(), None, 0.5)
            self.drain()
            self.measure("no load", self.idle, 0, 0.5)

        self.load.rate, done_count = None, self.load.done_count
        until(lambda: self.load.done_count >= done_count + self.load.measuring_count, "the load does not begin")
        self.measure("capacity", self.capacity, None, 0.3)
        if not self.capacity.rate:
            raise Broken("nothing is acknowledged")
        if self.is_benchmark:
            self.drain()
        for factor, phase in self.offered.items():
            self.measure(f"{factor} times the capacity", phase, factor * self.capacity.rate, 1 if factor == 2 else 0.3)

        self.expect(self.system.term() == term, "the coordinators held an election")
        bound_mb = max(UNACKNOWLEDGED_MB_MAX, UNACKNOWLEDGED_S_MAX * self.capacity.rate)
        self.expect(self.unacknowledged_mb <= bound_mb, f"{self.unacknowledged_mb:.0f} MB were stored and not acknowledged")
        if self.is_benchmark:
            self.drain()
            time.sleep(10)
            self.measure("10 s after the load", self.after, 0, 0.3)
            if bulk := {record for record in read_all(self.system.brokers) if record[0] == BULK}:
                self.stored_ratio = len(bulk) / distinct_count(bulk)

    def disturb(self) -> None:
        system, rate = self.system, 2 * self.capacity.rate

        def restart() -> None:
            term = system.term()
            self.disturbed.add(self.follower)
            system.stop(self.follower)
            time.sleep(self.seconds / 10)
            system.start(self.follower)
            self.await_in_sync(QUIET)
            self.expect(system.term() == term, "the coordinators held an election during the restart")

        def kill() -> None:
            self.disturbed.add(self.coordinator)
            system.kill(self.coordinator)
            self.quiet.await_commit()

        self.measure("a follower's restart", self.restart, rate, 0.4, restart)
        if self.is_benchmark:
            # Otherwise the follower is still behind, and the figures are those of two faults at once.
            self.drain()
            self.await_in_sync(BULK)
            self.measure("the load resumes", Phase(), rate, 0.1)
        self.measure("the kill of the coordinators' leader", self.kill, rate, 0.5, kill)

    def measure(self, name: str, phase: Phase, rate: float | None, length: float, fault: Callable[[], None] = lambda: None) -> None:
        """Offers `rate` for `length` times the trial's seconds, and at least until `fault` returns."""
        self.load.rate = rate
        began, done, first = time.monotonic(), self.load.done(), len(self.quiet.sent_at) - 1
        fault()
        time.sleep(max(0, began + length * self.seconds - time.monotonic()))

        phase.rate = (self.load.done() - done) / (time.monotonic() - began)
        phase.quiet_ms = self.quiet.waits_ms(range(first, len(self.quiet.sent_at)))
        say(f"  {name}: {phase.rate:.1f} {self.system.limit.unit()}; the quiet client waited up to {phase.quiet_ms[-1]:.0f} ms")

    def drain(self) -> None:
        self.load.rate = 0
        until(lambda: self.load.open_count == 0, "the heavy clients get no responses")

    def watch(self) -> None:
        system = self.system
        self.memory_mb = max(self.memory_mb, *map(system.memory_mb, NODES))
        self.unacknowledged_mb = max(self.unacknowledged_mb, system.stored_mb(self.leader, BULK) - self.load.done())

        observer = self.leader if self.coordinator in self.disturbed else self.coordinator
        serving, placements = self.serving(observer), self.placements(observer)
        undisturbed = set(NODES) - self.disturbed
        self.expect(serving is None or undisturbed <= serving, "a broker was fenced")
        for (topic, _), placement in placements.items():
            self.expect(placement.leader == self.leader, "a partition lost its leader")
            if topic == QUIET or not self.disturbed:
                self.expect(undisturbed <= set(placement.isr), f"the ISR of the {topic} topic shrank")
        time.sleep(0.25)

    def verify(self) -> None:
        """Reads from the followers, because the leader has had no occasion to lose anything."""
        system = self.system
        self.expect(not self.load.errors, f"clients got {', '.join(sorted(self.load.errors))}")
        # A fencing can be too short for `watch`.
        self.expect("this broker is fenced" not in system.log_file(self.leader).read_text(), "a broker was fenced")
        for number in NODES:
            self.expect("this broker is slow" not in system.log_file(number).read_text(), f"broker {number} was marked as slow")
        self.expect(self.is_benchmark or self.memory_mb <= MEMORY_MB_MAX, f"a node used {self.memory_mb:.0f} MB of memory")
        for topic in (BULK, QUIET):
            self.await_in_sync(topic)

        system.stop(self.leader)
        acknowledged, stored = self.load.acknowledged | self.quiet.acknowledged, read_all(system.brokers)
        self.expect(acknowledged <= stored, f"{len(acknowledged - stored)} acknowledged records are lost")
        distinct = distinct_count(stored)
        say(f"  stored: {len(acknowledged & stored)} acknowledged records, {distinct - len(acknowledged & stored)} that their producers "
            f"gave up, and {len(stored) - distinct} copies from retries; at most {self.memory_mb:.0f} MB of memory on a node")

    def expect(self, holds: bool, problem: str) -> None:
        if not holds and problem not in self.problems:
            self.problems.add(problem)
            say(f"  WRONG: {problem}")

    def await_in_sync(self, topic: str) -> None:
        def is_in_sync() -> bool:
            sizes = [len(placement.isr) for (name, _), placement in self.placements(self.leader).items() if name == topic]
            return sizes == [len(NODES)] * PARTITIONS
        until(is_in_sync, f"not every replica of {topic} is in sync", interval_s=0.2)

    def serving(self, observer: int) -> set[int] | None:
        """None without a response."""
        with contextlib.suppress(OSError):
            return set(protocol.brokers((self.system.nodes[observer].host, KAFKA))[1])
        return None

    def placements(self, observer: int) -> dict[protocol.Partition, protocol.Placement]:
        with contextlib.suppress(OSError):
            found = protocol.metadata((self.system.nodes[observer].host, KAFKA))
            return {tp: placement for tp, placement in found.items() if tp[0] in (BULK, QUIET)}
        return {}
