"""Faults that last until the judge has seen the cluster serve in spite of them, and report them truthfully."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import permutations, product

from tests.chaos.cluster import CLIENTS, HTTP, KAFKA, NODES
from tests.chaos.faults import others

from . import judge
from .joined import RACKS
from .judge import Fault, Judge
from .step import Step

CUTS = ("inbound", "outbound", "replies", "one-peer", "all-peers")
STUCK_VOLUMES = {"logs": ["logs"], "coordinator": ["data"], "both": ["logs", "data"]}


def port_cut(step: Step, port: int) -> None:
    """Packets of one direction are dropped, also on open connections. Connections the other way round still work."""
    node, peers, network = step.node, others(step.node), step.cluster.network
    # Each caller with the node that it calls.
    pairs = set({
        "inbound": product(peers, [node]),
        "outbound": product([node], peers),
        "replies": product(peers, [node]),
        "one-peer": [(step.pick(peers), node)],
        "all-peers": permutations(NODES, 2),
        "clients": [(CLIENTS, node)],
    }[step.state])
    fault = Fault(
        f"port {port} is cut from {', '.join(f'{caller} to {called}' for caller, called in sorted(pairs))}",
        # No node needs the HTTP port of another.
        hit=set() if port == HTTP else set().union(*pairs) if step.state in ("one-peer", "all-peers") else {node},
        hidden={node} if step.state == "clients" else set(),
        cut_fetches=pairs if port == KAFKA else set(),
        is_survivable=step.state not in ("all-peers", "clients"))
    with judged(step) as watcher, ExitStack() as undo:
        choose_raft_leader(step)
        undo.callback(network.heal)
        for caller, called in pairs:
            if step.state == "replies":
                network.drop_from(caller, called, f"tcp sport {port}")
            else:
                network.drop_from(called, caller, f"tcp dport {port}")
        endure(step, watcher, fault)


def disk_stuck(step: Step) -> None:
    node, names = step.node, STUCK_VOLUMES[step.state]
    fault = Fault(f"the volumes {names} of node {node} are frozen", hit={node}, stuck={node} if "logs" in names else set())
    with judged(step) as watcher, ExitStack() as undo:
        choose_raft_leader(step)
        for name in names:
            undo.enter_context(step.cluster.volumes[node, name].frozen())
        endure(step, watcher, fault)


def rack_lost(step: Step) -> None:
    cluster = step.cluster
    with judged(step) as watcher, ExitStack() as undo:
        rack = weakest_rack(step)
        nodes = {node for node in RACKS if RACKS[node] == rack}
        if step.state == "killed":
            cluster.kill(*nodes)
        else:
            undo.callback(cluster.network.heal)
            for node in nodes:
                cluster.network.unplug(node)
        endure(step, watcher, Fault(f"rack {rack} is lost", hit=nodes, hidden=nodes, cut_fetches=set(product(nodes, RACKS))))
        if step.state == "killed":
            cluster.start(*nodes)


def weakest_rack(step: Step) -> str:
    """One with two voters or two replicas of a partition, else any. The cluster first gets time to move its votes."""
    cluster, deadline = step.cluster, time.monotonic() + step.cluster.patience_s / 2
    while doubled_racks(voters := cluster.retry("listing voters", cluster.voters)) and time.monotonic() < deadline:
        time.sleep(2)
    placements = cluster.retry("metadata", lambda: cluster.ask_any(cluster.placements))
    doubled = [rack for tp in judge.PARTITIONS for rack in doubled_racks(placements[tp].replicas)]
    cluster.note(f"the voters are in the racks {[RACKS[node] for node in voters]}; {len(doubled)} partitions have two replicas in one")
    return step.pick(doubled_racks(voters) or doubled or sorted(set(RACKS.values())))


def doubled_racks(nodes: list[int]) -> list[str]:
    racks = [RACKS[node] for node in nodes if node in RACKS]
    return sorted({rack for rack in racks if racks.count(rack) > 1})


def choose_raft_leader(step: Step) -> None:
    """In half of the cases the node that is hit."""
    step.cluster.operate(f"coordinator transfer {step.pick([step.node, step.node, *others(step.node)])}")


@contextmanager
def judged(step: Step) -> Iterator[Judge]:
    """The cluster is well, and says so, before and after."""
    step.checks.until_in_sync()
    watcher = Judge(step.checks)
    watcher.open()
    yield watcher
    watcher.close()


def endure(step: Step, watcher: Judge, fault: Fault) -> None:
    """The clients of the load, which were connected before the fault, must get through as well."""
    watcher.watch(fault, step.hold_s)
    if fault.is_survivable:
        step.cluster.asked_last = fault.hit
        step.serve()
        step.cluster.asked_last = set()
