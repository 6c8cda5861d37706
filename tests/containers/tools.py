"""Installs Docker, Compose, Kubernetes and Helm from Debian and conda-forge into the user's cache, once."""

import fcntl
import os
import shlex
import shutil
import subprocess
import sysconfig
import tempfile
from pathlib import Path

DIRECTORY = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "thalweg/containers"
BIN, DEBIAN, CONDA = DIRECTORY / "bin", DIRECTORY / "debian", DIRECTORY / "conda"
CNI_PLUGINS = DEBIAN / "usr/lib/cni"
BUSYBOX = DEBIAN / "bin/busybox"

DEBIAN_PACKAGES = """
    busybox-static containerd containernetworking-plugins docker.io iptables runc tini
    libdevmapper1.02.1 libip4tc2 libip6tc2 libnetfilter-conntrack3 libnfnetlink0 libnftnl11 libxtables12
""".split()
CONDA_PACKAGES = """
    docker-compose=5.5 etcd=3.4 kubernetes-client=1.34 kubernetes-helm=4.2 kubernetes-node=1.34 kubernetes-server=1.34
""".split()
# This Compose contains its builder. Version 5 needs buildx, and refuses conda-forge's, which reports no version.
OLD_COMPOSE_PACKAGE, OLD_COMPOSE = "docker-compose=2.26", DIRECTORY / "old-compose"


def missing() -> str | None:
    """The first program that the installation needs and this machine lacks."""
    return next((name for name in ("apt-get", "dpkg", "micromamba") if not shutil.which(name)), None)


def install() -> None:
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    stamp, wanted = DIRECTORY / "installed", " ".join([*DEBIAN_PACKAGES, *CONDA_PACKAGES, OLD_COMPOSE_PACKAGE])
    with open(DIRECTORY / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == wanted:
            return
        print(f"installing Docker and Kubernetes into {DIRECTORY} (1.2 GB)", flush=True)
        stamp.unlink(missing_ok=True)
        for directory in (BIN, DEBIAN, CONDA, OLD_COMPOSE):
            shutil.rmtree(directory, ignore_errors=True)
        _unpack_debian()
        for prefix, packages in ((CONDA, CONDA_PACKAGES), (OLD_COMPOSE, [OLD_COMPOSE_PACKAGE])):
            subprocess.run(["micromamba", "create", "-q", "-y", "-p", prefix, "-c", "conda-forge", *packages], check=True)
        _fill_bin()
        stamp.write_text(wanted)


def _unpack_debian() -> None:
    subprocess.run(["apt-get", "update", "-qq"], check=True)
    with tempfile.TemporaryDirectory() as downloads:
        subprocess.run(["apt-get", "download", "-qq", "-o", "APT::Sandbox::User=root", *DEBIAN_PACKAGES], cwd=downloads, check=True)
        for package in Path(downloads).iterdir():
            subprocess.run(["dpkg", "--extract", package, DEBIAN], check=True)


def _fill_bin() -> None:
    BIN.mkdir()
    links = {name: DEBIAN / "usr/bin" / name for name in ("containerd", "containerd-shim-runc-v2", "ctr", "docker")}
    links |= {"docker-init": DEBIAN / "usr/bin/tini-static", "docker-proxy": DEBIAN / "usr/sbin/docker-proxy"}
    links |= {path.name: path for pattern in ("kube*", "helm", "etcd") for path in (CONDA / "bin").glob(pattern)}
    links["docker-compose"] = next(path for path in CONDA.rglob("docker-compose") if path.is_file())
    for name, target in links.items():
        (BIN / name).symlink_to(target)
    _wrap("dockerd", "dockerd")
    # With this flag runc accepts cgroups that it cannot write, so containers get no limits of their own.
    _wrap("runc", "runc", "--rootless=true")
    for name in (family + action for family in ("iptables", "ip6tables") for action in ("", "-save", "-restore")):
        _wrap(name, "xtables-nft-multi", name)


def _wrap(name: str, program: str, *arguments: str) -> None:
    """Writes a script that starts one of Debian's programs with the unpacked libraries."""
    architecture = sysconfig.get_config_var("MULTIARCH")
    libraries = [DEBIAN / prefix / architecture for prefix in ("usr/lib", "lib")]
    variables = [f"LD_LIBRARY_PATH={libraries[0]}:{libraries[1]}", f"XTABLES_LIBDIR={libraries[0]}/xtables"]
    command = shlex.join(["env", *variables, str(DEBIAN / "usr/sbin" / program), *arguments])
    (BIN / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    (BIN / name).chmod(0o755)
