"""Apache Kafka in the place of Thalweg's nodes, so that both systems get the same network and faults."""

import json
import subprocess
from pathlib import Path

from cluster import KAFKA, NODES, RAFT, Cluster, Node, run
from harness.nodes import ROOT


class KafkaNodes(Cluster):
    """Each node is a broker and a controller. Needs a `Network`. Call `fetch` before entering the sandbox."""

    version: str
    class_path: str

    @classmethod
    def fetch(cls) -> None:
        output = subprocess.check_output([ROOT / "benches/peers/fetch", "kafka"], text=True)
        cls.version, cls.class_path = output.splitlines()[-1].split("\t")

    def config_file(self, node: Node) -> Path:
        return self.directory / f"{node.number}.properties"

    def config(self, node: Node) -> str:
        return "".join(f"{key}={value}\n" for key, value in self.settings(node).items())

    def settings(self, node: Node) -> dict[str, object]:
        return self.properties | {
            "process.roles": "broker,controller", "node.id": node.number, "log.dirs": node.home / "logs",
            "controller.quorum.voters": ",".join(f"{peer.number}@{peer.host}:{RAFT}" for peer in self.nodes.values()),
            "listeners": ",".join([*self.listeners(node), f"CONTROLLER://{node.host}:{RAFT}"]),
            "controller.listener.names": "CONTROLLER",
        }

    def listeners(self, node: Node) -> list[str]:
        return [f"PLAINTEXT://{node.host}:{KAFKA}"]

    def configure(self) -> None:
        super().configure()
        for node in self.nodes.values():
            run(["java", "-XX:TieredStopAtLevel=1", "-cp", self.class_path, "kafka.tools.StorageTool", "format",
                 "-t", "chaoschaoschaoschaoscA", "-c", str(self.config_file(node))])

    def command(self, node: Node) -> list[str]:
        return ["java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"'{self.class_path}'", "kafka.Kafka", str(self.config_file(node))]

    def coordinator_leader(self) -> int | None:
        leader = self.newest_election()[1]
        return leader if leader in NODES and self.is_running(leader) else None

    def newest_election(self) -> tuple[int, int]:
        """The controllers' epoch and leader."""
        states = [json.loads(file.read_text()) for file in self.directory.glob("*/logs/__cluster_metadata-0/quorum-state")]
        return max((state["leaderEpoch"], state["leaderId"]) for state in states)
