"""What an operator does on an ordinary day. One action precedes each accident."""

from tests.chaos.cluster import NODES
from tests.chaos.protocol import Partition

from .step import RECREATED, Step

PARTITION_COUNT_MAX = 4
RECORD_COUNT_MAX = 600
CONFIGS = {
    "segment.ms": [1000, 2000, 5000],
    "retention.ms": [-1, 86_400_000],
    "index.interval.bytes": [256, 1024, 4096],
    "compression.type": ["producer", "lz4", "zstd", "uncompressed"],
}


def move(step: Step) -> None:
    """Drops one replica and adds it again. The second move may still run when the accident happens."""
    tp = step.pick(sorted(step.load.logs))
    move_off(step, tp, step.pick(NODES))
    start_move(step, tp, step.shuffled_nodes())


def move_off(step: Step, tp: Partition, node: int) -> None:
    start_move(step, tp, [other for other in step.shuffled_nodes() if other != node])
    step.cluster.wait("move", lambda: [f"node {node} keeps its replica"] if step.cluster.folder(node, tp).exists() else [])


def start_move(step: Step, tp: Partition, nodes: list[int]) -> None:
    broker_ids = ",".join(str(step.cluster.broker_id(node)) for node in nodes)
    step.cluster.operate(f"partition move {tp[0]}:{tp[1]} --no-wait --to {broker_ids}")


def trim(step: Step) -> None:
    tp = step.pick(sorted(step.load.logs))
    log = step.load.logs[tp]
    step.load.trim(tp, step.pick([step.pick(range(log.start, log.end + 1)), max(log.start, log.end - 1), log.end]))


def trim_long_logs(step: Step) -> None:
    """Keeps the cost of reading everything back constant over a long run."""
    for tp, log in step.load.logs.items():
        if log.end - log.start > RECORD_COUNT_MAX:
            step.load.trim(tp, log.end - RECORD_COUNT_MAX // 2)


def alter_config(step: Step) -> None:
    key = step.pick(list(CONFIGS))
    step.load.alter(step.pick(sorted(step.load.configs)), key, step.pick(CONFIGS[key]))


def recreate(step: Step) -> None:
    with step.load.paused():
        step.load.close()
        step.load.delete_topic(RECREATED)
        step.load.create_topic(RECREATED, step.pick([1, 2]))
        step.checks.until_in_sync()
        step.load.open()


def add_partition(step: Step) -> None:
    if (RECREATED, PARTITION_COUNT_MAX - 1) in step.load.logs:
        recreate(step)
    with step.load.paused():
        step.load.close()
        step.load.add_partition(RECREATED)
        step.checks.until_in_sync()
        step.load.open()


def stop_all(step: Step) -> None:
    step.cluster.stop(*NODES)
    step.cluster.start(*step.shuffled_nodes())
    step.checks.until_in_sync()


# Repeated by weight.
ACTIONS = [*[move, trim, alter_config] * 3, *[recreate, add_partition] * 2, stop_all]
