"""Watches and moves the leaders of the applications' partitions, with the same requests on both systems."""

import contextlib
import itertools
import time
from collections.abc import Callable, Iterator, Sequence

from tests.chaos import protocol
from tests.chaos.cluster import NODES, Broken, Cluster
from tests.chaos.protocol import Address, Partition, Placement

from .counting import PARTITION_COUNT

Layout = dict[Partition, Placement]
Condition = Callable[[Partition, Placement], bool]
REPEAT_AFTER_S = 2


class Leaders:
    def __init__(self, cluster: Cluster, topics: list[str]) -> None:
        self.cluster, self.topics = cluster, topics
        # Each node leads one partition of each topic.
        self.home = {(topic, index): [*NODES[index:], *NODES[:index]] for topic in topics for index in range(PARTITION_COUNT)}
        self.moved_count = 0

    def restore(self) -> None:
        self.reassign(self.home)
        self.elect_preferred()

    def reassign(self, targets: dict[Partition, list[int]]) -> None:
        self.until(lambda tp, now: now.replicas == targets[tp] and is_in_sync(now), "the reassignment does not end",
                   request=lambda address: protocol.reassign(address, targets))

    def elect_preferred(self) -> None:
        self.until(lambda _, now: now.leader == now.replicas[0], "the preferred leaders do not lead", request=protocol.elect_preferred)

    def until_in_sync(self) -> Layout:
        return self.until(lambda _, now: is_in_sync(now), "not every replica is in sync")

    @contextlib.contextmanager
    def moving(self, away_from: int | None = None) -> Iterator[Layout]:
        """Yields the layout. After the block, every partition must get another leader, or every one that this node has led."""
        before = self.until_in_sync()
        moved = {tp for tp, placement in before.items() if away_from in (None, placement.leader)}
        if {topic for topic, _ in moved} != set(self.topics):
            raise Broken(f"node {away_from} does not lead a partition of each topic: {before}")
        yield before

        others = [node for node in NODES if node != away_from]
        self.until(lambda tp, now: tp not in moved or now.leader not in (-1, before[tp].leader), "leaders have not moved", others)
        self.moved_count += len(moved)

    @contextlib.contextmanager
    def counting(self) -> Iterator[None]:
        """For a block in which leaders may move, but need not."""
        before = self.until_in_sync()
        yield
        after = self.until(lambda _, now: now.leader != -1, "not every partition has a leader")
        self.moved_count += sum(after[tp].leader != before[tp].leader for tp in before)

    def end_offsets(self, topic: str) -> list[int]:
        def ask() -> list[int] | None:
            with contextlib.suppress(OSError):
                return [protocol.list_offset(self.address(placement.leader), tp, protocol.LATEST)
                        for tp, placement in self.until_in_sync().items() if tp[0] == topic]
        return self.cluster.until(ask, f"topic {topic} has no end offsets")

    def until(self, holds: Condition, otherwise: str, nodes: Sequence[int] = NODES, request: Callable[[Address], None] | None = None) -> Layout:
        """Repeats `request` until each partition meets the condition. All `nodes` must agree: one that was frozen still believes that it leads."""
        views: list[Layout] = []
        due, asked = time.monotonic(), itertools.cycle(nodes)

        def is_reached() -> bool:
            nonlocal due
            with contextlib.suppress(OSError):
                views[:] = map(self.view, nodes)
                if all(view == views[0] for view in views) and all(tp in views[0] and holds(tp, views[0][tp]) for tp in self.home):
                    return True
                if request and time.monotonic() >= due:
                    request(self.address(next(asked)))
                    due = time.monotonic() + REPEAT_AFTER_S
            return False

        self.cluster.until(is_reached, lambda: f"{otherwise}: {views}")
        return views[0]

    def view(self, node: int) -> Layout:
        layout = protocol.metadata(self.address(node))
        return {tp: layout[tp] for tp in self.home if tp in layout}

    def address(self, node: int) -> Address:
        return self.cluster.nodes[node].host, self.cluster.nodes[node].kafka


def is_in_sync(placement: Placement) -> bool:
    return placement.leader in placement.replicas and placement.isr == sorted(placement.replicas)
