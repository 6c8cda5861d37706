"""Judges what the members of one group have delivered. A record is its number: its round times `STRIDE`, plus its partition."""

from collections.abc import Iterable, Iterator
from itertools import combinations, pairwise
from typing import NamedTuple

STRIDE = 100
# A member that delivers a partition's records closer together than this has had the partition in between.
GAP_S = 1
# A handler may finish its records after the library has given their partition up. That takes far less.
OVERLAP_S = 0.3


class Delivery(NamedTuple):
    member: str
    number: int
    # By a clock that all processes of one library share.
    time_s: float

    @property
    def partition(self) -> int:
        return self.number % STRIDE


class Stretch(NamedTuple):
    """A time in which a member read a partition without a break."""

    member: str
    partition: int
    start_s: float
    end_s: float


def skipped(acknowledged: Iterable[int], deliveries: Iterable[Delivery]) -> list[int]:
    return sorted(set(acknowledged) - {one.number for one in deliveries})


def double_owners(deliveries: list[Delivery]) -> Iterator[str]:
    for a, b in combinations(stretches(deliveries), 2):
        overlap_s = min(a.end_s, b.end_s) - max(a.start_s, b.start_s)
        if a.partition == b.partition and a.member != b.member and overlap_s >= OVERLAP_S:
            yield f"{a.member} and {b.member} both read partition {a.partition} for {overlap_s:.1f} s"


def stretches(deliveries: list[Delivery]) -> list[Stretch]:
    """Each member's deliveries must be in the order of time."""
    ended: list[Stretch] = []
    current: dict[tuple[str, int], Stretch] = {}
    for one in deliveries:
        last = current.get((one.member, one.partition))
        if last and one.time_s - last.end_s >= GAP_S:
            ended.append(last)
            last = None
        current[one.member, one.partition] = Stretch(one.member, one.partition, last.start_s if last else one.time_s, one.time_s)
    return [*ended, *current.values()]


def longest_pause_s(deliveries: Iterable[Delivery]) -> float:
    """Of one member. A repeated record does not end a pause."""
    firsts: dict[int, float] = {}
    for one in deliveries:
        firsts.setdefault(one.number, one.time_s)
    return max(after - before for before, after in pairwise(firsts.values()))
