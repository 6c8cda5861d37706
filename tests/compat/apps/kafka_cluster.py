"""Three nodes of Apache Kafka 4.4 on loopback, each a broker and a controller."""

import subprocess
import sys
from pathlib import Path

from cluster import NODES, Broken, free_ports, spawn
from harness.apache_kafka import Launcher, node_settings, properties_text
from jvm import FLAGS
from peers import LIBS, ROOT

sys.path.append(str(ROOT / "tests/clients"))

import secured_node

LAUNCHER = Launcher(f"{LIBS}/*", FLAGS)
USER, PASSWORD = "link", "link-secret"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"


class KafkaCluster:
    """`brokers` is a PLAINTEXT listener, on which everyone may do everything.

    With `is_secured`, `link_address` is a SASL_SSL listener for `USER`. Without it, an ACL on a resource ends everyone's access.
    """

    def __init__(self, directory: Path, is_secured):
        if setup := subprocess.run([ROOT / "tests/clients/java/setup"]).returncode:
            sys.exit(setup)
        directory.mkdir()
        self.directory, self.is_secured, self.processes = directory, is_secured, {}
        self.ports = {node: dict(zip(("PLAINTEXT", "SECURED", "CONTROLLER"), free_ports(3), strict=True)) for node in NODES}
        self.brokers = self.addresses("PLAINTEXT")
        self.link_address = self.addresses("SECURED") if is_secured else self.brokers
        if is_secured:
            secured_node.issue(directory)

    def addresses(self, listener):
        return ",".join(f"127.0.0.1:{ports[listener]}" for ports in self.ports.values())

    def found(self):
        user = ["--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"] if self.is_secured else []
        for node in NODES:
            write_properties(self.config_file(node), self.config(node))
            LAUNCHER.format(self.config_file(node), *user)
        for node in NODES:
            self.start(node)

    def config(self, node):
        names = ["PLAINTEXT", *(["SECURED"] if self.is_secured else [])]
        listeners = [f"{name}://127.0.0.1:{self.ports[node][name]}" for name in names]
        controllers = {peer: f"127.0.0.1:{self.ports[peer]['CONTROLLER']}" for peer in NODES}
        config = node_settings(node, controllers, listeners, self.log_dir(node)) | {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SECURED:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
            # Until a quorum exists, the authorizer admits only super users.
            "super.users": "User:node",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": f'{PLAIN_MODULE} required username="node" password="node" user_node="node";',
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "auto.create.topics.enable": "false",
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": str(not self.is_secured).lower(),
            # These only shorten waits.
            "group.initial.rebalance.delay.ms": 0,
            "log.initial.task.delay.ms": 0,
            "log.retention.check.interval.ms": 1000,
            "log.cleaner.backoff.ms": 500,
            "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
        }
        if self.is_secured:
            config |= {
                "super.users": "User:node;User:ANONYMOUS",
                "sasl.enabled.mechanisms": "SCRAM-SHA-512",
                "listener.name.secured.scram-sha-512.sasl.jaas.config": f"{SCRAM_MODULE} required;",
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": self.directory / "broker.pem",
            }
        return config

    def link_login(self):
        """The client.properties for `link_address`."""
        file = self.directory / "client.properties"
        write_properties(file, {
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.directory / "ca.pem",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{SCRAM_MODULE} required username="{USER}" password="{PASSWORD}";',
        } if self.is_secured else {})
        return file

    def config_file(self, node):
        return self.directory / f"{node}.properties"

    def log_dir(self, node):
        return self.directory / str(node)

    def log_file(self, node):
        return self.directory / f"{node}.log"

    def start(self, node):
        self.processes[node] = spawn(LAUNCHER.server(self.config_file(node)), self.log_file(node))

    def kill(self, *nodes):
        for process in (self.processes.pop(node) for node in nodes if node in self.processes):
            process.kill()
            process.wait()

    def check(self):
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise Broken(f"Kafka node {node} exited:\n{self.log_file(node).read_text()[-4000:]}")


def write_properties(file, properties):
    file.touch(0o600)
    file.write_text(properties_text(properties))
