"""What a run in steps asks of its cluster: operator commands, Kafka requests, and the diagnosis of a failed step."""

import json
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from itertools import groupby
from pathlib import Path
from typing import Any, TypeVar

from tests.chaos import protocol
from tests.chaos.clocks import Clocks
from tests.chaos.cluster import Broken, Cluster, Node
from tests.chaos.protocol import Address, Partition, Placement
from tests.chaos.volumes import Volume

T = TypeVar("T")
WARNING = re.compile("WARN(?!.*WITHOUT AUTHENTICATION)|ERROR|^thalweg:|panicked")


class OperatedCluster(Cluster):
    def __init__(self, directory: Path, patience_s: float, clocks: Clocks | None = None, **more: Any) -> None:
        super().__init__(directory, **more)
        self.patience_s, self.clocks = patience_s, clocks
        for node in self.nodes.values():
            node.stop_timeout_s = patience_s
        # Nodes that may let a request time out.
        self.asked_last: set[int] = set()
        self.volumes: dict[tuple[int, str], Volume] = {}
        self.log_positions = dict.fromkeys(self.numbers, 0)

    def begin_step(self, title: str) -> None:
        self.check()
        self.events = []
        self.log_positions = {node: self.log_file(node).stat().st_size for node in self.numbers}
        self.note(f"== {title}")

    def command(self, node: Node) -> list[str]:
        return [*(self.clocks.prefix(node.number) if self.clocks else []), *super().command(node)]

    def wait(self, goal: str, problems: Callable[[], list[str]], interval_s: float = 0.05, progress: Callable[[], int] = lambda: 0) -> None:
        """Polls until there are no problems. A failed request counts as one. The timeout restarts whenever `progress` grows."""
        began = time.monotonic()
        reached, timeout_s = progress(), self.patience_s
        while True:
            self.check()
            try:
                found = problems()
            except OSError as error:
                found = [str(error)]
            waited = time.monotonic() - began
            if not found:
                if waited > 1:
                    self.note(f"{goal} took {waited:.1f} s")
                return

            if progress() > reached:
                reached, timeout_s = progress(), waited + self.patience_s
            if waited > timeout_s:
                raise Broken(f"{goal}: not done after {waited:.0f} s: {'; '.join(found[:4])}")
            time.sleep(max(interval_s, min(waited / 10, 1)))

    def retry(self, goal: str, request: Callable[[], T]) -> T:
        results: list[T] = []
        self.wait(goal, lambda: results.append(request()) or [])
        return results[0]

    def cli(self, line: str) -> subprocess.CompletedProcess[str]:
        return self.offline(f"{line} -b {self.brokers}")

    def offline(self, line: str) -> subprocess.CompletedProcess[str]:
        """Runs a command without naming the brokers."""
        words = [self.binary, *line.split()]
        try:
            return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
        except subprocess.TimeoutExpired:
            raise Broken(f"command hangs: thalweg {line}") from None

    def output(self, line: str) -> str:
        done = self.cli(line)
        if done.returncode:
            self.note(f"thalweg {line}: exit {done.returncode}: {done.stderr.strip()}")
            raise OSError(done.stderr.strip())
        return done.stdout

    def operate(self, line: str) -> None:
        """Repeats an idempotent command until it succeeds."""
        self.note(f"thalweg {line}")
        self.retry(f"thalweg {line}", lambda: self.output(line))

    def query(self, line: str) -> Any:
        return json.loads(self.output(f"{line} --format json"))

    def kafka(self, node: int) -> Address:
        return self.nodes[node].host, self.nodes[node].kafka

    def ask_any(self, request: Callable[[Address], T]) -> T:
        errors = []
        for node in sorted(self.running(), key=lambda node: (node in self.asked_last, node)):
            try:
                return request(self.kafka(node))
            except OSError as error:
                errors.append(f"node {node}: {error}")
        raise OSError(", ".join(errors))

    def voters(self) -> list[int]:
        addresses = [one["address"] for one in self.query("coordinator list")["coordinators"] if one["voter"]]
        return [node.number for node in self.nodes.values() if f"{node.host}:{node.raft}" in addresses]

    def broker_id(self, node: int) -> int:
        return node

    def placements(self, address: Address) -> dict[Partition, Placement]:
        """With the numbers of nodes in place of broker ids."""
        return protocol.metadata(address)

    def placement(self, tp: Partition) -> Placement:
        def led(address: Address) -> Placement:
            found = self.placements(address).get(tp)
            if found is None or found.leader not in self.numbers:
                raise OSError(f"{name(tp)} has no leader")
            return found

        return self.ask_any(led)

    def leader(self, tp: Partition) -> int:
        return self.retry("election", lambda: self.placement(tp).leader)

    def transfer_leader(self, tp: Partition, node: int) -> None:
        self.operate(f"partition transfer-leader {tp[0]}:{tp[1]} --to {self.broker_id(node)}")

    def ask_leader(self, request: Callable[[Address, Partition, int], T], tp: Partition, argument: int) -> T:
        goal = f"{request.__name__}({name(tp)}, {argument})"
        return self.retry(goal, lambda: request(self.kafka(self.placement(tp).leader), tp, argument))

    def readiness(self, node: int) -> str:
        url = f"http://{self.nodes[node].host}:{self.nodes[node].http}/health/ready"
        try:
            with urllib.request.urlopen(url, timeout=3):
                return "ready"
        except urllib.error.HTTPError as error:
            return error.read().decode().strip()
        except OSError as error:
            return str(error)

    def folder(self, node: int, tp: Partition) -> Path:
        return self.nodes[node].home / "logs" / name(tp)

    def step_log(self, node: int) -> list[str]:
        with open(self.log_file(node), "rb") as file:
            file.seek(self.log_positions[node])
            return file.read().decode(errors="replace").splitlines()

    def diagnosis(self) -> str:
        """The events of the current step, and the first occurrence of each warning that the nodes logged in it."""
        lines = [next(same) for _, same in groupby(self.events, lambda event: event.partition(" ")[2])]
        for node in self.numbers:
            lines.append(f"node {node}: {self.readiness(node) if self.is_running(node) else 'not running'}")
            warnings = distinct([line for line in self.step_log(node) if WARNING.search(line)])
            lines += [f"    {line}" for line in (warnings if len(warnings) <= 8 else [*warnings[:4], "...", *warnings[-4:]])]
        return "\n".join(f"    {line.replace(f'{self.directory}/', '')[:360]}" for line in lines)

    def save_data(self) -> None:
        """Copies the data out of file systems that disappear with the run."""
        for node in self.nodes.values():
            if node.home.exists():
                shutil.copytree(node.home, self.directory / f"data-{node.number}")


def distinct(lines: list[str]) -> list[str]:
    first: dict[str, str] = {}
    for line in lines:
        first.setdefault(re.sub(r"\d+", "", line), line)
    return list(first.values())


def name(tp: Partition) -> str:
    return f"{tp[0]}-{tp[1]}"
