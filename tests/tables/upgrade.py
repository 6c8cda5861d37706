"""A table and a directory that release 0.4.0 began go on with their types, and that release can continue them again.

    tests/tables/run --exec tests/tables/upgrade.py BINARY
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

import pyarrow.parquet
import requests

from tests.harness import nodes
from tests.tables import readers
from tests.tables.lake import Lake
from tests.tables.scene import Scene

TYPES = readers.PLAIN | readers.NESTED


def main():
    [release] = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="thalweg-tables-") as folder, Lake(folder) as lake:
        node = nodes.DevNode(folder, registry=nodes.free_address())
        with nodes.running(node):
            for test in (every_type, plain_json):
                test(Scene(test.__name__, node, lake, None), [release, nodes.binary(), release, nodes.binary()])
                print(f"ok     {test.__name__}", flush=True)


def every_type(scene, programs):
    fields = [{"name": name, "type": ["null", *(kind if isinstance(kind, list) else [kind])], "default": None} for name, (kind, _, _) in TYPES.items()]
    scene.register({"name": "id", "type": "int"}, *fields)
    values = {name: sent for name, (_, sent, _) in TYPES.items()}
    for rows in take_turns(scene, programs, lambda number: scene.encode({"id": number, **values})):
        assert rows[0]["value"]["micros"] == values["micros"], rows[0]
        for number, row in enumerate(rows):
            assert row["value"] == rows[0]["value"] | {"id": number}, (row, rows[0])


def plain_json(scene, programs):
    """The release puts it in `value_raw`."""
    schema = {"type": "object", "properties": {"id": {"type": "integer"}}}
    url = f"http://{scene.node.registry_address}/subjects/plain/versions"
    requests.post(url, json={"schemaType": "JSON", "schema": json.dumps(schema)}, timeout=nodes.DEADLINE_S).raise_for_status()
    for rows in take_turns(scene, programs, lambda number: json.dumps({"id": number}), "--subject=plain"):
        assert [(row["value"] or json.loads(row["value_raw"]))["id"] for row in rows] == list(range(scene.count)), rows
        assert rows[-1]["value"], rows[-1]


def take_turns(scene, programs, encode, *flags):
    """Each program exports new records. Returns the rows of the directory, and those of the table for each reader."""
    folder = Path(scene.lake.folder, scene.name)
    source = [scene.name, "-b", scene.node.address, "--decode", f"--schema-registry=http://{scene.node.registry_address}", *flags]
    for program in programs:
        scene.send(3, encode=encode)
        for target in (["--table", scene.table_name, *scene.lake.flags], ["--dir", folder, "--group", scene.name]):
            done = subprocess.run([program, "export", *source, *target], env=scene.lake.env, capture_output=True, text=True, timeout=nodes.DEADLINE_S)
            assert done.returncode == 0, done
        scene.check()
        # Lets each export merge the manifests of the others.
        scene.table().transaction().set_properties({"commit.manifest.min-count-to-merge": "2"}).commit_transaction()

    assert len(scene.table().schemas()) == 2, scene.table().schemas()
    files = [pyarrow.parquet.read_table(path) for path in folder.rglob("*.parquet")]
    assert all(file.schema == files[0].schema for file in files), [file.schema for file in files]
    rows = sorted((row for file in files for row in file.to_pylist()), key=lambda row: int(row["key"]))
    assert [int(row["key"]) for row in rows] == list(range(scene.count)), rows
    return [rows, *readers.read_all(scene).values()]


if __name__ == "__main__":
    main()
