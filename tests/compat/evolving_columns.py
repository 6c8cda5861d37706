"""Schemas change at random, with exports in between. DuckDB must find every value under its own field's name, and nowhere else."""

import argparse
import base64
import copy
import json
import re
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections import defaultdict
from pathlib import Path
from random import Random

from tests.compat.evolving_schemas import FORMATS, fields_of
from tests.harness.nodes import DevNode, binary, free_address, running

CHANGE_COUNT = 12
# Steps of a path that are no fields: a map's key, and the branches of a union.
NO_FIELD = re.compile(r"key|R\d+|int|long|float|double|string|bytes|array|map")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=60, help="how many")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--release", help="the binary of an earlier release, which writes the first file of each directory")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="thalweg-columns-") as directory:
        node = DevNode(directory, "--log-level", "warn", registry=free_address())
        with running(node):
            value_count = 0
            for seed in range(options.first_seed, options.first_seed + options.seeds):
                topic = Topic(node, Path(directory), seed)
                try:
                    value_count += topic.evolve(options.release)
                except Exception:
                    print(*topic.story, f"repeat with --first-seed {seed} --seeds 1", sep="\n", file=sys.stderr)
                    raise
    print(f"ok {options.seeds} seeds, {value_count} values")


class Topic:
    def __init__(self, node, directory, seed):
        self.node, self.directory, self.name = node, directory, f"t{seed}"
        self.random = Random(seed)
        self.format = FORMATS[seed % len(FORMATS)](self.random)
        self.story, self.versions = [], {}
        # For each record, by partition: the fields that lead to each of its tokens.
        self.records = [[], []]
        # By the identity of a field.
        self.names, self.retyped = {}, set()
        # Names before a rename, and how often a field that took one has ended a directory.
        self.freed, self.restart_count = set(), 0

    def evolve(self, release):
        self.run("topic", "create", self.name, "-p", "2")
        self.registry("PUT", f"config/{self.name}-value", compatibility=self.random.choice(["BACKWARD", "FORWARD", "NONE"]))
        root, exported = self.format.record(0, 3), {}
        assert self.register(root, "first")
        self.produce(max(self.versions))
        if release:
            self.export("runs", exported, release)
        # Earlier releases refuse Protobuf names that differ only by case.
        self.format.field_names.append("ID")
        for _ in range(CHANGE_COUNT):
            changed = copy.deepcopy(root)
            change, retyped = self.format.change(changed)
            if not self.register(changed, change):
                continue
            root = changed
            self.retyped.add(retyped)
            self.produce(max(self.versions))
            if self.random.random() < 0.4:
                self.produce(self.random.choice(list(self.versions)))
                self.export("runs", exported)
        self.check("runs", self.export("runs", exported))
        return self.check("once", self.export("once", {}))

    def register(self, root, change):
        """Returns whether the registry made it a new version."""
        text = self.format.text(root)
        try:
            schema_id = self.registry("POST", f"subjects/{self.name}-value/versions", schema=text, schemaType=self.format.name)["id"]
        except urllib.error.HTTPError as error:
            assert error.code == 409, (text, error.read())
            return False
        if schema_id in [known for known, _ in self.versions.values()]:
            return False
        self.story.append(f"{change}: {text}")
        self.versions[len(self.versions)] = schema_id, root
        self.freed.update(alias for one in fields_of(root) for alias in one.aliases)
        self.names = self.names | {one.identity: one.name for one in fields_of(root)}
        return True

    def produce(self, version):
        (schema_id, root), partition = self.versions[version], self.random.randrange(2)
        records = [{}, {}, {}]
        lines = "".join(json.dumps(self.format.value(root, places)) + "\n" for places in records)
        self.run("topic", "produce", self.name, "-p", str(partition), "--value-schema", str(schema_id), *self.registry_flag(), input=lines)
        self.records[partition] += records

    def export(self, kind, exported, program=None):
        """Adds to `exported`, for each new row, the names that the fields have now."""
        name = f"{self.name}-{kind}{self.restart_count}"
        ran = self.run("export", self.name, "-G", name, "--dir", self.directory / name, "--decode", *self.registry_flag(), program=program, may_fail=True)
        self.story.append(f"export {kind}: {ran.stderr}")
        if ran.returncode:
            taken = re.search(r"(\w+?)(?:_+\d+)* holds what is now", ran.stderr)
            assert exported and taken and taken[1] in self.freed, ran
            self.check(kind, exported)
            self.restart_count += 1
            exported.clear()
            return self.export(kind, exported)
        for partition, records in enumerate(self.records):
            for offset in range(len(records)):
                exported.setdefault((partition, offset), self.names)
        return exported

    def rows(self, kind):
        # The tests of tables have another reader.
        import duckdb

        # With `union_by_name`, DuckDB 2.0.1 fails when a struct with nulls gains a struct: docs/reference/columns.md.
        paths = sorted(Path(self.directory, f"{self.name}-{kind}{self.restart_count}").glob("*.parquet"))
        files = "(" + " UNION ALL BY NAME ".join(f"FROM read_parquet('{path}')" for path in paths) + ")"
        with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1}) as connection:
            return connection.sql(f'SELECT "partition", "offset", value_error, value FROM {files}').fetchall()

    def check(self, kind, exported):
        rows = self.rows(kind)
        assert sorted(row[:2] for row in rows) == sorted(exported)
        fields_in, columns_of, count = defaultdict(set), defaultdict(set), 0
        for partition, offset, error, value in rows:
            places, names = self.records[partition][offset], exported[partition, offset]
            found = list(cells(value))
            assert error is None and {token for token, _, _ in found} == set(places), (kind, error, value, list(places))
            count += len(places)
            for token, column, in_text in found:
                path, context = places[token], (kind, token, column, in_text, value)
                steps, keys = ([step for step in part if not NO_FIELD.fullmatch(step.split("__")[0])] for part in (column, in_text))
                # JSON text has the names of the record's own version.
                assert len(steps) <= len(path) and keys == [one.name for one in path[len(steps):]], context
                for step, one in zip(steps, path, strict=False):
                    may_split = kind == "runs" and one.identity in self.retyped
                    assert is_column_of(re.sub(r"__\d+$", "", step) if may_split else step, names[one.identity]), context
                identities = tuple(one.identity for one in path[:len(steps)])
                fields_in[column].add(identities)
                if not in_text and path[-1].identity not in self.retyped:
                    columns_of[identities].add(tuple(step for step in column if step != "array"))
        assert all(len(fields) == 1 for fields in fields_in.values()), (kind, fields_in)
        assert kind == "runs" or all(len(columns) == 1 for columns in columns_of.values()), columns_of
        return count

    def registry_flag(self):
        return "--schema-registry", f"http://{self.node.registry_address}"

    def registry(self, method, path, **body):
        url, headers = f"http://{self.node.registry_address}/{path}", {"Content-Type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers, method=method), timeout=60) as response:
            return json.load(response)

    def run(self, *arguments, program=None, may_fail=False, **more):
        ran = subprocess.run([program or binary(), *arguments, "-b", self.node.address], capture_output=True, text=True, check=False, **more)
        assert may_fail or ran.returncode == 0, (ran, more)
        return ran


def is_column_of(column, name):
    """Only one name has a twin in another case."""
    return re.fullmatch(r"(id|ID)(_\d)?", column) if name.lower() == "id" else column == name


def cells(value, path=()):
    """Yields each token with the path of its column, and its path within that column's JSON text."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from cells(inner, (*path, name))
    elif isinstance(value, list):
        for inner in value:
            yield from cells(inner, path)
    elif not value or value in (True, "UNSET"):
        return
    elif isinstance(value, bytes):
        yield int(value.removeprefix(b"\xff").removeprefix("é".encode())), path, ()
    elif not isinstance(value, str):
        yield int(value), path, ()
    elif value[0] in "é/":
        yield from cells(value.encode() if value[0] == "é" else base64.b64decode(value), path)
    else:
        yield from ((token, path, inner) for token, inner, _ in cells(json.loads(value)))


if __name__ == "__main__":
    main()
