"""What happens to the groups. Most steps leave them stopped, paused or behind, so that the next one meets that state."""

from collections.abc import Callable, Iterator

from .applications import Application, Protocol
from .trial import PATTERN, Trial, unmatched_flags

Step = Callable[[Trial], None]


def plan(trial: Trial, round_count: int) -> Iterator[Step]:
    """Each round has every step, in the seed's order."""
    yield from (subscribe_to_pattern, create_after_subscription, create_before_subscription)
    for _ in range(round_count):
        steps = [restart, grow, create_for_pattern, trim, pause, undo, restore, fail_over, fail_over]
        yield from trial.random.sample(steps, len(steps))
        yield write_everywhere_and_catch_up


def between_steps(trial: Trial) -> None:
    """Most groups are stopped, and some partitions stay quiet, because a commit would hide a missing start."""
    running = trial.some(trial.some(trial.applications))
    trial.stop(one for one in trial.applications if one not in running)
    for application in running:
        application.start(trial.site.brokers)
    trial.write(trial.some(trial.some(trial.partitions())), trial.random.randint(1, 4))


def subscribe_to_pattern(trial: Trial) -> None:
    trial.subscribe([Application("pattern", Protocol.CONSUMER, PATTERN)])


def create_after_subscription(trial: Trial) -> None:
    topic = next_topic(trial)
    trial.subscribe(groups_of(topic, *Protocol))
    create(trial, topic)


def create_before_subscription(trial: Trial) -> None:
    """With two groups of consumers, a broker could not tell their fetches apart, and both would stay exempt."""
    topic = next_topic(trial)
    create(trial, topic)
    trial.subscribe(groups_of(topic, trial.random.choice([Protocol.CLASSIC, Protocol.CONSUMER]), Protocol.SHARE))


def create_for_pattern(trial: Trial) -> None:
    create(trial, next_topic(trial))


def restart(trial: Trial) -> None:
    """Records arrive while the chosen groups are down."""
    chosen = trial.some(trial.applications)
    trial.stop(chosen)
    trial.write(trial.some(trial.partitions()), 3)
    for application in chosen:
        application.start(trial.site.brokers)


def grow(trial: Trial) -> None:
    for topic in trial.partition_counts:
        trial.partition_counts[topic] += trial.random.randint(1, 2)
        trial.site.do(f"topic add-partitions {topic} --to {trial.partition_counts[topic]} --yes")
        trial.write(trial.partitions(topic)[-1:], 3)
    for application in trial.applications:
        application.lacks_partitions = application.protocol is Protocol.CLASSIC


def trim(trial: Trial) -> None:
    """Deletes some of five new records in a partition of each topic."""
    partitions = [trial.random.choice(trial.partitions(topic)) for topic in trial.partition_counts]
    trial.write(partitions, 5)
    for partition in partitions:
        start_offset = max(record.offset for record in trial.written if record.partition == partition) - trial.random.randint(0, 3)
        trial.site.do(f"topic trim {partition} --to {start_offset} --yes")
        for ledger in trial.ledgers.values():
            ledger.forget_deleted(partition, start_offset)


def pause(trial: Trial) -> None:
    for application in trial.some(trial.applications):
        trial.update_exemptions()
        flags = ["--unread-from=latest"] if trial.ledgers[application].exempt else unmatched_flags(application)
        trial.site.do(f"group pause {application.group}", *flags)
        application.is_paused = True


def undo(trial: Trial) -> None:
    """Every group is moved to the end by mistake."""
    trial.stop(one for one in trial.applications if not one.is_paused)
    trial.write(trial.some(trial.partitions()), 2)
    for application in trial.applications:
        if not application.is_paused:
            trial.until_empty(application)
        trial.site.do(f"group seek {application.group} --to latest", *(f"--topic={topic}" for topic in trial.topics(application)))
        trial.site.do(f"group seek {application.group} --undo")


def restore(trial: Trial) -> None:
    """The backup lacks what some other steps did. Members that run go on running."""
    trial.update_exemptions()
    trial.site.back_up()
    trial.is_before_restore = True
    for step in [*trial.some([create_for_pattern, trim]), grow, *trial.some([restart])]:
        step(trial)
    # A classic member that loses the Metadata request before its first join waits five minutes (docs/reference/groups.md).
    for application in trial.applications:
        if application.protocol is Protocol.CLASSIC and application.is_running():
            trial.until_subscribed(application)
    trial.site.lose_store_and_restore()
    trial.is_before_restore = False
    # A later failover would leave the restored cluster untried.
    trial.catch_up()


def fail_over(trial: Trial) -> None:
    """While all groups are stopped, the pattern may get a topic at the old site, and gets one at the new site."""
    trial.stop(trial.applications)
    for step in trial.some([create_for_pattern]):
        step(trial)
    trial.sites.swap()
    create_for_pattern(trial)


def write_everywhere_and_catch_up(trial: Trial) -> None:
    trial.write(trial.partitions(), 2)
    trial.catch_up()


def next_topic(trial: Trial) -> str:
    return f"orders-{len(trial.partition_counts)}"


def groups_of(topic: str, *protocols: Protocol) -> list[Application]:
    return [Application(f"{protocol}-{topic}", protocol, topic) for protocol in protocols]


def create(trial: Trial, topic: str) -> None:
    """Only its first partition gets records."""
    trial.partition_counts[topic] = trial.random.randint(2, 3)
    trial.site.do(f"topic create {topic} -p {trial.partition_counts[topic]}")
    trial.write(trial.partitions(topic)[:1], 3)
