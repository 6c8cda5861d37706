"""Builds earlier releases from this repository's history, once, into the user's cache."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import sandbox


def build_release(release: str) -> Path:
    binary = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg/releases" / release
    if binary.exists():
        return binary
    archive = subprocess.run(["git", "archive", release], cwd=sandbox.ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"commit {release} is not in this clone: run `git fetch --unshallow`, or name a binary of that release")
    print(f"building {release} into {binary}", flush=True)
    binary.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=binary.parent) as source:
        subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
        rocksdb = subprocess.check_output([f"{source}/deploy/rocksdb/build"], text=True).strip()
        env = {"ROCKSDB_LIB_DIR": rocksdb, "ROCKSDB_STATIC": "1", "CARGO_TARGET_DIR": f"{source}/target", "CARGO_PROFILE_DEV_DEBUG": "0"}
        subprocess.run(["cargo", "build", "--locked", "-p", "thalweg"], cwd=source, env=os.environ | env, check=True)
        Path(source, "target/debug/thalweg").rename(binary)
    return binary
