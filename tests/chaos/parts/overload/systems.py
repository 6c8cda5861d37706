"""Three combined nodes of Thalweg or Apache Kafka, on modelled disks and with a listener for logins."""

import json
import re
from pathlib import Path

from tests.chaos.cluster import KAFKA, NODES, Cluster, Network, Node, run
from tests.chaos.kafka_nodes import KafkaNodes

from .limits import Limit

LOGIN_PORT = 9094
USER, PASSWORD = "fleet", "password-of-the-fleet"


def prepare(directory: Path) -> None:
    """Makes the files that all clusters below `directory` use. The long key makes a handshake cost the broker more than the client."""
    run(["cc", "-std=gnu23", "-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", str(Path(__file__).with_name("disk.c")), "-o", f"{directory}/disk.so"])
    (directory / "tls.pem").write_text(run("openssl req -x509 -newkey rsa:4096 -nodes -subj /CN=broker -keyout -"))
    (directory / "password").write_text(PASSWORD)


class System(Cluster):
    name: str

    def __init__(self, parent: Path, network: Network, limit: Limit) -> None:
        super().__init__(parent / f"{self.name}-{limit.name}", network, {
            "sasl.enabled.mechanisms": "PLAIN", "ssl.keystore.type": "PEM", "ssl.keystore.location": f"{parent}/tls.pem"})
        self.directory.mkdir()
        self.limit = limit

    def command(self, node: Node) -> list[str]:
        return ["env", f"LD_PRELOAD={self.directory.parent}/disk.so", f"DISK_LEDGER={self.directory}/{node.number}.ledger",
                f"DISK_SYNC_MS={self.limit.sync_ms}", f"DISK_BYTES_PER_SECOND={self.limit.disk_bytes_per_second}", *super().command(node)]

    def term(self) -> int:
        """Of the coordinators' leader."""
        raise NotImplementedError

    def listeners(self, node: Node) -> list[str]:
        return [f"PLAINTEXT://{node.host}:{KAFKA}", f"SASL_SSL://{node.host}:{LOGIN_PORT}"]

    def memory_mb(self, number: int) -> float:
        """Without mapped files; 0 while the node is down."""
        try:
            found = re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{self.nodes[number].process.pid}/status").read_text())
        except OSError:
            return 0
        return int(found[1]) / 1000 if found else 0

    def stored_mb(self, number: int, topic: str) -> float:
        return sum(file.stat().st_size for file in self.nodes[number].home.glob(f"logs/{topic}-*/*.log")) / 1e6


class Thalweg(System):
    name = "Thalweg"

    def config(self, node: Node) -> str:
        config = super().config(node).replace(f'["{node.host}:{KAFKA}"]', json.dumps(self.listeners(node)))
        return config.replace("[properties]\n", '[properties]\n"node.authentication" = "off"\n')

    def found(self) -> None:
        super().found()
        self.until(lambda: all(self.metric(number, "thalweg_fenced") == 0 for number in NODES), "the nodes do not serve")
        self.tool("user", "create", USER, "--password-file", f"{self.directory.parent}/password")

    def term(self) -> int:
        def highest() -> float:
            return max(self.metric(number, "thalweg_coordinator_raft_term") or 0 for number in NODES)
        return int(self.until(highest, "no node tells its term"))


class Kafka(System, KafkaNodes):
    name = "Kafka"

    def settings(self, node: Node) -> dict[str, object]:
        properties = super().settings(node) | {
            "offsets.topic.num.partitions": 3,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
            "listener.name.sasl_ssl.plain.sasl.jaas.config":
                f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";',
        }
        if self.limit.sync_ms or self.limit.disk_bytes_per_second:
            # Otherwise it would never wait for the modelled disk.
            properties["log.flush.interval.messages"] = 1
        return properties

    def term(self) -> int:
        return self.newest_election()[0]
