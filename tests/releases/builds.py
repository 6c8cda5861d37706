"""Builds earlier releases from this repository's history, once, into the user's cache.

    tests/python -m tests.releases.builds COMMIT...
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.chaos import sandbox

# The commit of the previous release, and its highest feature level.
PREVIOUS, PREVIOUS_LEVEL = "a2e943c1", 16
# What makes Cargo link the RocksDB of the user's cache.
ROCKSDB_FILES = (".cargo", "deploy/rocksdb", "coordinator/rocks/build.rs")


def build_release(release: str) -> Path:
    binary = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg/releases" / release
    if binary.exists():
        return binary
    print(f"building {release} into {binary}", flush=True)
    binary.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=binary.parent) as source:
        target = check_out(release, Path(source))
        words = ["cargo", "build", "--locked", "--workspace", "--bin", "thalweg", "--test", "binary"]
        subprocess.run(words, cwd=source, env=os.environ | {"CARGO_TARGET_DIR": str(target)}, check=True)
        (target / "debug/thalweg").rename(binary)
    return binary


def check_out(release: str, source: Path) -> Path:
    """Returns a target directory for the release."""
    archive = subprocess.run(["git", "archive", release], cwd=sandbox.ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"commit {release} is not in this clone: run `git fetch --unshallow`, or name a binary of that release")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
    adopt_build_settings(source)
    copy_dependencies(source / "target")
    return source / "target"


def adopt_build_settings(source: Path) -> None:
    """Gives the dependencies the settings and features of `make build`. The release's own crates are not optimized."""
    released, section, _ = (source / "Cargo.toml").read_text().partition("[profile.dev]")
    profiles = (sandbox.ROOT / "Cargo.toml").read_text().partition(section)[2]
    (source / "Cargo.toml").write_text(released + section + re.sub(r"(?m)^thalweg.*\n", "", profiles))
    subprocess.run(["cp", "-r", "--parents", *ROCKSDB_FILES, source], cwd=sandbox.ROOT, check=True)
    (source / "thalweg/tests").mkdir(exist_ok=True)
    (source / "thalweg/tests/binary.rs").touch()


def copy_dependencies(target: Path) -> None:
    """Copies this checkout's compiled dependencies. In a shared directory, Cargo would take one version of our crates for the other."""
    built = sandbox.ROOT / (os.environ.get("CARGO_TARGET_DIR") or "target") / "debug/build"
    for package in built.glob("*"):
        if not package.name.startswith("thalweg"):
            shutil.copytree(package, target / "debug/build" / package.name, symlinks=True)


if __name__ == "__main__":
    for commit in sys.argv[1:]:
        print(build_release(commit))
