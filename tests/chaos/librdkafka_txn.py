"""librdkafka in a transactional run, until SIGTERM. src/transactions/history.rs describes the history.

    librdkafka_txn.py write|read BROKERS TOPIC PARTITION_COUNT HISTORIES NAME
"""

import random
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import TypeVar

from confluent_kafka import KafkaError, KafkaException, Message, Producer, TopicPartition

from tests.chaos.librdkafka import PATIENCE_S, Notes, consumer_of, micros

T = TypeVar("T")
Partitions = list[tuple[str, int]]
SOCKET_TIMEOUT_S = 4
stopping = threading.Event()


class Writer:
    def __init__(self, brokers: str, partitions: Partitions, name: str, notes: Notes) -> None:
        self.brokers, self.partitions, self.name, self.notes = brokers, partitions, name, notes
        self.group = consumer_of(brokers, name)
        self.txn = 0
        self.init()

    def init(self) -> None:
        self.producer = Producer({
            "bootstrap.servers": self.brokers, "transactional.id": self.name, "transaction.timeout.ms": 10_000, "linger.ms": 0,
            "socket.timeout.ms": SOCKET_TIMEOUT_S * 1000, "reconnect.backoff.max.ms": 200, "log_level": 0,
        })
        retrying(lambda: self.producer.init_transactions(PATIENCE_S))

    def run(self) -> None:
        while not stopping.is_set():
            self.txn += 1
            began = time.monotonic()
            try:
                self.transact()
                # librdkafka keeps its epoch, so a copy of a timed-out EndTxn could end its next transaction (KAFKA-17754).
                is_usable = time.monotonic() - began < SOCKET_TIMEOUT_S
            except (KafkaException, SystemError, TimeoutError) as error:
                print(micros(), self.txn, repr(error), file=sys.stderr)
                is_usable = False
            if not is_usable:
                self.init()
            if not is_usable or stopping.is_set() or random.random() < 0.2:
                retrying(self.fetch_offsets)
            self.notes.file.flush()

    def transact(self) -> None:
        self.producer.begin_transaction()
        count = len(self.partitions) // 2
        offsets: dict[str, int] = {}
        for index, number in enumerate([*random.sample(range(count), 2), count + random.randrange(count)]):
            key = str(micros() // 100_000 % 1_000_000 + random.randrange(30)) if number >= count else None
            self.send(f"{self.txn}.{index}", number, key, offsets)
        if random.random() < 0.4:
            self.notes.line(f"offsets {self.txn}")
            self.send_offsets()
        self.producer.flush(20)
        for record, offset in offsets.items():
            self.notes.line(f"wrote {record} {offset}")
        if len(offsets) < 3 or random.random() < 0.2:
            self.producer.abort_transaction(20)
            self.notes.line(f"aborted {self.txn}")
        else:
            self.notes.line(f"commit {micros()} {self.txn}")
            self.producer.commit_transaction(20)
            self.notes.line(f"committed {self.txn}")

    def send(self, record: str, number: int, key: str | None, offsets: dict[str, int]) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            if not error and message.offset() is not None:
                offsets[record] = message.offset()

        value = None if key and random.random() < 0.3 else "v"
        self.notes.line(f"write {record} {number}" + (f" {key} {'set' if value else 'delete'}" if key else ""))
        topic, partition = self.partitions[number]
        self.producer.produce(topic, value, key, partition=partition, headers={"id": record}, on_delivery=delivered)

    def send_offsets(self) -> None:
        """librdkafka 2.16 can block here beyond its timeout, on a group coordinator handle that it has already shut down."""
        positions = [TopicPartition(*tp, self.txn) for tp in self.partitions[:2]]
        producer = self.producer
        done: Future[None] = Future()

        def call() -> None:
            try:
                done.set_result(producer.send_offsets_to_transaction(positions, self.group.consumer_group_metadata(), 20))
            except KafkaException as error:
                done.set_exception(error)

        threading.Thread(target=call, daemon=True).start()
        done.result(SOCKET_TIMEOUT_S)

    def fetch_offsets(self) -> None:
        for found in self.group.committed([TopicPartition(*tp) for tp in self.partitions[:2]], 5):
            if found.error:
                raise KafkaException(found.error)
            self.notes.line(f"found {found.offset if found.offset >= 0 else '-'}")


def retrying(call: Callable[[], T]) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return call()
        except KafkaException as error:
            if error.args[0].fatal() or time.monotonic() > deadline:
                raise
            print(micros(), "retrying:", error, file=sys.stderr)
            time.sleep(0.1)


def read(brokers: str, partitions: Partitions, name: str, notes: Notes) -> None:
    consumer = consumer_of(brokers, name, **{"isolation.level": "read_committed", "check.crcs": True, "fetch.min.bytes": 4096})
    consumer.assign([TopicPartition(*tp, 0) for tp in partitions])
    while not stopping.is_set():
        for message in consumer.consume(1000, 0.1):
            if not (error := message.error()):
                number = partitions.index((message.topic(), message.partition()))
                notes.line(f"got {micros()} {number} {message.offset()} {message.headers()[0][1].decode()}")
            elif error.fatal() or error.code() in (KafkaError._AUTO_OFFSET_RESET, KafkaError._LOG_TRUNCATION, KafkaError._BAD_MSG):
                sys.exit(str(error))
    consumer.close()


def main() -> None:
    role, brokers, topic, count, histories, name = sys.argv[1:]
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    partitions = [(each, index) for each in (topic, f"{topic}-compacted") for index in range(int(count))]
    notes = Notes(Path(histories) / name, name, None)
    with notes.file:
        if role == "write":
            Writer(brokers, partitions, name, notes).run()
        else:
            read(brokers, partitions, name, notes)


if __name__ == "__main__":
    main()
