"""A file system with the limits of a cloud volume. Its data is kept in memory."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.chaos.cluster import run
from tests.harness.nodes import spawn, until

MEGABYTES, OPERATIONS = 125, 3000
SIZE_BYTES = 12 << 30
# With the kernel's usual limit of unwritten bytes, a short run would fit into the page cache.
DIRTY_BYTES = 512 << 20


def why_unavailable(file_systems: list[str]) -> str | None:
    if not shutil.which("pkg-config") or subprocess.call(["pkg-config", "--exists", "fuse3"]):
        return "needs FUSE's headers: apt-get install pkg-config libfuse3-dev"
    return next((f"needs mkfs.{name}" for name in file_systems if not shutil.which(f"mkfs.{name}")), None)


def compile_disk(folder: Path) -> Path:
    program = folder / "limited_disk"
    flags = subprocess.check_output(["pkg-config", "--cflags", "--libs", "fuse3"], text=True).split()
    run(["cc", "-std=gnu23", "-Wall", "-Wextra", "-Werror", "-O2", "-o", str(program), str(Path(__file__).with_name("limited_disk.c")), *flags])
    return program


@contextmanager
def mounted(program: Path, folder: Path, file_system: str) -> Iterator[Path]:
    """Call it inside the sandbox."""
    image, files = folder / "image", folder / "files"
    with ExitStack() as undo:
        folder.mkdir()
        run(["mount", "-t", "tmpfs", "-o", f"size={SIZE_BYTES}", "volume", str(folder)])
        undo.callback(run, ["umount", "--lazy", str(folder)])
        with image.open("wb") as file:
            file.truncate(SIZE_BYTES)
        # Otherwise ext4 would write its inode tables during the measurement.
        options = ["-E", "lazy_itable_init=0,lazy_journal_init=0"] if file_system == "ext4" else []
        run([f"mkfs.{file_system}", "-q", *options, str(image)])

        spawn([str(program), str(image), str(MEGABYTES), str(OPERATIONS)], program.with_suffix(".log"))
        until(lambda: image.stat().st_dev != folder.stat().st_dev, "the limited disk is not mounted")
        device = subprocess.check_output(["losetup", "--find", "--show", "--direct-io=on", image], text=True).strip()
        files.mkdir()
        try:
            run(["mount", device, str(files)])
        finally:
            # The kernel now frees the device with its last mount, however this run ends.
            run(["losetup", "--detach", device])
        undo.callback(run, ["umount", str(files)])

        writeback = Path("/sys/block", Path(device).name, "bdi")
        for name, value, reset_name, reset in (("max_bytes", DIRTY_BYTES, "max_ratio", 100), ("strict_limit", 1, "strict_limit", 0)):
            (writeback / name).write_text(str(value))
            undo.callback((writeback / reset_name).write_text, str(reset))
        yield files


def written(path: Path) -> tuple[int, int]:
    """The bytes and operations that the device of `path` has written."""
    device = path.stat().st_dev
    fields = [int(field) for field in Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()]
    # The kernel counts a flush as a write, and the volume does not.
    return fields[6] * 512, fields[4] - fields[15]
