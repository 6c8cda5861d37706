"""The README's Docker command in a new clone, and the caches of the compiling Dockerfile.

Nothing is compiled: the base image is made of this machine's programs, and its Cargo is `mock-cargo`.
"""

import os
import re
import shutil
from pathlib import Path

from tests.containers import engine, machine, tools, walk_through
from tests.containers.steps import ROOT, call, check, say

BUILD_PATIENCE_S = 900
PROGRAMS = """
    awk base64 basename bash cat chmod chown cp cut date dirname dpkg-query echo env expr false find grep head hostname id install
    ldd ln ls make mkdir mv od printenv printf readlink realpath rm rsync sed seq sh sleep sort strip tail tar tee test timeout touch tr
    true uname uniq wc xargs
""".split()
DATA = "etc/os-release usr/share/ca-certificates/mozilla usr/share/doc/bash/copyright usr/share/zoneinfo/Europe var/lib/dpkg/status".split()


def first_trial() -> None:
    """The README's command builds its images once and starts the cluster; a clean-up halfway leaves nothing."""
    readme = (ROOT / "README.md").read_text()
    start = re.findall(r"(?m)^docker compose .*", readme)[0]
    with engine.running(compose=tools.OLD_COMPOSE / "bin/docker-compose"):
        import_base_image(engine.current_binary())
        clone = new_clone()
        shell(clone, start)
        check(cargo_calls(clone) == ["everything"], "both images come from one compilation")
        check_sources_of_binary()
        tag = re.findall(r"image: ([\w:]+)", readme)[0]
        shell(clone, f"docker run --rm --network thalweg {tag} bash -c 'echo hello | thalweg topic produce orders -b broker-1:9092'")
        check(call("thalweg", "topic", "consume", "orders", "-e", "-b", "127.0.0.1:9092") == "hello\n", "the host reads the record")

        containers = call("docker", "ps", "--quiet", "--filter=name=broker")
        shell(clone, "docker compose -f deploy/compose.yaml up -d --wait")
        check(call("docker", "ps", "--quiet", "--filter=name=broker") == containers, "both files describe the same brokers")

        shell(clone, "docker compose up -d producer member broker-4 && docker compose kill broker-2")
        shell(clone, walk_through.BLOCKS[-1])
        check(not call("docker", "ps", "--all", "--quiet") + call("docker", "volume", "ls", "--quiet"), "no container or volume is left")
        shell(clone, start)
        shell(clone, "docker compose kill")


def rebuilds() -> None:
    """A rebuild compiles only the sources whose contents differ, whatever their modification times."""
    with engine.running():
        import_base_image(Path("/usr/bin/true"))
        clone = new_clone()
        calls = cargo_calls(clone)

        shell(clone, "echo '# edited' | tee -a compose.yaml deploy/compose*.yaml README.md docs/start/compose.md")
        check(cargo_calls(clone) == calls, "Cargo does not run after an edit of Compose files and pages")

        source = "thalweg/src/main.rs"
        shell(clone, f"find . -type f -exec touch {{}} + && echo '// new' >>{source}")
        check(cargo_calls(clone) == [*calls, source], "of a newer clone, only the changed file is compiled")

        shell(clone, f"sed -i '$s/new/old/' {source} && touch -d 2020-01-01 {source} && rm proto/build.rs")
        check(cargo_calls(clone) == [*calls, source, source], "a changed file with an old time and the same size is compiled")
        check("proto/build.rs" not in build_stage_lines("/sources"), "a deleted file leaves the cache")


def import_base_image(binary: Path) -> None:
    tree = machine.state() / "base"
    programs = [f"/usr/bin/{name}" for name in PROGRAMS]
    libraries = set(re.findall(r"(/\S+) \(0x", call("ldd", binary, *(path for path in programs if path != "/usr/bin/ldd"))))
    (tree / "mock").mkdir(parents=True)
    call("cp", "--recursive", "--dereference", "--parents", *programs, *libraries, *(f"/{path}" for path in DATA), tree)
    (tree / "bin").symlink_to("usr/bin")
    (tree / "tmp").mkdir()
    shutil.copy(Path(__file__).with_name("mock-cargo"), tree / "usr/bin/cargo")
    call("strip", "-o", tree / "mock/thalweg", binary)

    for program, script in {"g++": "echo 16", "micromamba": "exit 1"}.items():
        (tree / "usr/bin" / program).write_text(f"#!/bin/sh\n{script}\n")
        (tree / "usr/bin" / program).chmod(0o755)

    for name in re.findall(r"BUILDPLATFORM (\S+) AS", (ROOT / "deploy/Dockerfile").read_text()):
        shell(tree, f"tar -c . | docker import --change 'ENV LIBCLANG_PATH=/mock ROCKSDB_LIB_DIR=/mock' - {name}")


def new_clone() -> Path:
    """A copy of the working tree, with its uncommitted changes."""
    clone = machine.state() / "clone"
    files = call("git", "-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    call("rsync", "--archive", "--from0", "--files-from=-", "--ignore-missing-args", ".", clone, stdin=files)
    return clone


def cargo_calls(clone: Path) -> list[str]:
    """Builds the compiling stage. Returns the changed sources of each `cargo build` that has used its cache."""
    shell(clone, "DOCKER_BUILDKIT=1 docker build --target build -t build-stage -f deploy/Dockerfile .")
    return build_stage_lines("/calls")


def check_sources_of_binary() -> None:
    """The mock reads no sources, so this compares its files with those that the real Cargo listed beside the binary."""
    listing = engine.current_binary().with_suffix(".d")
    if not listing.exists():
        print(f"not run: the check of .dockerignore needs {listing}")
        return
    paths = re.split(r"(?<!\\) ", listing.read_text().strip())[1:]
    sources = {os.path.relpath(path.replace("\\ ", " "), ROOT) for path in paths}
    tracked = call("git", "-c", "safe.directory=*", "ls-files").splitlines()
    hidden = sources.intersection(tracked).difference(build_stage_lines("/sources"))
    check(not hidden, f".dockerignore hides no source of the binary: {hidden}")


def build_stage_lines(path: str) -> list[str]:
    return call("docker", "run", "--rm", "build-stage", "cat", path).splitlines()


def shell(folder: Path, line: str) -> None:
    say(f"$ {line.strip()}")
    call("env", f"--chdir={folder}", "bash", "-e", "-o", "pipefail", "-c", line, timeout=BUILD_PATIENCE_S)


SCENARIOS = {"compose-first-trial": first_trial, "image-rebuilds": rebuilds}
