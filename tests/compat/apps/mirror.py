"""MirrorMaker 2 between Apache Kafka and Thalweg, in both directions and exactly once: records, configs and group offsets."""

from contextlib import closing

from confluent_kafka import OFFSET_STORED, ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from tests.chaos.cluster import say
from tests.compat.apps.connect import WORKER
from tests.compat.apps.jvm import jars
from tests.compat.apps.scenario import Scenario
from tests.compat.apps.topics import Client, Topic, check_equal, fields, last_values
from tests.compat.oracle.peers import Kafka

PARTITION_COUNT = 3
CONFIGS = {
    "events": {"retention.ms": "-1", "max.message.bytes": "2000000"},
    "table": {"cleanup.policy": "compact", "segment.ms": "2000", "min.cleanable.dirty.ratio": "0.001"},
}
# MirrorMaker's default of config.properties.exclude.
NOT_MIRRORED = {"follower.replication.throttled.replicas", "leader.replication.throttled.replicas", "message.timestamp.type",
                "unclean.leader.election.enable", "min.insync.replicas"}


class Test(Scenario):
    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup)
        self.class_path = jars("connect")
        self.kafka_address = f"127.0.0.1:{cleanup.enter_context(Kafka(self.directory)).port}"
        kafka = Client(self.kafka_address)
        cluster.create_topic("ready", 1)
        self.inbound, self.outbound = Flow(self, "kafka", kafka, self.client), Flow(self, "thalweg", self.client, kafka)
        self.flows = (self.inbound, self.outbound)

    def run(self):
        # MirrorMaker copies only the keys that a topic sets, so one topic sets all that Kafka has.
        every_key = self.until("Kafka describes a topic", lambda: configs(self.inbound.source, "events"), load=False)
        for flow in self.flows:
            flow.create("every-key", {key: value for key, value in every_key.items() if key not in NOT_MIRRORED})
        mirror_maker = self.start_mirror_maker()
        for flow in self.flows:
            flow.await_topics()
        self.kill_nodes("events")
        self.kill_in_transaction(self.inbound.output, lambda: mirror_maker)
        self.await_compaction(self.inbound.remote("table"))
        for flow in self.flows:
            flow.check_config_change()
            flow.check_group_failover()
        self.finish()
        for flow in self.flows:
            flow.check_copies()

    def start_mirror_maker(self):
        properties = {
            "clusters": "kafka,thalweg",
            "dedicated.mode.enable.internal.rest": "true",
            "listeners": "http://127.0.0.1:0",
            "topics": "events,table,every-key",
            "groups": "readers-.*",
            "sync.group.offsets.enabled": "true",
            "sync.topic.acls.enabled": "false",
            # Translates the offset at the end of a log exactly.
            "offset.lag.max": 0,
        }
        for task in ("refresh.topics", "refresh.groups", "sync.topic.configs", "sync.group.offsets", "emit.checkpoints"):
            properties[f"{task}.interval.seconds"] = 2
        # -1 takes each cluster's default: one replica on Kafka, three on Thalweg.
        for prefix in ("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.",
                       "config.storage."):
            properties[f"{prefix}replication.factor"] = -1
        for name, other, brokers in (("kafka", "thalweg", self.kafka_address), ("thalweg", "kafka", self.cluster.brokers)):
            properties[f"{name}->{other}.enabled"] = "true"
            settings = {**WORKER, "bootstrap.servers": brokers, "consumer.isolation.level": "read_committed"}
            properties |= {f"{name}.{key}": value for key, value in settings.items()}
        return self.start_jvm("mirror-maker", self.class_path, "org.apache.kafka.connect.mirror.MirrorMaker", properties)

    def write_input(self, number):
        for flow in self.flows:
            flow.write_input(number)


class Flow:
    """One direction. `name` is the alias of the source cluster, and the prefix of its topics on the target."""

    def __init__(self, test, name, source, target):
        self.test, self.name, self.source, self.target = test, name, source, target
        self.events, self.output = Topic(source, "events", PARTITION_COUNT), None
        self.configs, self.table = {}, {}
        for topic, config in CONFIGS.items():
            self.create(topic, config)

    def create(self, topic, config):
        self.source.admin.create_topics([NewTopic(topic, PARTITION_COUNT, config=config)])[topic].result()
        self.configs[topic] = dict(config)

    def remote(self, topic):
        return Topic(self.target, f"{self.name}.{topic}", PARTITION_COUNT)

    def until(self, goal, condition):
        return self.test.until(f"from {self.name}: {goal}", condition, load=False)

    def await_topics(self):
        self.check_configs()
        self.output = self.test.watch(self.target, self.remote("events").name, PARTITION_COUNT)

    def write_input(self, number):
        key, value = f"key-{number % 101}", f"{self.name} {number}"
        self.source.send("events", key, value, headers={"number": str(number)})
        self.output.expect(key, value)
        if number % 7 == 0:
            self.table.pop(key, None)
        else:
            self.table[key] = value
        self.source.send("table", key, self.table.get(key))

    def check_configs(self):
        for topic, expected in self.configs.items():
            name = self.remote(topic).name
            found = self.until(f"{name} is created", lambda name=name: configs(self.target, name))
            check_equal(f"the configuration of {name}", {key: found.get(key) for key in expected}.items(), expected.items())

    def check_config_change(self):
        key, value = "retention.bytes", "123456789"
        for topic, config in self.configs.items():
            config[key] = value
            entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource("topic", topic, incremental_configs=[entry])
            self.source.admin.incremental_alter_configs([resource])[resource].result()
        self.until("a configuration change arrives",
                   lambda: all(configs(self.target, self.remote(topic).name).get(key) == value for topic in self.configs))
        self.check_configs()
        say(f"from {self.name}: {sum(map(len, self.configs.values()))} topic settings arrived")

    def check_group_failover(self):
        """A group that moves to the target must read exactly the records that follow its commit on the source."""
        group = f"readers-{self.name}"
        self.test.advance()
        self.test.drain()
        ends = self.until("the source has leaders", self.events.end_offsets)
        with closing(self.source.consumer({"group.id": group})) as consumer:
            consumer.commit(offsets=[TopicPartition("events", *end) for end in ends.items()], asynchronous=False)
        # Markers and aborted records make these differ from the source's offsets.
        translated = {partition: offset + 1 for partition, offset, _, _ in self.output.received}
        self.until(f"{group} gets the offsets {translated}", lambda: committed(self.target, group, self.output.name) == translated)
        read_count = len(self.output.received)
        self.test.advance()
        self.test.drain()
        resumed = self.output.read({"group.id": group}, OFFSET_STORED)
        check_equal(f"the records for {group}", sorted(map(fields, resumed)), sorted(self.output.received[read_count:]))
        say(f"from {self.name}: a group at {ends} resumed at {translated}")

    def check_copies(self):
        check_equal(self.output.name, contents(self.output), contents(self.events))
        self.until("the compacted topic has each key's last value", lambda: last_values(self.remote("table").read()) == self.table)


def configs(client, topic):
    """Empty while the topic does not exist."""
    resource = ConfigResource("topic", topic)
    future = client.admin.describe_configs([resource])[resource]
    return {} if future.exception() else {key: entry.value for key, entry in future.result().items() if entry.value is not None}


def committed(client, group, topic):
    future = client.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group]
    return {} if future.exception() else {tp.partition: tp.offset for tp in future.result().topic_partitions if tp.topic == topic}


def contents(topic):
    """All that a copy preserves, in the order of each partition."""
    records = sorted(topic.read(), key=lambda record: record.partition())
    return [(record.partition(), record.key(), record.value(), record.timestamp(), *record.headers()) for record in records]
