"""Runs each scenario with a topic and a table of its own. `run` starts it."""

import os
import sys
import tempfile
import time
import traceback

from tests.harness import nodes
from tests.tables import catalogs, contents, faults, inputs, readers, with_spark
from tests.tables.lake import Lake
from tests.tables.scene import Scene


def main():
    has_spark, failed = "ICEBERG_JARS" in os.environ, []
    modules = [readers] if readers.ARE_OLDEST else [faults, contents, inputs, catalogs, readers, *([with_spark] if has_spark else [])]
    tests = {name.removeprefix("test_"): test for module in modules for name, test in vars(module).items()
             if name.startswith("test_") and any(word in name for word in sys.argv[1:] or [""])}
    if not tests:
        sys.exit("no scenario has such a name")
    with tempfile.TemporaryDirectory(prefix="thalweg-tables-") as folder, Lake(folder) as lake:
        node = nodes.DevNode(folder, registry=nodes.free_address())
        spark = with_spark.session(lake) if has_spark else None
        with nodes.running(node):
            for name, test in tests.items():
                started = time.monotonic()
                try:
                    scene = Scene(name, node, lake, spark)
                    test(scene)
                    if spark and scene.is_checked:
                        scene.check_with_spark()
                except Exception:
                    traceback.print_exc()
                    failed.append(name)
                print(f"{'FAILED' if name in failed else 'ok':6} {name} ({time.monotonic() - started:.0f} s)", flush=True)
    if failed:
        sys.exit(f"FAILED: {' '.join(failed)}")


if __name__ == "__main__":
    main()
