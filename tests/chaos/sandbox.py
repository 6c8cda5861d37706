"""Where the runs live: a Python with librdkafka, and, for root, namespaces of their own for network, mounts and processes.

Nothing of a run is left behind: with its first process all others end, and its networks and mounts are gone.
"""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from tests.harness.nodes import ROOT, TARGET

HERE = Path(__file__).resolve().parent
NOT_RUN = 77
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
OURS = ("thalweg-history", "thalweg-load", "thalweg-txn-load", "thalweg-crashfs")


def venv():
    """Starts this program again in a Python that has librdkafka, unless it is there already."""
    if not os.environ.get("CHAOS_VENV"):
        setup = subprocess.run([HERE.parent / "clients/confluent-kafka/setup"])
        if setup.returncode:
            sys.exit(setup.returncode)
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        python = cache / "thalweg/clients/confluent-kafka/bin/python"
        os.execve(python, [str(python), *sys.argv], {**os.environ, "CHAOS_VENV": "1"})


def enter():
    """Likewise, and in the namespaces, where there can be any."""
    venv()
    if not os.environ.get("CHAOS_SANDBOX") and why_no_network() is None:
        inside = {**os.environ, "CHAOS_SANDBOX": "1"}
        os.execvpe("unshare", [
            "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, *sys.argv], inside)
    if os.getpid() == 1:
        # The first process of a namespace gets only the signals that it handles, and `unshare` ignores this one.
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))


def separate() -> None:
    """Gives this process a network and mounts apart from the rest of the sandbox."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create namespaces")


def why_no_network():
    """Why there can be no network of our own; None if there can."""
    if os.geteuid() != 0:
        return "needs root"
    for tool in ("unshare", "ip", "nft"):
        if not shutil.which(tool):
            return f"needs {tool}"
    tried = subprocess.run(["unshare", "--net", "--mount", "--pid", "--fork", "true"], capture_output=True, text=True)
    return None if tried.returncode == 0 else tried.stderr.strip() or "no namespaces here"


def is_inside():
    return bool(os.environ.get("CHAOS_SANDBOX"))


def build():
    """Builds our own programs for these tests. Call it before `enter`: inside, cargo cannot download."""
    if not os.environ.get("CHAOS_BIN_DIR"):
        subprocess.run([ROOT / "tests/harness/build", *(f"--bin={name}" for name in OURS)], stdout=subprocess.DEVNULL, check=True)


def ours(name):
    """A program that `build` has built, or the one in CHAOS_BIN_DIR."""
    return str(Path(os.environ.get("CHAOS_BIN_DIR") or TARGET / "debug") / name)
