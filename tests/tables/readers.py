"""Each type and encoding, read by PyIceberg and by the other engines that `run` has installed."""

import os
from datetime import date, datetime
from decimal import Decimal
from importlib.util import find_spec
from pathlib import Path

from tests.tables.lake import KEY, REGION, SECRET
from tests.tables.scene import Scene

ARE_OLDEST, HAS_DUCKDB = "OLDEST_READERS" in os.environ, find_spec("duckdb") is not None
SECONDS, TIME = 1_700_000_000, datetime(2023, 11, 14, 22, 13, 20)


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def debezium(kind, name):
    return {"type": kind, "connect.name": f"io.debezium.time.{name}"}


def decimal(precision, text):
    return logical("bytes", "decimal", precision=precision, scale=2), Decimal(text), Decimal(text)


# Each is the Avro type, the value that is sent, and the value that is read.
PLAIN = {
    "flag": ("boolean", True, True),
    "small": ("int", -7, -7),
    "large": ("long", -2**62, -2**62),
    "single": ("float", 1.5, 1.5),
    "twice": ("double", -2.25, -2.25),
    "text": ("string", "ä" * 30, "ä" * 30),
    "day": (logical("int", "date"), 19_675, date(2023, 11, 14)),
    "clock": (logical("long", "time-micros"), 3_723_000_004, "01:02:03.000004"),
    "instant": (logical("long", "timestamp-millis"), SECONDS * 1000, TIME),
    "wall": (logical("long", "local-timestamp-micros"), SECONDS * 10**6, TIME),
}
NESTED = {
    "raw": ("bytes", b"\xff" * 50, b"\xff" * 50),
    "digits9": decimal(9, "-1.28"),
    "digits18": decimal(18, "1.28"),
    "digits20": decimal(20, "-123456789012345678.90"),
    "digits38": decimal(38, "0.00"),
    "symbol": ({"type": "enum", "name": "E", "symbols": ["A"]}, "A", "A"),
    "nanos": (logical("long", "timestamp-nanos"), SECONDS * 10**9 + 7, {"time": TIME, "extra_nanos": 7}),
    "items": ({"type": "array", "items": logical("int", "time-millis")}, [1], ["00:00:00.001000"]),
    "entries": ({"type": "map", "values": "long"}, {"a": 1}, {"a": 1}),
    "either": (["int", "string"], "x", {"int": None, "string": "x"}),
    "empty": ({"type": "record", "name": "Empty", "fields": []}, {}, {"_empty": None}),
    "born": (debezium("int", "Date"), -1, date(1969, 12, 31)),
    "millis": (debezium("long", "Timestamp"), SECONDS * 1000, TIME),
    "micros": (debezium("long", "MicroTimestamp"), SECONDS * 10**6, TIME),
    "finest": (debezium("long", "NanoTimestamp"), SECONDS * 10**9 + 7, {"time": TIME, "extra_nanos": 7}),
    "span": (debezium("long", "MicroTime"), -90_000_000_001, "-25:00:00.000001"),
    "zoned": (debezium("string", "ZonedTimestamp"), "2023-11-14T23:13:20+01:00", TIME),
}


def test_every_type_in_a_struct(scene):
    types = PLAIN | NESTED
    fields = [{"name": name, "type": ["null", *(kind if isinstance(kind, list) else [kind])], "default": None} for name, (kind, _, _) in types.items()]
    scene.register({"name": "id", "type": "int"}, *fields)
    scene.send(1, **{name: sent for name, (_, sent, _) in types.items()})
    scene.send(1)
    scene.export()

    full = {name: read for name, (_, _, read) in types.items()} | {"zoned__text": NESTED["zoned"][1]}
    for reader, rows in read_all(scene).items():
        nulls = dict.fromkeys(full)
        if ARE_OLDEST and reader == "PyIceberg":
            # It reads a null struct as a struct of nulls.
            nulls |= {name: dict.fromkeys(full[name]) for name in ("nanos", "finest", "either", "empty")}
        assert [row["value"] for row in rows] == [{"id": 0, **full}, {"id": 1, **nulls}], (reader, rows)
        assert [row["headers"] for row in rows] == [[{"key": "n", "value": key}] for key in (b"0", b"1")], reader
    assert count_all(scene, "value.id = 1", "value.digits9 < 0", "value.text > 'ä'", "value.twice < 0", "value.flag") <= {1}


def test_every_type_at_the_top(scene):
    """Spark reads such columns with another reader."""
    for name, (kind, sent, read) in PLAIN.items():
        one = Scene(f"top_{name}", scene.node, scene.lake, scene.spark)
        one.register_type(kind, name)
        one.send(3, encode=lambda number, one=one, sent=sent: None if number == 1 else one.encode(sent))
        one.export("--subject", name)
        for reader, rows in read_all(one, "key, offset, timestamp, value").items():
            assert [(row["offset"], row["value"]) for row in rows] == [(0, read), (0, None), (0, read)], (name, reader, rows)


def test_a_dictionary_that_overflows(scene):
    """The later pages of the column are plain."""
    def text(number):
        return f"{number:0500}"

    scene.register_type("string", "long-texts")
    scene.send(6_000, encode=lambda number: scene.encode(text(number)))
    scene.export("--subject", "long-texts")
    for reader, rows in read_all(scene, "topic, partition, offset, timestamp, key, value").items():
        assert [(row["offset"], row["value"]) for row in rows] == [(number // 3, text(number)) for number in range(6_000)], reader


def test_filters_after_a_promotion(scene):
    """The first file's bounds have the narrower type."""
    for kinds in [("int", "float"), ("long", "double")]:
        scene.register({"name": "id", "type": kinds[0]}, {"name": "share", "type": kinds[1], "default": 0})
        scene.send(1, share=scene.count + 0.5)
        scene.export()
    assert count_all(scene, "value.id = 0", "value.id = 1", "value.share < 1", "value.share > 1") <= {1}


def read_all(scene, columns="key, value, headers"):
    """Each reader's rows, in the order in which they were sent."""
    found = {"PyIceberg": scene.table().scan().to_arrow().to_pylist()}
    if scene.spark:
        found["Spark"] = [row.asDict(recursive=True) for row in scene.sql(f"SELECT {columns} FROM {{}}")]
    if HAS_DUCKDB:
        result = in_duckdb(scene, "SELECT * FROM {}")
        found["DuckDB"] = (result.fetch_arrow_table() if ARE_OLDEST else result.to_arrow_table()).to_pylist()
    return {reader: sorted(map(plain, rows), key=lambda row: int(row["key"])) for reader, rows in found.items()}


def count_all(scene, *conditions):
    """The numbers of rows that the engines find."""
    queries = [f"SELECT count(*) FROM {{}} WHERE {condition}" for condition in conditions]
    counts = {scene.sql(query)[0][0] for query in queries if scene.spark}
    counts |= {in_duckdb(scene, query).fetchone()[0] for query in queries if HAS_DUCKDB}
    # PyIceberg 0.10 and earlier cannot filter by the field of a struct.
    return counts | {len(scene.rows(condition.replace("flag", "flag = true"))) for condition in conditions if not ARE_OLDEST}


def in_duckdb(scene, query):
    import duckdb

    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
    for name in ("httpfs", "iceberg") if ARE_OLDEST else ("httpfs", "avro", "iceberg"):
        [extension] = Path(find_spec(f"duckdb_extension_{name}").origin).parent.rglob("*.duckdb_extension")
        connection.execute(f"LOAD '{extension}'")
    connection.execute(f"CREATE SECRET (TYPE S3, KEY_ID '{KEY}', SECRET '{SECRET}', REGION '{REGION}', USE_SSL false, URL_STYLE 'path', "
                       f"ENDPOINT '{scene.lake.store.removeprefix('http://')}')")
    # DuckDB 1.1 cannot parse the schema of any table with a list or a struct.
    option = ", skip_schema_inference = true" if ARE_OLDEST else ""
    return connection.execute(query.format(f"iceberg_scan('{scene.table().metadata_location}'{option})"))


def plain(value):
    """Without the differences between the readers' Python types. `run` sets the time zone to UTC."""
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        value = dict(value)
    if isinstance(value, dict):
        return {name: plain(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return [plain(inner) for inner in value]
    return value.replace(tzinfo=None) if isinstance(value, datetime) else value
