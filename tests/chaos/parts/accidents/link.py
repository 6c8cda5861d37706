"""Delays packets between nodes by routing them through a TUN device. Many kernels are built without netem."""

import fcntl
import os
import select
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import permutations
from pathlib import Path

from tests.chaos.cluster import CLIENTS, NODES, Network, run

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


class Link(threading.Thread):
    def __init__(self, delay_s: float) -> None:
        super().__init__(daemon=True)
        self.delay_s, self.packet_count, self.closing = delay_s, 0, False
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", b"delay0", IFF_TUN | IFF_NO_PI))

    def run(self) -> None:
        queue: deque[tuple[float, bytes]] = deque()
        while queue or not self.closing:
            if select.select([self.device], [], [], max(0, queue[0][0] - time.monotonic()) if queue else 0.05)[0]:
                queue.append((time.monotonic() + self.delay_s, os.read(self.device, 1 << 16)))
            while queue and queue[0][0] <= time.monotonic():
                packet = queue.popleft()[1]
                os.write(self.device, packet)
                self.packet_count += packet[0] >> 4 == 4
        os.close(self.device)


@contextmanager
def delayed(network: Network, nodes: Sequence[int], delay_s: float) -> Iterator[Link]:
    """Delays both directions of every link of `nodes`. All settings belong to the run's own network namespace."""
    link = Link(delay_s)
    settings = {"ip_forward": 1} | {f"conf/{device}/rp_filter": 0 for device in ("all", "chaos0", "delay0")}
    for key, value in settings.items():
        Path("/proc/sys/net/ipv4", key).write_text(str(value))
    run("ip link set delay0 up")
    run("ip route add default dev delay0 table 7")
    run("ip rule add iif chaos0 table 7")
    link.start()
    pairs = [(one, other) for one, other in permutations(NODES, 2) if one in nodes or other in nodes]
    for one, other in pairs:
        run(f"ip -n n{one} route add {network.host(other)} via {network.host(CLIENTS)}")
    try:
        yield link
    finally:
        for one, other in pairs:
            run(f"ip -n n{one} route del {network.host(other)}")
        run("ip rule del iif chaos0 table 7")
        link.closing = True
        link.join()
