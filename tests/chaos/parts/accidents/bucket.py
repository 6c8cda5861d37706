"""Accidents of the bucket."""

import time

from tests.chaos import protocol, tiered
from tests.chaos.cluster import Broken
from tests.chaos.operated import name
from tests.chaos.protocol import Partition, Refused

from . import actions
from .step import Step

HOLD_S = 2.5
OFFSET_OUT_OF_RANGE = 1


def outage(step: Step) -> None:
    """Producers and reads from disk continue, also through a restart or a move. Health reports the bucket."""
    cluster, load, tp = step.cluster, step.load, step.pick(tiered.PARTITIONS)
    step.checks.until_in_sync()
    step.serve_until_evicted(tp)
    with step.checks.tiered.outage():
        with step.in_state():
            pass
        if step.pick([True, False, False]):
            step.checks.until_in_sync()
            move_off(step, tp)
            actions.start_move(step, tp, step.shuffled_nodes())
        step.checks.until_in_sync()
        step.serve(HOLD_S)
        cluster.wait("report of the outage", lambda: [] if bucket_complaints(step) else ["health does not mention it"], 0.3)
        fetch_evicted(step, tp)
    # Health reports a failed read until another one succeeds.
    with load.paused():
        step.checks.records()
    # The brokers' retries are up to 30 s apart by now.
    step.checks.until_green()


def move_off(step: Step, tp: Partition) -> None:
    """The move completes. The old log may stay on its disk, because the bucket cannot show that it has the records."""
    cluster = step.cluster
    actions.start_move(step, tp, [other for other in step.shuffled_nodes() if other != step.node])

    def problems() -> list[str]:
        [topic] = cluster.query(f"topic describe {tp[0]}")
        is_replica = cluster.broker_id(step.node) in topic["partitions"][tp[1]]["replicas"]
        return [f"node {step.node} is still a replica"] if is_replica else []

    cluster.wait("move", problems, 0.2)


def fetch_evicted(step: Step, tp: Partition) -> None:
    """The leader may return nothing, a retriable error or cached records. It must not make the consumer skip."""
    offset = step.load.logs[tp].start
    # The first fetch only starts the download.
    for _ in range(3):
        try:
            data = protocol.fetch(step.cluster.kafka(step.cluster.leader(tp)), tp, offset)
        except Refused as refused:
            if refused.code == OFFSET_OUT_OF_RANGE:
                raise Broken(f"lost data: {name(tp)}@{offset} is out of range while the bucket is unavailable") from None
        else:
            if data and next(protocol.batches(data)).first > offset:
                raise Broken(f"lost data: a fetch of {name(tp)}@{offset} skips records while the bucket is unavailable")
        time.sleep(0.1)


def bucket_complaints(step: Step) -> list[str]:
    return [text for text in step.checks.health() + step.checks.last_warnings if "bucket" in text or "upload" in text]
