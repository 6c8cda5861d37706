"""A directory as the cluster's bucket, and the tiered topic of the load."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager

from tests.chaos.cluster import NODES
from tests.chaos.operated import OperatedCluster, name
from tests.chaos.protocol import Partition
from tests.chaos.workload import Workload

TOPIC = "archive"
PARTITIONS = [(TOPIC, 0), (TOPIC, 1)]
# A limit in bytes, unlike one in time, leaves a segment for an accident to damage.
LOCAL_BYTES = 4096
CONFIGS = {"remote.storage.enable": "true", "remote.upload.interval.ms": "300", "local.retention.bytes": str(LOCAL_BYTES)}
AT_FDCWD, RENAME_EXCHANGE = -100, 2


class TieredTopic:
    def __init__(self, load: Workload) -> None:
        self.cluster: OperatedCluster = load.cluster
        self.load, self.bucket = load, load.cluster.directory / "bucket"
        # The records that were read back and compared while no disk had them.
        self.bucket_read_count = 0

    def create(self) -> None:
        self.cluster.operate(f"cluster config set remote.storage.url file://{self.bucket}")
        self.load.create_topic(TOPIC, len(PARTITIONS), CONFIGS)

    def local_start(self, node: int, tp: Partition) -> int:
        """Where the first segment of a replica begins."""
        offsets = [int(path.stem) for path in self.cluster.folder(node, tp).glob("*.log")]
        if not offsets:
            raise OSError(f"node {node} has no segment of {name(tp)}")
        return min(offsets)

    def evicted_count(self, tp: Partition) -> int:
        """The number of records that only the bucket has."""
        log = self.load.logs[tp]
        end = self.cluster.retry("listing segments", lambda: min(self.local_start(node, tp) for node in NODES))
        return sum(offset in log.records for offset in range(log.start, end))

    def until_settled(self) -> None:
        """Uploads reach the end of each log, and every replica applies local retention. The load must be paused."""
        self.cluster.wait("uploads", self._upload_problems, 0.2)
        self.cluster.wait("local retention", self._eviction_problems)

    def _upload_problems(self) -> list[str]:
        [topic] = self.cluster.query(f"topic describe {TOPIC}")
        tiers = {(TOPIC, one["partition"]): one.get("tier", {}) for one in topic["partitions"]}
        ends = {tp: self.load.logs[tp].end for tp in PARTITIONS}
        return [f"{name(tp)} ends at {end}: {tiers[tp]}" for tp, end in ends.items() if tiers[tp].get("uploaded_end_offset") != end]

    def _eviction_problems(self) -> list[str]:
        def has_excess(node: int, tp: Partition) -> bool:
            return sum(path.stat().st_size for path in sorted(self.cluster.folder(node, tp).glob("*.log"))[1:]) > LOCAL_BYTES

        return [f"node {node} keeps uploaded segments of {name(tp)}" for node in NODES for tp in PARTITIONS if has_excess(node, tp)]

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Inside, a symbolic link to itself has the bucket's place, so every request fails with ELOOP."""
        aside = self.bucket.with_name("bucket-aside")
        aside.symlink_to(self.bucket)
        # A consumer that is behind could need the bucket.
        with self.load.paused():
            exchange(aside, self.bucket)
        self.cluster.note("the bucket is unavailable")
        yield
        exchange(aside, self.bucket)
        aside.unlink()
        self.cluster.note("the bucket is available again")


def exchange(one: os.PathLike[str], other: os.PathLike[str]) -> None:
    """Swaps two names atomically. Between two renames, a node could create the missing directory."""
    if ctypes.CDLL(None, use_errno=True).renameat2(AT_FDCWD, os.fsencode(one), AT_FDCWD, os.fsencode(other), RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), f"cannot swap {one} and {other}")
