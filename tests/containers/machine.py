"""A temporary machine for one scenario: namespaces for the network, mounts, processes and the host name.

It has no route out, its own /etc, /opt, /run, /var/lib and /var/log, and cannot change the kernel's global settings. Its cgroups
lie below the caller's. When its first process ends, all others end, and its networks and mounts are gone.
"""

import os
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from tests.containers import tools

HOST_NAME = "test-machine"
NAMESPACES = ["--net", "--mount", "--pid", "--uts", "--ipc"]
# runc needs to write these cgroup v1 controllers. All others are read-only, so containers share the caller's limits.
WRITABLE_CONTROLLERS = {"cpuset", "devices"}
STATE_VARIABLE = "THALWEG_CONTAINERS_STATE"


def unavailable() -> str | None:
    """Why no machine can start here."""
    if os.geteuid() != 0:
        return "needs root"
    if not any(controllers & WRITABLE_CONTROLLERS for _, controllers in cgroup_mounts()):
        return "needs the cpuset and devices controllers of cgroup v1"
    tried = subprocess.run(["unshare", *NAMESPACES, "--fork", "true"], capture_output=True, text=True)
    return f"needs namespaces: {tried.stderr.strip()}" if tried.returncode else None


def run(state: Path, command: list[str], variables: dict[str, str]) -> int:
    """Runs `command`, which must call `set_up` first, on a new machine that keeps its files in `state`. Returns its exit code."""
    (state / "home").mkdir()
    environment = variables | {
        STATE_VARIABLE: str(state),
        "HOME": str(state / "home"),
        "XDG_CACHE_HOME": str(tools.DIRECTORY.parent.parent),
        "LANG": "C.UTF-8",
        # The system's Python may be too old for the scripts that a scenario starts.
        "PATH": f"{state}/bin:{tools.BIN}:{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin",
    }
    cgroups = [_own_cgroup(mount, controllers) / state.name for mount, controllers in cgroup_mounts() if controllers & WRITABLE_CONTROLLERS]

    def join_cgroups() -> None:
        for cgroup in cgroups:
            (cgroup / "cgroup.procs").write_text("0")

    try:
        for cgroup in cgroups:
            cgroup.mkdir()
            for name in ("cpuset.cpus", "cpuset.mems"):
                if (cgroup / name).exists():
                    (cgroup / name).write_text((cgroup.parent / name).read_text())
        unshare = ["unshare", *NAMESPACES, "--fork", "--kill-child", "--mount-proc", "docker-init", "--", *command]
        with subprocess.Popen(unshare, env=environment, preexec_fn=join_cgroups) as first:
            try:
                _write_enter_script(state, first.pid, environment)
                return first.wait()
            finally:
                first.send_signal(signal.SIGKILL)
    finally:
        for cgroup in cgroups:
            _remove_cgroup(cgroup)


def is_inside() -> bool:
    return STATE_VARIABLE in os.environ


def state() -> Path:
    """The machine's directory for scratch files. It is removed with the machine."""
    return Path(os.environ[STATE_VARIABLE])


def set_up() -> None:
    assert os.getppid() == 1, "only the first process of a new machine may change its mounts"
    socket.sethostname(HOST_NAME)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _mount("-t", "tmpfs", "tmpfs", "/run")
    for name in ("bin", "etc", "etc-work", "lib", "log", "opt", "opt-work", "tmp"):
        (state() / name).mkdir()
    os.environ["TMPDIR"] = str(state() / "tmp")
    # This Python may be installed in /opt.
    for name in ("etc", "opt"):
        _mount("-t", "overlay", "-o", f"lowerdir=/{name},upperdir={state()}/{name},workdir={state()}/{name}-work", "overlay", f"/{name}")
    # deploy/rootfs-shell asks dpkg for the packages of its programs.
    (state() / "lib/dpkg").mkdir()
    _mount("--bind", "-o", "ro", "/var/lib/dpkg", state() / "lib/dpkg")
    for target in map(Path, ("/var/lib", "/var/log")):
        _mount("--rbind", state() / target.name, target)
    for name, text in (("hosts", f"127.0.0.1 localhost {HOST_NAME}\n"), ("resolv.conf", "nameserver 127.0.0.1\n")):
        # Either may be a link to a file outside the overlay.
        Path("/etc", name).unlink(missing_ok=True)
        Path("/etc", name).write_text(text)
    for mount in read_only_cgroup_mounts():
        _mount("-o", "remount,bind,ro", mount)
    for settings in ("/proc/sys/fs", "/proc/sys/kernel", "/proc/sys/vm"):
        _mount("--bind", "-o", "ro", settings, settings)
    _mount("--make-rshared", "/")


def start_daemon(name: str, *command: str | Path) -> subprocess.Popen[bytes]:
    """Starts a program that runs until the machine ends, with its output in /var/log/NAME.log."""
    with open(f"/var/log/{name}.log", "ab") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)


def cgroup_mounts() -> Iterator[tuple[Path, set[str]]]:
    """Each cgroup hierarchy with its mount options, which name its controllers."""
    for line in Path("/proc/mounts").read_text().splitlines():
        _, mount, kind, options, *_ = line.split()
        if kind in ("cgroup", "cgroup2"):
            yield Path(mount), set(options.split(","))


def read_only_cgroup_mounts() -> list[Path]:
    return [mount for mount, controllers in cgroup_mounts() if not controllers & WRITABLE_CONTROLLERS]


def _own_cgroup(mount: Path, controllers: set[str]) -> Path:
    memberships = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return next(mount / path.lstrip("/") for _, names, path in memberships if controllers & set(names.split(",")))


def _remove_cgroup(cgroup: Path) -> None:
    """Waits for the kernel to end the machine's processes, since only an empty cgroup can be removed."""
    deadline = time.monotonic() + 60
    while cgroup.exists():
        try:
            for directory, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(directory)
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def _write_enter_script(state: Path, pid: int, environment: dict[str, str]) -> None:
    # `unshare` itself stays in the caller's PID namespace.
    enter = ["nsenter", f"--target={pid}", "--net", "--mount", "--uts", "--ipc", f"--pid=/proc/{pid}/ns/pid_for_children", "--wd"]
    command = shlex.join([*enter, "env", "-i", *(f"{name}={value}" for name, value in environment.items())])
    (state / "enter").write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    (state / "enter").chmod(0o700)


def _mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)
