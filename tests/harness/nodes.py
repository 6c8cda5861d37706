"""Nodes for the tests in Python: the binary, ports, starting, waiting and stopping. Uses only the standard library.

`Node` runs every node of these tests, and fails on a panic, an unexpected exit or a hung stop. `until` checks all nodes while it waits.
"""

import contextlib
import ctypes
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / (os.environ.get("CARGO_TARGET_DIR") or "target")
# Only a hang takes this long, even for a development build on a busy machine.
DEADLINE_S = 300
# Failures that only the log shows. A panic, such as a failed `check!`, ends only its task.
FAILURE_LINES = {
    "panic": re.compile(rb"panicked at.*(\n.*)?"),
    "hung stop": re.compile(rb"shutdown timed out.*"),
    # Of a node under `thalweg dev -n`.
    "unexpected exit": re.compile(rb"(?m)^(node \d+ .* has ended;|\d+ \| thalweg: ).*"),
}


class Broken(Exception):
    """A node failed, or an awaited state did not come."""


class Node:
    """`thalweg ARGUMENTS`, with its output appended to `log`. `options` are those of `subprocess.Popen`.

    A failure stays: every later `check`, `start`, `stop` and `kill` raises it again, so a caller that retries cannot hide it.
    """

    # As docs/operate/machines.md allows.
    stop_timeout_s = 90
    # After SIGTERM.
    stop_status = 0

    def __init__(self, log, *arguments, **options):
        self.log, self.arguments, self.options = Path(log).absolute(), arguments, options
        self.process = self.failure = self._exit_reason = None

    def start(self, command=None):
        """`command` replaces the binary and the arguments."""
        self.check()
        if self.is_running():
            raise Broken(f"the node of {self.log} already runs")
        self.log_position = self._checked_position = self.log.stat().st_size if self.log.exists() else 0
        self._ending_signal = None
        self.process = spawn(command or [binary(), *self.arguments], self.log, **self.options)
        _watched.add(self)
        return self

    def wait(self):
        """Waits until the node says that it is ready."""
        until(self._was_ready, lambda: f"the node is not ready:\n{self.tail()}", interval_s=0.01)
        return self

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def stop(self):
        stop(self)
        return self

    def kill(self):
        kill(self)

    @contextlib.contextmanager
    def may_exit(self, reason):
        """Inside the block, the node may exit with status 1 if it has logged `reason`, a regular expression. It then stays down."""
        self.check()
        self._exit_reason = reason
        try:
            yield
            self.check()
        finally:
            self._exit_reason = None

    def check(self):
        check(self)

    def output(self):
        """What the node wrote since its last start."""
        return self.log.read_bytes()[self.log_position:].decode(errors="replace")

    def tail(self):
        return self.log.read_text(errors="replace")[-4000:]

    def _was_ready(self):
        return re.search(r"^thalweg .* ready\b", self.output(), re.MULTILINE)

    def _find_failure(self):
        with _checking:
            if self in _watched:
                status = self.process.poll()
                self.failure = self.failure or self._logged_failure() or self._exit_failure(status)
                if status is not None:
                    _watched.remove(self)
        return self.failure

    def _logged_failure(self):
        with self.log.open("rb") as file:
            file.seek(self._checked_position)
            text = file.read()
        # An incomplete line is read again.
        self._checked_position += text.rfind(b"\n") + 1
        for kind, pattern in FAILURE_LINES.items():
            if found := pattern.search(text):
                return f"{kind}: {found[0].decode(errors='replace')}"
        return None

    def _exit_failure(self, status):
        is_expected = (
            status is None
            or (self._ending_signal, status) in ((signal.SIGKILL, -signal.SIGKILL), (signal.SIGTERM, self.stop_status))
            # A process that has just started has no signal handler yet.
            or (self._ending_signal == signal.SIGTERM == -status and not self._was_ready())
            or (status == 1 and self._exit_reason and re.search(self._exit_reason, self.output())))
        return None if is_expected else f"unexpected exit: status {status}, after:\n{self.output()[-1500:]}"


class DevNode(Node):
    """`thalweg dev` on free ports, with `data` and `node.log` in `directory`. `registry` is the schema registry's address."""

    def __init__(self, directory, *flags, registry="off"):
        self.data = Path(directory, "data")
        self.address, self.http, self.registry_address = free_address(), free_address(), registry
        super().__init__(Path(directory, "node.log"), "dev", "--data-dir", self.data, "--listen", self.address,
                         "--http", self.http, "--schema-registry", registry, *flags)


@contextlib.contextmanager
def running(*nodes):
    """The nodes are ready inside the block and stopped after it. Prints their logs if the block fails."""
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
    finally:
        stop(*nodes)


def stop(*nodes):
    """Sends SIGTERM to all that run, waits for all, and checks all."""
    _end(nodes, signal.SIGTERM)


def kill(*nodes):
    """As `stop`, with SIGKILL."""
    _end(nodes, signal.SIGKILL)


def _end(nodes, how):
    alive, began = [node for node in nodes if node.is_running()], time.monotonic()
    for node in alive:
        node._ending_signal = how
        node.process.send_signal(how)
    for node in alive:
        try:
            node.process.wait(max(0, began + node.stop_timeout_s - time.monotonic()))
        except subprocess.TimeoutExpired:
            node.failure = node.failure or f"hung stop: the node still runs {node.stop_timeout_s:.0f} s after {how.name}:\n{node.tail()}"
            node.process.kill()
            node.process.wait()
    check(*nodes)


def check(*nodes):
    """Checks all of them, and raises the first failure."""
    if failed := [node for node in nodes if node._find_failure()]:
        raise Broken(f"{failed[0].failure}\n(the node's log is {failed[0].log})")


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
        check(*_watched.copy())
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
# The nodes that have started, and whose end has not been checked.
_watched = set()
_checking = threading.Lock()
# Scripts and their children change directories.
if os.environ.get("THALWEG_BIN"):
    os.environ["THALWEG_BIN"] = os.path.abspath(os.environ["THALWEG_BIN"])
