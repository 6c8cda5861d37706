"""What must hold after every accident, and what `thalweg cluster health` must say meanwhile."""

import json
import time
from functools import partial
from itertools import pairwise

from tests.chaos import protocol
from tests.chaos.cluster import NODES, Broken
from tests.chaos.idle import IdleProducers
from tests.chaos.operated import OperatedCluster, name
from tests.chaos.protocol import Partition
from tests.chaos.tiered import PARTITIONS as TIERED_PARTITIONS, TieredTopic
from tests.chaos.workload import Workload, record_of

# One `cluster health` costs a debug cluster about as much CPU time as a second of the load.
HEALTH_INTERVAL_S = 1


class Checks:
    def __init__(self, cluster: OperatedCluster, load: Workload, idle: IdleProducers | None = None,
                 tiered: TieredTopic | None = None) -> None:
        self.cluster, self.load, self.idle, self.tiered = cluster, load, idle, tiered
        # Health may trail the facts by the time that it takes to detect them: a session timeout, or a pass of the scrub.
        self.health_delay_s = cluster.patience_s / 2
        # The partitions that the cluster has besides those of the load.
        self.other_partitions: set[Partition] = set()
        self.last_health: list[str] = []
        self.last_warnings: list[str] = []
        self.was_red = False

    def all(self) -> None:
        self.load.until_written()
        with self.load.paused():
            self.until_healed()
            if self.tiered:
                self.tiered.until_settled()
            if self.idle:
                self.idle.write_again()
            self.records()
            self.registries()
        self.cluster.check()

    def health(self) -> list[str]:
        """The complaints of `cluster health`. It may have some and be green, if the cluster can bear another failure."""
        done = self.cluster.cli("cluster health --format json")
        report = json.loads(done.stdout or "{}")
        checks, warnings = report.get("checks", []), [warning["problem"] for warning in report.get("warnings", [])]
        if warnings != self.last_warnings:
            self.cluster.note(f"health warns: {'; '.join(warnings) or 'no longer'}")
        self.last_warnings = warnings
        bad = [f"{check['check']}: {check['detail']}" for check in checks if not check["good"]]
        is_red = bool(done.returncode)
        if checks and (report["healthy"] == is_red or (is_red and not bad)):
            raise Broken(f"wrong health: exit code {done.returncode} with the complaints {bad}")
        bad = bad if checks else [done.stderr.strip()]
        if (bad, is_red) != (self.last_health, self.was_red):
            self.cluster.note("; ".join([f"health is {'red' if is_red else 'green'}", *bad]))
        self.last_health, self.was_red = bad, is_red
        return bad

    def is_red(self) -> bool:
        self.health()
        return self.was_red

    def until_red(self, fault: str) -> None:
        deadline = time.monotonic() + self.health_delay_s
        while not self.is_red():
            self.cluster.check()
            if time.monotonic() > deadline:
                raise Broken(f"wrong health: green for {self.health_delay_s:.0f} s while {fault}")
            time.sleep(HEALTH_INTERVAL_S)

    def still_red(self, fault: str) -> None:
        if not self.is_red():
            raise Broken(f"wrong health: green again while {fault}")

    def until_green(self) -> None:
        self.cluster.wait("green health", self.health, HEALTH_INTERVAL_S)

    def until_in_sync(self) -> None:
        self.cluster.wait("replication", self.isr_problems, 0.1)

    def until_healed(self) -> None:
        """Waits until the cluster is whole, judged without `cluster health`, and holds that command to the same facts."""
        agreed = asked = time.monotonic()

        def problems() -> list[str]:
            nonlocal agreed, asked
            facts = self.isr_problems() or self.file_problems() or self.node_problems()
            if facts and time.monotonic() - asked < self.health_delay_s / 10:
                return facts
            complaints, asked = self.health(), time.monotonic()
            if bool(facts) == bool(complaints):
                agreed = time.monotonic()
            elif time.monotonic() - agreed > self.health_delay_s:
                verdict = f"green while {facts[0]}" if facts else f"red on a whole cluster: {complaints[0]}"
                raise Broken(f"wrong health: for {self.health_delay_s:.0f} s {verdict}")
            return facts or complaints

        self.cluster.wait("healing", problems, 0.3)

    def isr_problems(self) -> list[str]:
        for node in NODES:
            try:
                seen = self.cluster.placements(self.cluster.kafka(node))
            except OSError as error:
                return [f"node {node} does not respond: {error}"]
            if seen.keys() != (expected := self.load.logs.keys() | self.other_partitions):
                return [f"node {node} has the partitions {sorted(seen)}, not {sorted(expected)}"]
            if bad := [tp for tp, placed in seen.items() if placed.leader not in NODES or placed.isr != list(NODES)]:
                return [f"node {node} sees {name(tp)} as {seen[tp]}" for tp in bad]
        return []

    def file_problems(self) -> list[str]:
        """Every replica has every batch on disk, with equal bytes. Segment boundaries may differ, and so may the local
        starts of a tiered partition."""
        problems = []
        for tp in self.load.logs:
            try:
                copies = [self._stored(node, tp) for node in NODES]
            except (OSError, ValueError) as error:
                problems.append(str(error))
                continue
            distinct = sorted(set().union(*copies))
            if differing := [batch.first for before, batch in pairwise(distinct) if batch.first <= before.last]:
                problems.append(f"the replicas of {name(tp)} differ in the batch at offset {differing[0]}")
        return problems

    def _stored(self, node: int, tp: Partition) -> list[protocol.Batch]:
        log, found = self.load.logs[tp], []
        paths = sorted(self.cluster.folder(node, tp).glob("*.log"))
        trimmed_count = sum(int(path.stem) <= log.start for path in paths[1:])
        for path in paths[trimmed_count:]:
            try:
                found += [batch for batch in protocol.batches(path.read_bytes()) if batch.last >= log.start]
            except ValueError as error:
                raise ValueError(f"node {node} has an {error} of {name(tp)}/{path.name}") from None
        offset = max(log.start, int(paths[0].stem)) if paths and tp in TIERED_PARTITIONS else log.start
        for batch in found:
            if not batch.first <= offset <= batch.last:
                raise ValueError(f"node {node} has offset {batch.first} of {name(tp)} on disk in place of {offset}")
            offset = batch.last + 1
        if offset != log.end:
            raise ValueError(f"node {node} has {name(tp)} on disk up to offset {offset}, not {log.end}")
        return found

    def node_problems(self) -> list[str]:
        """Every node is ready, and three vote and apply what the coordinators commit."""
        cluster = self.cluster
        if unready := [f"node {node} is not ready: {why}" for node in cluster.numbers if (why := cluster.readiness(node)) != "ready"]:
            return unready
        members = cluster.query("coordinator list")["coordinators"]
        nodes = {f"{node.host}:{node.raft}": node.number for node in cluster.nodes.values()}
        voters = sorted(one["address"] for one in members if one["voter"])
        if not len(voters) == len(nodes.keys() & voters) == len(NODES):
            return [f"the voters are {voters}"]
        applied = [cluster.metric(nodes[address], "thalweg_coordinator_last_applied_index") for address in voters]
        if None in applied or len(set(applied)) > 1:
            return [f"the coordinators have applied {applied} entries"]
        former = [one["address"] for one in members if not one["voter"] and one["address"] not in nodes.keys() - voters]
        return [f"a former coordinator at {address} is still a member" for address in former]

    def records(self) -> None:
        """A new consumer reads exactly the acknowledged records. The load must be paused."""
        logs = self.load.logs
        for tp, log in logs.items():
            ends = [self.cluster.ask_leader(protocol.list_offset, tp, end) for end in (protocol.EARLIEST, protocol.LATEST)]
            if ends != [log.start, log.end]:
                raise Broken(f"wrong data: {name(tp)} has the offsets {ends}, not {[log.start, log.end]}")
        evicted_count = sum(map(self.tiered.evicted_count, TIERED_PARTITIONS)) if self.tiered else 0
        positions = {tp: log.start for tp, log in logs.items()}
        consumer = self.load.consumer(positions, 20)

        def unread() -> list[str]:
            for message in consumer.consume(100_000, 0):
                tp, offset = (message.topic(), message.partition()), message.offset()
                if message.error():
                    raise Broken(f"wrong data: reading {name(tp)}: {message.error().str()}")
                if offset != logs[tp].next_record(positions[tp]) or record_of(message) != logs[tp].records.get(offset):
                    raise Broken(f"wrong data: {name(tp)}@{offset} is not the record acknowledged at {positions[tp]}")
                positions[tp] = offset + 1
            return [f"{name(tp)} is read to {at} of {logs[tp].end}" for tp, at in positions.items() if at < logs[tp].end]

        try:
            self.cluster.wait("reading back", unread, progress=lambda: sum(positions.values()))
        finally:
            consumer.close()
        if evicted_count:
            self.cluster.note(f"{evicted_count} records were read from the bucket")
            self.tiered.bucket_read_count += evicted_count

    def lookups(self, tp: Partition, offsets: range) -> None:
        """The leader's indexes find these records by offset and by timestamp."""
        log = self.load.logs[tp]
        for offset in map(log.next_record, offsets):
            data = self.cluster.ask_leader(fetch_downloaded if tp in TIERED_PARTITIONS else protocol.fetch, tp, offset)
            try:
                found = any(batch.first <= offset <= batch.last for batch in protocol.batches(data))
            except ValueError:
                found = False
            if not found:
                raise Broken(f"wrong data: a fetch of {name(tp)}@{offset} returns {len(data)} bytes without that offset")
            timestamp = log.records[offset].timestamp
            expected = next(at for at, record in log.records.items() if at >= log.start and record.timestamp >= timestamp)
            if log.next_record(got := self.cluster.ask_leader(protocol.list_offset, tp, timestamp)) != expected:
                raise Broken(f"wrong data: timestamp {timestamp} of {name(tp)} is found at offset {got}, not {expected}")

    def registries(self) -> None:
        cluster = self.cluster
        for (group, tp), offset in self.load.offsets.items():
            got = cluster.retry("offset fetch", partial(cluster.ask_any, partial(protocol.committed, group=group, tp=tp)))
            if got != offset:
                raise Broken(f"lost commit: {group} is at offset {got}, and {offset} was acknowledged")
        for topic in cluster.retry("describing", lambda: cluster.query(f"topic describe -a {' '.join(self.load.configs)}")):
            values = {config["name"]: config["value"] for config in topic["configs"]}
            for key, value in self.load.configs[topic["topic"]].items():
                if values.get(key) != value:
                    raise Broken(f"lost config: {key} of {topic['topic']} is {values.get(key)}, not {value}")


def fetch_downloaded(address: protocol.Address, tp: Partition, offset: int) -> bytes:
    """A fetch that does not wait returns nothing until the broker has read the records from the bucket."""
    if not (data := protocol.fetch(address, tp, offset)):
        raise OSError("the response has no records")
    return data
