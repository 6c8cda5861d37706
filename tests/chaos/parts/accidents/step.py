"""One step of a run: its random choices, the node that is hit, and the state in which it is hit."""

import random
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TypeVar

from tests.chaos.checks import Checks
from tests.chaos.cluster import NODES
from tests.chaos.faults import others
from tests.chaos.operated import name
from tests.chaos.protocol import Partition

T = TypeVar("T")
ONE_DOWN = ("stopped", "killed")
ALL_DOWN = ("all-stopped", "all-killed")
# One node is behind, one is hit, and the only complete node starts last.
GOOD_COPY_LAST = "good-copy-last"
STATES = ("running", *ONE_DOWN, *ALL_DOWN, GOOD_COPY_LAST)
# The first topic lives for the whole run. The second grows and is recreated.
KEPT, RECREATED = "orders", "events"


class Step:
    def __init__(self, checks: Checks, rng: random.Random, state: str, hold_s: float = 0) -> None:
        self.checks, self.cluster, self.load = checks, checks.cluster, checks.load
        self.rng, self.state, self.hold_s = rng, state, hold_s

    def aim(self) -> None:
        """Chooses a partition and a node: in two of three cases its leader."""
        self.tp = self.pick(sorted(self.load.logs))
        leader = self.cluster.leader(self.tp)
        self.cluster.note(f"target: {self.tp[0]}-{self.tp[1]} (leader {leader})")
        self.aim_at(self.pick([leader] * 4 + others(leader)))

    def aim_at(self, node: int) -> None:
        self.node, self.home = node, self.cluster.nodes[node].home
        self.cluster.note(f"target: node {node}")

    def pick(self, choices: Sequence[T]) -> T:
        """Draws one number whatever the count of choices, so that timing does not shift the later choices of a seed."""
        return choices[int(self.rng.random() * len(choices))]

    def serve(self, seconds: float = 0) -> None:
        """The cluster takes writes and commits, and serves reads: at least once, and for this long."""
        deadline = time.monotonic() + seconds
        while True:
            self.load.commit()
            self.load.until_written()
            self.load.until_consumed()
            if time.monotonic() >= deadline:
                return
            time.sleep(0.3)

    def serve_until_evicted(self, tp: Partition) -> None:
        """Afterwards only the bucket has the first records of this tiered partition."""
        def problems() -> list[str]:
            if self.checks.tiered.evicted_count(tp):
                return []
            self.serve()
            return [f"a disk still has the first record of {name(tp)}"]

        self.cluster.wait("eviction", problems)

    @contextmanager
    def in_state(self) -> Iterator[None]:
        """Takes down the nodes that the state names, and starts them afterwards."""
        cluster = self.cluster
        if self.state == "running":
            yield
        elif self.state == GOOD_COPY_LAST:
            behind, good = self.rng.sample(others(self.node), 2)
            cluster.stop(behind)
            self.serve()
            cluster.stop(self.node, good)
            yield
            cluster.start(self.node, behind)
            # Longer than an election and a broker session, so that the two could go on alone.
            time.sleep(5)
            cluster.start(good)
        else:
            nodes = [self.node, *others(self.node)] if self.state in ALL_DOWN else [self.node]
            (cluster.kill if self.state.endswith("killed") else cluster.stop)(*nodes)
            yield
            cluster.start(*nodes)

    def restart(self) -> None:
        self.pick([self.cluster.stop, self.cluster.kill])(self.node)
        self.cluster.start(self.node)

    def shuffled_nodes(self) -> list[int]:
        return self.rng.sample(NODES, len(NODES))
