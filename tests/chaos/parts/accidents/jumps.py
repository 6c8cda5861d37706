"""Accidents in which the wall clock of one node is wrong for a while."""

import os
import time
from contextlib import suppress
from pathlib import Path

from tests.chaos.cluster import Broken
from tests.chaos.faults import others

from .files import lead_and_look_up
from .step import Step

ROLES = LEADER, FOLLOWER, RAFT_LEADER = "leader", "follower", "raft-leader"
DAY_S = 86_400
# The node notices a change within two seconds, and then checks retention a few times.
HOLD_S = 5


def jump(step: Step, role: str, days: int) -> None:
    """The node keeps serving, nothing expires early, and health warns until the clock is right again."""
    cluster, load = step.cluster, step.load
    load.alter(step.tp[0], "retention.ms", DAY_S * 1000)
    load.commit("before-the-jump")
    take_role(step, role)
    with step.in_state():
        if step.state != "running" and step.pick([True, False]):
            cluster.new_boot(step.node)
            cluster.note(f"the machine of node {step.node} reboots")
        began = time.time()
        cluster.clocks.set(step.node, days)
        cluster.note(f"the clock of node {step.node} is wrong by {days:+} days")
    if step.state != "running":
        take_role(step, role)
    step.serve(HOLD_S)
    load.commit("during-the-jump")
    has_warned = warns_in_time(step)
    step.checks.registries()
    cluster.clocks.set(step.node, 0)
    cluster.note("the clock is right again")
    date_files(step.home, began, days)
    if step.pick([True, False, False]):
        step.restart()
    step.serve(HOLD_S)
    lead_and_look_up(step, 0)
    # Reported after the data is checked, because a loss is the worse fault.
    if not has_warned:
        step.checks.all()
        raise Broken(f"wrong health: no warning while the clock of node {step.node} was wrong by {days:+} days")
    cluster.wait("end of the clock warning", lambda: clock_warnings(step), 0.3)


def take_role(step: Step, role: str) -> None:
    step.checks.until_in_sync()
    if role == RAFT_LEADER:
        step.cluster.operate(f"coordinator transfer {step.node}")
    else:
        step.cluster.transfer_leader(step.tp, step.node if role == LEADER else step.pick(others(step.node)))


def warns_in_time(step: Step) -> bool:
    deadline = time.monotonic() + step.checks.health_delay_s
    while not clock_warnings(step):
        if time.monotonic() > deadline:
            return False
        step.serve(0.3)
    return True


def clock_warnings(step: Step) -> list[str]:
    return [text for text in step.checks.health() + step.checks.last_warnings if "clock" in text.lower()]


def date_files(home: Path, since: float, days: int) -> None:
    """Gives the files that were written meanwhile the times of the wrong clock, as the node's own kernel would have."""
    for folder, _, names in os.walk(home):
        for path in (Path(folder, name) for name in names):
            # The node may delete a file first.
            with suppress(FileNotFoundError):
                if since <= (written := path.stat().st_mtime) <= time.time():
                    os.utime(path, (written + days * DAY_S,) * 2)
