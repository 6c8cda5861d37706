"""librdkafka behind the arguments, commands and reports that driver.rs describes."""

import queue
import sys
import threading
import time
from collections.abc import Iterable

from confluent_kafka import OFFSET_BEGINNING, OFFSET_INVALID, Consumer, KafkaError, Message, Producer, TopicPartition


def produce(config: dict, topic: str, acks: str) -> None:
    def report(error: KafkaError | None, record: Message) -> None:
        value = record.value().decode()
        # librdkafka reports no offset if only the success of a later batch acknowledged the record.
        offset = OFFSET_INVALID if record.offset() is None else record.offset()
        print(f"failed {value} {error}" if error else f"acknowledged {topic}:{record.partition()} {offset} {value}")

    producer = Producer(config | {"acks": acks, "enable.idempotence": acks == "all", "partitioner": "murmur2"})
    for line in sys.stdin:
        for value in line.split():
            producer.produce(topic, key=value, value=value, on_delivery=report)
        producer.flush()


def consume(config: dict, group: str, membership: str, name: str, max_poll_ms: str, budget_bytes: str) -> None:
    config |= {"group.id": group, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 2000, "fetch.wait.max.ms": 2000,
               "max.poll.interval.ms": max_poll_ms, "queued.max.messages.kbytes": int(budget_bytes) // 1024, "fetch.queue.backoff.ms": 100}
    if membership == "kip-848":
        config["group.protocol"] = "consumer"
    else:
        config |= {"session.timeout.ms": 10_000, "heartbeat.interval.ms": 2000,
                   "partition.assignment.strategy": "cooperative-sticky" if membership == "cooperative" else "range"}
    if membership == "static":
        config["group.instance.id"] = name
    consumer = Consumer(config)

    commands: queue.Queue[str] = queue.Queue()
    threading.Thread(target=forward_input, args=[commands], daemon=True).start()
    owned, delays_s, remaining_count = [], [], sys.maxsize
    while remaining_count:
        if not commands.empty():
            match commands.get().split():
                case ["subscribe", *topics]:
                    consumer.subscribe(topics)
                case ["assign", *partitions]:
                    consumer.assign([TopicPartition(topic, int(index)) for topic, index in (tp.split(":") for tp in partitions)])
                case ["rewind"]:
                    for tp in consumer.assignment():
                        consumer.seek(TopicPartition(tp.topic, tp.partition, OFFSET_BEGINNING))
                case ["delay", count, delay_ms]:
                    delays_s = [int(delay_ms) / 1000] * int(count)
                case ["close-after", count]:
                    remaining_count = int(count)
            print("obeyed")
            continue

        record = consumer.poll(0.5)
        if (assignment := names(consumer.assignment())) != owned:
            owned = assignment
            print("owns", *owned)
        if record is not None and record.error():
            print("error", record.error())
            if record.error().code() == KafkaError._FATAL:
                sys.exit(record.error().str())
        elif record is not None:
            print(f"record {record.topic()}:{record.partition()} {record.offset()} {record.key().decode()}")
            remaining_count -= 1
            if delays_s:
                time.sleep(delays_s.pop())
    consumer.close()


def forward_input(commands: queue.Queue[str]) -> None:
    # Python cannot exit while a thread reads from the buffered `sys.stdin`.
    for line in open(0, "rb", buffering=0):
        commands.put(line.decode())
    commands.put("close-after 0")


def names(partitions: Iterable[TopicPartition]) -> list[str]:
    return sorted(f"{tp.topic}:{tp.partition}" for tp in partitions)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True, write_through=False)
    role, brokers, *arguments = sys.argv[1:]
    common = {"bootstrap.servers": brokers, "topic.metadata.refresh.interval.ms": 5000, "metadata.max.age.ms": 900_000,
              "reconnect.backoff.max.ms": 1000}
    {"produce": produce, "poll": consume}[role](common, *arguments)
