"""Scenarios for Compose files that secure Kafka's images."""

import json
import os
from pathlib import Path
from typing import Any

from tests.containers import engine, machine
from tests.containers.compose import compose
from tests.containers.kafka_files import SHELL_IMAGE, UP, build_images
from tests.containers.steps import attempt, call, check

ADDRESS = "localhost:9092"
STORE_PASSWORD = "store-password"
SASL_SSL = """security.protocol=SASL_SSL
sasl.mechanism={mechanism}
sasl.jaas.config=a.LoginModule required username="alice" password="{password}";
ssl.truststore.location={folder}/server.pem
"""


def swapped_secured() -> None:
    """Secured Compose files for Apache's and Bitnami's images, and the steps of Kafka's quickstart in them."""
    with engine.running():
        build_images()
        secrets = create_secrets()
        for password in ("first", "second"):
            login = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="{password}";'
            (secrets / "jaas.conf").write_text(f"KafkaServer {{\n  {login}\n}};\n")
            use_service(apache_service(secrets))
            compose(*UP, "--force-recreate")
            check([is_admitted(secrets, "PLAIN", one) for one in ("first", "second")] == [password == "first", password == "second"],
                  "only the password in the file is accepted")
        follow_quickstart(secrets, "PLAIN", "second")
        check(STORE_PASSWORD not in compose("logs"), "the log has no password")
        compose("down", "--volumes")

        use_service(bitnami_service(secrets))
        compose(*UP)
        check(not is_admitted(secrets, "SCRAM-SHA-512", "second"), "a wrong password is refused")
        follow_quickstart(secrets, "SCRAM-SHA-512", "third")
        compose("down", "--volumes")


def create_secrets() -> Path:
    folder = machine.state() / "secrets"
    folder.mkdir()
    key, certificate, store = folder / "server.key", folder / "server.pem", folder / "kafka.keystore.jks"
    call("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-keyout", key, "-out", certificate)
    call("openssl", "pkcs12", "-export", "-in", certificate, "-inkey", key, "-passout", f"pass:{STORE_PASSWORD}", "-out", store)
    store.chmod(0o644)
    (folder / "password").write_text(f"{STORE_PASSWORD}\n")
    return folder


def apache_service(secrets: Path) -> dict[str, Any]:
    """It names neither its id nor its controller listener."""
    return {
        "volumes": [f"{secrets}:/etc/kafka/secrets:ro", "data:/var/lib/kafka/data"],
        "environment": {
            "KAFKA_LISTENERS": "SASL_SSL://:9092,CONTROLLER://:9093",
            "KAFKA_ADVERTISED_LISTENERS": f"SASL_SSL://{ADDRESS}",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka:9093",
            "KAFKA_SSL_KEYSTORE_FILENAME": "kafka.keystore.jks",
            "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_OPTS": "-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf",
        },
    }


def bitnami_service(secrets: Path) -> dict[str, Any]:
    return {
        "volumes": [f"{secrets}:/opt/bitnami/kafka/config/certs:ro", f"{secrets}:/etc/kafka/secrets:ro", "data:/bitnami"],
        "environment": {
            "KAFKA_CFG_NODE_ID": 0,
            "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka:9093",
            "KAFKA_CFG_LISTENERS": "CLIENT://:9092,CONTROLLER://:9093",
            "KAFKA_CFG_ADVERTISED_LISTENERS": f"CLIENT://{ADDRESS}",
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
            "KAFKA_CERTIFICATE_PASSWORD": STORE_PASSWORD,
            "KAFKA_CLIENT_USERS": "alice",
            "KAFKA_CLIENT_PASSWORDS": "third",
        },
    }


def use_service(service: dict[str, Any]) -> None:
    file = machine.state() / "compose.json"
    services = {"kafka": {"image": SHELL_IMAGE, "ports": ["127.0.0.1:9092:9092"], **service}}
    file.write_text(json.dumps({"name": "secured", "services": services, "volumes": {"data": {}}}))
    os.environ["COMPOSE_FILE"] = str(file)


def is_admitted(secrets: Path, mechanism: str, password: str) -> bool:
    """Asks from the host, through the published port."""
    file = secrets / "host.properties"
    file.write_text(SASL_SSL.format(mechanism=mechanism, password=password, folder=secrets))
    return attempt("thalweg", "topic", "list", "-b", ADDRESS, "--command-config", file).returncode == 0


def follow_quickstart(secrets: Path, mechanism: str, password: str) -> None:
    """Creates and describes a topic, and writes and reads it, with Kafka's scripts in the container."""
    (secrets / "client.properties").write_text(SASL_SSL.format(mechanism=mechanism, password=password, folder="/etc/kafka/secrets"))

    def script(name: str, config_flag: str, *arguments: str, stdin: str = "") -> str:
        common = ("--topic", "events", "--bootstrap-server", ADDRESS, config_flag, "/etc/kafka/secrets/client.properties")
        return call("docker", "compose", "exec", "-T", "kafka", f"/opt/kafka/bin/{name}.sh", *arguments, *common, stdin=stdin)

    script("kafka-topics", "--command-config", "--create")
    check("PartitionCount: 1" in script("kafka-topics", "--command-config", "--describe"), "the topic is described")
    script("kafka-console-producer", "--producer.config", stdin="one\ntwo\n")
    read = script("kafka-console-consumer", "--consumer.config", "--from-beginning", "--max-messages", "2")
    check(read == "one\ntwo\n", "the consumer reads what the producer wrote")


SCENARIOS = {"swapped-secured": swapped_secured}
