"""Machines with their own names, interfaces and files. The caller's network namespace is their router, and has no way out.

They are of the kind that breaks guesses: each has its own subnet and Docker's bridge, and maps its own name to 127.0.1.1 as Debian does.
"""

import os
import re
import subprocess
from pathlib import Path

from tests.harness.nodes import DEADLINE_S, Broken, Node, binary, spawn, until

ISOLATED = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]


class Site:
    def __init__(self, scratch: Path) -> None:
        if os.getpid() != 1:
            raise Broken("a site changes routes, so it must run under ISOLATED")
        self.scratch = scratch
        self.hosts: list[Host] = []
        (scratch / "thalweg").symlink_to(binary())
        on_router("ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward; ip route add blackhole default")

    def add(self, name: str, first: str = "") -> "Host":
        """`first` is the network of an interface that precedes the others and leads nowhere."""
        host = Host(self, name, first)
        self.hosts.append(host)
        host.move(f"10.9.{len(self.hosts)}.10")
        return host

    def publish_names(self) -> None:
        for own in self.hosts:
            lines = [f"{'127.0.1.1' if host is own else host.address} {host.name}.example {host.name}\n" for host in self.hosts]
            (own.root / "etc/hosts").write_text("".join(["127.0.0.1 localhost\n", *lines]))


class Host:
    """NAME.example, with its own /etc, /var/lib and home directory, and at most one node."""

    def __init__(self, site: Site, name: str, first: str) -> None:
        self.site, self.name, self.address, self.command = site, name, "", ""
        self.root = site.scratch / name
        self.home, self.log = self.root / "home", self.root / "node.log"
        self.variables = {"HOME": str(self.home), "LANG": "C.UTF-8", "PATH": f"{site.scratch}:{os.environ['PATH']}"}
        self.node = Node(self.log, env=self.variables)
        for folder in ("home", "etc", "lib"):
            (self.root / folder).mkdir(parents=True)
        (self.root / "etc/nsswitch.conf").write_text("hosts: files\n")

        boot = f"hostname {name}; mount --bind lib /var/lib; mount --bind etc /etc; touch booted; exec sleep infinity"
        self.keeper = spawn(["unshare", "--net", "--uts", "--mount", "sh", "-ec", boot], self.log, cwd=self.root)
        until((self.root / "booted").exists, self.log.read_text)

        self.run("ip link set lo up")
        if first:
            self.add_dead_end("first0", first)
        self.run(f"ip link add lan0 up type veth peer name to-{name} netns {os.getpid()}")
        on_router(f"ip link set to-{name} up")
        self.add_dead_end("docker0", "172.17.0.1/16")

    def add_dead_end(self, device: str, network: str) -> None:
        self.run(f"ip link add {device} up type veth peer name {device}-guest; ip link set {device}-guest up")
        self.run(f"ip addr add {network} dev {device}")

    def move(self, address: str) -> None:
        """Every host learns the new address of this one's name."""
        self.address, gateway = address, address.rsplit(".", 1)[0] + ".254"
        on_router(f"ip addr flush dev to-{self.name}; ip addr add {gateway}/24 dev to-{self.name}")
        self.run(f"ip addr flush dev lan0; ip addr add {address}/24 dev lan0; ip route replace default via {gateway}")
        self.site.publish_names()

    def paste(self, block: str) -> None:
        """Runs a block of the manual. A node gets a terminal of its own."""
        for line in block.replace("\\\n", "").splitlines():
            if re.match(r"thalweg (start|dev)\b", line):
                self.start(line)
                self.node.wait()
            else:
                self.run(line)

    def run(self, script: str) -> str:
        ran = self.attempt(script)
        if ran.returncode:
            raise Broken(f"on {self.name}, exit code {ran.returncode} of: {script}\n{ran.stdout}")
        return ran.stdout

    def run_until(self, script: str, pattern: str = "", code: int = 0) -> None:
        def holds() -> bool:
            ran = self.attempt(script)
            return ran.returncode == code and bool(re.search(pattern, ran.stdout))

        until(holds, lambda: f"on {self.name}, `{script}` prints:\n{self.attempt(script).stdout}", interval_s=1)

    def attempt(self, script: str) -> subprocess.CompletedProcess:
        return subprocess.run(self.shell(script), env=self.variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=DEADLINE_S)

    def start(self, command: str = "") -> None:
        """By default, with the command of the last start."""
        self.command = command or self.command
        self.node.start(self.shell(f"exec {self.command}"))

    def copy_from(self, other: "Host", files: str, directory: str = ".") -> None:
        self.run(f"mkdir -p -m 700 {directory}; cp -p {other.home}/{files} {directory}")

    def shell(self, script: str) -> list[str]:
        inside = ["nsenter", f"--target={self.keeper.pid}", "--net", "--uts", "--mount"]
        return [*inside, "bash", "-eo", "pipefail", "-c", f"cd; {script}"]


def on_router(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)
