"""Keeps the replicas of all nodes moving between their two log directories."""

import threading
from collections.abc import Sequence
from pathlib import Path

from tests.chaos.cluster import Cluster


class DiskMoves:
    """Drains each node's directories in turn. A command that fails, as during a power cut, is left for the next round."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self._run, args=(number, node.log_dirs), daemon=True) for number, node in cluster.nodes.items()]
        for thread in self.threads:
            thread.start()

    def _run(self, node: int, dirs: Sequence[Path]) -> None:
        while not self.is_over.wait(1):
            self.cluster.tool("broker", "undrain", str(node), "--log-dir", str(dirs[1]), check=False)
            self.cluster.tool("broker", "drain", str(node), "--log-dir", str(dirs[0]), "--no-wait", check=False)
            dirs = dirs[::-1]

    def stop(self) -> list[str]:
        """Returns the failures."""
        self.is_over.set()
        for thread in self.threads:
            thread.join()
        logs = {node: self.cluster.log_file(node).read_text() for node in self.cluster.numbers}
        return [f"node {node} has moved no replica between its disks" for node, log in logs.items() if MOVED not in log]


MOVED = "the replica has moved to another log directory"
