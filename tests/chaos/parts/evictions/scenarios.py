"""The faults. Each hits the groups of all clients at once, and returns the members that it took away."""

import contextlib
import functools
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from tests.chaos.cluster import NODES, Broken

from .members import TOPIC, Group
from .proxy import Close
from .trial import GRACE_S, HEARTBEAT_INTERVAL_S, Trial

OUTAGE_S = 20
# The example of docs/develop/groups.md.
LOWERED_GRACE_S = 3
# A grace that began with a fault has ended by then, and another member has been heard.
WATCH_S = GRACE_S + HEARTBEAT_INTERVAL_S
# The coordinator ignores closes for about 20 s after a broker has stopped. The next scenario must not begin within that time.
AFTER_RESTART_S = 25
# In a group of one, the eviction comes up to one grace after the successor has joined.
START_MAX_S = 15


class Outcome(NamedTuple):
    # The groups whose first member was killed or cut off. Only such a member may be evicted early.
    hit: list[Group]
    # For the groups that must get over that early: the seconds until they read all partitions.
    times_s: dict[str, float]
    grace_s: int = GRACE_S
    # The groups whose successor connected so late that a session could expire meanwhile.
    slow: frozenset[str] = frozenset()


class Scenario(NamedTuple):
    name: str
    act: Callable[[Trial], Outcome | None]
    is_static: bool = False
    # For `Outcome.times_s`. A miss is printed and fails nothing, because the times depend on the machine.
    aim_s: int | None = None


def reset(how: Close, trial: Trial) -> None:
    """One member loses its connections. The others keep theirs."""
    for group in trial.groups:
        group.first.proxy.reset(how)
    trial.wait(WATCH_S)


def block_handler(trial: Trial) -> None:
    with busy_handlers(trial):
        trial.wait(WATCH_S)


def reset_while_busy(how: Close, trial: Trial) -> None:
    with busy_handlers(trial):
        reset(how, trial)


@contextlib.contextmanager
def busy_handlers(trial: Trial) -> Iterator[None]:
    members = [group.first for group in trial.groups]
    for member in members:
        member.busy_file.touch()
    if not trial.wait(WATCH_S, lambda: not any(member.partitions() for member in members)):
        raise Broken("a handler does not wait")
    yield
    for member in members:
        member.busy_file.unlink()


def stop_proxies(how: Close, trial: Trial, close_gap_s: float = 0, return_gap_s: float = 0) -> None:
    """All members lose the nodes. The gaps are between one member of a group and the next."""
    ranks = [[group.members[rank] for group in trial.groups if rank < len(group.members)]
             for rank in range(max(len(group.members) for group in trial.groups))]
    for members in ranks:
        for member in members:
            member.proxy.stop(how)
        trial.wait(close_gap_s)
    trial.wait(OUTAGE_S - close_gap_s * len(ranks))

    # The second member returns last, so that a group of two has the longest gap too.
    for members in (ranks[0], *reversed(ranks[1:])):
        for member in members:
            member.proxy.start()
        trial.wait(return_gap_s)
    trial.wait(WATCH_S - return_gap_s)


def replace_member_in_outage(trial: Trial) -> Outcome:
    """After an outage for all, a newcomer is heard while the other members still back off."""
    groups = [group for group in trial.groups if group.client.has_grace]
    for member in trial.members():
        member.proxy.stop(Close.RST)
    for group in groups:
        group.first.kill()
    trial.wait(OUTAGE_S)

    for member in trial.members():
        member.proxy.start()
    for group in groups:
        group.first.start()
    trial.wait(WATCH_S)
    return Outcome(groups, {})


def restart_nodes(trial: Trial) -> None:
    for node in NODES:
        trial.cluster.stop(node)
        trial.cluster.start(node)
        trial.cluster.until_in_sync(TOPIC)
    trial.wait(AFTER_RESTART_S)


def cut_off(how: Close, trial: Trial) -> Outcome:
    """One living member alone stays away. Its eviction shows that the coordinator notices this kind of close."""
    groups = with_survivors(trial)
    for group in groups:
        group.first.proxy.stop(how)
    trial.wait(WATCH_S, lambda: not any(group.first.partitions() for group in groups))
    times_s = trial.times_to_read(groups)
    for group in groups:
        group.first.proxy.start()
    return Outcome(groups, times_s)


def kill(trial: Trial) -> Outcome:
    groups = with_survivors(trial)
    for group in groups:
        group.first.kill()
    times_s = trial.times_to_read(groups)
    for group in groups:
        group.first.start()
    return Outcome(groups, times_s)


def kill_and_restart(trial: Trial) -> Outcome:
    """A supervisor restarts the member, and again whenever it ends: under KIP-848, a static member ends while its instance id is taken."""
    groups = [group for group in trial.groups if group.client.has_grace]
    for group in groups:
        group.first.kill()
    started_at = time.monotonic()
    for group in groups:
        group.first.is_supervised = group.is_static
        group.first.start()
    times_s = trial.times_to_read(groups)
    for group in groups:
        group.first.is_supervised = False
    slow = frozenset(group.name for group in groups if group.first.proxy.first_accepted_after(started_at) - started_at > START_MAX_S)
    return Outcome(groups, times_s, slow=slow)


def with_lowered_grace(act: Callable[[Trial], Outcome], trial: Trial) -> Outcome:
    def alter(*words: str) -> None:
        for group in trial.groups:
            trial.cluster.tool("group", "alter", group.name, *words)

    alter("--set", f"consumer.disconnect.grace.ms={LOWERED_GRACE_S * 1000}")
    trial.prepare(is_static=False)
    outcome = act(trial)
    alter("--unset", "consumer.disconnect.grace.ms")
    return outcome._replace(grace_s=LOWERED_GRACE_S)


def kill_and_restart_late(trial: Trial) -> None:
    """A static member keeps its place beyond the grace."""
    for group in trial.groups:
        group.first.kill()
    trial.wait(WATCH_S)
    for group in trial.groups:
        group.first.start()


def with_survivors(trial: Trial) -> list[Group]:
    return [group for group in trial.groups if group.client.has_grace and len(group.members) > 1]


def for_each_close(name: str, act: Callable[[Close, Trial], Outcome | None]) -> list[Scenario]:
    return [Scenario(f"{name}-{how.name.lower()}", functools.partial(act, how)) for how in Close]


SCENARIOS = {scenario.name: scenario for scenario in [
    *for_each_close("reset", reset),
    Scenario("busy", block_handler),
    *for_each_close("busy-reset", reset_while_busy),
    *for_each_close("outage", stop_proxies),
    Scenario("outage-staggered", functools.partial(stop_proxies, Close.FIN, close_gap_s=0.5, return_gap_s=7)),
    Scenario("outage-newcomer", replace_member_in_outage),
    Scenario("rolling-restart", restart_nodes),
    *for_each_close("cut-off", cut_off),
    Scenario("kill", kill, aim_s=18),
    Scenario("kill-restart", kill_and_restart, aim_s=18),
    Scenario("lowered-kill", functools.partial(with_lowered_grace, kill), aim_s=8),
    Scenario("lowered-kill-restart", functools.partial(with_lowered_grace, kill_and_restart), aim_s=8),
    Scenario("static-kill-restart", kill_and_restart, is_static=True, aim_s=18),
    Scenario("static-late-restart", kill_and_restart_late, is_static=True),
]}
