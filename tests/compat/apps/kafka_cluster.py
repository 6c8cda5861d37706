"""Three nodes of Apache Kafka 4.4 on loopback, each a broker and a controller."""

import subprocess
import sys
from pathlib import Path

from tests.chaos.cluster import free_ports
from tests.chaos.kafka_nodes import KafkaNodes
from tests.clients import secured_node
from tests.compat.apps.jvm import FLAGS
from tests.compat.oracle.peers import LIBS, ROOT
from tests.harness.apache_kafka import Launcher, properties_text

LAUNCHER = Launcher(f"{LIBS}/*", FLAGS)
USER, PASSWORD = "link", "link-secret"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"


class KafkaCluster(KafkaNodes):
    """`brokers` is a PLAINTEXT listener, on which everyone may do everything.

    With `is_secured`, `link_address` is a SASL_SSL listener for `USER`. Without it, an ACL on a resource ends everyone's access.
    """

    launcher = LAUNCHER

    def __init__(self, directory: Path, is_secured):
        if setup := subprocess.run([ROOT / "tests/clients/java/setup"]).returncode:
            sys.exit(setup)
        directory.mkdir()
        super().__init__(directory)
        self.is_secured, self.link_address = is_secured, self.brokers
        if is_secured:
            self.secured = {node: f"127.0.0.1:{free_ports(1)[0]}" for node in self.nodes}
            self.link_address = ",".join(self.secured.values())
            self.format_options = ("--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]")
            secured_node.issue(directory)

    def listeners(self, node):
        return super().listeners(node) + ([f"SECURED://{self.secured[node.number]}"] if self.is_secured else [])

    def settings(self, node):
        config = super().settings(node) | {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SECURED:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
            # Until a quorum exists, the authorizer admits only super users.
            "super.users": "User:node",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": f'{PLAIN_MODULE} required username="node" password="node" user_node="node";',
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


def write_properties(file, properties):
    file.touch(0o600)
    file.write_text(properties_text(properties))
