"""The resources that are limited, one at a time."""

import contextlib
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from tests.chaos.cluster import NODES, Cluster, Network


@dataclass
class Limit:
    name: str
    title: str
    disk_bytes_per_second: int = 0
    sync_ms: int = 0
    link_megabits: int = 0
    # The part of the time in which the partitions' leader runs.
    cpu_share: float = 1
    topic: dict[str, str] = field(default_factory=dict)
    producer: dict[str, int] = field(default_factory=dict)
    is_logins: bool = False

    def unit(self) -> str:
        return "logins/s" if self.is_logins else "MB/s"

    @contextlib.contextmanager
    def applied(self, cluster: Cluster, leader: int) -> Iterator[None]:
        def cycle() -> None:
            cluster.signal(leader, signal.SIGSTOP)
            time.sleep(CPU_PERIOD_S * (1 - self.cpu_share))
            cluster.signal(leader, signal.SIGCONT)
            time.sleep(CPU_PERIOD_S * self.cpu_share)

        with contextlib.ExitStack() as undo:
            for number in NODES:
                ledger = cluster.directory / f"{number}.ledger"
                ledger.touch()
                undo.callback(ledger.unlink)
            if self.link_megabits:
                limit_uplink(cluster.network, leader, self.link_megabits)
                undo.callback(cluster.network.inside, leader, "tc qdisc del dev eth0 root")
            if self.cpu_share < 1:
                undo.enter_context(repeating(cycle))
            yield


def limit_uplink(network: Network, node: int, megabits: int) -> None:
    """All that `node` sends to other nodes shares one queue, heartbeats included."""
    network.inside(node, "tc qdisc add dev eth0 root handle 1: htb")
    network.inside(node, f"tc class add dev eth0 parent 1: classid 1:1 htb rate {megabits}mbit burst 64k cburst 64k")
    for other in NODES:
        network.inside(node, f"tc filter add dev eth0 parent 1: protocol ip u32 match ip dst {network.host(other)} flowid 1:1")


@contextlib.contextmanager
def repeating(step: Callable[[], None]) -> Iterator[None]:
    """Calls `step` again and again on another thread. Its exception is raised at the end of the block."""
    def repeat() -> None:
        while not stop.is_set():
            step()

    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        outcome = thread.submit(repeat)
        try:
            yield
        finally:
            stop.set()
            outcome.result()


CPU_PERIOD_S = 0.05
LIMITS = [
    Limit("disk", "disks of 4 MB/s", disk_bytes_per_second=4_000_000),
    # Sync time limits only those producers that keep few bytes in flight.
    Limit("sync", "syncs of 100 ms", sync_ms=100, producer={"max.in.flight": 5, "batch.size": 65536}),
    Limit("link", "a link of 64 Mbit/s", link_megabits=64),
    # The broker compresses, so that a byte costs it far more than the producer.
    Limit("cpu", "CPU for 20% of the time", cpu_share=0.2, topic={"compression.type": "gzip"}),
    Limit("logins", "logins on that CPU", cpu_share=0.2, is_logins=True),
]
