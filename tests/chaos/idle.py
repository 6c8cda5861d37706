"""Producers that stay idle through an accident. They send single requests, so no client library hides a refusal with a new epoch."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, TypeVar

from tests.chaos import protocol
from tests.chaos.cluster import Broken
from tests.chaos.operated import OperatedCluster, name
from tests.chaos.protocol import Partition, Record, Refused
from tests.chaos.workload import Log, Workload

T = TypeVar("T")
# The Kafka errors after which a client sends the same request again.
RETRIABLE = {3, 5, 6, 7, 14, 15, 16, 19, 20, 51, 56}
# Long enough for a trim to remove a producer's last batch, and for a move to follow.
LONG_IDLE_STEP_COUNT = 5


class Sent(NamedTuple):
    sequence: int
    record: Record
    offset: int


class SingleProducer:
    """An idempotent producer, or a transactional one of the older protocol, that writes one record at a time."""

    def __init__(self, cluster: OperatedCluster, transactional_id: str | None = None) -> None:
        self.cluster = cluster
        self.title = f"the transactional producer {transactional_id}" if transactional_id else "an idempotent producer"
        self.id = self.ask("initialize", lambda: cluster.ask_any(partial(protocol.init_producer, transactional_id=transactional_id)))
        self.last: dict[Partition, Sent] = {}

    def write(self, tp: Partition, record: Record) -> int:
        if self.id.transactional_id:
            self.ask_coordinator(f"add {name(tp)}", partial(protocol.add_to_transaction, producer=self.id, tp=tp))
        sequence = self.last[tp].sequence + 1 if tp in self.last else 0
        self.last[tp] = Sent(sequence, record, self.send(tp, sequence, record))
        return self.last[tp].offset

    def retry(self, tp: Partition) -> None:
        """Sends the last batch again, as after a lost response."""
        sequence, record, offset = self.last[tp]
        if (got := self.send(tp, sequence, record)) != offset:
            raise Broken(f"duplicated data: {self.title} retried {name(tp)}@{offset}, and it is stored again at offset {got}")

    def commit(self) -> None:
        self.ask_coordinator("commit", partial(protocol.end_transaction, producer=self.id, is_commit=True))

    def send(self, tp: Partition, sequence: int, record: Record) -> int:
        def request() -> int:
            return protocol.produce(self.cluster.kafka(self.cluster.placement(tp).leader), tp, self.id, sequence, record)

        return self.ask(f"write sequence {sequence} to {name(tp)}", request)

    def ask_coordinator(self, action: str, request: Callable[[protocol.Address], None]) -> None:
        self.ask(action, lambda: request(self.cluster.kafka(min(self.cluster.running()))))

    def ask(self, action: str, request: Callable[[], T]) -> T:
        def attempt() -> T:
            try:
                return request()
            except Refused as refused:
                if refused.code not in RETRIABLE:
                    raise Broken(f"refused producer: {self.title} cannot {action}: {refused}") from None
                raise

        return self.cluster.retry(f"{self.title} tries to {action}", attempt)


class IdleProducers:
    """Write to every partition of the load between two steps: one pair after each step, and another after every few steps."""

    def __init__(self, load: Workload) -> None:
        self.cluster, self.load = load.cluster, load
        self.producers: dict[tuple[int, str | None], SingleProducer] = {}
        self.logs: dict[Partition, Log] = {}
        self.step_count = 0

    def write_again(self) -> None:
        """The load must be paused."""
        self.forget_deleted_partitions()
        for period in (LONG_IDLE_STEP_COUNT, 1):
            if self.step_count % period == 0:
                self.transact(self.producer(period, f"idle-{period}"))
                self.retry_and_write(self.producer(period, None))
        self.step_count += 1

    def replace_transactional(self) -> None:
        """After a restore of the registries, transactional producers must initialize again."""
        self.producers = {key: producer for key, producer in self.producers.items() if not producer.id.transactional_id}

    def forget_deleted_partitions(self) -> None:
        for producer in self.producers.values():
            producer.last = {tp: sent for tp, sent in producer.last.items() if self.logs[tp] is self.load.logs.get(tp)}
        self.logs = dict(self.load.logs)

    def producer(self, period: int, transactional_id: str | None) -> SingleProducer:
        if (period, transactional_id) not in self.producers:
            self.producers[period, transactional_id] = SingleProducer(self.cluster, transactional_id)
        return self.producers[period, transactional_id]

    def transact(self, producer: SingleProducer) -> None:
        for tp in self.logs:
            self.write(producer, tp)
        producer.commit()
        for log in self.logs.values():
            log.markers.add(log.end)
            log.end += 1
        self.cluster.wait("commit markers", lambda: [
            f"{name(tp)} has none" for tp, log in self.logs.items()
            if self.cluster.ask_leader(protocol.list_offset, tp, protocol.LATEST) < log.end])

    def retry_and_write(self, producer: SingleProducer) -> None:
        for tp, log in self.logs.items():
            # A replica that was copied after a trim cannot know the trimmed batches.
            if tp in producer.last and producer.last[tp].offset >= log.start:
                producer.retry(tp)
            self.write(producer, tp)

    def write(self, producer: SingleProducer, tp: Partition) -> None:
        record = self.load.new_record(20)
        self.load.acknowledge(tp, record, producer.write(tp, record))
