"""The steps of the run, in order. Each acts on all groups at once, and leaves them reading every partition."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.chaos.cluster import Broken, say

from . import history
from .readers import Group, Readers

MEMBER_COUNT = 3
# Longer than the clients' heartbeat interval, so every member hears of a change.
WATCH_S = 5
PAUSE_AIM_S = 1

Step = Callable[[Readers], None]
STEPS: dict[str, Step] = {}


def step(act: Step) -> Step:
    STEPS[act.__name__.replace("_", "-")] = act
    return act


def start(readers: Readers) -> None:
    """Before a partition's first commit, `latest` lets any new owner skip records."""
    readers.add_members(MEMBER_COUNT)
    readers.settle()
    readers.until(lambda group: all(one["committed_offset"] is not None for one in describe(readers, group)["partitions"]), "offsets are missing")


@step
def grow_while_stopped(readers: Readers) -> None:
    for group in readers.groups:
        group.kill(*group.members)
    grow(readers)
    restart_coordinator(readers)
    readers.add_members(MEMBER_COUNT)
    readers.settle()


@step
def pause_group(readers: Readers) -> None:
    """The clients assign, so the groups change their form twice. The topic grows during the pause."""
    on_groups(readers, "pause")
    first = readers.writer.round + 1
    grow(readers)
    restart_coordinator(readers)
    readers.wait(WATCH_S)
    check_unread(readers, first, set(range(readers.writer.partition_count)))
    on_groups(readers, "resume")
    readers.settle()
    until_assigned_by(readers, "client")


@step
def switch_on(readers: Readers) -> None:
    on_groups(readers, "alter", "--set", "classic.assignment=coordinator")
    restart_coordinator(readers)
    until_assigned_by(readers, "coordinator")
    readers.settle()


@step
def grow_while_running(readers: Readers) -> None:
    added = readers.writer.partition_count
    grow(readers)
    report("the added partition was read after", readers.until(lambda group: added in group.partitions(0), "the added partition is not read"))
    readers.wait(WATCH_S)
    readers.settle()


@step
def join_beside_busy_member(readers: Readers) -> None:
    settled = readers.writer.round
    readers.settle()
    owned = {member.name: member.partitions(settled) for group in readers.groups for member in group.members}

    def member_ids(group: Group) -> set[str]:
        return {member["member"] for member in describe(readers, group)["members"]}

    known = {group.name: member_ids(group) for group in readers.groups}
    readers.make_busy()
    before = readers.writer.round
    readers.wait(1)
    readers.add_members()
    # Not by their number: a busy KafkaJS member sends no heartbeats, so its session may have expired by now.
    readers.until(lambda group: member_ids(group) - known[group.name], "the new member does not join")
    readers.wait(2 * WATCH_S)
    first = readers.writer.round + 1
    readers.until(lambda group: all(member.partitions(first) for member in group.members[1:-1]), "the busy member holds up the others")

    def pause_s(group: Group) -> float:
        kept = [(member, partition) for member in group.members[1:-1] for partition in member.partitions(first) & owned[member.name]]
        return max(history.longest_pause_s(one for one in member.deliveries if one.partition == partition and one.number >= before * history.STRIDE)
                   for member, partition in kept)

    report(f"partitions that stayed paused for (aim: {PAUSE_AIM_S} s)", {group.name: pause_s(group) for group in readers.groups})
    readers.end_busy()
    readers.settle()


@step
def pause_partition(readers: Readers) -> None:
    selection = ["--topic", f"{readers.writer.topic}:0"]
    on_groups(readers, "pause", *selection)
    first = readers.writer.round + 1
    replace_member(readers)
    restart_coordinator(readers)
    readers.settle(paused=frozenset([0]))
    check_unread(readers, first, {0})
    on_groups(readers, "resume", *selection)
    readers.settle()


@step
def switch_off(readers: Readers) -> None:
    on_groups(readers, "alter", "--set", "classic.assignment=client")
    replace_member(readers)
    restart_coordinator(readers)
    until_assigned_by(readers, "client")
    readers.settle()


def grow(readers: Readers) -> None:
    count = readers.writer.partition_count + 1
    readers.cluster.tool("topic", "add-partitions", readers.writer.topic, "--to", str(count))
    readers.writer.use_partitions(count)


def restart_coordinator(readers: Readers) -> None:
    """The node is a broker too."""
    cluster = readers.cluster
    node = cluster.until(cluster.coordinator_leader, "nobody leads the coordinators")
    cluster.kill(node)
    cluster.until(cluster.coordinator_leader, "no other coordinator leads")
    cluster.start(node)
    cluster.until_in_sync(readers.writer.topic)


def replace_member(readers: Readers) -> None:
    for group in readers.groups:
        group.kill(group.members[0])
    readers.add_members()


def check_unread(readers: Readers, first_round: int, paused: set[int]) -> None:
    for group in readers.groups:
        if read := {partition for member in group.members + group.killed for partition in member.partitions(first_round)} & paused:
            raise Broken(f"{group.name} has read the paused partitions {sorted(read)}")


def until_assigned_by(readers: Readers, assigner: str) -> None:
    """A group that the coordinator assigns is listed as a consumer group."""
    def has_changed(group: Group) -> bool:
        listed = json.loads(readers.cluster.ask("group", "list", "--format", "json"))
        return {"client": "classic", "coordinator": "consumer"}[assigner] in (one["type"].lower() for one in listed if one["group"] == group.name)

    readers.until(has_changed, f"the {assigner} does not assign")


def on_groups(readers: Readers, verb: str, *words: str) -> None:
    with ThreadPoolExecutor(len(readers.groups)) as pool:
        list(pool.map(lambda group: readers.cluster.tool("group", verb, group.name, *words, timeout=90), readers.groups))


def describe(readers: Readers, group: Group) -> dict:
    return json.loads(readers.cluster.ask("group", "describe", group.name, "--format", "json"))[0]


def report(label: str, times_s: dict[str, float]) -> None:
    say(f"  {label}: {', '.join(f'{name} {time_s:.1f} s' for name, time_s in sorted(times_s.items()))}")
