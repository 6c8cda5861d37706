"""Accidents of an idempotent producer on a partition that was quiet for days and then gets many batches."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import Producer

from tests.chaos import protocol
from tests.chaos.cluster import NODES, Broken
from tests.chaos.faults import others
from tests.chaos.idle import SingleProducer
from tests.chaos.protocol import Record
from tests.chaos.workload import CLIENT

from . import actions
from .step import Step

TOPIC = "quiet"
TP = TOPIC, 0
QUIET_MS = 3 * 86_400_000
BATCH_COUNT = 1500


def retry_after_quiet_days(step: Step) -> None:
    """The producer retries a batch after the other batches, and perhaps after a restart of the leader."""
    with quiet_topic(step, ""):
        SingleProducer(step.cluster).write(TP, record(b"old", QUIET_MS))
        producer = SingleProducer(step.cluster)
        producer.write(TP, record(b"retried"))
        write_batches(step, b"other")
        with step.in_state():
            pass
        lead(step)
        producer.retry(TP)
        write_at_end(step, producer)


def compacted_and_moved(step: Step) -> None:
    """Compaction removes the producer's last record and keeps the one before. Then a new replica takes over."""
    cluster = step.cluster
    with quiet_topic(step, "-c cleanup.policy=compact"):
        producer = SingleProducer(cluster)
        for key in (b"own", b"shared"):
            producer.write(TP, record(key, QUIET_MS))
        write_batches(step, b"shared")
        cluster.operate(f"topic compact {TOPIC}")
        actions.move_off(step, TP, step.node)
        actions.start_move(step, TP, [step.node, *others(step.node)])
        lead(step)
        with step.in_state():
            pass
        lead(step)
        write_at_end(step, producer)


@contextmanager
def quiet_topic(step: Step, options: str) -> Iterator[None]:
    step.checks.until_in_sync()
    step.cluster.operate(f"topic create {TOPIC} --if-not-exists -p 1 -r 3 {options}")
    lead(step)
    yield
    step.cluster.operate(f"topic delete {TOPIC} --if-exists")


def lead(step: Step) -> None:
    cluster = step.cluster
    cluster.wait("replication", lambda: [] if (placed := cluster.placement(TP)).isr == list(NODES) else [f"{TOPIC} is {placed}"])
    cluster.transfer_leader(TP, step.node)


def write_batches(step: Step, key: bytes) -> None:
    errors = []
    other = Producer({**CLIENT, "bootstrap.servers": step.cluster.brokers, "batch.num.messages": 1, "linger.ms": 0})
    for _ in range(BATCH_COUNT):
        other.produce(TOPIC, b"value", key, on_delivery=lambda error, _: errors.append(error))
    step.cluster.wait("produce", lambda: [f"{count} records are in flight"] if (count := other.flush(0.2)) else [])
    if any(errors):
        raise Broken(f"client error: producing to {TOPIC}: {next(filter(None, errors))}")


def write_at_end(step: Step, producer: SingleProducer) -> None:
    """The producer's next record is stored, and a retry of it is not."""
    end = step.cluster.ask_leader(protocol.list_offset, TP, protocol.LATEST)
    if (offset := producer.write(TP, record(b"next"))) != end:
        raise Broken(f"lost or duplicated data: {TOPIC} acknowledged offset {offset} when it ended at {end}")
    producer.retry(TP)


def record(key: bytes, age_ms: int = 0) -> Record:
    return Record(key, b"value", time.time_ns() // 1_000_000 - age_ms)
