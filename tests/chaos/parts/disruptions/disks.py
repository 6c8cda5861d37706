"""Nodes on the machine's own disk, whose syncs can be delayed."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from tests.chaos.cluster import Cluster, Node, run
from tests.chaos.kafka_nodes import KafkaNodes

SYNC_DELAY_MS = 400


class Nodes(Cluster):
    """The delay comes from a preloaded library, because strace would slow every other system call too."""

    def configure(self) -> None:
        source = Path(__file__).parents[1] / "overload/disk.c"
        run(["cc", "-std=gnu23", "-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-DREAL_SYNCS=1", str(source), "-o", f"{self.directory}/disk.so"])
        super().configure()

    def command(self, node: Node) -> list[str]:
        return ["env", f"LD_PRELOAD={self.directory}/disk.so", f"DISK_LEDGER={self.ledger(node.number)}",
                f"DISK_SYNC_MS={SYNC_DELAY_MS}", "DISK_BYTES_PER_SECOND=0", *super().command(node)]

    @contextlib.contextmanager
    def slow_disk(self, number: int) -> Iterator[None]:
        self.ledger(number).touch()
        try:
            yield
        finally:
            self.ledger(number).unlink()

    def ledger(self, number: int) -> Path:
        return self.directory / f"{number}.ledger"


class NodesOfKafka(Nodes, KafkaNodes):
    pass
