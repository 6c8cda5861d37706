"""Scenarios for the Compose files."""

import json
import os
import ssl
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.containers import engine
from tests.containers.load import Load
from tests.containers.steps import attempt, call, check, documented, say, wait_for
from tests.releases.builds import PREVIOUS

COORDINATORS = ["coordinator-1", "coordinator-2", "coordinator-3"]
BROKERS = ["broker-1", "broker-2", "broker-3"]
SECURED_NODES = ["node-1", "node-2", "node-3"]
PUBLISHED = "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094"
TOPIC, PARTITIONS = "orders", 6
UP = "docker compose up -d --wait"
DEV_UP = "docker compose -f deploy/compose.dev.yaml up -d --wait"
ROLLING_UPGRADE = """for node in coordinator-1 coordinator-2 coordinator-3 broker-1 broker-2 broker-3; do
  until docker compose exec broker-1 thalweg cluster health; do sleep 1; done
  docker compose up -d --wait --no-deps $node
done"""


def dev() -> None:
    """compose.dev.yaml: the console, a kill, a wiped volume, and another user id."""
    with project("compose.dev.yaml"):
        documented(DEV_UP)
        check_console("http://127.0.0.1:9644/")
        check_schemas("thalweg", "http://127.0.0.1:18081")
        thalweg("thalweg", "doctor")
        load = start_load("thalweg")
        compose("kill")
        documented(DEV_UP)
        load.advance()
        load.verify()
        check_container_client("thalweg-dev", "thalweg:9092", load)

        compose("down", "--volumes")
        documented(DEV_UP)
        start_load("thalweg").verify()

        compose("down", "--volumes")
        compose("run", "--detach", "--rm", "--service-ports", "--name=other-user", "--user=12345", "thalweg")
        wait_for(lambda: attempt("docker", "exec", "other-user", "thalweg", "health").returncode == 0, "a node runs under another user id")
        call("docker", "stop", "other-user")


def cluster() -> None:
    """compose.yaml: broker ids, a restart, and a kill of each container and of all."""
    with project("compose.yaml"):
        # The start order must not decide the ids.
        compose("up", "-d", "--wait", "broker-3")
        documented(UP)
        check_broker_ids([1, 2, 3])
        until_healthy("broker-1")
        documented("docker compose exec broker-1 thalweg doctor")
        documented("docker run --rm --network thalweg thalweg cluster health -b broker-1:9092")
        call("thalweg", "doctor")
        call("thalweg", "doctor", "listeners")
        check_console("http://127.0.0.1:9644/")
        check_schemas("broker-1", "http://127.0.0.1:18083")

        load = start_load("broker-1")
        documented("docker compose exec broker-1 thalweg broker safe-to-restart broker-1")
        documented("docker compose restart broker-1")
        until_healthy("broker-1")
        kill_each(COORDINATORS + BROKERS, "broker-1", load)
        load.verify()
        check_container_client("thalweg", "broker-1:9092", load)


def lost_volumes() -> None:
    """compose.yaml: wiped volumes, while the others run and while they are down."""
    with project("compose.yaml"):
        documented(UP)
        until_healthy("broker-1")
        load = start_load("broker-1")
        replace_first_broker()
        recover("broker-1", load)
        for service in ("coordinator-1", "coordinator-2"):
            wipe(service, "deploy")
            load.advance()
            recover("broker-1", load)

        say("wiping the first coordinator and the first broker of a stopped cluster")
        compose("down")
        call("docker", "volume", "rm", "deploy_coordinator-1", "deploy_broker-1")
        recover("broker-1", load)
        check_broker_ids([1, 2, 3])
        verify_from("broker-1", 1, load)


def secured() -> None:
    """compose.secure.yaml: a user with ACLs, a kill of each node and of all, and a wiped first volume."""
    with project("compose.secure.yaml"):
        documented(UP)
        until_healthy("node-1")
        thalweg("node-1", "doctor")
        load = start_load("node-1", create_user())
        check_console("https://127.0.0.1:9644/", ssl.create_default_context(cafile=ca_file()))
        check_schemas("node-1")
        kill_each(SECURED_NODES, "node-1", load)
        wipe("node-1", "thalweg-secure")
        load.advance()
        recover("node-1", load)
        verify_from("node-1", 1, load)


def upgrade() -> None:
    """compose.yaml: a rolling upgrade from the previous release."""
    with project("compose.yaml", PREVIOUS):
        compose("up", "-d", "--no-build", "--wait")
        until_healthy("broker-1")
        load = start_load("broker-1")
        use_current("compose.yaml")
        documented(ROLLING_UPGRADE, timeout=600)
        documented("docker compose exec broker-1 thalweg cluster upgrade finalize")
        recover("broker-1", load)
        load.verify()


def migration() -> None:
    """compose.yaml: a stop of all nodes of release 0.2.0, whose broker ids differ from the containers' names."""
    with project("compose.yaml", engine.OLDER):
        compose("up", "-d", "--no-build", *COORDINATORS, "token")
        for service in ("broker-2", "broker-3", "broker-1"):
            compose("up", "-d", "--no-build", "--wait", service)
        until_healthy("broker-1", is_old=True)
        load = start_load("broker-1")

        use_current("compose.yaml")
        documented("docker compose down")
        recover("broker-1", load)
        documented("docker compose exec broker-1 thalweg cluster upgrade finalize")
        check_broker_ids([3, 1, 2])
        checked = thalweg_json("broker-1", "broker", "safe-to-restart", "broker-1")["broker"]
        check(checked == 3, f"safe-to-restart checks the broker in broker-1, not broker {checked}")

        # The broker in broker-2 has the id that broker-1 prefers, and is down when broker-1 starts empty.
        compose("down")
        call("docker", "volume", "rm", "deploy_broker-1")
        compose("up", "-d", "--wait", "broker-1", "broker-3")
        recover("broker-1", load)
        check_broker_ids([3, 1, 2])
        verify_from("broker-1", 3, load)


def migration_dev() -> None:
    """compose.dev.yaml: the volume of release 0.2.0, whose project had another name."""
    with project("compose.dev.yaml", engine.OLDER):
        compose("up", "-d", "--no-build", "--wait")
        load = start_load("thalweg")
        use_current("compose.dev.yaml")
        check(attempt("docker", "compose", "up", "-d", "--wait").returncode, "the new container is refused beside the old one")
        load.advance()
        documented("docker compose -p deploy -f deploy/compose.dev.yaml down")
        documented(f"{DEV_UP} --force-recreate")
        load.advance()
        load.verify()


def upgrade_secured() -> None:
    """compose.secure.yaml: a rolling upgrade from the previous release."""
    with project("compose.secure.yaml", PREVIOUS):
        compose("up", "-d", "--no-build", "--wait", *SECURED_NODES)
        until_healthy("node-1")
        load = start_load("node-1", create_user())
        use_current("compose.secure.yaml")
        for service in SECURED_NODES:
            compose("up", "-d", "--wait", "--no-deps", service)
            until_healthy("node-1")
            load.advance()
        recover("node-1", load)
        load.verify()


@contextmanager
def project(file: str, old_commit: str | None = None) -> Iterator[None]:
    """Runs the engine with the image and the file of this tree, or of an earlier release."""
    with engine.running():
        if old_commit:
            engine.build_image(engine.release_binary(), source=engine.deploy_files(old_commit))
            os.environ["COMPOSE_FILE"] = str(engine.deploy_files(old_commit) / "deploy" / file)
        else:
            use_current(file)
        try:
            yield
        finally:
            Path("/var/log/containers.log").write_text(attempt("docker", "compose", "logs", "--no-color").stdout)
        compose("down")


def use_current(file: str) -> None:
    engine.build_image(engine.current_binary())
    os.environ["COMPOSE_FILE"] = f"deploy/{file}"


def compose(*arguments: str) -> str:
    return call("docker", "compose", *arguments)


def thalweg(service: str, *arguments: str) -> str:
    return compose("exec", service, "thalweg", *arguments)


def thalweg_json(service: str, *arguments: str) -> Any:
    return json.loads(thalweg(service, *arguments, "--format", "json"))


def start_load(service: str, settings: dict[str, str] | None = None) -> Load:
    thalweg(service, "topic", "create", TOPIC, "-p", str(PARTITIONS))
    load = Load(PUBLISHED, TOPIC, PARTITIONS, settings)
    load.advance()
    return load


def create_user() -> dict[str, str]:
    """Returns the settings of a client that logs in as the new user."""
    password = documented("docker compose exec node-1 thalweg user create alice").strip()
    documented("docker compose exec node-1 thalweg acl add --principal alice --producer --consumer --topic orders --group billing")
    documented("docker compose cp node-1:/var/lib/thalweg-security/ca.pem ~/thalweg-ca.pem")
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "alice", "sasl.password": password}
    return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(ca_file()), **login}


def ca_file() -> Path:
    return Path.home() / "thalweg-ca.pem"


def until_healthy(service: str, is_old: bool = False) -> None:
    """Waits until any one node may fail. Release 0.2.0 has no --strict, and is always strict."""

    def is_healthy() -> bool:
        thalweg(service, "cluster", "health", *([] if is_old else ["--strict"]))
        return [node["voter"] for node in thalweg_json(service, "coordinator", "list")["coordinators"]] == [True] * 3

    wait_for(is_healthy, "every replica is in sync, and three coordinators vote")


def recover(service: str, load: Load) -> None:
    documented(UP)
    load.advance()
    until_healthy(service)


def kill_each(victims: list[str], service: str, load: Load) -> None:
    for victim in victims:
        say(f"killing {victim}")
        compose("kill", victim)
        load.advance()
        recover(service, load)
    say("killing all")
    compose("kill")
    recover(service, load)


def wipe(service: str, project_name: str) -> None:
    say(f"killing {service} and wiping its volume")
    compose("kill", service)
    compose("rm", "--force", service)
    call("docker", "volume", "rm", f"{project_name}_{service}")


def replace_first_broker() -> None:
    documented("docker compose rm --stop --force broker-1")
    documented("docker volume rm deploy_broker-1")


def verify_from(service: str, broker_id: int, load: Load) -> None:
    """Reads every partition back from one broker."""
    thalweg(service, "partition", "transfer-leader", TOPIC, "--to", str(broker_id))
    load.advance()
    load.verify()


def check_broker_ids(ids: list[int]) -> None:
    """`ids` are those of broker-1, broker-2 and broker-3."""
    found = {broker["host"]: broker["broker"] for broker in thalweg_json("broker-1", "cluster", "info")["brokers"]}
    check(found == dict(zip(BROKERS, ids, strict=True)), f"the brokers have the ids {ids}, not {found}")


def check_console(url: str, context: ssl.SSLContext | None = None) -> None:
    with urllib.request.urlopen(url, context=context, timeout=60) as page:
        check(page.headers.get_content_type() == "text/html", f"{url} serves the console")


def check_schemas(service: str, published: str | None = None) -> None:
    register = ["exec", "-T", service, "thalweg", "schema", "register", "notes-value", "-", "--type", "avro"]
    call("docker", "compose", *register, stdin='"string"')
    check("notes-value" in thalweg(service, "schema", "list"), "the registry lists the new subject")
    if published:
        with urllib.request.urlopen(f"{published}/subjects", timeout=60) as subjects:
            check(json.load(subjects) == ["notes-value"], f"{published} serves the schema registry")


def check_container_client(network: str, address: str, load: Load) -> None:
    client = ["docker", "run", "--rm", "--interactive", "--network", network, "--env", f"THALWEG_BROKERS={address}", "thalweg", "topic"]
    call(*client, "produce", TOPIC, stdin="-1\n")
    values = sorted(map(int, call(*client, "consume", TOPIC, "-e", "-o", "beginning", "-f", "%s\\n").split()))
    check(values == [-1, *sorted(load.acknowledged.values())], "a client in a container writes, and reads every record")


SCENARIOS = {
    "compose-dev": dev,
    "compose-cluster": cluster,
    "compose-lost-volumes": lost_volumes,
    "compose-secured": secured,
    "compose-upgrade-cluster": upgrade,
    "compose-upgrade-secured": upgrade_secured,
    "compose-migration-cluster": migration,
    "compose-migration-dev": migration_dev,
}
