"""Follows the commits of all groups in `__consumer_offsets`. Asking for each group's offsets would keep the brokers busy."""

import io
from collections.abc import Iterator

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from tests.harness.nodes import DEADLINE_S, until

TOPIC = "__consumer_offsets"
# Other records describe groups and members.
COMMIT_KEY_VERSIONS = (0, 1)


class Commits:
    def __init__(self, config: dict) -> None:
        self.consumer = Consumer(config | {"group.id": "unused", "enable.auto.commit": False})
        partitions = until(lambda: self.consumer.list_topics(TOPIC, DEADLINE_S).topics[TOPIC].partitions, f"no {TOPIC}", interval_s=0.5)
        self.consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in partitions])

    def read(self) -> Iterator[tuple[str, str, int]]:
        """The group, TOPIC:PARTITION and offset of each new commit."""
        for record in self.consumer.consume(100_000, 0):
            if record.error() or not record.value():
                continue
            key = io.BytesIO(record.key())
            if integer(key, 2) in COMMIT_KEY_VERSIONS:
                group, topic, partition = string(key), string(key), integer(key, 4)
                yield group, f"{topic}:{partition}", int.from_bytes(record.value()[2:10])


def integer(source: io.BytesIO, size: int) -> int:
    return int.from_bytes(source.read(size))


def string(source: io.BytesIO) -> str:
    return source.read(integer(source, 2)).decode()
