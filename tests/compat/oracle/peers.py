"""The two brokers side by side: Apache Kafka out of its Maven artifacts, and Thalweg. Both with node id 1, 127.0.0.1, one node."""

import os
import socket
import subprocess
import sys
from pathlib import Path

from tests.harness.apache_kafka import STOP_STATUS, Launcher, node_settings, properties_text
from tests.harness.nodes import DEADLINE_S, ROOT, Node, free_address, free_port, until

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg"
IS_KAFKA_3 = "--kafka-3" in sys.argv
# Kafka 3.9 stays, because it is the last release with the API versions that Kafka 4 has removed.
VERSION = "3.9.1" if IS_KAFKA_3 else "4.4.0"
LIBS = CACHE / f"clients/java-{VERSION}"
CLIENT_JAR = LIBS / f"kafka-clients-{VERSION}.jar"
PROPERTIES = {"group.initial.rebalance.delay.ms": "0", "num.partitions": "2"}


class Unavailable(Exception):
    """A peer cannot be had on this machine."""


class Process(Node):
    """A broker that runs until its block ends."""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def await_port(self):
        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        until(listens, lambda: f"{self.name} does not listen:\n{self.tail()}")


class Kafka(Process):
    name = "Kafka"
    stop_status, stop_timeout_s = STOP_STATUS, DEADLINE_S
    launcher = Launcher(f"{LIBS}/*", ["-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])

    def __init__(self, directory):
        setup = subprocess.run([str(ROOT / "tests/clients/java/setup")], capture_output=True, text=True,
                               env={**os.environ, "ORACLE_KAFKA": VERSION})
        if setup.returncode == 77:
            raise Unavailable(setup.stdout.strip().splitlines()[-1])
        if setup.returncode != 0:
            raise SystemExit(setup.stdout + setup.stderr)
        self.port = free_port()
        config = Path(directory) / "server.properties"
        super().__init__(Path(directory) / "kafka.log")
        lines = node_settings(1, {1: free_address()}, [f"PLAINTEXT://127.0.0.1:{self.port}"], Path(directory) / "kafka") | {
            "offsets.topic.replication.factor": "1", "offsets.topic.num.partitions": "4",
            "transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1",
            "transaction.state.log.num.partitions": "1", "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
            "share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1",
            "share.coordinator.state.topic.num.partitions": "1",
            **PROPERTIES,
        }
        config.write_text(properties_text(lines))
        self.launcher.format(config)
        self.start(self.launcher.server(config)).await_port()


class Thalweg(Process):
    name = "Thalweg"

    def __init__(self, directory):
        self.port = free_port()
        sets = [part for key, value in PROPERTIES.items() for part in ("--set", f"{key}={value}")]
        super().__init__(Path(directory) / "thalweg.log", "dev", "--data-dir", f"{directory}/thalweg", "--listen", f"127.0.0.1:{self.port}",
                         "--http", free_address(), "--schema-registry", "off", *sets,
                         # Kafka stores this default as a setting of the cluster, and describes it so.
                         "--set", "min.insync.replicas=1")
        self.start().await_port()
