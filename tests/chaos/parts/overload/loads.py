"""The heavy clients, which time out and retry, and the quiet client beside them. Each `step` is called again and again."""

import asyncio
import functools
import os
import ssl
import struct
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from tests.chaos import protocol
from tests.chaos.cluster import until

from .systems import LOGIN_PORT, PASSWORD, USER

BULK, QUIET = "bulk", "quiet"
PARTITIONS = 8
RECORD_BYTES = 10_000
# Each is a topic, a partition, an offset and a key.
Records = set[tuple[str, int, int, bytes]]


class Load:
    """Offers `rate` units a second. With a rate of None, it keeps just enough operations open to measure the capacity."""

    units_each: float
    measuring_count: int

    def __init__(self) -> None:
        self.rate: float | None = 0
        self.open_count = self.done_count = 0
        self.owed, self.stepped_at = 0.0, time.monotonic()
        self.acknowledged: Records = set()
        # Errors that a client does not retry.
        self.errors: set[str] = set()

    def done(self) -> float:
        return self.done_count * self.units_each

    def due_count(self) -> int:
        rate, before, self.stepped_at = self.rate, self.stepped_at, time.monotonic()
        if rate is None:
            return self.measuring_count - self.open_count
        count, self.owed = divmod(self.owed + (self.stepped_at - before) * rate / self.units_each, 1)
        return int(count)

    def step(self) -> None:
        raise NotImplementedError

    def close(self) -> None:
        raise NotImplementedError


class Producers(Load):
    """Four of librdkafka's, with `acks=all` and without idempotence. A full buffer drops what is offered."""

    units_each, measuring_count = RECORD_BYTES / 1e6, 400

    def __init__(self, brokers: str, settings: dict[str, int]) -> None:
        super().__init__()
        # Without the linger, batches grow only under overload, and the capacity would be measured too low.
        shared = {"bootstrap.servers": brokers, "log_level": 0, "linger.ms": 100, "queue.buffering.max.kbytes": 32768, **settings}
        self.producers = [Producer({"client.id": f"heavy-{number}", **shared}) for number in range(4)]
        self.sent_count = 0

    def step(self) -> None:
        for _ in range(self.due_count()):
            self.sent_count += 1
            turn, index = divmod(self.sent_count, len(self.producers))
            try:
                self.producers[index].produce(
                    BULK, os.urandom(RECORD_BYTES), str(self.sent_count), turn // 10 % PARTITIONS, on_delivery=self.delivered)
                self.open_count += 1
            except BufferError:
                pass

        for producer in self.producers:
            if self.rate == 0:
                # Purging a partly sent request closes the connection, so those before it can be stored without an acknowledgement.
                producer.purge(in_flight=False)
            producer.poll(0)
        time.sleep(0.01)

    def close(self) -> None:
        self.producers.clear()

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.done_count += 1
            self.acknowledged.add(identity(message))
        elif error.code() not in (KafkaError._PURGE_QUEUE, KafkaError._MSG_TIMED_OUT):
            self.errors.add(error.name())
        self.open_count -= 1


class Logins(Load):
    """Up to 800 clients that each want one login with TLS and PLAIN, and begin again after 10 s without it."""

    units_each, measuring_count = 1, 16

    def __init__(self, host: str) -> None:
        super().__init__()
        self.host, self.loop = host, asyncio.new_event_loop()
        self.clients: set[asyncio.Task[None]] = set()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE

    def step(self) -> None:
        self.clients |= {self.loop.create_task(self.client()) for _ in range(min(self.due_count(), 800 - self.open_count))}
        self.loop.run_until_complete(asyncio.sleep(0.01))
        self.clients = {client for client in self.clients if not client.done()}
        self.open_count = len(self.clients)

    def close(self) -> None:
        self.loop.close()

    async def client(self) -> None:
        while self.rate != 0:
            try:
                return await asyncio.wait_for(self.log_in(), 10)
            except (OSError, EOFError):
                await asyncio.sleep(1)

    async def log_in(self) -> None:
        token = f"\0{USER}\0{PASSWORD}".encode()
        handshake = protocol.frame(17, 1, protocol.string("PLAIN"))
        authenticate = protocol.frame(36, 1, struct.pack(">i", len(token)) + token)
        reader, writer = await asyncio.open_connection(self.host, LOGIN_PORT, ssl=self.tls)
        try:
            for request in (handshake, authenticate):
                writer.write(request)
                size, _, code = struct.unpack(">iih", await reader.readexactly(10))
                await reader.readexactly(size - 6)
                if code:
                    self.errors.add(KafkaError(code).name())
                    return
            self.done_count += 1
        finally:
            writer.transport.abort()


class Quiet:
    """Writes one record to each partition every 2 s, so that each falls idle in between. A group reads and commits them."""

    def __init__(self, brokers: str) -> None:
        shared = {"bootstrap.servers": brokers, "log_level": 0, "client.id": QUIET, "reconnect.backoff.max.ms": 1000}
        self.producer = Producer({"enable.idempotence": True, "linger.ms": 0, **shared})
        self.consumer = Consumer({
            "group.id": QUIET, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 1000, "on_commit": self.committed, **shared})
        self.consumer.subscribe([QUIET])
        self.sent_at: list[float] = []
        self.waits_s: dict[int, float] = {}
        self.acknowledged: Records = set()
        self.committed_offsets: dict[int, int] = {}

    def step(self) -> None:
        number = len(self.sent_at)
        if not number or time.monotonic() >= self.sent_at[-1] + 2 / PARTITIONS:
            self.sent_at.append(time.monotonic())
            self.producer.produce(QUIET, b"", str(number), number % PARTITIONS, on_delivery=functools.partial(self.delivered, number))
        self.producer.poll(0.02)
        self.consumer.consume(100, 0)

    def close(self) -> None:
        self.consumer.close()
        del self.producer

    def delivered(self, number: int, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.waits_s[number] = time.monotonic() - self.sent_at[number]
            # librdkafka reports no offset if only the success of a later batch acknowledged the record.
            offset = number // PARTITIONS if message.offset() is None else message.offset()
            self.acknowledged.add((QUIET, message.partition(), offset, message.key()))

    def committed(self, error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        self.committed_offsets |= {part.partition: part.offset for part in partitions if not error and not part.error and part.offset > 0}

    def await_commit(self) -> None:
        """Returns when the group has committed a record that is yet to be written."""
        offset, partition = divmod(len(self.sent_at), PARTITIONS)
        until(lambda: self.committed_offsets.get(partition, 0) > offset, "the quiet group does not commit a new record")

    def waits_ms(self, numbers: range) -> list[float]:
        """Sorted. A record without an acknowledgement counts with its age."""
        return sorted(1000 * self.waits_s.get(number, time.monotonic() - self.sent_at[number]) for number in numbers)


def read_all(brokers: str) -> Records:
    consumer = Consumer({
        "bootstrap.servers": brokers, "log_level": 0, "group.id": "last", "enable.auto.commit": False, "enable.partition.eof": True})
    unread = {(topic, partition) for topic in (BULK, QUIET) for partition in range(PARTITIONS)}
    consumer.assign([TopicPartition(*tp, 0) for tp in unread])
    records: Records = set()

    def has_ended() -> bool:
        for message in consumer.consume(1000, 0.1):
            if not message.error():
                records.add(identity(message))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard((message.topic(), message.partition()))
        return not unread

    until(has_ended, lambda: f"cannot read {sorted(unread)}", interval_s=0)
    consumer.close()
    return records


def distinct_count(records: Records) -> int:
    """Without the copies that retries have stored."""
    return len({(topic, key) for topic, _, _, key in records})


def identity(message: Message) -> tuple[str, int, int, bytes]:
    return message.topic(), message.partition(), message.offset(), message.key()
