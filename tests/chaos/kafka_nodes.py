"""Apache Kafka in the place of Thalweg's nodes, so that both systems get the same network and faults."""

import json
import subprocess
from pathlib import Path
from typing import Any

from tests.chaos.cluster import NODES, Cluster, Node
from tests.harness.apache_kafka import STOP_STATUS, Launcher, node_settings, properties_text
from tests.harness.nodes import DEADLINE_S, ROOT

JVM_FLAGS = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]


class KafkaNodes(Cluster):
    """Each node is a broker and a controller. Call `fetch` before entering the sandbox."""

    version: str
    launcher: Launcher
    format_options: tuple[str, ...] = ()

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        for node in self.nodes.values():
            node.stop_status, node.stop_timeout_s = STOP_STATUS, DEADLINE_S

    @classmethod
    def fetch(cls) -> None:
        output = subprocess.check_output([ROOT / "tests/benches/peers/fetch", "kafka"], text=True)
        cls.version, class_path = output.splitlines()[-1].split("\t")
        cls.launcher = Launcher(class_path, JVM_FLAGS)

    def config_file(self, node: Node) -> Path:
        return self.directory / f"{node.number}.properties"

    def config(self, node: Node) -> str:
        return properties_text(self.settings(node))

    def settings(self, node: Node) -> dict[str, object]:
        controllers = {peer.number: f"{peer.host}:{peer.raft}" for peer in self.nodes.values()}
        return self.properties | node_settings(node.number, controllers, self.listeners(node), node.home / "logs")

    def listeners(self, node: Node) -> list[str]:
        return [f"PLAINTEXT://{node.host}:{node.kafka}"]

    def configure(self) -> None:
        super().configure()
        for node in self.nodes.values():
            self.launcher.format(self.config_file(node), *self.format_options)

    def command(self, node: Node) -> list[str]:
        return self.launcher.server(self.config_file(node))

    def coordinator_leader(self) -> int | None:
        leader = self.newest_election()[1]
        return leader if leader in NODES and self.is_running(leader) else None

    def newest_election(self) -> tuple[int, int]:
        """The controllers' epoch and leader."""
        states = [json.loads(file.read_text()) for file in self.directory.glob("*/logs/__cluster_metadata-0/quorum-state")]
        return max((state["leaderEpoch"], state["leaderId"]) for state in states)
