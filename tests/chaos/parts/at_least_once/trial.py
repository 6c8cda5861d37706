"""The topics and groups of one run, and the checks of the rule."""

import random
import time
from collections.abc import Iterable
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer

from tests.chaos.cluster import DEADLINE_S, Broken, until

from .applications import Application, Partition, Protocol, Record
from .ledger import Ledger
from .sites import TOPICS, Site, Sites

PATTERN = f"^{TOPICS}"
# While a group has not caught up, later records show whether it has passed the awaited ones.
PROBE_INTERVAL_S = 3


class Trial:
    def __init__(self, directory: Path, seed: int) -> None:
        self.random, self.sites = random.Random(seed), Sites(directory)
        self.partition_counts: dict[str, int] = {}
        self.written: list[Record] = []
        self.ledgers: dict[Application, Ledger] = {}
        # A restore takes back the positions that were stored after its backup.
        self.is_before_restore = False

    @property
    def site(self) -> Site:
        return self.sites.primary

    @property
    def applications(self) -> list[Application]:
        return list(self.ledgers)

    def partitions(self, *topics: str) -> list[Partition]:
        return [Partition(topic, index) for topic in topics or self.partition_counts for index in range(self.partition_counts[topic])]

    def topics(self, application: Application) -> list[str]:
        return [topic for topic in self.partition_counts if application.subscription in (topic, PATTERN)]

    def some[T](self, items: list[T]) -> list[T]:
        return [item for item in items if self.random.random() < 0.5]

    def subscribe(self, applications: list[Application]) -> None:
        """Starts new groups. A queue owes even the older records, and another group may lack a position where there are any."""
        for application in applications:
            ledger = self.ledgers[application] = Ledger()
            older = [record for record in self.written if record.partition.topic in self.topics(application)]
            if application.protocol is Protocol.SHARE:
                ledger.owe(older)
            else:
                ledger.exempt = {record.partition for record in older}
            application.start(self.site.brokers)
        for application in applications:
            self.until_subscribed(application)

    def until_subscribed(self, application: Application) -> None:
        def has_subscribed() -> bool:
            application.check()
            # A classic member of librdkafka does not join while its topic is missing.
            if application.protocol is Protocol.CLASSIC and not self.topics(application):
                return application.has_missed_topic
            view = self.site.describe(application.group)
            return bool(view.get("members")) and (application.protocol is not Protocol.CLASSIC or view["state"] == "Stable")

        until(has_subscribed, f"{application.group} does not subscribe", interval_s=0.5)

    def until_empty(self, application: Application) -> None:
        until(lambda: not self.site.describe(application.group).get("members"), f"{application.group} keeps a member", interval_s=0.5)

    def write(self, partitions: list[Partition], count: int) -> None:
        """That many records to each."""
        self.update_exemptions()
        producer, records, errors = Producer({"bootstrap.servers": self.site.brokers, "log_level": 0}), [], []

        def note(error: KafkaError | None, message: Message) -> None:
            errors.append(error) if error else records.append(Record.of(message))

        for partition in partitions * count:
            producer.produce(partition.topic, b"order", partition=partition.index, on_delivery=note)
        if producer.flush(DEADLINE_S) or errors:
            raise Broken(f"not every record is acknowledged: {errors}")
        self.site.note(f"wrote {summary(records)}")
        self.written += records
        for application, ledger in self.ledgers.items():
            ledger.owe(record for record in records if record.partition.topic in self.topics(application))

    def update_exemptions(self) -> None:
        for application, ledger in self.ledgers.items():
            if ledger.exempt and not self.is_before_restore:
                rows = self.site.describe(application.group).get("partitions", [])
                ledger.exempt &= {Partition(row["topic"], row["partition"]) for row in rows if row.get("has_position") is False}

    def check(self) -> None:
        """Fails if a consumer has skipped a record. A queue promises no order, so only `catch_up` judges it."""
        for application in self.ledgers:
            application.check()
            if application.protocol is not Protocol.SHARE:
                self.judge(application, dict(sorted(application.delivered)))

    def judge(self, application: Application, positions: dict[Partition, int]) -> None:
        if skipped := self.ledgers[application].skipped(positions, application.delivered):
            raise Broken(f"{application.group} has skipped {summary(skipped)}")

    def resume(self, application: Application) -> None:
        if application.is_paused:
            self.site.do(f"group resume {application.group}", *unmatched_flags(application))
            application.is_paused = False

    def catch_up(self) -> None:
        """Runs every group until it has delivered what it is owed now, or has passed some of it."""
        owed = {application: set(ledger.owed) for application, ledger in self.ledgers.items()}
        self.stop(application for application in self.ledgers if application.lacks_partitions)
        for application in self.ledgers:
            self.resume(application)
            application.start(self.site.brokers)
        probe_at = time.monotonic() + PROBE_INTERVAL_S

        def awaited() -> dict[Application, set[Record]]:
            return {application: rest for application, records in owed.items() if (rest := records.difference(application.delivered))}

        def complaint() -> str:
            return "; ".join(f"{one.group} does not get {summary(records)}" for one, records in awaited().items())

        def has_caught_up() -> bool:
            nonlocal probe_at
            self.check()
            if (late := awaited()) and time.monotonic() > probe_at:
                self.site.note(complaint())
                for queue in (application for application in late if application.protocol is Protocol.SHARE):
                    rows = self.site.describe(queue.group).get("partitions", [])
                    self.judge(queue, {Partition(row["topic"], row["partition"]): row["committed_offset"] or 0 for row in rows})
                self.write(sorted({record.partition for records in late.values() for record in records}), 1)
                probe_at = time.monotonic() + PROBE_INTERVAL_S
            return not late

        until(has_caught_up, complaint)

    def stop(self, applications: Iterable[Application]) -> None:
        """A member that closes while it joins would keep its partitions for a whole session."""
        applications = [application for application in applications if application.is_running()]
        for application in applications:
            self.until_subscribed(application)
        self.stop_now(applications)

    def stop_now(self, applications: list[Application]) -> None:
        for application in applications:
            application.must_stop.set()
        for application in applications:
            application.stop()

    def close(self) -> None:
        try:
            self.stop_now(self.applications)
        finally:
            self.sites.close()


def unmatched_flags(application: Application) -> list[str]:
    """An undone seek can leave a stopped group without offsets in a topic that its pattern has not matched yet. A pause then asks."""
    return ["--unread-from=earliest"] if application.subscription == PATTERN else []


def summary(records: Iterable[Record]) -> str:
    offsets: dict[Partition, list[int]] = {}
    for record in sorted(records):
        offsets.setdefault(record.partition, []).append(record.offset)
    return ", ".join(f"{partition} {some}" for partition, some in offsets.items()) or "nothing"
