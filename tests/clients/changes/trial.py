"""One row of the table: all producers and groups on one topic, the steps that a change is made of, and the checks."""

import contextlib
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, OFFSET_INVALID, Consumer, KafkaError, KafkaException, Producer, TopicPartition, murmur2
from confluent_kafka.admin import AdminClient, NewTopic, PartitionMetadata

from tests.chaos.cluster import NODES, Cluster
from tests.clients.changes.applications import Application, Group, Record, Writer
from tests.clients.changes.commits import Commits
from tests.harness.nodes import DEADLINE_S, until


class Trial:
    def __init__(self, cluster: Cluster, directory: Path, applications: list[Application], timeout_s: float) -> None:
        self.cluster, self.topic, self.applications, self.timeout_s = cluster, directory.name, applications, timeout_s
        self.config = {"bootstrap.servers": cluster.brokers, "log_level": 0, "reconnect.backoff.max.ms": 1000}
        self.admin = AdminClient(self.config)
        until(lambda: len(self.admin.list_topics(timeout=DEADLINE_S).brokers) == len(NODES), "not all brokers have joined", interval_s=0.5)
        self.commits = Commits(self.config)

        self.partition_counts: dict[str, int] = {}
        self.manual_partitions: dict[str, list[str]] = {}
        self.may_commits_fall = False

    @property
    def writers(self) -> list[Writer]:
        return [one for one in self.applications if isinstance(one, Writer) and not one.fault]

    @property
    def groups(self) -> list[Group]:
        return [one for one in self.applications if isinstance(one, Group) and not one.fault]

    def begin(self, replicas: list[list[int]]) -> None:
        """Ends with members `a` and `b` in each group, which have read and committed some records."""
        self.create(self.topic, replicas)
        for writer in self.writers:
            writer.start()
        self.join("a", self.partitions()[::2])
        self.join("b", self.partitions()[1::2])
        self.settle()

    def create(self, topic: str, replicas: list[list[int]]) -> None:
        new = NewTopic(topic, len(replicas), replica_assignment=replicas, config={"min.insync.replicas": "1"})
        self.admin.create_topics([new])[topic].result()
        self.partition_counts[topic] = len(replicas)
        self.until_partitions(lambda partition: len(partition.isrs) == len(partition.replicas), topic)

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result()
        del self.partition_counts[topic]

    def partitions(self) -> list[str]:
        return [f"{topic}:{index}" for topic, count in self.partition_counts.items() for index in range(count)]

    def until_partitions(self, holds: Callable[[PartitionMetadata], bool], topic: str | None = None) -> None:
        topic = topic or self.topic
        until(lambda: sum(map(holds, self.describe(topic))) == self.partition_counts[topic],
              f"the partitions of {topic} do not reach the awaited state", interval_s=0.5)

    def describe(self, topic: str) -> list[PartitionMetadata]:
        """Empty if the broker that was asked does not answer."""
        with contextlib.suppress(KafkaException):
            return list(self.admin.list_topics(topic, timeout=3).topics[topic].partitions.values())
        return []

    def join(self, member: str, manual_partitions: list[str] | None = None) -> None:
        """A member that returns gets the manual assignment that it had."""
        partitions = self.manual_partitions.setdefault(member, manual_partitions or [])
        for group in self.groups:
            group.start(member, list(self.partition_counts), partitions)

    def tell(self, member: str, *words: object, with_manual: bool = True) -> None:
        for group in self.groups:
            if with_manual or not group.is_manual:
                group.drivers[member].tell(*words)
        self.wait(self.groups, f"obey {words[0]}", lambda group: not any(one.pending_command_count for one in group.drivers.values()))

    @contextlib.contextmanager
    def suspended_consumers(self) -> Iterator[None]:
        processes = [driver.process for group in self.groups for driver in group.drivers.values()]
        for process in processes:
            process.send_signal(signal.SIGSTOP)
        yield
        for process in processes:
            process.send_signal(signal.SIGCONT)

    def send(self) -> None:
        """Each producer under test starts to send a few records."""
        for writer in self.writers:
            writer.send(8)

    def await_answers(self) -> None:
        self.wait(self.writers, "report each record's outcome", lambda writer: writer.answered_count == writer.sent_count)

    def forget_acknowledged(self, *acks: str) -> None:
        """The change may have lost what was written with these values of `acks`."""
        self.await_answers()
        for writer in self.writers:
            if writer.acks in acks:
                writer.acknowledged.clear()

    def fill(self, count: int, value_bytes: int = 0) -> None:
        """Appends `count` records to each partition with a new producer, in as few batches as possible."""
        producer, errors = Producer(self.config | {"linger.ms": 1000}), []
        for topic, partition_count in self.partition_counts.items():
            for index in list(range(partition_count)) * count:
                producer.produce(topic, bytes(value_bytes), f"fill.{time.monotonic_ns()}", index, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush() == 0 and not any(errors), errors

    def settle(self) -> None:
        """Waits until every application works normally, and compares its reports with the log."""
        log = self.settle_writers()
        without_offsets = [record._replace(offset=OFFSET_INVALID) for record in log]
        for writer in self.writers:
            lost = sorted(writer.acknowledged.difference(log, without_offsets))
            writer.require(not lost, f"{len(lost)} acknowledged records are not in the log: {lost[:1]}")
            keys = [record.key for record in log if record.key.startswith(writer.name)]
            writer.require(writer.acks != "all" or len(keys) == len(set(keys)), "wrote a record twice")

        last_records = {record.tp: record for record in log}.values()
        self.wait(self.groups, "read to the end", lambda group: all(record in group.taken for record in last_records))
        self.wait(self.groups, "commit the end", lambda group: all(group.committed.get(tp, 0) > offset for tp, offset, _ in last_records))
        self.wait(self.groups, "give each partition one owner", lambda group: group.shares(self.partitions()))
        for group in self.groups:
            skipped = [record for record in log if record not in group.taken]
            group.require(not skipped, f"skipped {len(skipped)} records: {skipped[:1]}")

    def settle_writers(self) -> list[Record]:
        """Each producer sends until all of its latest records are in the partitions of their keys. Returns the log."""
        deadline, count = time.monotonic() + self.timeout_s, self.partition_counts[self.topic]
        while True:
            self.send()
            self.await_answers()
            # With acks=all, this moves each high watermark past what a leader alone has acknowledged.
            self.fill(1)
            log = self.read_log()

            placed = {key for tp, _, key in log if tp == f"{self.topic}:{murmur2(key.encode(), count)}"}
            unsettled = [writer for writer in self.writers if not placed.issuperset(writer.last_keys)]
            if not unsettled:
                return log
            for writer in unsettled:
                writer.require(time.monotonic() < deadline, "does not write to the partitions of its keys")
            time.sleep(1)

    def read_log(self) -> list[Record]:
        log, unfinished = [], set(self.partitions())
        config = self.config | {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 50}

        def is_read() -> bool:
            for record in consumer.consume(10_000, 0.05):
                tp = f"{record.topic()}:{record.partition()}"
                if not record.error():
                    log.append(Record(tp, record.offset(), record.key().decode()))
                elif record.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(tp)
            return not unfinished

        with Consumer(config) as consumer:
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, count in self.partition_counts.items() for index in range(count)])
            until(is_read, lambda: f"cannot read {unfinished}")
        return log

    def wait(self, applications: list, goal: str, is_reached: Callable) -> None:
        """Those that do not reach the goal in time get a fault."""
        deadline = time.monotonic() + self.timeout_s
        while late := [one for one in applications if not one.fault and not is_reached(one)]:
            for one in late:
                one.require(time.monotonic() < deadline, f"does not {goal}")
            self.observe()

    def observe(self) -> None:
        time.sleep(0.2)
        for one in (*self.writers, *self.groups):
            one.observe()

        groups = {group.id: group for group in self.groups}
        for group_id, tp, offset in self.commits.read():
            if group := groups.get(group_id):
                before = group.committed.get(tp, 0)
                if group.orders_commits and not self.may_commits_fall:
                    group.require(offset >= before, f"the committed offset of {tp} fell from {before} to {offset}")
                group.committed[tp] = offset

    def close(self) -> None:
        for one in self.applications:
            one.kill()
        self.commits.consumer.close()
