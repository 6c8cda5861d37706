"""Accidents that pass: no space, few file descriptors, a slow disk, a slow link."""

import errno
import resource
import shutil
import socket
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.chaos import protocol, tiered
from tests.chaos.cluster import NODES, Broken, run

from . import actions
from .link import delayed
from .step import Step

HOLD_S = 2.5
RESERVE_BYTES = 64 << 20
DESCRIPTOR_LIMIT = 512
SYNC_DELAY_MS = 500
ROUND_TRIP_MS = 150


def disk_full(step: Step, free_bytes: int) -> None:
    filler, fault = step.home.with_name("filler"), f"node {step.node} has {free_bytes} bytes of free space"
    total = shutil.disk_usage(filler.parent).total
    with step.in_state(), open(filler, "ab", buffering=0) as file:
        # Shrinking the file system is much faster than filling it.
        step.cluster.retry("resize", lambda: resize(filler.parent, shutil.disk_usage(filler).used + max(free_bytes, 1 << 20)))
        try:
            while not free_bytes:
                file.write(bytes(1 << 16))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
        step.cluster.note(fault)
    step.checks.until_red(fault)
    step.serve(HOLD_S)
    actions.alter_config(step)
    # RocksDB may have released preallocated space.
    if shutil.disk_usage(filler).free < RESERVE_BYTES:
        step.checks.still_red(fault)
    filler.unlink()
    resize(filler.parent, total)
    step.cluster.note("the space is free again")


def resize(disk: Path, size: int) -> None:
    run(["mount", "-o", f"remount,size={size}", str(disk)])


def no_descriptors(step: Step) -> None:
    """Every attempt of a running node to open a file or a socket fails for a while."""
    pid = step.cluster.nodes[step.node].process.pid
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    step.cluster.note(f"node {step.node} can open nothing")
    time.sleep(HOLD_S + step.pick([0, 3]))
    step.cluster.check()
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
    step.cluster.note("the limit is lifted")


def few_descriptors(step: Step) -> None:
    """A node starts with a low limit, and a client leaks more connections than that to one of its listeners."""
    node = step.cluster.nodes[step.node]
    with step.in_state():
        node.program = ["prlimit", f"--nofile={DESCRIPTOR_LIMIT}", step.cluster.binary]
    node.program = None
    step.checks.until_in_sync()
    step.cluster.transfer_leader(step.tp, step.node)
    step.cluster.operate(f"topic why-kept {step.tp[0]}")
    port = step.pick([node.kafka, node.raft, node.http])
    step.cluster.note(f"{DESCRIPTOR_LIMIT} idle connections to port {port} of node {step.node}, whose limit is the same")
    with ExitStack() as connections:
        for _ in range(DESCRIPTOR_LIMIT):
            connection = connections.enter_context(socket.socket())
            connection.settimeout(0.005)
            with suppress(OSError):
                connection.connect((node.host, port))
        time.sleep(HOLD_S)
    # The node keeps its low limit until a later step restarts it.


def slow_disk(step: Step) -> None:
    nodes = step.pick([[step.node], NODES])
    trace = step.cluster.directory / "syncs.log"
    # A roll and an eviction take several syncs each. Every two seconds, they could exceed the 5 s after which a disk counts as hung.
    segment_ms = step.load.configs[tiered.TOPIC]["segment.ms"]
    step.load.alter(tiered.TOPIC, "segment.ms", 3_600_000)
    with step.in_state():
        step.cluster.note(f"syncs of {list(nodes)} take {SYNC_DELAY_MS} ms")
    if step.state != "running":
        # The dozens of syncs of a startup would only make the run long; the node catches up on the slow disk.
        step.cluster.retry("startup", lambda: protocol.metadata(step.cluster.kafka(step.node)))
    words = ["strace", "-f", "-qq", "-o", trace, "-e", "trace=fsync,fdatasync"]
    words += ["-e", f"inject=fsync,fdatasync:delay_enter={SYNC_DELAY_MS * 1000}"]
    trace.write_text("")
    with subprocess.Popen([*words, *(f"-p{step.cluster.nodes[node].process.pid}" for node in nodes)]) as strace:
        try:
            step.cluster.wait("strace", lambda: [] if "sync(" in trace.read_text() else ["no sync was delayed"])
            step.serve(HOLD_S)
        finally:
            # On SIGTERM, strace waits for ever for a process that is just exiting.
            strace.kill()
    step.cluster.note("syncs are fast again")
    step.load.alter(tiered.TOPIC, "segment.ms", segment_ms)


def slow_link(step: Step) -> None:
    nodes = step.pick([[step.node], NODES, NODES])
    with delayed(step.cluster.network, nodes, ROUND_TRIP_MS / 2000) as link:
        with step.in_state():
            step.cluster.note(f"round trips of {list(nodes)} to other nodes take {ROUND_TRIP_MS} ms")
        step.serve(HOLD_S)
        actions.alter_config(step)
        # A single slow node may be excluded from the ISRs, which health reports.
        if nodes == NODES:
            step.checks.until_green()
        if not link.packet_count:
            raise Broken("setup: no packet was delayed")
    step.cluster.note("the links are fast again")
