"""Counts the instructions that real brokers execute for one record, from its produce request to a consumer's fetch.

Three brokers run under callgrind, and their coordinator without it. `thalweg perf e2e` sends records so slowly that each has its own
requests and its own commit. The count of an equally long run with one record is subtracted, which removes timers and connecting.
"""

import json
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from tests.harness import nodes

BROKER_IDS = (1, 2, 3)
RECORDS, RATE = 400, 40


class Cluster:
    def __init__(self, binary: Path, folder: Path) -> None:
        self.binary, self.folder = binary, folder
        self.addresses: dict[int, str] = {broker: nodes.free_address() for broker in BROKER_IDS}
        self.nodes = {number: nodes.Node(folder / f"{number}.log") for number in (0, *BROKER_IDS)}

    def start(self) -> None:
        coordinator = nodes.free_address()
        self.start_node(0, [], "--roles=coordinator", "--coordinator-id=1", f"--coordinator-listen={coordinator}",
                        f"--coordinator-peers=1@{coordinator}")
        for broker, address in self.addresses.items():
            callgrind = ["valgrind", "--tool=callgrind", "--fair-sched=yes", f"--callgrind-out-file={self.folder}/profile-{broker}"]
            self.start_node(broker, callgrind, "--roles=broker", f"--broker-id={broker}", f"--listen={address}",
                            f"--coordinators={coordinator}")

        for node in self.nodes.values():
            node.wait()

    def start_node(self, number: int, wrapper: list[str], *flags: str) -> None:
        command = [*wrapper, self.binary, "start", f"--data-dir={self.folder}/{number}", f"--http={nodes.free_address()}", *flags]
        self.nodes[number].start(command)

    def run(self, command: str) -> str:
        line = [str(self.binary), *command.split(), f"--brokers={self.addresses[1]}", "--format=json"]
        return subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True).stdout

    def dump(self, broker: int) -> Path:
        """Writes the profile since the last one."""
        subprocess.run(["vgdb", f"--pid={self.nodes[broker].process.pid}", "dump"], check=True, capture_output=True)
        return max(self.folder.glob(f"profile-{broker}.*"), key=lambda path: int(path.suffix[1:]))

    def profile(self, topic: str, broker: int, record_count: int) -> Path:
        """Covers the same time for any `record_count`."""
        self.dump(broker)
        end = time.monotonic() + RECORDS / RATE + 3
        self.run(f"perf e2e {topic} --records={record_count} --rate={RATE} --size=300")
        time.sleep(max(0.0, end - time.monotonic()))
        return self.dump(broker)


def total(profile: Path) -> int:
    return int(re.findall(r"^(?:summary|totals): (\d+)", profile.read_text(), re.MULTILINE)[0])


def counts(binary: Path, kept: Path) -> dict[str, int]:
    """Leaves a profile for each count in `kept`, for callgrind_annotate."""
    result = {}
    kept.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(binary, Path(folder))
        try:
            cluster.start()
            for name, replica_count, is_leader in [("alone", 1, True), ("leader", 3, True), ("follower", 3, False)]:
                cluster.run(f"topic create {name} --partitions=1 --replicas={replica_count}")
                # The first records create the log's files and its place in the journal.
                cluster.run(f"perf e2e {name} --records=20 --rate={RATE}")
                leader = json.loads(cluster.run(f"topic describe {name}"))[0]["partitions"][0]["leader"]
                broker = leader if is_leader else leader % len(BROKER_IDS) + 1

                few, many = cluster.profile(name, broker, 1), cluster.profile(name, broker, RECORDS + 1)
                result[f"a record on a node: {name}"] = round((total(many) - total(few)) / RECORDS)
                shutil.copy(many, kept / f"{name}.callgrind")
        finally:
            nodes.kill(*cluster.nodes.values())
    return result
