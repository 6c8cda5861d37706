"""Commands, waits and checks of a scenario."""

import re
import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

ROOT = Path(__file__).resolve().parent.parent.parent
MANUAL = ["docs/operate/docker.md", "docs/operate/kubernetes.md", "CHANGELOG.md"]
PATIENCE_S = 240
STARTED = time.monotonic()
T = TypeVar("T")


class Failed(Exception):
    pass


def say(text: str) -> None:
    print(f"{time.monotonic() - STARTED:6.1f} s  {text}", flush=True)


def check(holds: object, expectation: str) -> None:
    if not holds:
        raise Failed(f"expected: {expectation}")


def attempt(*command: str | Path, stdin: str = "", timeout: float = PATIENCE_S) -> subprocess.CompletedProcess[str]:
    """Runs a command in the repository's root, whatever its exit code."""
    try:
        return subprocess.run(command, cwd=ROOT, input=stdin, capture_output=True, text=True, errors="replace", timeout=timeout)
    except subprocess.TimeoutExpired as expired:
        raise Failed(f"`{shlex.join(map(str, command))}` did not end within {timeout} s") from expired


def call(*command: str | Path, stdin: str = "", timeout: float = PATIENCE_S) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    done = attempt(*command, stdin=stdin, timeout=timeout)
    if done.returncode:
        raise Failed(f"`{shlex.join(map(str, command))}` exited with {done.returncode}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


def documented(line: str, stdin: str = "", timeout: float = PATIENCE_S, cwd: Path = ROOT) -> str:
    """Runs a shell command that must be a whole line of the manual, apart from a comment after it."""
    pattern = rf"^\s*{re.escape(line)}(\s+#.*)?$"
    check(any(re.search(pattern, (ROOT / page).read_text(), re.MULTILINE) for page in MANUAL), f"one of {MANUAL} shows `{line}`")
    say(f"$ {line}")
    return call("env", f"--chdir={cwd}", "bash", "-e", "-o", "pipefail", "-c", line, stdin=stdin, timeout=timeout)


def wait_for(condition: Callable[[], T], expectation: str, timeout: float = PATIENCE_S) -> T:
    """Returns the first true result of `condition`. A `Failed` from it counts as false."""
    deadline, last = time.monotonic() + timeout, ""
    while True:
        try:
            if result := condition():
                return result
        except Failed as failure:
            last = f"\n{failure}"
        if time.monotonic() > deadline:
            raise Failed(f"expected within {timeout} s: {expectation}{last}")
        time.sleep(0.5)
