"""Scenarios for files and commands that were written for Kafka's images."""

import json
import os
from pathlib import Path
from typing import Any

from tests.containers import engine, machine
from tests.containers.compose import compose
from tests.containers.steps import ROOT, attempt, call, check, say, wait_for

SHELL_IMAGE = "thalweg:shell"
UP = ("up", "--detach", "--wait")
LOGIN = """listeners=INNER://localhost:29092,HOST://:9092
listener.security.protocol.map=INNER:PLAINTEXT,HOST:SASL_PLAINTEXT
"""


def swapped_compose() -> None:
    """A Compose file for Confluent's image: ZooKeeper, a health check, an init container, a volume, and then three brokers."""
    with engine.running():
        build_images()
        create = "cub kafka-ready -b kafka1:9093 1 60 && kafka-topics --bootstrap-server kafka1:9093 --create --if-not-exists --topic a"
        init = {"image": SHELL_IMAGE, "command": ["bash", "-c", f"{create} && touch done && sleep infinity"], "init": True}
        services = {"kafka1": zookeeper_broker(1), "init": init}
        use_file(services)
        compose(*UP)
        wait_for(lambda: compose("exec", "init", "ls") == "done\n", "the init container creates its topic")
        call("thalweg", "topic", "produce", "a", "--no-create", "-b", "127.0.0.1:19091", stdin="kept\n")
        compose("down")
        compose(*UP)
        check(consume("127.0.0.1:19091") == "kept\n", "the volume keeps the record")

        services |= {f"kafka{number}": zookeeper_broker(number) for number in (2, 3)}
        use_file(services)
        check(attempt("docker", "compose", *UP).returncode != 0, "a second broker does not form a cluster of its own")
        voters = wait_for(lambda: compose("logs", "kafka2").partition("KAFKA_CONTROLLER_QUORUM_VOTERS: ")[2], "a line to add")
        for number in (1, 2, 3):
            services[f"kafka{number}"]["environment"]["KAFKA_CONTROLLER_QUORUM_VOTERS"] = voters.split()[0]
        use_file(services)
        compose(*UP)
        compose("exec", "init", "cub", "kafka-ready", "-b", "kafka3:9093", "3", "60")
        check(consume("127.0.0.1:19093") == "kept\n", "with the printed line, the brokers form one cluster")
        compose("down", "--volumes")

        for number in (1, 2, 3):
            services[f"kafka{number}"] = zookeeper_broker(number)
            services[f"kafka{number}"]["environment"]["KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR"] = 3
        use_file(services)
        compose(*UP)
        compose("exec", "init", "cub", "kafka-ready", "-b", "kafka3:9093", "3", "60")
        compose("down")


def swapped_run() -> None:
    """`docker run`: a published port, the script names, a mounted server.properties, and the start script of Testcontainers."""
    with engine.running():
        build_images()
        start("bare", "--publish=127.0.0.1:9092:9092", "--volume=data:/var/lib/thalweg", "thalweg")
        call("thalweg", "topic", "produce", "a", "-b", "127.0.0.1:9092", stdin="host\n")
        check("localhost:9092" in call("thalweg", "kafka-broker-api-versions", "--bootstrap-server=127.0.0.1:9092"), "localhost")
        check(call("docker", "run", "--rm", "--link=bare", "thalweg", "topic", "consume", "a", "-e", "-b", "bare:9092") == "host\n",
              "another container reads what the host wrote")
        call("docker", "exec", "bare", "/opt/kafka/bin/kafka-topics.sh", "--list", "--bootstrap-server", "localhost:9092")
        call("docker", "exec", "bare", "/kafka/bin/kafka-topics.sh", "--version")
        call("docker", "exec", "--user=1000:1000", "bare", "thalweg", "profile", "create", "own", "-b", "127.0.0.1:9092")
        call("docker", "rm", "--force", "bare")
        unknown = 'for name in /usr/bin/kafka-*; do "$name" 2>&1 | grep -q "use .thalweg " || echo "$name"; done'
        check(call("docker", "run", "--rm", SHELL_IMAGE, "sh", "-c", unknown) == "", "every script name is known to the binary")

        file = machine.state() / "server.properties"
        file.write_text(LOGIN)
        mount = f"--volume={file}:/mnt/shared/config/server.properties"
        list_topics = ("thalweg", "topic", "list", "-b", "127.0.0.1:9092")
        start("new", mount, "thalweg")
        check("needs a login" in attempt("docker", "exec", "new", *list_topics).stderr, "a new node applies the file")
        start("old", mount, "--volume=data:/var/lib/thalweg", "thalweg")
        call("docker", "exec", "old", *list_topics)
        check("NOT APPLIED" in attempt("docker", "exec", "old", "thalweg", "doctor").stdout, "doctor says that an old node is open")

        script = "sed -i /ZOOKEEPER/d /etc/confluent/docker/configure; echo 'kafka-storage format {}' >>/etc/confluent/docker/configure"
        script += "; /etc/kafka/docker/run"
        start("script", SHELL_IMAGE, "sh", "-c", script.format("-t a"))
        wait_for(lambda: "from RECOVERY to RUNNING" in call("docker", "logs", "script"), "the line that Testcontainers waits for")
        refused = attempt("docker", "run", "--rm", SHELL_IMAGE, "sh", "-c", script.format("--add-scram a"))
        check(refused.returncode == 1 and "--add-scram" in refused.stderr, "users are not dropped")
        call("docker", "rm", "--force", "new", "old", "script")


def build_images() -> None:
    engine.build_image(engine.current_binary())
    say(call(ROOT / "deploy/image", "--shell").strip())


def zookeeper_broker(number: int) -> dict[str, Any]:
    return {
        "image": SHELL_IMAGE,
        "user": "1000:1000",
        "ports": [f"127.0.0.1:1909{number}:9092"],
        "volumes": [f"data{number}:/var/lib/kafka/data"],
        "healthcheck": {"test": "kafka-topics --bootstrap-server localhost:9093 --list", "interval": "1s"},
        "environment": {
            "KAFKA_BROKER_ID": number,
            "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
            "KAFKA_LISTENERS": "PLAINTEXT://:9093,HOST://:9092",
            "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka{number}:9093,HOST://127.0.0.1:1909{number}",
        },
    }


def use_file(services: dict[str, Any]) -> None:
    file = Path(machine.state(), "compose.json")
    file.write_text(json.dumps({"name": "swapped", "services": services, "volumes": {f"data{number}": {} for number in (1, 2, 3)}}))
    os.environ["COMPOSE_FILE"] = str(file)


def start(name: str, *arguments: str) -> None:
    call("docker", "run", "--detach", f"--name={name}", *arguments)
    wait_for(lambda: call("docker", "exec", name, "thalweg", "health"), f"the container {name} is ready")


def consume(address: str) -> str:
    return call("thalweg", "topic", "consume", "a", "-e", "-b", address)


SCENARIOS = {"swapped-compose": swapped_compose, "swapped-run": swapped_run}
