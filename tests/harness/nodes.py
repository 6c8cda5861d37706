"""Nodes for the tests in Python: the binary, ports, starting, waiting and stopping. Uses only the standard library."""

import contextlib
import ctypes
import os
import re
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / (os.environ.get("CARGO_TARGET_DIR") or "target")
# Only a hang takes this long, even for a development build on a busy machine.
DEADLINE_S = 300


class Broken(Exception):
    """A node ended, or an awaited state did not come."""


class Node:
    """`thalweg ARGUMENTS`, with its output appended to `log`. `options` are those of `subprocess.Popen`."""

    def __init__(self, log, *arguments, **options):
        self.log, self.arguments, self.options = Path(log), arguments, options
        self.process = None

    def start(self):
        self.log_position = self.log.stat().st_size if self.log.exists() else 0
        self.process = spawn([binary(), *self.arguments], self.log, **self.options)
        return self

    def wait(self):
        """Waits until the node says that it is ready."""
        def is_ready():
            self.ensure_running()
            return re.search(r"^thalweg .* ready\b", self.output(), re.MULTILINE)

        until(is_ready, lambda: f"the node is not ready:\n{self.tail()}", interval_s=0.01)
        return self

    def ensure_running(self):
        if self.process.poll() is not None:
            raise Broken(f"the node ended with {self.process.returncode}:\n{self.tail()}")

    def stop(self):
        stop(self)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def output(self):
        """What the node wrote since its last start."""
        return self.log.read_bytes()[self.log_position:].decode(errors="replace")

    def tail(self):
        return self.log.read_text(errors="replace")[-4000:]


class DevNode(Node):
    """`thalweg dev` on free ports, with `data` and `node.log` in `directory`. `registry` is the schema registry's address."""

    def __init__(self, directory, *flags, registry="off"):
        self.data = Path(directory, "data")
        self.address, self.http, self.registry_address = free_address(), free_address(), registry
        super().__init__(Path(directory, "node.log"), "dev", "--data-dir", self.data, "--listen", self.address,
                         "--http", self.http, "--schema-registry", registry, *flags)


@contextlib.contextmanager
def running(*nodes):
    """The nodes are ready inside the block and stopped after it. Fails if one has ended; prints their logs if the block fails."""
    try:
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait()
        try:
            yield
        except BaseException as error:
            if not isinstance(error, SystemExit) or error.code:
                for node in nodes:
                    print(f"--- the end of {node.log}\n{node.tail()}", file=sys.stderr)
            raise
        for node in nodes:
            node.ensure_running()
    finally:
        stop(*(node for node in nodes if node.process))


def stop(*nodes):
    """Sends SIGTERM to all, then waits for all."""
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        try:
            node.process.wait(DEADLINE_S)
        except subprocess.TimeoutExpired:
            node.kill()
            raise Broken(f"the node does not stop:\n{node.tail()}") from None


def binary(profile="debug"):
    """The absolute path of THALWEG_BIN, else of this profile's build. Benchmarks ask for `release`."""
    path = os.environ.get("THALWEG_BIN") or TARGET / profile / "thalweg"
    if not os.access(path, os.X_OK):
        sys.exit(f"no binary at {path}: run `make {'release' if profile == 'release' else 'build'}`, or set THALWEG_BIN")
    return str(path)


def spawn(command, log, **options):
    """Starts a process that appends its output to `log`. The kernel kills it when this script ends, however it ends."""
    def die_with_parent():
        _prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))

    with open(log, "a") as file:
        return _parent.submit(subprocess.Popen, command, stdin=subprocess.DEVNULL, stdout=file, stderr=file,
                              preexec_fn=die_with_parent, **options).result()


def until(condition, otherwise="the condition is false", timeout_s=DEADLINE_S, interval_s=0.05):
    """Returns the first true result of `condition`. `otherwise` describes the failure: a text, or a function that returns one."""
    deadline = time.monotonic() + timeout_s
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise Broken(f"after {timeout_s:.0f} s: {otherwise() if callable(otherwise) else otherwise}")
        time.sleep(interval_s)
    return result


def free_address():
    return f"127.0.0.1:{free_port()}"


def free_ports(count):
    return [free_port() for _ in range(count)]


def free_port(port=0):
    """A port on loopback that no other test gets until this process ends, even while its node is down.

    A socket holds it that is bound and does not listen, as in node.rs. Raises OSError if the named `port` is taken.
    """
    holder = socket.socket()
    holder.bind(("127.0.0.1", port))
    # Set before the bind, the option would let us share a port that another test holds.
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    _holders.append(holder)
    return holder.getsockname()[1]


_PR_SET_PDEATHSIG = 1
_prctl = ctypes.CDLL(None).prctl
# The kernel sends that signal when the starting thread ends, so all processes start from one that lasts as long as the script.
_parent = ThreadPoolExecutor(1)
_holders = []
# Scripts and their children change directories.
if os.environ.get("THALWEG_BIN"):
    os.environ["THALWEG_BIN"] = os.path.abspath(os.environ["THALWEG_BIN"])
