"""Three nodes as processes, each with a network address and a disk of its own, and what can be done to them."""

import json
import re
import signal
import subprocess
import time
import urllib.error
import urllib.request
import uuid
from datetime import datetime, timezone
from functools import cached_property

from tests.harness import nodes as harness
from tests.harness.nodes import DEADLINE_S, Broken, binary, free_ports, spawn, until  # noqa: F401 - other scripts take Broken from here

NODES = (1, 2, 3)
KAFKA, RAFT, HTTP = 9092, 9093, 9644
# In place of a node's number: the address of this script and its clients.
CLIENTS = 254
LEASE_S = 9


def say(text):
    print(f"{time.monotonic() - _started:7.1f} s  {text}", flush=True)


class Network:
    """A namespace for each node, all on one bridge with us: links between nodes can be cut one way or both."""

    def __init__(self, nodes=NODES):
        self.nodes = nodes
        run("mkdir -p /run/netns")
        run("mount -t tmpfs tmpfs /run/netns")
        run("ip link set lo up")
        run("ip link add chaos0 type bridge")
        run(f"ip addr add {self.host(CLIENTS)}/24 dev chaos0")
        run("ip link set chaos0 up")
        for node in nodes:
            run(f"ip netns add n{node}")
            run(f"ip link add v{node} type veth peer name eth0 netns n{node}")
            run(f"ip link set v{node} master chaos0 up")
            self.inside(node, "ip link set lo up")
            self.inside(node, f"ip addr add {self.host(node)}/24 dev eth0")
            self.inside(node, "ip link set eth0 up")
            for command in ("add table inet chaos", "add chain inet chaos in { type filter hook input priority 0; }",
                            "add chain inet chaos out { type filter hook output priority 0; }"):
                self.inside(node, ["nft", command])

    def host(self, node):
        return f"10.77.0.{node}"

    def inside(self, node, command):
        run(["ip", "netns", "exec", f"n{node}", *(command.split() if isinstance(command, str) else command)])

    def drop_from(self, node, other, also=""):
        """What `other` sends does not reach `node`."""
        self.inside(node, ["nft", f"add rule inet chaos in ip saddr {self.host(other)} {also} drop"])

    def cut(self, node, others):
        """No packet passes between `node` and `others`; clients still reach both."""
        for other in others:
            self.drop_from(node, other)
            self.drop_from(other, node)

    def cut_coordinators(self, node):
        """Of `node` no packet passes to or from any coordinator, its own included; records still travel."""
        for chain in ("in", "out"):
            for port in ("dport", "sport"):
                self.inside(node, ["nft", f"add rule inet chaos {chain} tcp {port} {RAFT} drop"])

    def unplug(self, node):
        """From everything, clients included."""
        run(f"ip link set v{node} down")

    def heal(self):
        for node in self.nodes:
            run(f"ip link set v{node} up")
            self.inside(node, "nft flush chain inet chaos in")
            self.inside(node, "nft flush chain inet chaos out")


class Node(harness.Node):
    def __init__(self, number, host, ports, home, log):
        super().__init__(log)
        self.number, self.host, self.home = number, host, home
        self.kafka, self.raft, self.http = ports
        self.boot_id = None
        # Empty: the one in its home.
        self.log_dirs = []
        # The command that runs this node, if it is not the cluster's binary.
        self.program = None


class Cluster:
    """`network` is None where there can be none: then all share the loopback and nothing can be cut.

    `homes` are directories for the nodes that have a disk of their own; the others get one in `directory`.
    """

    numbers = NODES

    def __init__(self, directory, network=None, properties=None, homes=None):
        self.directory, self.network = directory, network
        self.events = []
        self.properties = {"default.replication.factor": "3", "min.insync.replicas": "2", **(properties or {})}
        self.nodes = {}
        for number in self.numbers:
            host, ports = ("127.0.0.1", free_ports(3)) if network is None else (network.host(number), (KAFKA, RAFT, HTTP))
            home = (homes or {}).get(number, directory / str(number))
            self.nodes[number] = Node(number, host, ports, home, self.log_file(number))
        self.brokers = ",".join(f"{node.host}:{node.kafka}" for node in self.nodes.values())
        self.coordinators = ",".join(f"{node.host}:{node.raft}" for node in self.nodes.values())

    @cached_property
    def binary(self):
        return binary()

    def found(self):
        self.configure()
        self.start(*self.numbers)

    def configure(self):
        for node in self.nodes.values():
            # The node makes its directory itself, and sees to it that it stays.
            self.config_file(node).write_text(self.config(node))
        self.new_boot(*self.numbers)

    def create_topic(self, topic, partitions, *more):
        """On all three nodes: at first not all of them have joined. Of several tries an earlier one may have made it."""
        self.ask("topic", "create", topic, "--if-not-exists", "--partitions", str(partitions), *more)
        self.until_in_sync(topic)

    def config_file(self, node):
        return self.directory / f"{node.number}.toml"

    def log_file(self, number):
        return self.directory / f"{number}.log"

    def config(self, node):
        peers = [f"{peer.number}@{peer.host}:{peer.raft}" for peer in self.nodes.values()]
        properties = "\n".join(f"{json.dumps(key)} = {json.dumps(value)}" for key, value in self.properties.items())
        return f"""
data_dir = "{node.home}"
[broker]
id = {node.number}
listen = ["{node.host}:{node.kafka}"]
{f"log_dirs = {json.dumps([str(path) for path in node.log_dirs])}" if node.log_dirs else ""}
[coordinator]
id = {node.number}
listen = "{node.host}:{node.raft}"
peers = {json.dumps(peers)}
[http]
listen = "{node.host}:{node.http}"
[properties]
{properties}
"""

    def new_boot(self, *numbers):
        """The machines of these nodes have been switched off and on."""
        for number in numbers:
            self.nodes[number].boot_id = self.directory / f"{number}.boot_id"
            self.nodes[number].boot_id.write_text(f"{uuid.uuid4()}\n")

    # --- processes ------------------------------------------------------------------------------------------------------

    def command(self, node):
        return [*(node.program or [self.binary]), "start", "--config", str(self.config_file(node))]

    def note(self, text):
        """Records an event, with a timestamp that matches the nodes' logs."""
        self.events.append(f"{datetime.now(timezone.utc).time().isoformat('milliseconds')} {text}")
        with open(self.directory / "events.log", "a") as file:
            print(self.events[-1], file=file)

    def start(self, *numbers):
        self.note(f"start {list(numbers)}")
        for number in numbers:
            node = self.nodes[number]
            command = self.command(node)
            if self.network is not None:
                # The kernel of the machine tells all nodes one boot id; each node's machine must have its own.
                shell = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
                command = ["ip", "netns", "exec", f"n{number}", "sh", "-c", shell, node.boot_id, *command]
            node.start(command)

    def is_running(self, number):
        return self.nodes[number].is_running()

    def running(self):
        return list(filter(self.is_running, self.numbers))

    def signal(self, number, what):
        """To pause and resume a node. A node that ends by it has failed."""
        if self.is_running(number):
            self.nodes[number].process.send_signal(what)

    def kill(self, *numbers):
        """All at once."""
        self.note(f"kill {list(numbers)}")
        harness.kill(*(self.nodes[number] for number in numbers))

    def stop(self, *numbers):
        """In order: SIGTERM."""
        self.note(f"stop {list(numbers)}")
        harness.stop(*(self.nodes[number] for number in numbers))

    def start_dead(self):
        """Starts the nodes that the scenario has ended or allowed to exit. Any other exit fails."""
        if dead := [number for number in self.numbers if not self.is_running(number)]:
            self.start(*dead)

    def check(self):
        harness.check(*self.nodes.values())

    def close(self):
        """Kills the nodes that run, and fails if any node has failed. Every run must end with this."""
        harness.kill(*self.nodes.values())

    # --- what it says ---------------------------------------------------------------------------------------------------

    def tool(self, *words, check=True, timeout=30):
        """A verb of the command line; its output, or None when it fails and need not succeed."""
        where = ["--coordinators", self.coordinators] if words[0] == "coordinator" else ["-b", self.brokers]
        try:
            done = subprocess.run([self.binary, *words, *where], capture_output=True, text=True, timeout=timeout)
        except subprocess.TimeoutExpired:
            done = None
        if done is not None and done.returncode == 0:
            return done.stdout
        if check:
            raise Broken(f"thalweg {' '.join(words)}: {done.stderr.strip() if done else 'no answer'}")
        return None

    def ask(self, *words):
        """Repeats the verb until it succeeds; its output."""
        return self.until(lambda: (output := self.tool(*words, check=False)) is not None and [output], f"`{' '.join(words)}` fails")[0]

    def until(self, holds, otherwise, timeout=DEADLINE_S):
        """What `holds` gives once it is not false."""
        return until(holds, otherwise, timeout, interval_s=0.1)

    def partitions(self, topic, number=None):
        """As the cluster describes them, or one node does; empty while nobody answers."""
        words = [self.binary, "topic", "describe", topic, "--format", "json", "-b", self.address(number) if number else self.brokers]
        try:
            done = subprocess.run(words, capture_output=True, text=True, timeout=10)
        except subprocess.TimeoutExpired:
            return []
        return json.loads(done.stdout)[0]["partitions"] if done.returncode == 0 else []

    def leaders(self, topic):
        """How many partitions each node leads; no node while nobody answers."""
        leaders = [partition["leader"] for partition in self.partitions(topic)]
        return {number: leaders.count(number) for number in NODES if number in leaders}

    def busiest_leader(self, topic):
        leaders = self.until(lambda: self.leaders(topic), "nobody leads")
        return max(leaders, key=leaders.get)

    def metric(self, number, name):
        """None while the node does not answer."""
        node = self.nodes[number]
        try:
            with urllib.request.urlopen(f"http://{node.host}:{node.http}/metrics", timeout=0.5) as answer:
                found = re.search(rf"^{name}(?:\{{[^}}]*\}})? (\S+)$", answer.read().decode(), re.MULTILINE)
                return float(found.group(1)) if found else None
        except (OSError, urllib.error.URLError):
            return None

    def coordinator_leader(self):
        """None while nobody leads. Of two that think so, the one with the newer term."""
        leading = [(self.metric(number, "thalweg_coordinator_raft_term"), number)
                   for number in self.running() if self.metric(number, "thalweg_coordinator_leader")]
        return max(leading, key=lambda found: found[0] or 0)[1] if leading else None

    def address(self, number):
        return f"{self.nodes[number].host}:{self.nodes[number].kafka}"

    def in_sync(self, topic):
        """As every node sees it: one that was cut off may still believe in what was before."""
        return all(is_well(self.partitions(topic, number)) for number in NODES)

    def until_in_sync(self, topic):
        self.until(lambda: self.in_sync(topic), f"not every replica of {topic} is in sync")

    def heal(self):
        """Undoes whatever was done to the nodes, and starts those that are dead."""
        if self.network is not None:
            self.network.heal()
        for number in NODES:
            self.signal(number, signal.SIGCONT)
        self.start_dead()


def is_well(partitions):
    return bool(partitions) and all(
        len(partition["isr"]) == len(NODES) and partition["leader"] in NODES for partition in partitions)


def run(command):
    words = command.split() if isinstance(command, str) else command
    done = subprocess.run(words, capture_output=True, text=True)
    if done.returncode:
        raise OSError(f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout


_started = time.monotonic()
