"""Accidents in which a node or a consumer is away while the operator goes on, and a mistyped command."""

import os
import socket

from tests.chaos import protocol
from tests.chaos.cluster import Broken
from tests.chaos.faults import others
from tests.chaos.operated import name
from tests.chaos.workload import BATCH_BYTES_MAX

from . import actions
from .step import Step

SO_RCVBUFFORCE = 33
MESSAGE_BYTES_DEFAULT = 1_048_588


def node_down(step: Step) -> None:
    """The node returns to a leader whose log begins inside a batch, or holds a batch above the topic's present limit."""
    load, fault = step.load, f"node {step.node} is down"
    with step.in_state():
        step.checks.until_red(fault)
        step.serve()
        with load.paused():
            load.until_written()
            if step.pick([True, True, False]):
                load.trim(step.tp, load.logs[step.tp].end - 1)
        load.send(step.tp, [3 * BATCH_BYTES_MAX])
        load.until_written()
        load.alter(step.tp[0], "max.message.bytes", 2 * BATCH_BYTES_MAX)
        step.checks.still_red(fault)
    step.checks.until_in_sync()
    load.alter(step.tp[0], "max.message.bytes", MESSAGE_BYTES_DEFAULT)


def majority_down(step: Step) -> None:
    nodes = others(step.node)
    (step.cluster.kill if step.state == "killed" else step.cluster.stop)(*nodes)
    step.checks.until_red(f"nodes {nodes} are down")
    if step.cluster.cli(f"broker safe-to-restart {step.node}").returncode == 0:
        raise Broken(f"wrong health: safe-to-restart approves node {step.node}, the last one that runs")
    step.cluster.start(*nodes)


def paused_consumer(step: Step) -> None:
    """A fetch response stays unread in its socket until the broker has deleted the segment that it came from."""
    cluster, load, tp = step.cluster, step.load, step.tp
    step.checks.until_in_sync()

    def start_fetch() -> tuple[int, socket.socket]:
        leader, connection = cluster.placement(tp).leader, socket.socket()
        connection.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 4 << 20)
        connection.settimeout(protocol.TIMEOUT_S)
        connection.connect(cluster.kafka(leader))
        connection.sendall(protocol.fetch_request(tp, offset))
        if int.from_bytes(connection.recv(4, socket.MSG_PEEK), "big") < len(expected):
            connection.close()
            raise OSError(f"node {leader} does not return the batch")
        return leader, connection

    # With further records, local retention could delete the segment of a tiered partition before it is opened here.
    with load.paused():
        offset = load.logs[tp].end
        load.send(tp, [step.pick(range(400_000, 700_000))])
        load.until_written()
        expected = cluster.ask_leader(protocol.fetch, tp, offset)
        leader, connection = cluster.retry("fetch", start_fetch)
        path = max(path for path in cluster.folder(leader, tp).glob("*.log") if int(path.stem) <= offset)
        segment = open(path, "rb")
    cluster.note(f"a consumer of {name(tp)}@{offset} on node {leader} pauses")
    with connection, segment:
        step.checks.until_green()
        if step.pick([True, False, False]):
            actions.move_off(step, tp, leader)
            actions.start_move(step, tp, step.shuffled_nodes())
        else:
            cluster.wait("segment roll", lambda: ["no new segment"] if max(path.parent.glob("*.log")) == path else [])
            load.until_written()
        load.trim(tp, load.logs[tp].end)
        cluster.wait("deletion", lambda: [f"{path} still takes space"] if os.fstat(segment.fileno()).st_nlink else [])
        try:
            got = protocol.fetched(protocol.receive(connection))
        except ConnectionError as error:
            # A client discards an incomplete response and fetches again.
            cluster.note(f"the paused consumer: {error}")
            return
    if got != expected:
        count = sum(one != other for one, other in zip(got, expected, strict=False))
        raise Broken(f"wrong data: the paused consumer got {len(got)} of {len(expected)} bytes, {count} of them changed")


def mistyped_trim(step: Step) -> None:
    """A date without dashes reads as an offset beyond the end of the log."""
    line = f"topic trim {step.tp[0]} --to 20261201"
    step.cluster.note(f"thalweg {line}")
    with step.load.paused():
        code = step.cluster.cli(line).returncode
        step.checks.records()
    if code == 0:
        raise Broken(f"not refused: thalweg {line}")
