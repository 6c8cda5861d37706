"""A wall clock for each node, through libfaketime. The machine's clock and the monotonic clocks stay as they are."""

from pathlib import Path

from tests.chaos.cluster import NODES

LIBRARY = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


class Clocks:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        for node in NODES:
            self.set(node, 0)

    def prefix(self, node: int) -> list[str]:
        """The words before a command that make it read the node's clock."""
        return [
            "env", f"LD_PRELOAD={LIBRARY}", f"FAKETIME_TIMESTAMP_FILE={self.file(node)}", "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1",
        ]

    def set(self, node: int, days: int) -> None:
        """Puts the clock that many days ahead of the real one. A running node sees it within two seconds."""
        partial = self.directory / "next.clock"
        partial.write_text(f"{days:+}d\n")
        partial.replace(self.file(node))

    def file(self, node: int) -> Path:
        return self.directory / f"{node}.clock"
