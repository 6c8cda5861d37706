"""The kinds of cluster on which accidents happen."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

from tests.chaos.clocks import Clocks
from tests.chaos.cluster import Network, run
from tests.chaos.operated import OperatedCluster
from tests.chaos.volumes import Volume

from .actions import ACTIONS, alter_config, move, trim
from .joined import JoinedCluster, RackedCluster
from .step import Step

# Shorter timers. Raft's election timeout and the checkpoint intervals keep their defaults.
PROPERTIES = {
    "auto.create.topics.enable": "false",
    # Heartbeats are most of the CPU time of an idle debug cluster.
    "coordinator.heartbeat.interval.ms": "250",
    "broker.heartbeat.interval.ms": "600",
    "broker.session.timeout.ms": "3000",
    "replica.lag.time.max.ms": "3000",
    "replica.fetch.backoff.ms": "200",
    "log.retention.check.interval.ms": "1000",
    "offsets.retention.check.interval.ms": "1000",
    "log.segment.delete.delay.ms": "200",
    "log.index.interval.bytes": "1024",
    "log.scrub.interval.ms": "1500",
    "remote.delete.delay.ms": "2000",
}
DISK_MIB = 512
# By default, librdkafka waits up to a minute for a broker that stays silent.
IMPATIENT = {"socket.timeout.ms": 6000, "socket.connection.setup.timeout.ms": 3000}


class Shape(NamedTuple):
    cluster: type[OperatedCluster]
    # Settings of the load's clients.
    client: dict[str, int]
    actions: Sequence[Callable[[Step], None]] = ACTIONS
    batches_per_s: float = 10
    has_clocks: bool = False
    has_volumes: bool = False

    def prepare(self, directory: Path, network: Network, patience_s: float, mounts: ExitStack) -> OperatedCluster:
        """The nodes do not run yet. Their disks last as long as `mounts`."""
        homes = {node: directory / f"disk-{node}/data" for node in self.cluster.numbers}
        clocks = Clocks(directory) if self.has_clocks else None
        cluster = self.cluster(directory, patience_s, clocks, network=network, properties=PROPERTIES, homes=homes)
        for node, home in homes.items():
            home.parent.mkdir()
            mounts.callback(home.parent.rmdir)
            if self.has_volumes:
                for name, path in (("data", home.parent), ("logs", home / "logs")):
                    cluster.volumes[node, name] = mounts.enter_context(closing(Volume(path, DISK_MIB)))
            else:
                run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", str(home.parent)])
                mounts.callback(run, ["umount", "--lazy", str(home.parent)])
        return cluster


STATIC = Shape(OperatedCluster, {}, has_clocks=True)
TOKEN = Shape(JoinedCluster, {})
VOLUMES = Shape(OperatedCluster, IMPATIENT, batches_per_s=1, has_volumes=True)
# The other actions would put partitions of the load beyond the three nodes whose files are compared.
RACKS = Shape(RackedCluster, IMPATIENT, [move, trim, alter_config], batches_per_s=1)
# The longest steps come first, so that the jobs of a run end together.
ALL = [RACKS, VOLUMES, TOKEN, STATIC]
