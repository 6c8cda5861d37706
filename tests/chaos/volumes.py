"""File systems of the run's own that can be frozen: every write to them blocks, and no error comes.

A process that waits for a frozen file system cannot be killed. So a guard outside the sandbox thaws it if the run dies first.
"""

import fcntl
import os
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.chaos.cluster import run

FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
GUARD = "CHAOS_THAW_GUARD"


class Volume:
    """A new ext4 file system at `path`, with its image in memory."""

    def __init__(self, path: Path, size_mib: int) -> None:
        self.path = path
        path.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir="/dev/shm") as image:
            image.truncate(size_mib << 20)
            run(["mkfs.ext4", "-q", "-m", "0", "-J", "size=8", image.name])
            run(["mount", "-o", "loop,noatime,noinit_itable", image.name, str(path)])
        # Unlike the path, the descriptor can never come to mean another file system.
        self.root = os.open(path, os.O_RDONLY)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        watched, held = os.pipe()
        with socket.socket(fileno=os.dup(int(os.environ[GUARD]))) as requests:
            socket.send_fds(requests, [b"."], [self.root, watched])
        os.close(watched)
        fcntl.ioctl(self.root, FIFREEZE)
        try:
            yield
        finally:
            fcntl.ioctl(self.root, FITHAW)
            os.write(held, b".")
            os.close(held)

    def close(self) -> None:
        os.close(self.root)
        run(["umount", "--lazy", str(self.path)])


def start_guard() -> None:
    """Call it before `sandbox.enter`. The guard ends with the run."""
    if GUARD not in os.environ:
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            subprocess.Popen([sys.executable, __file__], stdin=theirs, stdout=subprocess.DEVNULL, start_new_session=True)
        ours.set_inheritable(True)
        os.environ[GUARD] = str(ours.detach())


def guard() -> None:
    with socket.socket(fileno=0) as requests:
        while descriptors := socket.recv_fds(requests, 1, 2)[1]:
            threading.Thread(target=thaw_if_abandoned, args=descriptors).start()


def thaw_if_abandoned(root: int, watched: int) -> None:
    if not os.read(watched, 1):
        # The run may have died just before the freeze.
        with suppress(OSError):
            fcntl.ioctl(root, FITHAW)
    os.close(root)
    os.close(watched)


if __name__ == "__main__":
    guard()
