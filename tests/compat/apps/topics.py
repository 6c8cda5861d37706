"""Writes the applications' input and checks their output, with librdkafka."""

import time
from collections import defaultdict, deque
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, IsolationLevel, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from tests.chaos.cluster import Broken

# Only ends a run that hangs.
TIMEOUT_S = 300


class Client:
    """The connection to one cluster."""

    def __init__(self, brokers, login=None):
        self.settings = {"bootstrap.servers": brokers, "log_level": 0, "reconnect.backoff.max.ms": 200,
                         "retry.backoff.max.ms": 200, "topic.metadata.refresh.interval.ms": 1000,
                         "metadata.max.age.ms": 900_000, "allow.auto.create.topics": False, **(login or {})}
        self.connect()

    def connect(self):
        """Replaces the librdkafka handles, with what they have cached."""
        self.admin = AdminClient(self.settings)
        self.producer = Producer({**self.settings, "enable.idempotence": True})

    def send(self, topic, key, value, **options):
        self.producer.produce(topic, key=key, value=value, on_delivery=check_delivery, **options)
        self.producer.poll(0)

    def consumer(self, settings):
        return Consumer({**self.settings, "group.id": "checker", "enable.auto.commit": False, "fetch.wait.max.ms": 100,
                         "auto.offset.reset": "error", "check.crcs": True, **settings})

    def topics(self):
        return self.admin.list_topics(timeout=TIMEOUT_S).topics


class Topic:
    def __init__(self, client, name, partition_count):
        self.client, self.name, self.partitions = client, name, range(partition_count)

    def at(self, offset):
        return [TopicPartition(self.name, partition, offset) for partition in self.partitions]

    def end_offsets(self, isolation=IsolationLevel.READ_UNCOMMITTED):
        """By partition: the high watermark, or with READ_COMMITTED the last stable offset. None during a leader change."""
        return self._offsets(OffsetSpec.latest(), isolation)

    def start_offsets(self):
        return self._offsets(OffsetSpec.earliest(), IsolationLevel.READ_UNCOMMITTED)

    def _offsets(self, spec, isolation):
        wanted = {TopicPartition(self.name, partition): spec for partition in self.partitions}
        futures = self.client.admin.list_offsets(wanted, isolation_level=isolation)
        if any(future.exception() for future in futures.values()):
            # The admin client keeps a stale leader or epoch until it is asked for metadata.
            self.client.topics()
            return None
        return {tp.partition: future.result().offset for tp, future in futures.items()}

    def open_transactions(self):
        """The partition and first offset of each transaction that holds readers back. None during a leader change."""
        ends, stable = self.end_offsets(), self.end_offsets(IsolationLevel.READ_COMMITTED)
        return ends and stable and {(partition, offset) for partition, offset in stable.items() if offset < ends[partition]}

    def read(self, settings=None, offset=OFFSET_BEGINNING):
        """The records up to the end; only committed ones unless `settings` say otherwise."""
        records, unfinished = [], set(self.partitions)
        deadline = time.monotonic() + TIMEOUT_S
        with closing(self.client.consumer({"enable.partition.eof": True, **(settings or {})})) as consumer:
            consumer.assign(self.at(offset))
            while unfinished:
                if time.monotonic() > deadline:
                    raise Broken(f"the end of {self.name} was not reached within {TIMEOUT_S} s")
                for record in consumer.consume(1000, 0.05):
                    if record.error() and record.error().code() == KafkaError._PARTITION_EOF:
                        unfinished.discard(record.partition())
                    else:
                        records.append(checked(record))
        return records

    def is_compacted_below(self, offsets):
        keys = [record.key() for record in self.read() if record.offset() < offsets[record.partition()]]
        return len(keys) == len(set(keys))


class Output(Topic):
    """A topic that must show a read_committed consumer exactly the expected values of each key, in order."""

    def __init__(self, client, name, partition_count):
        super().__init__(client, name, partition_count)
        self.pending, self.expected_count = defaultdict(deque), 0
        self.received = []
        self.consumer = client.consumer({})
        self.consumer.assign(self.at(OFFSET_BEGINNING))

    def expect(self, key, value):
        self.pending[key].append(value)
        self.expected_count += 1

    def pending_count(self):
        return self.expected_count - len(self.received)

    def poll(self):
        for record in self.consumer.consume(1000, 0):
            partition, offset, key, value = fields(checked(record))
            pending = self.pending[key]
            if not pending or pending[0] != value:
                expected = repr(pending[0]) if pending else "no record"
                raise Broken(f"{self.name}-{partition} at offset {offset}: key {key!r} has {value!r}, expected {expected}")
            pending.popleft()
            self.received.append((partition, offset, key, value))

    def aborted_count(self):
        """Valid while no record is pending."""
        return len(self.read({"isolation.level": "read_uncommitted"})) - len(self.received)

    def check_second_read(self):
        check_equal(f"a second read of {self.name}", sorted(map(fields, self.read())), sorted(self.received))


def fields(record):
    key, value = (None if part is None else part.decode() for part in (record.key(), record.value()))
    return record.partition(), record.offset(), key, value


def last_values(records):
    """The table that the records of a compacted topic describe."""
    values = {key: value for _, _, key, value in map(fields, records)}
    return {key: value for key, value in values.items() if value is not None}


def check_equal(subject, found, expected):
    if found != expected:
        extra, missing = list(set(found) - set(expected)), list(set(expected) - set(found))
        raise Broken(f"{subject}: {len(found)} entries, expected {len(expected)}; unexpected {extra[:5]}, missing {missing[:5]}")


def checked(record):
    if record.error():
        raise Broken(f"reading {record.topic()}: {record.error()}")
    return record


def check_delivery(error, record):
    if error:
        raise Broken(f"writing {record.topic()}: {error}")
