"""One cluster under the load of all applications, which keep running from row to row."""

import contextlib
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from confluent_kafka.admin import AdminClient, NewTopic

from tests.chaos import protocol
from tests.chaos.cluster import DEADLINE_S, NODES, Broken

from .applications import CLIENTS, Application
from .counting import PARTITION_COUNT, Impact, count, write_p99_s
from .disks import Nodes
from .leaders import Leaders

# A failure lasts at most this long after the leaders have moved. librdkafka gives up on a request after 60 s.
PATIENCE_S = 60
# A cluster has ADAPTING_S to get around a slow node. The latency is sampled for SAMPLE_S before the fault, and again after that time.
ADAPTING_S, SAMPLE_S = 15, 5


class Outcome(NamedTuple):
    impacts: dict[str, Impact]
    moved_count: int
    # If the failure was undone while an application still waited: a pause beyond this is only a lower bound.
    cut_off_s: float | None


class Trial:
    def __init__(self, cluster: Nodes) -> None:
        self.cluster, self.leaders = cluster, Leaders(cluster, [client.topic for client in CLIENTS])
        self.applications: list[Application] = []
        self.began = time.monotonic()
        self.cut_off_s: float | None = None
        self.has_short_timeouts = False
        # By a field of `Impact`: the sampled records of each application.
        self.samples: dict[str, list[range]] = {}

    def start(self, warm_up_s: float) -> None:
        self.cluster.found()
        self.cluster.until(self.has_all_brokers, "the nodes do not form a cluster")

        admin, home = AdminClient({"bootstrap.servers": self.cluster.brokers, "log_level": 0}), self.leaders.home
        topics = [NewTopic(topic, PARTITION_COUNT, replica_assignment=[home[topic, index] for index in range(PARTITION_COUNT)])
                  for topic in self.leaders.topics]
        for creation in admin.create_topics(topics).values():
            creation.result()
        self.leaders.until_in_sync()

        self.applications = [Application(client, self.cluster) for client in CLIENTS]
        self.settle()
        time.sleep(warm_up_s)

    def has_all_brokers(self) -> bool:
        with contextlib.suppress(OSError):
            return all(len(protocol.brokers(self.leaders.address(node))[1]) == len(NODES) for node in NODES)
        return False

    def use_short_timeouts(self, is_wanted: bool) -> None:
        if is_wanted != self.has_short_timeouts:
            self.has_short_timeouts = is_wanted
            for one in self.applications:
                one.replace_producer(one.client.short_timeouts() if is_wanted else [])

    def measure(self, act: Callable[["Trial"], Outcome | None]) -> Outcome:
        """A row with consumers of its own returns its outcome."""
        self.leaders.restore()
        self.settle()

        # The row's records begin before `act`, so they include those that are in flight then.
        start_offsets = [self.leaders.end_offsets(one.client.topic) for one in self.applications]
        firsts = self.next_numbers()
        self.settle()

        self.began, self.cut_off_s, self.leaders.moved_count = time.monotonic(), None, 0
        self.samples.clear()
        if own := act(self):
            return own
        self.cluster.heal()
        self.leaders.until_in_sync()
        ends = self.next_numbers()
        self.settle()

        with ThreadPoolExecutor() as pool:
            logs = list(pool.map(Application.read_log, self.applications, start_offsets))
        impacts = {one.client.name: count(range(first, end), one.history, log)
                   for one, first, end, log in zip(self.applications, firsts, ends, logs, strict=True)}
        for index, one in enumerate(self.applications):
            latencies = {field: write_p99_s(numbers[index], one.history) for field, numbers in self.samples.items()}
            impacts[one.client.name] = impacts[one.client.name]._replace(**latencies)
        return Outcome(impacts, self.leaders.moved_count, self.cut_off_s)

    def compare_latency(self, fault: contextlib.AbstractContextManager) -> None:
        self.samples["usual_p99_s"] = self.sample()
        with self.leaders.counting(), fault:
            time.sleep(ADAPTING_S)
            self.samples["slowed_p99_s"] = self.sample()

    def sample(self) -> list[range]:
        """The records of the next `SAMPLE_S`. Waits for their outcomes."""
        firsts = self.next_numbers()
        time.sleep(SAMPLE_S)
        ends = self.next_numbers()
        self.endure()
        return list(map(range, firsts, ends, strict=True))

    def settle(self) -> None:
        """Waits until every application has caught up."""
        # A retried record can be stored behind newer ones. Only the second round proves that the consumer is past it.
        for _ in range(2):
            if waiting := self.waiting_after(DEADLINE_S):
                raise Broken(f"after {DEADLINE_S} s, no records flow for {'; '.join(waiting)}")

    def endure(self) -> None:
        """Lets a failure last until every application has got around it, or for `PATIENCE_S`."""
        if self.waiting_after(PATIENCE_S):
            self.cut_off_s = int(time.monotonic() - self.began) - 1

    def waiting_after(self, timeout_s: float) -> list[str]:
        """Waits for new records to pass through each partition. Returns the clients for which they did not."""
        deadline, marks = time.monotonic() + timeout_s, list(zip(self.applications, self.next_numbers(), strict=True))
        while (waiting := [one.client.name for one, number in marks if not one.has_passed(number)]) and time.monotonic() < deadline:
            self.cluster.check()
            time.sleep(0.1)
        return waiting

    def next_numbers(self) -> list[int]:
        return [one.next_number() for one in self.applications]

    def leading_coordinator(self) -> int:
        return self.cluster.until(self.cluster.coordinator_leader, "nobody leads the coordinators")

    def following_coordinator(self) -> int:
        return min(set(NODES) - {self.leading_coordinator()})

    def end_applications(self) -> None:
        while self.applications:
            self.applications.pop().close()

    def close(self) -> None:
        self.end_applications()
        self.cluster.close()
