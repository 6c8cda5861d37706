"""What the table holds, also after other engines have changed it."""

import json
import math
import time
from decimal import Decimal

import requests
from pyiceberg.conversions import from_bytes
from pyiceberg.table.snapshots import ancestors_of
from pyiceberg.types import LongType, StringType, TimeType

from tests.harness import nodes
from tests.tables.faults import at_commit


def test_schema_changes_and_undecodable_records(scene):
    scene.register({"name": "id", "type": "int"}, {"name": "town", "type": "string", "default": ""})
    scene.send(1, town="Ulm")
    scene.export()
    scene.table().update_schema().add_column("remark", StringType()).commit()
    scene.register({"name": "id", "type": "long"}, {"name": "city", "type": "string", "aliases": ["town"], "default": ""},
                   {"name": "tags", "type": {"type": "array", "items": "string"}, "default": []})
    scene.send(1, city="Graz", tags=["a"])
    scene.export()
    scene.register({"name": "id", "type": "long"})
    scene.send(1)
    scene.send(1, encode=lambda _: scene.prefix + b"\xff")
    scene.send(1, encode=lambda _: None)
    assert "1 record(s) could not be decoded" in scene.export()
    rows = scene.rows()
    assert [(row["value"]["city"], row["value"]["tags"] or None) for row in rows[:3]] == [("Ulm", None), ("Graz", ["a"]), (None, None)], rows
    assert [(row["value_raw"], bool(row["value_error"])) for row in rows[3:]] == [(scene.prefix + b"\xff", True), (None, False)]
    scene.check()


def test_a_dotted_name_beside_the_same_path(scene):
    url, number = f"http://{scene.node.registry_address}/subjects/dotted/versions", {"type": "integer"}
    schema = {"type": "object", "properties": {"id": number, "a.b": number, "a": {"type": "object", "properties": {"b": number}}}}
    schema_id = requests.post(url, json={"schemaType": "JSON", "schema": json.dumps(schema)}, timeout=60).json()["id"]
    for _ in range(2):
        scene.send(1, encode=lambda key: b"\0" + schema_id.to_bytes(4, "big") + json.dumps({"id": key, "a.b": 1, "a": {"b": 2}}).encode())
        scene.export("--subject", "dotted")
    assert [row["value"] for row in scene.rows()] == [{"id": key, "a.b": 1, "a": {"b_2": 2, "_extra": None}, "_extra": None} for key in range(2)]
    scene.check()


def test_plain_json_with_connects_times(scene):
    url, day = f"http://{scene.node.registry_address}/subjects/plain/versions", {"type": "integer", "title": "io.debezium.time.Date"}
    schema = {"type": "object", "properties": {"id": {"type": "integer"}, "born": {"oneOf": [{"type": "null"}, day]}}}
    requests.post(url, json={"schemaType": "JSON", "schema": json.dumps(schema)}, timeout=60).raise_for_status()
    scene.send(2, encode=lambda key: json.dumps({"id": key, "born": key}))
    scene.export("--subject", "plain")
    assert [str(row["value"]["born"]) for row in scene.rows()] == ["1970-01-01", "1970-01-02"]
    scene.check()


def test_columns_keep_their_types(scene):
    """The columns have the types that earlier releases chose. Spark cannot read this table."""
    scene.send(1)
    scene.export()
    scene.table().update_schema().add_column(("value", "at"), LongType()).add_column(("value", "clock"), TimeType()).commit()
    micros = {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}
    scene.register({"name": "id", "type": "int"}, {"name": "at", "type": micros, "default": 0},
                   {"name": "clock", "type": {"type": "int", "logicalType": "time-millis"}, "default": 0})
    scene.send(1, at=7, clock=1000)
    scene.export()
    assert {name: str(value) for name, value in scene.rows()[1]["value"].items()} == {"id": "1", "at": "7", "clock": "00:00:01"}


def test_bounds(scene):
    """The large records end a row group."""
    def bounds():
        table = scene.table()
        file = table.current_snapshot().manifests(table.io)[0].fetch_manifest_entry(table.io)[0].data_file
        return {table.schema().find_column_name(column): [from_bytes(table.schema().find_type(column), ends[column]) for ends in (file.lower_bounds, file.upper_bounds)]
                for column in file.lower_bounds}

    def decimal(precision):
        return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": 2}

    kinds = {"name": "string", "price": decimal(9), "total": decimal(30), "share": "double", "odd": "double", "late": "long", "tags": {"type": "array", "items": "int"}}
    scene.register({"name": "id", "type": "int"}, *({"name": name, "type": ["null", kind], "default": None} for name, kind in kinds.items()))
    scene.partitions = 1
    scene.connect(**{"compression.type": "zstd"})
    scene.send(1, name="b", price=Decimal("1.28"), total=Decimal("-1.29"), share=0.5, odd=math.nan, tags=[1])
    scene.send(40, name="c" * 900_000)
    scene.send(1, name="ä" * 30, price=Decimal("-1.28"), total=Decimal("1E+20"), share=-3.0, odd=1.0, late=-1)
    scene.export()
    found = {name.removeprefix("value."): ends for name, ends in bounds().items() if name.startswith("value.")}
    assert found == {"id": [0, 41], "name": ["b", "ä" * 19 + "å"], "price": [Decimal("-1.28"), Decimal("1.28")],
                     "total": [Decimal("-1.29"), Decimal("1E+20")], "share": [-3.0, 0.5], "late": [-1, -1]}, found

    modes = {"write.metadata.metrics.default": "none", "write.metadata.metrics.column.value.id": "full", "write.metadata.metrics.column.key": "counts",
             "write.metadata.metrics.column.value.name": "full"}
    scene.table().transaction().set_properties(modes).commit_transaction()
    scene.send(1, name="too long for an exact bound" * 2, late=1)
    scene.export()
    assert set(bounds()) == {"partition", "offset", "timestamp", "value.id"}
    assert [len(list(scene.table().scan(f"value.id = {number}").plan_files())) for number in (0, 42, 43)] == [1, 1, 0]


def test_a_missed_delete(scene):
    def has_tombstone():
        scene.send(1)
        scene.cli("topic", "compact", scene.name)
        return any(line.startswith("1:") for line in scene.cli("topic", "consume", scene.name, "-e", "-K", ":").splitlines())

    scene.partitions, scene.encode = 1, lambda _: b"x"
    scene.cli("topic", "alter", scene.name, "--set", "cleanup.policy=compact", "--set", "delete.retention.ms=0")
    scene.send(2)
    assert "tombstones" not in scene.export(decode=False)
    scene.producer.produce(scene.name, None, "1", 0)
    deadline = time.monotonic() + nodes.DEADLINE_S
    while has_tombstone():
        assert time.monotonic() < deadline
    assert "tombstones at offsets 2 to" in scene.export(decode=False)
    scene.send(1)
    assert "tombstones" not in scene.export(decode=False)
    assert "partition 0" in scene.table().properties["thalweg.missed-deletes"]

    scene.table_name = "kafka.exact"
    assert "tombstones" not in scene.export(decode=False)
    assert b"1" not in [row["key"] for row in scene.rows()]


def test_a_column_added_during_a_round(scene):
    """The other engine takes the field id that the round's files use."""
    def add_column(request):
        scene.table().update_schema().add_column("remark", StringType()).commit()
        return request.forward()

    scene.step()
    scene.register({"name": "id", "type": "int"}, {"name": "town", "type": "string", "default": "Ulm"})
    with at_commit(scene, add_column) as url:
        scene.step(via=url)
    last = scene.rows()[-1]
    assert (last["value"]["town"], last["remark"]) == ("Ulm", None)


def test_deletes_compaction_rollback_and_expiry(scene):
    def delete(request):
        scene.table().delete("partition = 1 and offset = 0")
        scene.forget([1])
        return request.forward()

    scene.step()
    with at_commit(scene, delete) as url:
        scene.step(via=url)
    scene.table().overwrite(scene.table().scan().to_arrow())
    compacted = scene.table().current_snapshot().snapshot_id
    scene.step()
    scene.table().manage_snapshots().rollback_to_snapshot(compacted).commit()
    assert len(scene.rows()) == 11
    scene.step()
    scene.table().delete("partition = 2 and offset = 0")
    scene.forget([2])
    last = expire_history(scene)
    assert "rolled back" not in scene.step()
    scene.table().manage_snapshots().rollback_to_snapshot(last).commit()
    scene.refused(["does not show which records", "--reset"])
    scene.step("--reset", "--from", "8")


def test_a_rollback_whose_snapshots_expired(scene):
    scene.step()
    first = scene.table().current_snapshot().snapshot_id
    scene.step()
    scene.table().manage_snapshots().rollback_to_snapshot(first).commit()
    scene.table().delete("partition = 2 and offset = 0")
    scene.forget([2])
    expire_history(scene)
    scene.refused(["does not show which records", "--reset"])
    scene.step("--reset", "--from", "2")
    # An overwrite makes two snapshots.
    scene.table().overwrite(scene.table().scan().to_arrow())
    expire_history(scene)
    assert "if the table was rolled back" in scene.step()


def expire_history(scene):
    """Returns the snapshot that stays."""
    table = scene.table()
    last = table.current_snapshot().snapshot_id
    table.maintenance.expire_snapshots().by_ids([each.snapshot_id for each in table.snapshots() if each.snapshot_id != last]).commit()
    return last


def test_upkeep(scene):
    scene.step()
    limits = {"commit.manifest.min-count-to-merge": "4", "history.expire.min-snapshots-to-keep": "2"}
    scene.table().transaction().set_properties(limits).commit_transaction()
    for flags, counts in [(["--no-upkeep"], (6, 6)), ([], (3, 3))]:
        for _ in range(5):
            scene.send(day_of=lambda number: number // 6)
            scene.export(*flags)
        table = scene.table()
        manifests = table.current_snapshot().manifests(table.io)
        assert (len(table.snapshots()), len(manifests)) == counts, (table.snapshots(), manifests)
    assert sorted(entry.sequence_number for manifest in manifests for entry in manifest.fetch_manifest_entry(table.io)) == list(range(1, 12))
    scene.check()
    for row in scene.rows()[::5]:
        condition = f"partition = {row['partition']} and offset = {row['offset']}"
        for each in (condition, f"timestamp = '{row['timestamp'].isoformat()}'"):
            assert scene.rows(each) == [row] and len(list(table.scan(each).plan_files())) == 1, each


def test_expiry_leaves_no_gap(scene):
    """Neither another engine's snapshots nor a tagged one are cut off from the current snapshot."""
    def step():
        output = scene.step()
        assert not detached(scene)
        return output

    step()
    scene.table().transaction().set_properties({"history.expire.min-snapshots-to-keep": "1"}).commit_transaction()
    scene.table().overwrite(scene.table().scan().to_arrow())
    others = {one.snapshot_id for one in scene.table().snapshots()[1:]}
    for _ in range(3):
        step()
    assert others and others <= {one.snapshot_id for one in scene.table().snapshots()}
    scene.table().transaction().set_properties({"history.expire.max-snapshot-age-ms": "1"}).commit_transaction()
    step()
    assert len(scene.table().snapshots()) == 2

    tagged = scene.table().current_snapshot().snapshot_id
    scene.table().manage_snapshots().create_tag(tagged, "audit").commit()
    assert [f"needs snapshot {tagged}" in step() for _ in range(3)] == [False, True, True]
    assert len(scene.table().scan(snapshot_id=tagged).to_arrow()) == 30
    scene.table().manage_snapshots().remove_tag("audit").commit()
    step()
    assert len(scene.table().snapshots()) == 2


def test_a_gap_is_mended_without_new_records(scene):
    scene.step()
    scene.table().overwrite(scene.table().scan().to_arrow())
    compacted = scene.table().current_snapshot().snapshot_id
    scene.step()
    scene.step()
    scene.table().maintenance.expire_snapshots().by_id(scene.table().current_snapshot().parent_snapshot_id).commit()
    scene.refused([f"gap after snapshot {compacted}"], "--no-upkeep", code=0)

    scene.table().manage_snapshots().create_tag(compacted, "audit").commit()
    scene.refused([f"gap after snapshot {compacted}"], code=0)
    scene.table().manage_snapshots().remove_tag("audit").commit()
    assert "has a gap" in scene.export()
    assert not detached(scene)
    assert scene.export() == ""
    scene.step()


def test_a_staged_write_before_a_gap_expires_only_if_it_was_published(scene):
    """A write with a `wap.id` on `main` is what a fast-forward leaves. A merge then replaces its manifest."""
    scene.step()
    rows = scene.table().scan().to_arrow()
    scene.table().delete()
    scene.table().append(rows, snapshot_properties={"wap.id": "published"})
    published = scene.table().current_snapshot().snapshot_id
    scene.table().append(rows, snapshot_properties={"wap.id": "waiting"}, branch=None)
    [waiting] = detached(scene)

    scene.step()
    child = scene.table().current_snapshot().snapshot_id
    scene.table().transaction().set_properties({"commit.manifest-merge.enabled": "true", "commit.manifest.min-count-to-merge": "2"}).commit_transaction()
    scene.table().append(rows.slice(0, 0))
    scene.step()
    table = scene.table()
    assert published not in [manifest.added_snapshot_id for manifest in table.current_snapshot().manifests(table.io)]
    table.maintenance.expire_snapshots().by_id(child).commit()
    assert f"gap after snapshot {waiting}" in scene.step()
    assert waiting in detached(scene)

    scene.table().maintenance.expire_snapshots().by_id(waiting).commit()
    scene.step()
    assert not detached(scene)


def detached(scene):
    """The ids of the snapshots that are not ancestors of the current one."""
    table = scene.table()
    return {each.snapshot_id for each in table.snapshots()} - {each.snapshot_id for each in ancestors_of(table.current_snapshot(), table.metadata)}


def test_ten_years_of_shuffled_timestamps(scene):
    scene.send(24_000, day_of=lambda number: number * 7 % 40 * 91, encode=lambda _: bytes(1000))
    assert "24000 record(s) in 80 file(s)" in scene.export("--parallel", "2", decode=False)
    scene.check()


def test_many_partitions_small_files_and_no_partitioning(scene):
    scene.step()
    scene.table().update_spec().remove_field("timestamp_day").commit()
    scene.cli("topic", "add-partitions", scene.name, "--num", "37")
    scene.partitions = 40
    scene.connect()
    scene.send(200, day_of=lambda number: number)
    assert "in 1 file(s)" in scene.step()
    assert "in 6 file(s)" in scene.step("--max-file-bytes", "1")


def test_transactions_and_idle_topics(scene):
    scene.forget(scene.send())
    scene.export("--from", "latest")
    scene.step("--from", "latest")
    scene.connect(**{"transactional.id": scene.name})
    scene.producer.init_transactions()
    scene.producer.begin_transaction()
    scene.forget(scene.send())
    assert scene.export() == ""
    scene.producer.abort_transaction()
    # The next transaction starts only when the markers are written.
    scene.producer.begin_transaction()
    scene.send()
    assert "0 record(s) in 0 file(s)" in scene.export()
    scene.producer.commit_transaction()
    scene.producer.begin_transaction()
    scene.forget(scene.send())
    scene.export()
    scene.producer.abort_transaction()
    scene.check()
