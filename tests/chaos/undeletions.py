"""A topic that is being deleted or restored at each power cut, and must have every acknowledged record afterwards."""

import random
import subprocess
import time

from tests.chaos.cluster import Broken, Cluster

PARTITIONS = 4


class Undeletions:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster, self.rng = cluster, random.Random(seed)
        self.name, self.count, self.round = "undone-0", 0, 0
        self.command: subprocess.Popen[bytes] | None = None
        cluster.create_topic(self.name, PARTITIONS)

    def before_cut(self) -> None:
        """Writes records, and returns while the topic's deletion, or its undeletion under a new name, is under way."""
        values = "".join(f"{value}\n" for value in range(self.count, self.count + 100))
        done = subprocess.run(self.words("topic", "produce", self.name), input=values, capture_output=True, text=True)
        if done.returncode:
            raise Broken(f"records for {self.name} were refused: {done.stderr.strip()}")
        self.count, self.round = self.count + 100, self.round + 1

        interrupted = ["topic", "delete", self.name, "--yes"]
        if self.round % 2 == 0:
            self.cluster.tool(*interrupted)
            self.cluster.ask("topic", "undelete", self.name, "--dry-run")
            interrupted = ["topic", "undelete", self.name, "--as", f"undone-{self.round}", "--yes"]
        self.command = subprocess.Popen(self.words(*interrupted), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        time.sleep(self.rng.uniform(0, 0.4))

    def after_kill(self) -> None:
        """The command must not go on when the nodes are back."""
        if self.command:
            self.command.kill()
            self.command.wait()

    def check(self) -> None:
        """Restores the topic if it is deleted, without accepting a loss, and reads it."""
        def find() -> str | None:
            live = (name for name in (f"undone-{self.round}", self.name) if self.cluster.partitions(name))
            if name := next(live, None):
                return name
            self.cluster.tool("topic", "undelete", self.name, "--yes", check=False)
            return None

        self.name = self.cluster.until(find, f"{self.name} cannot be restored whole")
        self.cluster.until_in_sync(self.name)

        def is_whole() -> bool:
            output = self.cluster.tool("topic", "consume", self.name, "-e", check=False) or ""
            return sorted(map(int, output.split())) == list(range(self.count))

        self.cluster.until(is_whole, f"{self.name} does not have exactly its {self.count} records")

    def words(self, *words: str) -> list[str]:
        return [self.cluster.binary, *words, "-b", self.cluster.brokers]
