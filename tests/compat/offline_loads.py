"""Confluent's serializers write an evolving topic in each format. DuckDB and PyIceberg must read exact values from its export.

Then the manual's DuckDB query runs on a topic whose schema evolves between two exports.
"""

import json
import os
import re
import shlex
import subprocess
import tempfile
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import duckdb
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2
from pyarrow.parquet import read_schema
from pyiceberg.catalog import load_catalog

from tests.harness.nodes import ROOT, DevNode, binary, free_address, running

NOON = datetime(2026, 1, 31, 12, 0, 0, 123000, tzinfo=UTC)
ANCIENT = datetime(1, 1, 1, 0, 0, 0, 1, tzinfo=UTC)


def main():
    with tempfile.TemporaryDirectory(prefix="thalweg-offline-loads-") as directory, running(node := Node(Path(directory))):
        for scenario in [avro, protobuf, json_schema]:
            check_format(node, scenario)
            print(f"ok {scenario.__name__}", flush=True)
        check_manual(node)
        print("ok manual")


class Node(DevNode):
    def __init__(self, directory):
        super().__init__(directory, "--log-level", "warn", registry=free_address())
        self.directory, self.url = directory, f"http://{self.registry_address}"
        self.registry = SchemaRegistryClient({"url": self.url})

    def run(self, *arguments):
        environment = os.environ | {"THALWEG_SCHEMA_REGISTRY": self.url}
        ran = subprocess.run([binary(), *arguments, "-b", self.address], env=environment, capture_output=True, text=True)
        assert ran.returncode == 0, ran
        return ran

    def produce(self, topic, values):
        producer = Producer({"bootstrap.servers": self.address})
        for value in values:
            producer.produce(topic, value, key=b"key", headers=[("source", b"test")])
        assert producer.flush(30) == 0


def check_format(node, scenario):
    topic = scenario.__name__
    node.run("topic", "create", topic, "-p", "1")
    records, expected = zip(*scenario(node, SerializationContext(topic, MessageField.VALUE)), strict=True)
    node.registry.delete_version(f"{topic}-value", 1)
    broken = [records[0][:-1], b"\0\0\0\x10\0x", b"text"]
    node.produce(topic, [*records, None, *broken])
    ran = node.run("export", topic, "-G", topic, "--dir", node.directory / topic, "--decode")
    assert "3 record(s) could not be decoded" in ran.stderr, ran.stderr

    [file] = ran.stdout.split()
    catalog = load_catalog("formats", uri=f"sqlite:///{node.directory}/formats.db", warehouse=f"file://{node.directory}/formats")
    catalog.create_namespace_if_not_exists("kafka")
    table = catalog.create_table(f"kafka.{topic}", read_schema(file), properties={"write.metadata.metrics.default": "none"})
    table.add_files([file])
    for reader, found in [("DuckDB", query(f"SELECT * FROM '{file}'")), ("PyIceberg", table.scan().to_arrow())]:
        rows = found.to_pylist()
        for row, value in zip(rows, [*expected, None, None, None, None], strict=True):
            assert row["value"] == value, f"{reader}, {topic}:\n{row}\nexpected\n{value}"
            assert (row["key"], row["headers"]) == (b"key", [{"key": "source", "value": b"test"}]), row
            assert (row["value_error"] is None) == (row["value_raw"] is None), row
        assert [row["value_raw"] for row in rows] == [None] * (len(records) + 1) + broken, rows


def query(sql):
    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
    return connection.sql(sql).to_arrow_table()


def record(name, **fields):
    """A field is its type, or a pair of its type and further attributes."""
    pairs = {name: field if isinstance(field, tuple) else (field, {}) for name, field in fields.items()}
    return {"type": "record", "name": name, "fields": [{"name": name, "type": kind, **more} for name, (kind, more) in pairs.items()]}


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def decimal(precision, scale):
    return logical("bytes", "decimal", precision=precision, scale=scale)


def avro(node, context):
    """Yields each record's bytes with its expected `value`."""
    node.registry.set_compatibility("avro-value", "NONE")

    def write(schema, value):
        return AvroSerializer(node.registry, json.dumps(schema))(value, context)

    def items(**fields):
        return {"type": "array", "items": record("Item", sizes={"type": "array", "items": ["null", "int"]}, **fields)}

    first = record("Order", id="int", weight="float", price=decimal(6, 2), at=logical("long", "timestamp-millis"),
                   items=items(), code="int", gone=logical("int", "date"))
    second = record("Order", number=("long", {"aliases": ["id"]}), weight="double", price=decimal(30, 4),
                    at=logical("long", "timestamp-micros"), items=items(unit=("string", {"default": "kg"})), code="string",
                    labels=({"type": "map", "values": decimal(12, 3)}, {"default": {}}),
                    state=({"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, {"default": "NEW"}),
                    opens=["null", logical("int", "time-millis")], local=["null", logical("long", "local-timestamp-micros")],
                    nanos=["null", logical("long", "timestamp-nanos")], either=["null", "boolean", "bytes"], Code=["null", decimal(3, 1)])
    old = {"id": -(2**31), "weight": 0.25, "price": Decimal("-9999.99"), "at": NOON, "code": 7, "gone": date(1969, 12, 31),
           "items": [{"sizes": [1, None, 2]}, {"sizes": []}]}
    yield write(first, old), {
        "number": -(2**31), "weight": 0.25, "price": Decimal("-9999.99"), "at": NOON, "code": "7", "gone": date(1969, 12, 31),
        "items": [{"sizes": [1, None, 2], "unit": "kg"}, {"sizes": [], "unit": "kg"}], "labels": [], "state": "NEW",
        "opens": None, "local": None, "nanos": None, "either": None, "Code_2": None,
    }
    same = {"number": 2**63 - 1, "weight": float("-inf"), "price": Decimal("9" * 26 + ".9999"), "at": ANCIENT, "items": [],
            "state": "PAID", "opens": time(23, 59, 59, 999000), "local": datetime(2026, 1, 31, 1, 2, 3, 4)}
    labels = {"größe": Decimal("0.001"), "": Decimal("-5")}
    yield write(second, same | {"nanos": -1, "code": "x", "labels": labels, "either": b"\xff", "Code": Decimal("-99.9")}), same | {
        "code": '"x"', "gone": None, "labels": list(labels.items()), "either": {"boolean": None, "bytes": b"\xff"},
        "Code_2": Decimal("-99.9"), "nanos": {"time": datetime(1969, 12, 31, 23, 59, 59, 999999, tzinfo=UTC), "extra_nanos": 999},
    }


def protobuf(node, context):
    def write(fields, **values):
        pool = descriptor_pool.DescriptorPool()
        pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
        pool.Add(text_format.Parse(f"""
            name: "order.proto" package: "shop" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
            message_type {{ name: "Item" {field("sizes", 1, "SINT32", "REPEATED")} {field("data", 2, "BYTES")} }}
            message_type {{
                name: "Order" {" ".join(fields)}
                {field("items", 3, ".shop.Item", "REPEATED")} {field("at", 4, ".google.protobuf.Timestamp")}
                {field("stock", 5, ".shop.Order.StockEntry", "REPEATED")}
                nested_type {{ name: "StockEntry" options {{ map_entry: true }} {field("key", 1, "STRING")} {field("value", 2, "UINT32")} }}
            }}""", descriptor_pb2.FileDescriptorProto()))
        order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
        return ProtobufSerializer(order, node.registry, {"use.deprecated.format": False})(order(**values), context)

    def field(name, number, kind, label="OPTIONAL"):
        kind = f'type: TYPE_MESSAGE type_name: "{kind}"' if kind.startswith(".") else f"type: TYPE_{kind}"
        return f'field {{ name: "{name}" number: {number} label: LABEL_{label} {kind} }}'

    items = [{"sizes": [-1, 2], "data": b"\0\xff"}, {"sizes": [], "data": b""}]
    yield write([field("id", 1, "INT32"), field("gone", 2, "STRING")], id=-5, gone="x", items=items), {
        "number": -5, "gone": "x", "items": items, "at": None, "stock": [], "serial": 0,
    }
    values = {"number": -(2**63), "serial": 2**64 - 1}
    second = [field("number", 1, "INT64"), field("serial", 6, "UINT64")]
    yield write(second, at={"seconds": 1_769_860_800, "nanos": 123_456_789}, stock={"a": 2**32 - 1}, **values), values | {
        "gone": None, "items": [], "at": {"time": NOON.replace(microsecond=123456), "extra_nanos": 789}, "stock": [("a", 2**32 - 1)],
    }
    for seconds, nanos, moment in [(-62_135_596_800, 0, datetime.min), (253_402_300_799, 999_999_999, datetime.max)]:
        yield write(second, at={"seconds": seconds, "nanos": nanos}, **values), values | {
            "gone": None, "items": [], "at": {"time": moment.replace(tzinfo=UTC), "extra_nanos": nanos % 1_000}, "stock": [],
        }


def json_schema(node, context):
    def closed(**properties):
        return {"type": "object", "properties": properties, "additionalProperties": False}

    def write(value, **properties):
        return JSONSerializer(json.dumps({"title": "Order", **closed(**properties)}), node.registry)(value, context)

    integer = {"type": "integer"}
    common = {"id": integer, "first-name": {"type": ["string", "null"]},
              "items": {"type": "array", "items": closed(paid={"type": "boolean"}, weight={"type": "number"})}}
    old = {"id": 2**63 - 1, "first-name": "Zoë", "items": [{"paid": True, "weight": 0.1}]}
    yield write(old | {"amount": 2**53 + 1}, amount=integer, **common), old | {"amount": str(2**53 + 1), "extra": None}
    new = {"id": -1, "first-name": None, "items": []}
    yield write(new | {"amount": 0.5, "extra": [1]}, amount={"type": "number"}, extra={}, **common), new | {"amount": "0.5", "extra": "[1]"}


def check_manual(node):
    section = (ROOT / "docs/develop/export.md").read_text().split("## Typed columns")[1].split("\n## ")[0]
    blocks = dict(re.findall(r"```(\w+)\n(.*?)```", section.replace("./lake", f"{node.directory}/lake"), re.S))
    node.run("topic", "create", "orders", "-p", "2")
    context = SerializationContext("orders", MessageField.VALUE)
    first = record("Order", id="int", country="string", customer=record("Customer", login="string"), total=decimal(9, 2))
    second = record("Order", id="long", country="string", customer=record("Customer", login="string", city=("string", {"default": ""})), total=decimal(9, 2))
    for schema, orders in [(first, [(1, "DE"), (2, "FR")]), (second, [(2**40, "DE")]), (second, [])]:
        write = AvroSerializer(node.registry, json.dumps(schema))
        values = [{"id": number, "country": country, "customer": {"login": "ann", "city": "Ulm"}, "total": Decimal("0.10")} for number, country in orders]
        node.produce("orders", [write(value, context) for value in values] + [None] * len(values))
        node.run(*shlex.split(blocks["sh"])[1:])
    totals = [tuple(row.values()) for row in query(blocks["sql"]).to_pylist()]
    assert totals == [("DE", 2, Decimal("0.20")), ("FR", 1, Decimal("0.10"))], totals
    files = query(f"SELECT value FROM read_parquet('{node.directory}/lake/orders/*.parquet', union_by_name = true)")
    values = files["value"].to_pylist()
    found = sorted((value["id"], value["customer"]["city"]) for value in values if value)
    assert (len(values), found) == (6, [(1, None), (2, None), (2**40, "Ulm")]), values


if __name__ == "__main__":
    main()
