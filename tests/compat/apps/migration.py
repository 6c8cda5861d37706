"""Moves Kafka Streams and a plain group from three Kafka nodes through a link, by the procedure of docs/MIGRATING.md."""

import json
import os
import random
import signal
import struct
import subprocess
from contextlib import closing

import streams
from cluster import NODES, Broken, say
from confluent_kafka import OFFSET_BEGINNING, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import NewTopic
from jvm import compile_class, jars
from kafka_cluster import KafkaCluster
from mirror import committed
from peers import ROOT
from scenario import Scenario
from streams import IDLE_ACCOUNTS, PARTITION_COUNT
from topics import TIMEOUT_S, Client, Topic, check_delivery, check_equal, checked, last_values

# Neither cluster compacts or trims these, so their files can be compared.
WHOLE_TOPICS = {"payments": PARTITION_COUNT, "balances": PARTITION_COUNT, "bank-store-repartition": PARTITION_COUNT, "events": 1}
CHANGELOG = "bank-store-changelog"
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
CLIENTS = ("java", "confluent-kafka", "franz-go", "sarama", "kafka-python")


class Test(streams.Test):
    """`self.client` is the cluster that gets the input: first `source`, and after the promotion `target`."""

    IS_SECURED = False

    def __init__(self, cluster, cleanup):
        Scenario.__init__(self, cluster, cleanup)
        self.kafka = KafkaCluster(self.directory / "kafka", self.IS_SECURED)
        cleanup.callback(self.kafka.kill, *NODES)
        self.kafka.found()
        self.class_path = compile_class("Balances", jars("streams"), self.directory / "classes")
        self.source, self.target = Client(self.kafka.brokers), self.client
        self.client = self.source
        self.balances, self.random, self.payment_count = {}, random.Random(1), 0
        self.event_producers, self.event_count = event_producers(self.source), 0
        self.readers = None
        for topic in ("payments", "balances", "events"):
            self.until(f"Kafka creates {topic}", lambda topic=topic: create(self.source, topic), load=False)
        self.until("Kafka's topics are in sync", lambda: is_in_sync(self.source), load=False)
        cluster.create_topic("ready", 1)
        self.output = self.watch(self.source, "balances", PARTITION_COUNT)
        self.changelog = Topic(self.target, CHANGELOG, PARTITION_COUNT)

    def run(self):
        instance = self.start_application(self.kafka.brokers)
        self.readers = Readers(self.source)
        self.cleanup.callback(self.readers.leave)
        for account in IDLE_ACCOUNTS * 5:
            self.pay(account)
        self.advance()
        self.create_link()
        self.kill_kafka_leaders()
        self.kill_nodes("balances", count=2)
        self.kill_in_transaction(self.output, lambda: instance)
        self.move_readers()
        starts = self.commit_for_clients()
        self.cut_over(instance)
        self.compare_logs()
        self.continue_on_thalweg()
        self.read_with_clients(starts)
        self.until("the link can be deleted", lambda: self.link("delete", "old").returncode == 0, load=False)

    def start_application(self, brokers):
        # A purge that overtakes the link fails the partition; docs/MIGRATING.md advises this setting.
        return self.start_instance({"bootstrap.servers": brokers, "repartition.purge.interval.ms": 86_400_000})

    def link(self, *words):
        command = [self.cluster.binary, "link", *words, "-b", self.cluster.brokers]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S)

    def create_link(self):
        words = ["create", "old", *self.kafka.link_flags(), "--topics", "payments|balances|events|bank-.*"]
        for flags in (["--dry-run"], []):
            done = self.link(*words, *flags)
            if done.returncode or (flags and CHANGELOG not in done.stdout):
                raise Broken(f"link {' '.join(words + flags)}:\n{done.stdout}{done.stderr}")
        self.until("the link creates the topics", lambda: {*WHOLE_TOPICS, CHANGELOG} <= self.target.topics().keys())

    def kill_kafka_leaders(self):
        """Also raises the source's leader epochs above those of Thalweg."""
        for _ in NODES:
            node = self.until("events has a leader", lambda: max(0, self.source.topics()["events"].partitions[0].leader))
            say(f"killing Kafka node {node}")
            self.kafka.kill(node)
            self.advance()
            self.kafka.start(node)
            self.until("Kafka's replicas are in sync", lambda: is_in_sync(self.source))

    def is_fully_replicated(self):
        return is_in_sync(self.target)

    def move_readers(self):
        """The plain group moves while its topic is still being copied."""
        offset = self.readers.commit()
        self.readers.leave()
        self.until(f"the group's offset {offset} arrives", lambda: committed(self.target, "readers", "events") == {0: offset})
        self.readers.open(self.target)
        self.until("the group reads on Thalweg", lambda: self.readers.count > offset + 100)
        say(f"a group moved at offset {offset}")

    def commit_for_clients(self):
        """Gives each client a group at the source, whose offset carries Kafka's leader epoch."""
        records = Topic(self.source, "events", 1).read()
        starts = {name: records[-1 - 7 * number] for number, name in enumerate(CLIENTS)}
        for name, record in starts.items():
            with closing(self.source.consumer({"group.id": name})) as consumer:
                offset = TopicPartition("events", 0, record.offset(), leader_epoch=record.leader_epoch())
                consumer.commit(offsets=[offset], asynchronous=False)
        return {name: record.offset() for name, record in starts.items()}

    def cut_over(self, instance):
        """The application dies under load, so the promotion must wait for its transaction and carry over unread input."""
        self.advance()
        self.write_step()
        instance.kill()
        self.write_step()
        for producer in (self.source.producer, *self.event_producers):
            if producer.flush(TIMEOUT_S):
                raise Broken("Kafka does not acknowledge the input")
        self.close_source()
        # Node 1 is the link's supervisor.
        say("killing node 1, and promoting")
        self.killed_node = 1
        self.cluster.kill(1)
        self.until("the topics are promoted", self.promote, load=False)
        self.cluster.start(1)
        self.killed_node = None
        self.until("all replicas are in sync", self.is_fully_replicated, load=False)

    def promote(self):
        done = self.link("promote", "old")
        say(f"link promote: exit code {done.returncode}\n{done.stdout}{done.stderr}")
        return done.returncode == 0

    def close_source(self):
        """Without an authorizer, stopping the producers must do."""

    def compare_logs(self):
        for topic, count in WHOLE_TOPICS.items():
            for folder in (f"{topic}-{partition}" for partition in range(count)):
                source = max((batches(self.kafka.log_dir(node) / folder) for node in NODES), key=len)
                for node in self.cluster.nodes.values():
                    copy = batches(node.home / "logs" / folder)
                    # The promotion adds control batches.
                    if not source or copy[:len(source)] != source or not all(map(is_control, copy[len(source):])):
                        raise Broken(f"{folder} on node {node.number} differs from Kafka's {len(source)} batches")
        source, copy = (Topic(client, CHANGELOG, PARTITION_COUNT).read() for client in (self.source, self.target))
        check_equal("the copy of the changelog", last_values(copy).items(), last_values(source).items())
        # Each cluster compacts at its own pace.
        known = {(record.partition(), record.offset()): (record.key(), record.value(), record.timestamp()) for record in source}
        for record in copy:
            content = (record.key(), record.value(), record.timestamp())
            if known.get((record.partition(), record.offset()), content) != content:
                raise Broken(f"{CHANGELOG}-{record.partition()} differs at offset {record.offset()}")
        say("the logs have Kafka's offsets and bytes")

    def continue_on_thalweg(self):
        """The checker of the output resumes at the offsets that it got from Kafka."""
        positions = dict.fromkeys(range(PARTITION_COUNT), OFFSET_BEGINNING)
        positions |= {partition: offset + 1 for partition, offset, _, _ in self.output.received}
        self.output.consumer.unassign()
        self.output.client, self.output.consumer = self.target, self.target.consumer({})
        self.cleanup.callback(self.output.consumer.close)
        self.output.consumer.assign([TopicPartition("balances", *position) for position in positions.items()])
        self.client, self.event_producers = self.target, event_producers(self.target)
        self.kafka.kill(*NODES)
        self.start_application(self.cluster.brokers)
        for account in IDLE_ACCOUNTS:
            self.pay(account)
        self.kill_nodes("balances", count=1)
        self.finish()
        self.check_changelog()
        self.until("the group has read every event", lambda: self.readers.count == self.event_count, load=False)

    def read_with_clients(self, starts):
        expected = self.readers.records
        for name, start in starts.items():
            folder = ROOT / "tests/clients" / name
            if subprocess.run([folder / "setup"]).returncode:
                raise Broken(f"the client {name} is not available")
            check_equal(f"events for {name}", self.read(folder, len(expected), "consume", "events", "beginning", len(expected)), expected)
            rest = [record for record in expected if record[0] >= start]
            check_equal(f"events for the group of {name}", self.read(folder, len(rest), "group", name, "events"), rest)
            say(f"{name} read across the promotion, and its group resumed at offset {start}")

    def read(self, folder, count, *arguments):
        """The first `count` records that a client prints."""
        file = self.directory / f"{folder.name}-{arguments[0]}.out"
        with file.open("w") as out, file.with_suffix(".err").open("w") as err:
            process = subprocess.Popen([folder / "client", *map(str, arguments)], env={**os.environ, "BROKERS": self.cluster.brokers},
                                       stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True)
        try:
            self.until(f"{folder.name} prints {count} records",
                       lambda: process.poll() is not None or file.read_text().count("\n") >= count, load=False)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        return [(record["offset"], record["value"]) for record in map(json.loads, file.read_text().splitlines())]

    def write_input(self, number):
        super().write_input(number)
        producer = self.event_producers[number // 100 % len(CODECS)]
        producer.produce("events", value=f"event {self.event_count}", on_delivery=check_delivery)
        self.event_count += 1

    def check(self):
        super().check()
        self.kafka.check()
        for producer in self.event_producers:
            producer.poll(0)
        if self.readers:
            self.readers.poll()


class Readers:
    """A plain group with one member. It must get each offset of `events` once, whichever cluster it reads."""

    def __init__(self, client):
        self.records, self.values, self.count, self.last = [], set(), 0, None
        self.open(client)

    def open(self, client):
        self.consumer = client.consumer({"group.id": "readers", "auto.offset.reset": "earliest", "session.timeout.ms": 300_000})
        self.consumer.subscribe(["events"], on_assign=self.resume)
        self.has_joined = False

    def resume(self, consumer, partitions):
        """Only the first assignment on a cluster starts at the group's offset. Later ones follow a killed coordinator."""
        if self.has_joined and self.records:
            consumer.assign([TopicPartition("events", 0, self.last.offset() + 1) for _ in partitions])
        self.has_joined = True

    def poll(self):
        for record in self.consumer.consume(1000, 0) if self.consumer is not None else []:
            value = checked(record).value().decode()
            if value in self.values:
                raise Broken(f"the group got {value!r} again, at offset {record.offset()}")
            self.values.add(value)
            self.records.append((record.offset(), value))
            self.count += 1
            self.last = record

    def commit(self):
        self.consumer.commit(self.last, asynchronous=False)
        return self.last.offset() + 1

    def leave(self):
        if self.consumer is not None:
            self.consumer.close()
        self.consumer = None


def event_producers(client):
    return [Producer({**client.settings, "enable.idempotence": True, "compression.type": codec}) for codec in CODECS]


def create(client, topic):
    error = client.admin.create_topics([NewTopic(topic, WHOLE_TOPICS[topic], 3)])[topic].exception()
    return error is None or error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS


def is_in_sync(client):
    partitions = [partition for topic in client.topics().values() for partition in topic.partitions.values()]
    return partitions and all(len(partition.isrs) == len(NODES) for partition in partitions)


def batches(folder):
    """The batches in a partition's segment files, without their leader epochs."""
    data, found, position = b"".join(file.read_bytes() for file in sorted(folder.glob("*.log"))), [], 0
    while position < len(data):
        end = position + 12 + struct.unpack_from(">I", data, position + 8)[0]
        found.append(data[position:position + 12] + bytes(4) + data[position + 16:end])
        position = end
    return found


def is_control(batch):
    return batch[22] & 0x20
