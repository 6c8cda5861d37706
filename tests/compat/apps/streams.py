"""Kafka Streams with exactly_once_v2: two instances of Balances.java."""

import random
import re

from confluent_kafka import ConsumerGroupState

from tests.chaos.cluster import Broken, say
from tests.compat.apps.jvm import compile_class, jars
from tests.compat.apps.scenario import Scenario
from tests.compat.apps.topics import Topic, check_equal, last_values

PARTITION_COUNT = 3
BUSY_ACCOUNTS = [f"busy-{number}" for number in range(50)]
# Written only at the start and after the restore, so their state comes from compacted segments alone.
IDLE_ACCOUNTS = [f"idle-{number}" for number in range(100)]


class Test(Scenario):
    # Tasks move at once, without a warm-up replica.
    GROUP_PROPERTIES = (("acceptable.recovery.lag", 1_000_000_000), ("session.timeout.ms", 6000), ("heartbeat.interval.ms", 500))

    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup)
        self.class_path = compile_class("Balances", jars("streams"), self.directory / "classes")
        for topic in ("payments", "balances"):
            cluster.create_topic(topic, PARTITION_COUNT)
        self.output = self.watch(self.client, "balances", PARTITION_COUNT)
        self.changelog = Topic(self.client, "bank-store-changelog", PARTITION_COUNT)
        self.balances, self.random = {}, random.Random(1)
        self.payment_count = 0

    def run(self):
        instances = [self.start_instance() for _ in range(2)]
        for account in IDLE_ACCOUNTS * 5:
            self.pay(account)
        self.until("both instances have stateful tasks", self.both_have_tasks)
        self.kill_nodes("balances", count=2)
        self.kill_in_transaction(self.output, lambda: instances[0])
        self.await_compaction(self.changelog)
        self.replace(instances)
        self.finish()
        self.check_changelog()

    def check_changelog(self):
        expected = {account: str(balance) for account, balance in self.balances.items()}
        self.until("the changelog is stable", lambda: self.changelog.open_transactions() == set(), load=False)
        check_equal("the changelog", last_values(self.changelog.read()).items(), expected.items())

    def replace(self, instances):
        self.drain()
        say("killing both instances, and starting two without local state")
        for instance in instances:
            instance.kill()
        instances = [self.start_instance() for _ in instances]
        written_count = self.output.expected_count
        for account in IDLE_ACCOUNTS + BUSY_ACCOUNTS:
            self.pay(account)
        self.drain()
        logs = "".join(instance.log.read_text() for instance in instances)
        restored = {}
        for partition, count in re.findall(r"restored partition (\d+) from (\d+) records", logs):
            restored[partition] = max(int(count), restored.get(partition, 0))
        summary = f"restored {len(restored)} partitions from {sum(restored.values())} of the {written_count} changelog records written"
        if len(restored) != PARTITION_COUNT or sum(restored.values()) >= written_count:
            raise Broken(summary)
        say(summary)

    def start_instance(self, properties=None):
        name = f"instance-{len(self.jvms) + 1}"
        return self.start_jvm(name, self.class_path, "Balances", {
            "application.id": "bank",
            "bootstrap.servers": self.cluster.brokers,
            "processing.guarantee": "exactly_once_v2",
            "state.dir": self.directory / name / "state",
            # Without the cache, each payment gives one output record.
            "statestore.cache.max.bytes": 0,
            # Records reach the log well before their commit.
            "commit.interval.ms": 200,
            "producer.linger.ms": 5,
            **dict(self.GROUP_PROPERTIES),
            "topic.segment.ms": 1000,
            "topic.min.cleanable.dirty.ratio": 0,
            **(properties or {}),
        })

    def both_have_tasks(self):
        future = self.client.admin.describe_consumer_groups(["bank"])["bank"]
        if future.exception() or future.result().state != ConsumerGroupState.STABLE:
            return False
        topics = [{tp.topic for tp in member.assignment.topic_partitions} for member in future.result().members]
        return sum("bank-store-repartition" in assigned for assigned in topics) == 2

    def write_input(self, number):
        self.pay(self.random.choice(BUSY_ACCOUNTS))

    def pay(self, account):
        key = account.upper()
        is_close = key in self.balances and self.random.random() < 0.1
        payment = "close" if is_close else str(self.random.randrange(1, 1_000_000))
        self.payment_count += 1
        # Streams copies the header to the payment's output.
        self.client.send("payments", account, payment, headers={"number": str(self.payment_count)})
        self.expect(key, payment)

    def expect(self, key, payment):
        self.output.expect(key, apply(self.balances, key, payment))


def apply(balances, key, payment):
    """Does what Balances.java does, and returns the output's value."""
    if payment == "close":
        balances.pop(key, None)
        return None
    balances[key] = balances.get(key, 0) + int(payment)
    return str(balances[key])
