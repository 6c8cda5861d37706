"""Judges what the workers of one group printed. tests/chaos/key-order states the rules. All times are from one machine's clock."""

import math
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

NO_KEY = "-"


class Place(NamedTuple):
    partition: int
    offset: int


class Record(NamedTuple):
    key: str
    value: str


class Event(NamedTuple):
    at_us: int
    worker: str
    kind: str
    place: Place | None
    key: str = ""
    value: str = ""


@dataclass
class Verdict:
    # Each of these four lists describes failures.
    altered: list[str] = field(default_factory=list)
    unfinished: list[str] = field(default_factory=list)
    early: list[str] = field(default_factory=list)
    repeated: list[str] = field(default_factory=list)
    # The records that a worker repeated out of order after it had lost its lock.
    stale: set[Place] = field(default_factory=set)

    def failures(self):
        kinds = {"not in the log": self.altered, "never finished": self.unfinished, "delivered early": self.early,
                 "repeated out of order": self.repeated}
        return [f"{len(found)} {kind}, such as {found[0]}" for kind, found in kinds.items() if found]


def judge(log, events, letters=(), outages=(), lock_us=math.inf):
    """`log` has the committed record of each place, and `events` are in order for each worker.

    `letters` has the place and the time of each dead letter. `outages` has the start and the end of each time in which leaders changed.
    """
    verdict, history, outcomes = Verdict(), defaultdict(list), defaultdict(list)
    for event, fetched_us in with_fetch_times(events):
        if log.get(event.place) != (event.key, event.value):
            verdict.altered.append(f"{event}, where the log has {log.get(event.place)}")
        history[event.place].append((event, fetched_us))
        if event.kind == "accept":
            outcomes[event.place].append(event.at_us)
    for place, at_us in letters:
        outcomes[place].append(at_us)

    # From the end of the log, so that each record meets the first delivery among all later records of its key.
    successors = {}
    for place, record in sorted(log.items(), reverse=True):
        if not outcomes[place]:
            verdict.unfinished.append(f"{place} {record}")
        if record.key == NO_KEY:
            continue

        successor = successors.get((place.partition, record.key))
        if successor:
            finished_us = max((at_us for at_us in outcomes[place] if at_us <= successor.at_us), default=None)
            late = [(event, fetched_us) for event, fetched_us in history[place] if event.at_us > successor.at_us]
            if finished_us is None:
                verdict.early.append(f"{successor}, before {place} was finished")
            elif unexcused := [event for event, fetched_us in late if not can_lose_lock(fetched_us, finished_us, outages, lock_us)]:
                verdict.repeated.append(f"{unexcused[0]}, after {successor}")
            elif late:
                verdict.stale.add(place)
        successors[place.partition, record.key] = min(filter(None, [successor, *(event for event, _ in history[place])]), default=None)
    return verdict


def with_fetch_times(events):
    """Yields each event of a record with a time before which its worker cannot have locked the record.

    A client fetches at most one response ahead. It can ask for it just before a poll returns, so the bound is two polls back.
    """
    polls = defaultdict(lambda: [0, 0])
    for event in events:
        if event.place:
            times = polls[event.worker, event.place.partition]
            if event.kind == "got" and event.at_us != times[-1]:
                times.append(event.at_us)
            yield event, times[-3]


def can_lose_lock(from_us, to_us, outages, lock_us):
    return from_us < to_us and (to_us - from_us >= lock_us or any(start < to_us and from_us < end for start, end in outages))
