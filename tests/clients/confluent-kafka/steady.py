"""librdkafka, for tests/chaos/parts/disruptions/applications.py, which describes the roles."""

import itertools
import os
import sys
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer

# At this rate each record gets a request, and librdkafka does not limit those in flight. Kafka serves them in turn, so on a busy
# machine it would fall behind for ever. Beyond this many records of a partition, the next ones wait here and then form one batch.
UNANSWERED_MAX = 10


class Partition:
    def __init__(self, producer: Producer, topic: str, index: int) -> None:
        self.producer, self.topic, self.index = producer, topic, index
        self.waiting: list[int] = []
        self.unanswered_count = 0

    def send(self, number: int) -> None:
        report("sent", number)
        self.waiting.append(number)
        if self.unanswered_count < UNANSWERED_MAX:
            for one in self.waiting:
                self.producer.produce(self.topic, b"%0100d" % one, partition=self.index, on_delivery=self.delivered)
            self.unanswered_count += len(self.waiting)
            self.waiting.clear()

    def delivered(self, error: KafkaError | None, record: Message) -> None:
        self.unanswered_count -= 1
        report("failed" if error else "acknowledged", int(record.value()))
        if error:
            print(error, file=sys.stderr)


def produce(brokers: str, topic: str, partition_count: str, rate: str, first: str, *settings: str) -> None:
    producer = Producer({"bootstrap.servers": brokers} | dict(setting.split("=") for setting in settings))
    partitions = [Partition(producer, topic, index) for index in range(int(partition_count))]
    began = time.monotonic()
    for sent_count, number in enumerate(itertools.count(int(first)), 1):
        partitions[number % len(partitions)].send(number)
        producer.poll(0)
        while (rest_s := began + sent_count / int(rate) - time.monotonic()) > 0:
            # A shorter timeout is rounded to zero, and would spin.
            producer.poll(max(rest_s, 0.001))


def consume(brokers: str, topic: str, *settings: str) -> None:
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": topic} | dict(setting.split("=") for setting in settings))
    consumer.subscribe([topic])
    while True:
        record = consumer.poll()
        if record.error():
            print(record.error(), file=sys.stderr)
            if record.error().code() == KafkaError._FATAL:
                sys.exit(1)
        else:
            while os.path.exists(os.environ.get("BUSY_FILE", "")):
                time.sleep(0.1)
            report("consumed", int(record.value()))


def report(event: str, number: int) -> None:
    """In one write, so that the library's log cannot split the line."""
    os.write(sys.stdout.fileno(), f"{event} {number} {time.monotonic_ns()}\n".encode())


if __name__ == "__main__":
    {"produce": produce, "consume": consume}[sys.argv[3]](*sys.argv[1:3], *sys.argv[4:])
