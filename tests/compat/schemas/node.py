"""A development node with a schema registry, on free ports."""

import contextlib
import os
import tempfile
from pathlib import Path

from tests.harness import nodes

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg"
PYTHON = CACHE / "clients/schemas-python/bin/python"
binary = nodes.binary


@contextlib.contextmanager
def running():
    """Yields an environment with the node's BROKERS and SR_URL."""
    with tempfile.TemporaryDirectory(prefix="thalweg-schemas-") as directory:
        node = nodes.DevNode(directory, registry=nodes.free_address())
        with nodes.running(node):
            yield {**os.environ, "BROKERS": node.address, "SR_URL": f"http://{node.registry_address}"}
