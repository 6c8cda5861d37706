"""A light load from librdkafka, and the check that every acknowledged record is read back."""

import threading
import time
from collections.abc import Mapping

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from tests.containers.steps import PATIENCE_S, Failed, check, say, wait_for

RECORDS_PER_S = 100
# The partition and offset of a record.
Position = tuple[int, int]


class Load:
    """Writes ascending numbers to all partitions of an existing, empty topic, with acks=all and idempotence.

    `settings` are librdkafka's, for example for TLS and SASL.
    """

    def __init__(self, brokers: str, topic: str, partitions: int, settings: Mapping[str, str] | None = None) -> None:
        self.topic, self.partitions = topic, partitions
        self.acknowledged: dict[Position, int] = {}
        self._settings = {
            "bootstrap.servers": brokers,
            "log_level": 0,
            "reconnect.backoff.max.ms": 500,
            "socket.connection.setup.timeout.ms": 5000,
            "topic.metadata.refresh.interval.ms": 5000,
            **(settings or {}),
        }
        self._sent = 0
        self._newest = [-1] * partitions
        self._errors: list[str] = []
        self._stopping = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()

    def advance(self) -> None:
        """Waits until every partition has acknowledged a record that was sent after this call."""
        sent = self._sent + 1
        wait_for(lambda: self._errors or min(self._newest) > sent, f"every partition of {self.topic} takes a write")
        self._check_writes()

    def stop(self) -> None:
        """Stops writing, once every record is acknowledged."""
        self._stopping.set()
        self._writer.join()
        self._check_writes()

    def verify(self, brokers: str | None = None, topic: str | None = None) -> None:
        """Stops, then checks that the topic holds exactly the acknowledged records, in order and at their offsets.

        `brokers` and `topic` name another place to read, such as a restored cluster.
        """
        self.stop()
        check(self.acknowledged, f"{self.topic} acknowledged a record")
        stored = self._read(brokers, topic or self.topic)
        lost, extra = sorted(self.acknowledged.items() - stored.items()), sorted(stored.items() - self.acknowledged.items())
        check(not lost, f"no acknowledged record is lost, but {len(lost)} of {len(self.acknowledged)} are: {lost[:5]}")
        check(not extra, f"no record is stored twice, but there are {len(extra)} more: {extra[:5]}")
        for partition in range(self.partitions):
            values = [value for (index, _), value in sorted(stored.items()) if index == partition]
            check(values == sorted(values), f"partition {partition} is in order")
        say(f"{self.topic}: all {len(stored)} acknowledged records were read back")

    def _check_writes(self) -> None:
        check(not self._errors, f"no write fails, but {len(self._errors)} did: {self._errors[:3]}")

    def _write(self) -> None:
        try:
            producer = Producer({**self._settings, "enable.idempotence": True, "acks": "all", "linger.ms": 50, "message.timeout.ms": 0})
            while not self._stopping.wait(1 / RECORDS_PER_S):
                producer.produce(self.topic, str(self._sent), partition=self._sent % self.partitions, on_delivery=self._delivered)
                self._sent += 1
                producer.poll(0)
            if left := producer.flush(PATIENCE_S):
                self._errors.append(f"{left} records got no answer")
        except (KafkaException, BufferError, SystemError) as error:
            self._errors.append(str(error))

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self._errors.append(str(error))
            return

        value = int(message.value())
        # librdkafka reports no offset if only the success of a later batch acknowledged the record.
        position = message.partition(), value // self.partitions if message.offset() is None else message.offset()
        if self.acknowledged.setdefault(position, value) != value:
            self._errors.append(f"two records were acknowledged at {position}")
        self._newest[message.partition()] = value

    def _read(self, brokers: str | None, topic: str) -> dict[Position, int]:
        settings = {**self._settings, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer(settings | ({"bootstrap.servers": brokers} if brokers else {}))
        stored: dict[Position, int] = {}
        unread, deadline, last_error = set(range(self.partitions)), time.monotonic() + PATIENCE_S, None
        try:
            consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unread])
            while unread:
                if time.monotonic() > deadline:
                    raise Failed(f"partitions {sorted(unread)} of {topic} could not be read to their ends: {last_error}")
                for message in consumer.consume(1000, 0.2):
                    if not (error := message.error()):
                        stored[message.partition(), message.offset()] = int(message.value())
                    elif error.code() == KafkaError._PARTITION_EOF:
                        unread.discard(message.partition())
                    else:
                        last_error = error
        finally:
            consumer.close()
        return stored
