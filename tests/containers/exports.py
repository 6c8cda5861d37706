"""Scenarios of exports into a real Iceberg catalog. They run in the Python of tests/tables/run."""

import json
import os
from collections.abc import Callable
from typing import Any

from tests.containers import compose, kubernetes, machine
from tests.containers.kubernetes import kubectl
from tests.containers.release import Release, thalweg
from tests.containers.steps import call, check, documented, say, wait_for

LAKE_IP = "10.99.0.1"
TOPIC, TABLE, BATCH_RECORDS = "orders", "kafka.orders", 300
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
FLAGS = ["--decode", "--interval=2s"]
COMPOSE_UP = "docker compose -f deploy/compose.yaml -f deploy/compose.export.yaml up -d"


def with_compose() -> None:
    """compose.export.yaml: Avro records reach a table once, also over a kill."""
    call("ip", "address", "add", f"{LAKE_IP}/32", "dev", "lo")
    with _lake(LAKE_IP) as lake, compose.project("compose.yaml"):
        os.environ |= _bucket_variables(lake) | {"COMPOSE_FILE": "deploy/compose.yaml:deploy/compose.export.yaml"}
        os.environ |= {"EXPORT_TOPIC": TOPIC, "EXPORT_TABLE": TABLE, "EXPORT_CATALOG": lake.url, "EXPORT_FLAGS": " ".join(FLAGS)}
        # The export starts before the cluster and its topic exist.
        documented(COMPOSE_UP)
        compose.until_healthy("broker-1")

        def in_broker(*words: str, stdin: str = "") -> str:
            return call("docker", "compose", "exec", "-T", "broker-1", "thalweg", *words, stdin=stdin)

        orders = Orders(in_broker, lake)
        orders.produce()
        orders.expect_in_table()
        orders.produce()
        compose.compose("kill", "export")
        orders.produce()
        documented(COMPOSE_UP)
        orders.expect_in_table()


def with_chart() -> None:
    """The chart's export from a secured release: Avro records reach a table once, also over a new pod."""
    release = Release()
    with _lake(kubernetes.NODE_IP) as lake:
        release.create_secret()
        release.apply(security={"secretName": "thalweg"}, schemaRegistry={"enabled": True})
        password = thalweg("user", "create", "lake").strip()
        thalweg("acl", "add", "--principal=lake", "--operation=read", f"--topic={TOPIC}")
        variables = _bucket_variables(lake) | {"THALWEG_SASL_USER": "lake", "THALWEG_SASL_PASSWORD": password}
        kubectl("create", "secret", "generic", "lake", *(f"--from-literal={name}={value}" for name, value in variables.items()))
        orders = Orders(thalweg, lake)
        orders.produce()
        release.apply(exports={"orders": {"topic": TOPIC, "table": TABLE, "catalog": lake.url, "args": FLAGS, "secretName": "lake"}})
        orders.expect_in_table()
        orders.produce()
        kubectl("delete", "pod", "--selector=app.kubernetes.io/name=thalweg-export", "--force")
        orders.produce()
        orders.expect_in_table()


class Orders:
    """A new topic of Avro records with ascending ids. `run` runs a command of thalweg in a node's container."""

    def __init__(self, run: Callable[..., str], lake: Any) -> None:
        self._run, self._catalog, self._count = run, lake.catalog, 0
        run("topic", "create", TOPIC, "-p", "3")
        run("schema", "register", f"{TOPIC}-value", "-", "--type=avro", stdin=json.dumps(SCHEMA))

    def produce(self) -> None:
        lines = "".join(json.dumps({"id": self._count + index}) + "\n" for index in range(BATCH_RECORDS))
        self._run("topic", "produce", TOPIC, "--value-schema=topic", stdin=lines)
        self._count += BATCH_RECORDS

    def expect_in_table(self) -> None:
        wait_for(lambda: len(set(self._ids())) == self._count, f"the table has {self._count} orders")
        check(sorted(self._ids()) == list(range(self._count)), "the table has each order once")
        say(f"{TABLE}: all {self._count} orders are there once")

    def _ids(self) -> list[int]:
        check(self._catalog.table_exists(TABLE), "the table exists")
        return [row["value"]["id"] for row in self._catalog.load_table(TABLE).scan().to_arrow().to_pylist()]


def _lake(host: str) -> Any:
    # The Python of the other scenarios has no PyIceberg.
    from tests.tables.lake import Lake

    return Lake(machine.state(), host)


def _bucket_variables(lake: Any) -> dict[str, str]:
    return {name: value for name, value in lake.env.items() if name.startswith("AWS_")}


SCENARIOS: dict[str, Callable[[], None]] = {"compose-export": with_compose, "kube-export": with_chart}
