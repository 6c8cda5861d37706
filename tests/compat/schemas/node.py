"""A development node with a schema registry, on free ports."""

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg"
PYTHON = CACHE / "clients/schemas-python/bin/python"


def binary():
    target = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[2] / "target"))
    named = os.environ.get("THALWEG_BIN")
    for path in [Path(named)] if named else [target / profile / "thalweg" for profile in ("release", "quick", "debug")]:
        if path.exists():
            return path
    sys.exit("no thalweg binary: `cargo build --release -p thalweg`, or set THALWEG_BIN")


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


@contextlib.contextmanager
def running():
    """Yields an environment with the node's BROKERS and SR_URL."""
    brokers, http, registry = free_addresses(3)
    with tempfile.TemporaryDirectory(prefix="thalweg-schemas-") as directory, open(f"{directory}/log", "w") as log:
        command = [binary(), "dev", "--data-dir", f"{directory}/data", "--listen", brokers, "--http", http,
                   "--schema-registry", registry]
        node = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        try:
            if any("ready" in line for line in node.stdout):
                yield {**os.environ, "BROKERS": brokers, "SR_URL": f"http://{registry}"}
            else:
                node.wait()
            if node.poll() is not None:
                sys.exit(f"the node ended with {node.returncode}:\n{Path(log.name).read_text()[-2000:]}")
        finally:
            node.terminate()
            node.wait()
