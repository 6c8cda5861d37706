"""Burrow and Kafka's console consumer read `__consumer_offsets`: lag and owners of a classic and a consumer group, across failovers."""

import json
import socket
import subprocess
import urllib.request

from confluent_kafka import KafkaException, TopicPartition

from tests.chaos.cluster import NODES, Broken, say
from tests.compat.apps.jvm import FLAGS, jars, setup
from tests.compat.apps.scenario import Scenario
from tests.compat.apps.topics import TIMEOUT_S, Topic, check_equal
from tests.compat.oracle.peers import free_port

TOPIC, OFFSETS = "orders", "__consumer_offsets"
PARTITIONS = range(3)
PROTOCOLS = ("classic", "consumer")


class Test(Scenario):
    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup)
        self.class_path, self.program = jars("burrow"), f"{setup('burrow-program')}/usr/bin/Burrow"
        cluster.create_topic(TOPIC, len(PARTITIONS))
        # Each group has the name of its protocol, and one member with that client id.
        self.members = {name: self.client.consumer({"group.id": name, "group.protocol": name, "client.id": name,
                                                    "auto.offset.reset": "latest"}) for name in PROTOCOLS}
        self.burrow, self.port, self.committed = None, free_port(), 0
        for member in self.members.values():
            cleanup.callback(member.close)
            member.subscribe([TOPIC])

    def write_input(self, number):
        for partition in PARTITIONS:
            self.client.send(TOPIC, None, str(number), partition=partition)

    def check(self):
        super().check()
        for member in self.members.values():
            member.consume(1000, 0)
        if self.burrow and self.burrow.poll() is not None:
            raise Broken(f"Burrow exited with {self.burrow.returncode}:\n{self.burrow_log()[-4000:]}")

    def run(self):
        self.wait("the members have their partitions", lambda: all(member.assignment() for member in self.members.values()))
        self.commit()
        if OFFSETS in self.client.topics():
            raise Broken(f"{OFFSETS} exists before its first reader")
        self.start_burrow()
        self.await_report()
        self.wait(f"{OFFSETS} is replicated", lambda: self.cluster.in_sync(OFFSETS))
        for role, find in (("leads the topic", lambda: self.cluster.busiest_leader(OFFSETS)),
                           ("is the leading coordinator", self.cluster.coordinator_leader)):
            node = self.wait(f"a node {role}", find)
            say(f"killing node {node}, which {role}")
            self.cluster.kill(node)
            self.commit()
            self.await_report()
            self.cluster.start(node)
            self.wait("all replicas are in sync", lambda: self.cluster.in_sync(OFFSETS) and self.cluster.in_sync(TOPIC))
        if "failed to decode" in self.burrow_log():
            raise Broken(f"Burrow could not decode a record:\n{self.burrow_log()[-4000:]}")
        self.check_formatters()

    def wait(self, goal, condition):
        return self.until(goal, condition, load=False)

    def commit(self):
        """Writes records and commits a part of them, so that every call gives a new offset and a new lag."""
        self.write_step()
        self.wait("the records are written", lambda: self.client.producer.flush(0.1) == 0)
        self.committed += 7
        offsets = [TopicPartition(TOPIC, partition, self.committed) for partition in PARTITIONS]
        for name, member in self.members.items():
            self.wait(f"group {name} commits", lambda member=member: commits(member, offsets))

    def start_burrow(self):
        zookeeper = free_port()
        self.start_jvm("zookeeper", self.class_path, "org.apache.zookeeper.server.ZooKeeperServerMain", {
            "dataDir": self.directory / "zookeeper/data", "clientPortAddress": "127.0.0.1", "clientPort": zookeeper,
            "admin.enableServer": "false"})
        self.wait("ZooKeeper serves", lambda: zookeeper_serves(zookeeper))
        servers = json.dumps([self.cluster.address(node) for node in NODES])
        (self.directory / "burrow.toml").write_text(f"""
general = {{ pidfile = "{self.directory}/burrow.pid" }}
zookeeper = {{ servers = ["127.0.0.1:{zookeeper}"], timeout = 30 }}
[cluster.thalweg]
class-name = "kafka"
servers = {servers}
offset-refresh = 1
topic-refresh = 2
[consumer.thalweg]
class-name = "kafka"
cluster = "thalweg"
servers = {servers}
[httpserver.default]
address = "127.0.0.1:{self.port}"
""")
        with (self.directory / "burrow.log").open("w") as log:
            self.burrow = subprocess.Popen([self.program, "--config-dir", self.directory], stdout=log, stderr=log)
        self.cleanup.callback(self.burrow.wait)
        self.cleanup.callback(self.burrow.kill)

    def burrow_log(self):
        return (self.directory / "burrow.log").read_text()

    def await_report(self):
        lag = self.input_count - self.committed
        for group in PROTOCOLS:
            expected = [(self.committed, lag, group)] * len(PARTITIONS)
            self.wait(f"Burrow reports {expected}", lambda group=group, expected=expected: self.report(group) == expected)
        say(f"Burrow reports the owners, offset {self.committed} and a lag of {lag} in each partition of both groups")

    def report(self, group):
        """For each partition: the last offset, the lag and the owner's client id."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/v3/kafka/thalweg/consumer/{group}", timeout=10) as response:
                partitions = json.load(response)["topics"].get(TOPIC, [])
        except OSError:
            return None
        return [(((one["offsets"] or [None])[-1] or {}).get("offset"), one["current-lag"], one["client_id"]) for one in partitions]

    def check_formatters(self):
        offsets = {tuple(key[field] for field in ("group", "topic", "partition")): value["offset"]
                   for key, value in self.formatted("OffsetsMessageFormatter") if key["group"] in PROTOCOLS}
        expected = {(group, TOPIC, partition): self.committed for group in PROTOCOLS for partition in PARTITIONS}
        check_equal("Kafka's formatter of offsets", sorted(offsets.items()), sorted(expected.items()))
        owners = {key["group"]: tuple(member["clientId"] for member in value["members"])
                  for key, value in self.formatted("GroupMetadataMessageFormatter") if key["group"] in PROTOCOLS}
        check_equal("Kafka's formatter of groups", sorted(owners.items()), [(group, (group,)) for group in PROTOCOLS])
        say("Kafka's formatters print the same offsets and owners")

    def formatted(self, formatter):
        """The keys and values that Kafka's console consumer prints."""
        package, count = "org.apache.kafka.tools.consumer", len(Topic(self.client, OFFSETS, 1).read())
        done = subprocess.run(["java", *FLAGS, "-cp", self.class_path, f"{package}.ConsoleConsumer", "--bootstrap-server",
                               self.cluster.brokers, "--topic", OFFSETS, "--from-beginning", "--max-messages", str(count),
                               "--formatter", f"{package}.{formatter}"], capture_output=True, text=True, timeout=TIMEOUT_S)
        (self.directory / f"{formatter}.log").write_text(done.stdout + done.stderr)
        decoder, rest, records = json.JSONDecoder(), done.stdout.strip(), []
        while rest:
            record, end = decoder.raw_decode(rest)
            records.append((record["key"]["data"], record["value"] and record["value"]["data"]))
            rest = rest[end:].lstrip()
        return records


def zookeeper_serves(port):
    """It listens some time before it accepts sessions, and Burrow tries only once."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
            connection.sendall(b"srvr")
            return b"Mode: standalone" in connection.makefile("rb").read()
    except OSError:
        return False


def commits(member, offsets):
    try:
        return not any(one.error for one in member.commit(offsets=offsets, asynchronous=False))
    except KafkaException:
        return False
