"""The changes. Each starts from settled applications, which must settle again after it."""

import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field

from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import NewPartitions

from tests.clients.changes.applications import MEMBERSHIPS
from tests.clients.changes.trial import Trial
from tests.harness.nodes import binary, until

SPREAD = [[1, 2], [2, 3], [3, 1]]
# The drivers' value for classic groups, and the brokers' for KIP-848.
SESSION_TIMEOUT_MS = 10_000


@dataclass
class Change:
    apply: Callable[[Trial], None]
    replicas: list[list[int]] = field(default_factory=lambda: SPREAD)
    max_poll_ms: int = 300_000
    # It stops brokers, so no other change runs beside it.
    is_exclusive: bool = False
    # The memberships and values of `acks` with which librdkafka is known to fail. `run --help` says how.
    differences: tuple[str, ...] = ()


def partitions_added(trial: Trial) -> None:
    trial.admin.create_partitions([NewPartitions(trial.topic, 7)])[trial.topic].result()
    trial.partition_counts[trial.topic] = 7
    trial.until_partitions(lambda partition: partition.leader > 0)
    for group in trial.groups:
        if group.is_manual:
            group.start("c", [], trial.partitions()[3:])


def topic_recreated(trial: Trial) -> None:
    """The new partitions are longer than the old ones, so the old offsets are in range."""
    trial.may_commits_fall = True
    old_count = len(trial.read_log())
    with trial.suspended_consumers():
        trial.delete(trial.topic)
        trial.forget_acknowledged("1", "all")
        trial.create(trial.topic, SPREAD)
        trial.fill(old_count)


def topic_added_and_deleted(trial: Trial) -> None:
    other = f"{trial.topic}_other"
    trial.create(other, SPREAD)
    for member in "ab":
        trial.tell(member, "subscribe", trial.topic, other, with_manual=False)
    trial.join("c", trial.partitions()[3:])
    trial.fill(3)
    trial.settle()

    trial.fill(3)
    trial.delete(other)


def records_deleted(trial: Trial) -> None:
    with trial.suspended_consumers():
        # A waiting fetch takes the first batch.
        trial.fill(1)
        trial.fill(5)
        ends = {record.tp: record.offset for record in trial.read_log()}
        cuts = [TopicPartition(trial.topic, index, ends[tp]) for index, tp in enumerate(trial.partitions())]
        for answer in trial.admin.delete_records(cuts).values():
            answer.result()
        trial.forget_acknowledged("1", "all")


def leaders_moved(trial: Trial) -> None:
    trial.send()
    subprocess.run([binary(), "partition", "move", trial.topic, "--to", "3", "--no-wait", "-b", trial.cluster.brokers], check=True, stdout=subprocess.DEVNULL)
    trial.send()
    trial.until_partitions(lambda partition: partition.leader == 3)
    trial.forget_acknowledged("1")


def member_closed(trial: Trial) -> None:
    """It closes in the middle of a batch, and returns."""
    trial.tell("a", "close-after", 5)
    trial.fill(50)
    trial.wait(trial.groups, "close", lambda group: "a" not in group.drivers)
    trial.join("a")


def member_killed(trial: Trial) -> None:
    """It is killed in the middle of a batch, after automatic commits were due, and returns."""
    start_slow_work(trial, count=50, delay_ms=300, taken_count=8)
    for group in trial.groups:
        group.drivers["a"].kill()
        group.observe()
    trial.join("a")


def member_joins_busy_group(trial: Trial) -> None:
    """One record takes longer than the session timeout, while a rebalance waits."""
    start_slow_work(trial, count=1, delay_ms=SESSION_TIMEOUT_MS + 4000)
    trial.join("c")
    settle_without_repeats(trial)


def slow_handler(trial: Trial) -> None:
    """A batch takes longer than `max_poll_ms`, but no record does."""
    start_slow_work(trial, count=50, delay_ms=SESSION_TIMEOUT_MS // 40)
    settle_without_repeats(trial)


def rewound(trial: Trial) -> None:
    trial.may_commits_fall = True
    for group in trial.groups:
        group.taken.clear()
    for member in "ab":
        trial.tell(member, "rewind")


def backlog(trial: Trial) -> None:
    """A busy member has eight times its budget to fetch."""
    trial.tell("a", "delay", 5, 1000)
    with trial.suspended_consumers():
        trial.fill(3, value_bytes=300_000)


def broker_killed(trial: Trial) -> None:
    trial.send()
    trial.cluster.kill(1)
    trial.send()
    trial.until_partitions(lambda partition: partition.leader > 1)
    trial.forget_acknowledged("1")
    trial.settle()

    trial.cluster.start(1)
    trial.until_partitions(lambda partition: len(partition.isrs) == 2)


def tail_lost(trial: Trial) -> None:
    """An unclean election removes records that all have read. The log then grows beyond their positions."""
    def is_elected() -> bool:
        leaders = [partition.leader for partition in trial.describe(trial.topic)]
        if -1 in leaders:
            trial.admin.elect_leaders(ElectionType.UNCLEAN, [TopicPartition(trial.topic, index) for index in range(3)]).exception()
        return leaders == [2] * 3

    trial.cluster.kill(2)
    trial.until_partitions(lambda partition: partition.isrs == [1])
    trial.settle()

    trial.may_commits_fall = True
    old_count = len(trial.read_log())
    with trial.suspended_consumers():
        trial.cluster.kill(1)
        trial.cluster.start(2)
        until(is_elected, "broker 2 is not elected", interval_s=1)
        trial.cluster.start(1)
        trial.forget_acknowledged("1", "all")
        trial.fill(old_count)


def start_slow_work(trial: Trial, count: int, delay_ms: int, taken_count: int = 1) -> None:
    """Member `a` gets a batch, and needs `delay_ms` for each of `count` records. Returns when it has taken `taken_count`."""
    trial.tell("a", "delay", count, delay_ms)
    for group in trial.groups:
        group.repeat_count = group.drivers["a"].taken_count = 0
    trial.fill(50)
    trial.wait(trial.groups, "take records", lambda group: group.drivers["a"].taken_count >= taken_count)


def settle_without_repeats(trial: Trial) -> None:
    trial.settle()
    for group in trial.groups:
        group.require(not group.repeat_count, f"repeated {group.repeat_count} records")


CHANGES = {change.apply.__name__: change for change in [
    Change(member_joins_busy_group),
    Change(slow_handler, max_poll_ms=SESSION_TIMEOUT_MS),
    Change(member_killed),
    Change(member_closed),
    Change(partitions_added),
    Change(topic_recreated, differences=MEMBERSHIPS),
    Change(topic_added_and_deleted),
    Change(records_deleted),
    Change(leaders_moved),
    Change(rewound),
    Change(backlog, replicas=[[1], [2], [3]] * 12),
    Change(broker_killed, is_exclusive=True, differences=("static",)),
    Change(tail_lost, replicas=[[1, 2]] * 3, is_exclusive=True, differences=("acks-all", *MEMBERSHIPS)),
]}
