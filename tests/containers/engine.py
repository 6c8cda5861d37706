"""The machine's Docker engine, and images of given binaries."""

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.containers import machine, tools
from tests.containers.steps import ROOT, attempt, call, say, wait_for
from tests.releases.builds import PREVIOUS

# Release 0.2.0, whose clusters need a stop of all nodes.
OLDER = "147c77e"
# The release that a scenario starts from, by a word in its name.
RELEASES = {"upgrade": PREVIOUS, "migration": OLDER}


@contextmanager
def running(networks: bool = True, compose: Path = tools.BIN / "docker-compose") -> Iterator[None]:
    """Runs the engine. Without `networks` it only builds images, and adds no bridge and no packet filter rules."""
    plugin = Path.home() / ".docker/cli-plugins/docker-compose"
    if not plugin.exists():
        plugin.parent.mkdir(parents=True)
        plugin.symlink_to(compose)
    # A relative cgroup parent lies below the machine's own. Without --dns, containers get public resolvers.
    dockerd = ["dockerd", "--cgroup-parent=containers", "--dns=127.0.0.1", "--oom-score-adjust=0", "--storage-driver=overlay2"]
    # Nothing answers at that address, and the name of a stopped container is looked up there.
    dockerd += ["--dns-opt=timeout:1", "--dns-opt=attempts:1"]
    if not networks:
        dockerd += ["--bridge=none", "--iptables=false"]
    # The engine would fail to write the read-only hierarchies if it saw them.
    hide = shlex.join(["umount", *map(str, machine.read_only_cgroup_mounts())])
    daemon = machine.start_daemon("dockerd", "unshare", "--mount", "sh", "-c", f"{hide}; exec {shlex.join(dockerd)}")
    wait_for(lambda: daemon.poll() is not None or attempt("docker", "version").returncode == 0, "the engine answers")
    call("docker", "version")
    # After a failure the engine keeps running for --hold.
    yield
    daemon.terminate()
    daemon.wait()


def build_image(binary: Path, tag: str = "thalweg", source: Path = ROOT) -> None:
    """Packs a binary with `deploy/image` of the tree `source`."""
    say(call("env", f"THALWEG_BIN={binary}", source / "deploy/image", tag).splitlines()[-1])


def current_binary() -> Path:
    return Path(os.environ["THALWEG_BIN"])


def release_binary() -> Path:
    """The binary of the release that this scenario starts from."""
    return Path(os.environ["THALWEG_OLD_BIN"])


def deploy_files(commit: str) -> Path:
    """A tree that holds the folder `deploy` and the licence of an earlier commit."""
    tree = machine.state() / commit
    if not tree.exists():
        tree.mkdir()
        call("git", "-c", "safe.directory=*", "archive", "--output", tree / "deploy.tar", commit, "deploy", "LICENSE")
        call("tar", "-x", "-C", tree, "-f", tree / "deploy.tar")
    return tree
