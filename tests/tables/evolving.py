"""The random schema changes of tests/compat/evolving-columns, exported to tables and read by PyIceberg.

    tests/tables/run --exec tests/tables/evolving.py [SEED...]
"""

import sys
import tempfile
from pathlib import Path

from tests.compat.evolving_columns import Topic
from tests.harness import nodes
from tests.tables.lake import Lake


def main():
    with tempfile.TemporaryDirectory(prefix="thalweg-tables-") as folder, Lake(folder) as lake:
        node = nodes.DevNode(folder, "--log-level", "warn", registry=nodes.free_address())
        with nodes.running(node):
            for seed in map(int, sys.argv[1:] or range(24)):
                topic = TopicWithTables(node, Path(folder), seed, lake)
                try:
                    print(f"ok seed {seed}, {topic.evolve(release=None)} values", flush=True)
                except Exception:
                    print(*topic.story, f"seed {seed} failed", sep="\n", file=sys.stderr)
                    raise


class TopicWithTables(Topic):
    def __init__(self, node, directory, seed, lake):
        super().__init__(node, directory, seed)
        self.lake = lake

    def export(self, kind, exported, program=None):
        """In a table, the earlier rows get the newest names too."""
        ran = self.run("export", self.name, "--table", f"kafka.{self.name}_{kind}", "--catalog", self.lake.url, "--decode",
                       *self.registry_flag(), env={**self.lake.env, "AWS_ENDPOINT_URL": self.lake.store})
        self.story.append(f"export {kind}: {ran.stderr}")
        return {(partition, offset): self.names for partition, records in enumerate(self.records) for offset in range(len(records))}

    def rows(self, kind):
        rows = self.lake.catalog.load_table(f"kafka.{self.name}_{kind}").scan().to_arrow().to_pylist(maps_as_pydicts="strict")
        return [(row["partition"], row["offset"], row["value_error"], row["value"]) for row in rows]


if __name__ == "__main__":
    main()
