"""A light load from librdkafka, and the record of everything that the cluster acknowledged."""

import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from tests.chaos import protocol
from tests.chaos.cluster import Broken
from tests.chaos.operated import OperatedCluster, name
from tests.chaos.protocol import Partition, Record

BATCH_BYTES_MAX = 16_000
IN_FLIGHT_MAX = 200
GROUP_COUNT = 16
CLIENT = {
    "log_level": 0, "reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 200, "retry.backoff.ms": 50,
    "retry.backoff.max.ms": 200, "topic.metadata.refresh.interval.ms": 1000, "metadata.max.age.ms": 900_000,
    "metadata.recovery.strategy": "none",
}


def record_of(message: Message) -> Record:
    return Record(message.key(), message.value(), message.timestamp()[1])


@dataclass
class Log:
    """What one partition must contain."""

    start: int = 0
    end: int = 0
    records: dict[int, Record] = field(default_factory=dict)
    # The offsets of transaction markers. A record follows each of them.
    markers: set[int] = field(default_factory=set)
    # What the tailing consumer has read and is not yet compared, and its next offset.
    consumed: dict[int, Record] = field(default_factory=dict)
    position: int = 0

    def next_record(self, offset: int) -> int:
        """The first offset from this one on that is not a marker."""
        return offset + 1 if offset in self.markers else offset


class Workload:
    """One idempotent producer with acks=all writes to every partition, and one consumer tails them all."""

    def __init__(self, cluster: OperatedCluster, seed: int, batches_per_s: float, client: dict[str, int] | None = None) -> None:
        self.client = CLIENT | (client or {})
        self.cluster, self.rng, self.interval_s = cluster, random.Random(seed), 1 / batches_per_s
        self.logs: dict[Partition, Log] = {}
        self.configs: dict[str, dict[str, str]] = {}
        self.offsets: dict[tuple[str, Partition], int] = {}
        self.sent_count = self.acknowledged_count = self.commit_count = 0
        self.errors: list[str] = []
        self.lock = threading.RLock()
        self.writing = True
        self.closing = threading.Event()
        self.thread: threading.Thread | None = None

    def create_topic(self, topic: str, partition_count: int, configs: dict[str, str] | None = None) -> None:
        self.configs[topic] = {"segment.ms": "2000", **(configs or {})}
        options = " ".join(f"-c {key}={value}" for key, value in self.configs[topic].items())
        self.cluster.operate(f"topic create {topic} --if-not-exists -p {partition_count} -r 3 {options}")
        self.logs |= {(topic, index): Log() for index in range(partition_count)}

    def delete_topic(self, topic: str) -> None:
        self.cluster.operate(f"topic delete {topic} --if-exists")
        del self.configs[topic]
        self.logs = {tp: log for tp, log in self.logs.items() if tp[0] != topic}
        self.offsets = {key: offset for key, offset in self.offsets.items() if key[1][0] != topic}

    def add_partition(self, topic: str) -> None:
        tp = topic, sum(other == topic for other, _ in self.logs)
        line = f"topic add-partitions {topic} --to {tp[1] + 1}"
        self.cluster.note(f"thalweg {line}")
        self.cluster.retry(line, lambda: tp in self.cluster.ask_any(protocol.metadata) or self.cluster.output(line))
        self.logs[tp] = Log()

    def alter(self, topic: str, key: str, value: object) -> None:
        self.cluster.operate(f"topic alter {topic} --set {key}={value}")
        self.configs[topic][key] = str(value)

    def trim(self, tp: Partition, offset: int) -> None:
        self.until_consumed()
        self.cluster.operate(f"topic trim {tp[0]}:{tp[1]} --to {offset}")
        self.logs[tp].start = offset

    def commit(self, group: str | None = None) -> None:
        """Unless a group is named, groups take turns, so that the next commit does not hide a lost one."""
        self.commit_count += 1
        group, tp, offset = group or f"group-{self.commit_count % GROUP_COUNT}", next(iter(self.logs)), self.commit_count
        self.cluster.retry("offset commit", lambda: self.cluster.ask_any(lambda at: protocol.commit(at, group, tp, offset)))
        self.offsets[group, tp] = offset

    def consumer(self, positions: dict[Partition, int], wait_ms: int) -> Consumer:
        consumer = Consumer({
            **self.client, "bootstrap.servers": self.cluster.brokers, "group.id": "unused", "enable.auto.commit": False,
            "auto.offset.reset": "error", "check.crcs": True, "fetch.error.backoff.ms": 100, "fetch.wait.max.ms": wait_ms,
        })
        consumer.assign([TopicPartition(*tp, offset) for tp, offset in positions.items()])
        return consumer

    def open(self) -> None:
        self.producer = Producer({
            **self.client, "bootstrap.servers": self.cluster.brokers, "enable.idempotence": True, "linger.ms": 5,
            "message.timeout.ms": 0, "batch.size": BATCH_BYTES_MAX,
        })
        self.tail = self.consumer({tp: log.position for tp, log in self.logs.items()}, 250)
        self.closing.clear()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def close(self) -> None:
        if self.thread:
            self.closing.set()
            self.thread.join()
            self.thread = None
            self.producer.purge()
            self.tail.close()
            del self.producer

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Inside, every record that was sent has been acknowledged and consumed."""
        with self.lock:
            self.writing = False
        self.cluster.wait("produce", lambda: self._checked(["records are in flight"] if self._in_flight() else []))
        self.until_consumed()
        for tp, log in self.logs.items():
            for offset, record in log.consumed.items():
                if log.records.get(offset) != record:
                    raise Broken(f"wrong data: the consumer read a record at {name(tp)}@{offset} that was not acknowledged there")
            log.consumed.clear()
        yield
        self.writing = True

    def until_written(self) -> None:
        """Every partition acknowledges a new batch."""
        keys = {tp: self.send(tp, [300, 300, 300]) for tp in self.logs}

        def waiting() -> list[str]:
            with self.lock:
                late = [tp for tp, log in self.logs.items() if not log.end or int(log.records[log.end - 1].key) < keys[tp]]
            return self._checked([f"{name(tp)} acknowledges nothing" for tp in late])

        self.cluster.wait("produce", waiting)

    def until_consumed(self) -> None:
        ends = {tp: log.end for tp, log in self.logs.items()}
        self.cluster.wait("consume", lambda: self._checked([
            f"{name(tp)} is read to {log.position} of {ends[tp]}" for tp, log in self.logs.items() if log.position < ends[tp]]))

    def send(self, tp: Partition, sizes: list[int]) -> int:
        """Returns the key of the last record."""
        with self.lock:
            for size in sizes:
                record = self.new_record(size)
                self.producer.produce(
                    tp[0], record.value, record.key, partition=tp[1], timestamp=record.timestamp,
                    on_delivery=lambda error, message, record=record: self._delivered(tp, record, error, message.offset()))
            return self.sent_count

    def new_record(self, size: int) -> Record:
        """The record counts as in flight until it is acknowledged."""
        with self.lock:
            self.sent_count += 1
            return Record(b"%d" % self.sent_count, self.rng.randbytes(size), time.time_ns() // 1_000_000)

    def acknowledge(self, tp: Partition, record: Record, offset: int) -> None:
        """Accounts for a record that another producer wrote during a pause."""
        with self.lock:
            self._delivered(tp, record, None, offset)
        self._checked([])

    def _in_flight(self) -> int:
        return self.sent_count - self.acknowledged_count

    def _checked(self, problems: list[str]) -> list[str]:
        if self.errors:
            raise Broken(self.errors[0])
        return problems

    def _run(self) -> None:
        due = 0.0
        try:
            while not self.closing.wait(min(0.03, self.interval_s)):
                with self.lock:
                    if self.writing and time.monotonic() >= due and self._in_flight() < IN_FLIGHT_MAX:
                        due = time.monotonic() + self.interval_s
                        sizes = [self.rng.randint(1, 1000) for _ in range(self.rng.randint(1, 6))]
                        self.send(self.rng.choice(list(self.logs)), sizes)
                    self.producer.poll(0)
                    for message in self.tail.consume(1000, 0):
                        self._consumed(message)
        except (KafkaException, SystemError) as error:
            self.errors.append(f"client error: {error.__cause__ or error}")

    def _delivered(self, tp: Partition, record: Record, error: KafkaError | None, offset: int | None) -> None:
        """librdkafka reports no offset if only the success of a later batch acknowledged the record. The reads still check its place."""
        log = self.logs[tp]
        if error:
            self.errors.append(f"client error: producing to {name(tp)}: {error}")
        elif offset not in (log.end, None):
            self.errors.append(f"lost or duplicated data: {name(tp)} acknowledged offset {offset} after offset {log.end - 1}")
        else:
            log.records[log.end] = record
            log.end += 1
            self.acknowledged_count += 1

    def _consumed(self, message: Message) -> None:
        tp, error = (message.topic(), message.partition()), message.error()
        if error:
            self.cluster.note(f"consumer of {name(tp)}: {error.str()}")
            if error.fatal() or error.code() in (KafkaError._AUTO_OFFSET_RESET, KafkaError._LOG_TRUNCATION):
                self.errors.append(f"lost data: consumer of {name(tp)}: {error.str()}")
            return
        log = self.logs[tp]
        if message.offset() != log.next_record(log.position):
            self.errors.append(f"wrong data: the consumer of {name(tp)} got offset {message.offset()}, not {log.position}")
        log.consumed[message.offset()] = record_of(message)
        log.position = message.offset() + 1
