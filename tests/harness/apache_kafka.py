"""Configures, formats and launches nodes of Apache Kafka, each a broker and a controller."""

import subprocess
from pathlib import Path
from typing import NamedTuple

from tests.harness.nodes import Broken

CLUSTER_ID = "kafkakafkakafkakafkakA"
# Of a JVM after SIGTERM.
STOP_STATUS = 143


class Launcher(NamedTuple):
    class_path: str
    jvm_flags: list[str]

    def format(self, config_file: Path, *options: str) -> None:
        command = self.java("-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(config_file), *options)
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            raise Broken(f"Kafka cannot format the storage of {config_file}:\n{done.stdout}{done.stderr}")

    def server(self, config_file: Path) -> list[str]:
        return self.java("kafka.Kafka", str(config_file))

    def java(self, *arguments: str) -> list[str]:
        return ["java", *self.jvm_flags, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.class_path, *arguments]


def node_settings(node_id: int, controllers: dict[int, str], listeners: list[str], log_dir: Path) -> dict[str, object]:
    """`controllers` has the HOST:PORT of each node's controller."""
    return {
        "process.roles": "broker,controller", "node.id": node_id, "log.dirs": log_dir,
        "controller.quorum.voters": ",".join(f"{peer}@{address}" for peer, address in controllers.items()),
        "controller.listener.names": "CONTROLLER",
        "listeners": ",".join([*listeners, f"CONTROLLER://{controllers[node_id]}"]),
    }


def properties_text(properties: dict[str, object]) -> str:
    return "".join(f"{key}={value}\n" for key, value in properties.items())
