"""Moves Kafka Streams and a plain group from three Kafka nodes through a link, by the procedure of docs/migrate/links.md."""

import json
import os
import random
import signal
import struct
import subprocess
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, KafkaError, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AclOperation, NewTopic

from tests.chaos.cluster import NODES, Broken, say
from tests.compat.apps import streams
from tests.compat.apps.jvm import compile_class, jars
from tests.compat.apps.kafka_cluster import LAUNCHER, KafkaCluster
from tests.compat.apps.manual import Manual
from tests.compat.apps.mirror import committed
from tests.compat.apps.scenario import Scenario
from tests.compat.apps.streams import IDLE_ACCOUNTS, PARTITION_COUNT
from tests.compat.apps.topics import TIMEOUT_S, Client, Topic, check_delivery, check_equal, checked, last_values
from tests.compat.oracle.peers import ROOT

# Neither cluster compacts or trims these, so their files can be compared.
WHOLE_TOPICS = {"payments": PARTITION_COUNT, "balances": PARTITION_COUNT, "events": 1}
CHANGELOG, REPARTITION = "bank-store-changelog", "bank-store-repartition"
# Retention keeps at least the last `CLICKS_KEPT` records. Each value is its offset.
CLICKS, CLICKS_KEPT = "clicks", 20
CLICKS_CONFIG = {"retention.bytes": "2000", "segment.ms": "1000"}
PREFIXES = (*WHOLE_TOPICS, CLICKS, "bank-")
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
CLIENTS = ("java", "confluent-kafka", "franz-go", "sarama", "kafka-python")


class Test(streams.Test):
    """`self.client` is the cluster that gets the input: first `source`, and after the promotion `target`."""

    IS_SECURED = False

    def __init__(self, cluster, cleanup):
        Scenario.__init__(self, cluster, cleanup)
        self.kafka = KafkaCluster(self.directory / "kafka", self.IS_SECURED)
        cleanup.callback(self.kafka.close)
        self.kafka.found()
        self.class_path = compile_class("Balances", jars("streams"), self.directory / "classes")
        self.source, self.target = Client(self.kafka.brokers), self.client
        self.client = self.source
        self.balances, self.random, self.payment_count = {}, random.Random(1), 0
        self.event_producers, self.event_count = event_producers(self.source), 0
        self.readers = None
        self.manual = Manual("migrate/links.md", start="## Moving with a link", values={
            "thalweg": [cluster.binary], "kafka-acls.sh": LAUNCHER.java("org.apache.kafka.tools.AclCommand"),
            "kafka-1:9092": [self.kafka.link_address], "$ADMIN": ["--bootstrap-server", self.kafka.brokers],
            "old.properties": [self.kafka.link_login()], "orders.*": [",".join(f"{prefix}.*" for prefix in PREFIXES)],
            "orders": " --topic ".join(PREFIXES).split(),
        })
        for topic in (*WHOLE_TOPICS, CLICKS):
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
        self.await_cleaning()
        self.create_link()
        self.fall_behind_retention()
        self.kill_kafka_leaders()
        self.kill_nodes("balances", count=2)
        self.kill_in_transaction(self.output, lambda: instance)
        self.await_cleaning()
        self.move_readers()
        starts = self.commit_for_clients()
        self.cut_over(instance)
        self.close_source_after_promotion()
        self.compare_logs()
        self.continue_on_thalweg()
        self.read_with_clients(starts)
        self.until("the link can be deleted", lambda: self.documented("delete").returncode == 0, load=False)

    def start_application(self, brokers):
        """After the kill of a node, Kafka can answer a commit with the fatal INVALID_TXN_STATE. On Thalweg, no thread may fail."""
        return self.start_instance({"bootstrap.servers": brokers, "repartition.purge.interval.ms": 1000,
                                    "replace.failed.threads": brokers == self.kafka.brokers})

    def link(self, *words):
        return execute([self.cluster.binary, "link", *words, "-b", self.cluster.brokers])

    def documented(self, pattern, *more):
        return execute([*self.manual.command(f"link {pattern}"), *more, "-b", self.cluster.brokers])

    def await_cleaning(self):
        """Returns once the source has expired, purged and compacted all that it has now."""
        self.await_deletion(Topic(self.source, CLICKS, 1))
        self.await_deletion(Topic(self.source, REPARTITION, PARTITION_COUNT))
        self.await_compaction(Topic(self.source, CHANGELOG, PARTITION_COUNT))

    def await_deletion(self, topic):
        ends = self.until(f"{topic.name} has leaders", topic.end_offsets)
        self.until(f"{topic.name} starts after {ends}",
                   lambda: (starts := topic.start_offsets()) and all(starts[partition] > end for partition, end in ends.items()))

    def create_link(self):
        if CHANGELOG not in (plan := output_of(self.documented("create .* --dry-run"))):
            raise Broken(f"the dry run omits the changelog:\n{plan}")
        output_of(self.documented("create .*properties$"))
        self.until("the link creates the topics", lambda: {*WHOLE_TOPICS, CLICKS, CHANGELOG, REPARTITION} <= self.target.topics().keys())

    def fall_behind_retention(self):
        def expired_count():
            topics = json.loads(self.documented("status", "--format", "json").stdout or "{}").get("topics", [])
            return sum(topic["expired_count"] for topic in topics if topic["topic"] == CLICKS)

        copy = Topic(self.target, CLICKS, 1)
        self.until("the copy has clicks", lambda: (copy.end_offsets() or {}).get(0))
        output_of(self.link("pause", "old"))
        self.await_cleaning()
        source = Topic(self.source, CLICKS, 1)
        self.until("retention overtakes the copy",
                   lambda: (starts := source.start_offsets()) and (ends := copy.end_offsets()) and starts[0] > ends[0])
        output_of(self.link("resume", "old"))
        say(f"{self.until('the status counts expired clicks', expired_count)} clicks expired before their copy")
        self.await_deletion(Topic(self.target, REPARTITION, PARTITION_COUNT))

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
        self.cluster.kill(1)
        self.until("the topics are promoted", self.promote, load=False)
        self.cluster.start(1)
        self.until("all replicas are in sync", self.is_fully_replicated, load=False)

    def promote(self):
        done = self.documented("promote")
        say(f"link promote: exit code {done.returncode}\n{done.stdout}{done.stderr}")
        return done.returncode == 0

    def close_source(self):
        """This source allows everyone, so stopping the producers must do."""

    def close_source_after_promotion(self):
        """The source must refuse writes. `compare_logs` shows that it can still be read."""
        def is_closed():
            future = self.source.admin.describe_topics(TopicCollection([CLICKS]), include_authorized_operations=True)[CLICKS]
            return not future.exception() and AclOperation.WRITE not in future.result().authorized_operations

        for flag in ("--allow-principal", "--deny-principal"):
            output_of(execute(self.manual.command(flag)))
        self.until("the source denies writes", is_closed, load=False)

    def compare_logs(self):
        for topic, count in WHOLE_TOPICS.items():
            for folder in (f"{topic}-{partition}" for partition in range(count)):
                source = max((batches(node.home / "logs" / folder) for node in self.kafka.nodes.values()), key=len)
                for node in self.cluster.nodes.values():
                    copy = batches(node.home / "logs" / folder)
                    # The promotion adds control batches, but only after transactions.
                    added = [batch for batch in copy[len(source):] if topic != "balances" or not is_control(batch)]
                    if not source or copy[:len(source)] != source or added:
                        raise Broken(f"{folder} on node {node.number} differs from Kafka's {len(source)} batches")
        source, copy = (Topic(client, CHANGELOG, PARTITION_COUNT).read() for client in (self.source, self.target))
        check_equal("the copy of the changelog", last_values(copy).items(), last_values(source).items())
        # Each cluster compacts at its own pace.
        known = {(record.partition(), record.offset()): (record.key(), record.value(), record.timestamp()) for record in source}
        for record in copy:
            content = (record.key(), record.value(), record.timestamp())
            if known.get((record.partition(), record.offset()), content) != content:
                raise Broken(f"{CHANGELOG}-{record.partition()} differs at offset {record.offset()}")
        clicks = [(record.offset(), int(record.value())) for record in Topic(self.target, CLICKS, 1).read()]
        offsets = {offset for offset, _ in clicks} | set(range(self.event_count - CLICKS_KEPT, self.event_count))
        check_equal("the copy of the clicks", clicks, [(offset, offset) for offset in sorted(offsets)])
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
        self.client.send(CLICKS, None, str(self.event_count))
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


def execute(command):
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S)


def output_of(done):
    if done.returncode:
        raise Broken(f"{done.args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def event_producers(client):
    return [Producer({**client.settings, "enable.idempotence": True, "compression.type": codec}) for codec in CODECS]


def create(client, topic):
    new = NewTopic(topic, 1, 3, config=CLICKS_CONFIG) if topic == CLICKS else NewTopic(topic, WHOLE_TOPICS[topic], 3)
    error = client.admin.create_topics([new])[topic].exception()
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
