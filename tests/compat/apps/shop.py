"""The applications that fail over: a producer of Avro orders and of jobs, exactly-once billing, and a queue worker."""

import itertools
import struct

from confluent_kafka import KafkaException, Producer, ShareConsumer, TopicPartition

from tests.chaos.cluster import Broken
from tests.compat.apps.topics import TIMEOUT_S, check_delivery, checked

ORDERS, INVOICES, JOBS = TOPICS = ("orders", "orders-invoices", "orders-jobs")
PARTITION_COUNT = 2


class Shop:
    """Each record has a key of its own. Nothing runs between calls, so the outcome of every write is known."""

    def __init__(self):
        self.keys = map(str, itertools.count())
        # By topic and key: the partition and offset of each acknowledged or committed record.
        self.written = {topic: {} for topic in TOPICS}
        self.schema_id, self.schema_ids = None, {}
        # The next order to bill, by partition.
        self.positions = dict.fromkeys(range(PARTITION_COUNT), 0)
        # A finished job must not come again.
        self.seen_jobs, self.finished_jobs = set(), set()
        self.orders = self.worker = None

    def start(self, client):
        self.client = client
        client.connect()
        self.biller = Producer({**client.settings, "transactional.id": "billing", "transaction.timeout.ms": 900_000})
        self.biller.init_transactions(TIMEOUT_S)
        self.orders = client.consumer({"group.id": "billing", "auto.offset.reset": "earliest"})
        self.orders.assign([TopicPartition(ORDERS, partition) for partition in self.positions])
        supported = {key: value for key, value in client.settings.items() if key != "allow.auto.create.topics"}
        self.worker = ShareConsumer({**supported, "group.id": "workers"})
        self.worker.subscribe([JOBS])

    def stop(self):
        for consumer in (self.orders, self.worker):
            if consumer is not None:
                consumer.close()
        self.orders = self.worker = self.biller = None

    def step(self):
        self.sell(10)
        self.process()

    def process(self):
        if self.begin_billing():
            self.commit_billing()
        self.work()

    def sell(self, count):
        for key in itertools.islice(self.keys, count):
            self.schema_ids[key] = self.schema_id
            order = struct.pack(">bIb", 0, self.schema_id, 2 * len(key)) + key.encode()
            for topic, value in ((ORDERS, order), (JOBS, key)):
                send(self.client.producer, topic, key, value, self.written[topic])
        flush(self.client.producer)

    def begin_billing(self):
        """Returns whether there were orders. Their invoices are then in the log, in an open transaction."""
        orders = self.orders.consume(100, 0.05)
        if not orders:
            return False
        self.biller.begin_transaction()
        self.open_invoices, self.open_positions = {}, dict(self.positions)
        for order in map(checked, orders):
            if order.offset() != self.open_positions[order.partition()]:
                raise Broken(f"billing got offset {order.offset()} of {ORDERS}-{order.partition()}, and is at {self.open_positions}")
            self.open_positions[order.partition()] += 1
            send(self.biller, INVOICES, next(self.keys), order.key(), self.open_invoices)
        flush(self.biller)
        offsets = [TopicPartition(ORDERS, *position) for position in self.open_positions.items()]
        retry(self.biller.send_offsets_to_transaction, offsets, self.orders.consumer_group_metadata())
        return True

    def commit_billing(self):
        retry(self.biller.commit_transaction)
        self.written[INVOICES] |= self.open_invoices
        self.positions = self.open_positions

    def work(self):
        jobs = {checked(job).key().decode() for job in self.worker.poll(0.05)}
        if repeated := jobs & self.finished_jobs:
            raise Broken(f"finished jobs came again: {sorted(repeated)}")
        self.seen_jobs |= jobs
        if jobs and not any(self.worker.commit_sync(TIMEOUT_S).values()):
            self.finished_jobs |= jobs


def send(producer, topic, key, value, places):
    def note(error, record):
        check_delivery(error, record)
        places[key] = (record.partition(), record.offset())

    producer.produce(topic, key=key, value=value, partition=int(key) % PARTITION_COUNT, on_delivery=note)


def flush(producer):
    if producer.flush(TIMEOUT_S):
        raise Broken(f"records have no acknowledgement after {TIMEOUT_S} s")


def retry(call, *arguments):
    for _ in range(10):
        try:
            return call(*arguments, TIMEOUT_S / 10)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
    raise Broken(f"{call.__name__} keeps failing")
