"""Accidents that damage the files of one node."""

import os
import re
import shutil
import signal
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.chaos import protocol

from . import actions
from .step import GOOD_COPY_LAST, Step

Damage = Callable[[Step, Path], str]
IDENTITY_FILES = ("meta.properties", "thalweg.properties")


def remove(_: Step, path: Path) -> str:
    path.unlink()
    return "removed"


def shorten(step: Step, path: Path) -> str:
    size = path.stat().st_size
    length = step.pick([step.pick(range(size)), step.pick(boundaries(path))])
    os.truncate(path, length)
    return f"shortened from {size} to {length} bytes"


def flip(step: Step, path: Path) -> str:
    size = path.stat().st_size
    # The checksum of a batch does not cover its first 17 bytes, which a uniform choice would rarely hit.
    in_header = min(size - 1, step.pick(boundaries(path)) + step.pick(range(17)))
    position, bit = step.pick([step.pick(range(size))] * 2 + [in_header]), step.pick(range(8))
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, position)[0] ^ 1 << bit]), position)
    return f"bit {bit} of byte {position} of {size} flipped{' (header)' if position == in_header else ''}"


def flip_digit(step: Step, path: Path) -> str:
    """Flips a bit that turns one digit into another, so that the file still parses."""
    before = path.read_bytes()
    # The offset of the step's partition, else the last line.
    found = re.search(rf"(?m)^{step.tp[0]} {step.tp[1]} (\d+)$".encode(), before) or re.search(rb"(.+)\n\Z", before)
    position = step.pick([at for at in range(*found.span(1)) if chr(before[at]).isdigit()])
    after = bytearray(before)
    after[position] ^= step.pick([1, 2, 4] if before[position] < ord("8") else [1])
    with open(path, "r+b") as file:
        file.write(after)
    return f"changed from {before.decode()!r} to {after.decode()!r}"


def boundaries(path: Path) -> list[int]:
    """Where the batches of a segment begin; only 0 for any other file."""
    positions = [0]
    if path.suffix == ".log" and path.parent.parent.name == "logs":
        try:
            for batch in protocol.batches(path.read_bytes()):
                positions.append(positions[-1] + len(batch.data))
        except ValueError:
            return positions
    return positions[:-1] or [0]


def damage_one(step: Step, candidates: Callable[[], Iterable[Path]], damage: Damage | None = None) -> Path:
    """Chooses a type of file, then a file of that type: the newest in at least one of three cases."""
    damage = damage or step.pick([remove, shorten, flip])

    def attempt() -> Path:
        paths = sorted(path for path in candidates() if path.is_file() and path.stat().st_size)
        if not paths:
            raise FileNotFoundError("no file to damage")
        suffix = step.pick(sorted({path.suffix or path.name for path in paths}))
        paths = [path for path in paths if (path.suffix or path.name) == suffix]
        path = step.pick([step.pick(paths)] * 2 + [paths[-1]])
        step.cluster.note(f"{path} (file {paths.index(path) + 1} of {len(paths)}): {damage(step, path)}")
        return path

    step.checks.until_in_sync()
    with step.in_state():
        # A running node may delete the file first.
        return step.cluster.retry("damaging a file", attempt)


def restart_if_running(step: Step) -> None:
    """Some files are read only at startup. Without a restart their damage would add up over the nodes."""
    if step.state == "running":
        step.serve(0.5)
        step.restart()


def lead_and_look_up(step: Step, first_offset: int) -> None:
    """After healing, the node that was hit must serve the partition correctly as its leader."""
    step.load.until_written()
    with step.load.paused():
        step.checks.until_healed()
        step.cluster.transfer_leader(step.tp, step.node)
        log = step.load.logs[step.tp]
        first_offset = max(first_offset, log.start)
        step.checks.lookups(step.tp, range(first_offset, min(log.end, first_offset + 45), 3))


def segment(step: Step, damage: Damage) -> None:
    def untrimmed() -> list[Path]:
        paths = sorted(step.cluster.folder(step.node, step.tp).glob("*.log"))
        return paths[sum(int(path.stem) <= step.load.logs[step.tp].start for path in paths[1:]):]

    # A new replica of a tiered partition starts without records.
    step.checks.until_in_sync()
    step.load.until_written()
    lead_and_look_up(step, int(damage_one(step, untrimmed, damage).stem))


def replica_file(step: Step) -> None:
    """An index, a producer snapshot, the leader epochs or the topic id."""
    folder = step.cluster.folder(step.node, step.tp)
    path = damage_one(step, lambda: (path for path in folder.iterdir() if path.suffix not in (".log", ".deleted")))
    restart_if_running(step)
    lead_and_look_up(step, int(path.stem) if path.stem.isdecimal() else 0)


def directory_file(step: Step) -> None:
    """A checkpoint, or another file beside the replicas."""
    damage_one(step, lambda: (path for path in (step.home / "logs").iterdir() if path.name not in IDENTITY_FILES))
    restart_if_running(step)
    lead_and_look_up(step, 0)


def journal_file(step: Step) -> None:
    """Only a node that was killed has a journal to replay."""
    step.load.until_written()
    damage_one(step, lambda: (step.home / "logs").glob("thalweg.journal.*"))
    lead_and_look_up(step, 0)


def checkpoint_digit(step: Step) -> None:
    """Checkpoints have no checksum: a wrong log start offset, high watermark, recovery point or leader epoch looks valid."""
    log = step.load.logs[step.tp]
    step.load.trim(step.tp, (log.start + log.end) // 2)
    folders = (step.home / "logs", step.cluster.folder(step.node, step.tp))
    pattern = step.pick(["log-start-offset-checkpoint", "*-checkpoint", "*-checkpoint"])
    damage_one(step, lambda: (path for folder in folders for path in folder.glob(pattern)), flip_digit)
    lead_and_look_up(step, 0)


def identity_file(step: Step) -> None:
    """The only accident that may need an operator: a node refuses a log directory that it cannot tell from another node's."""
    cluster, node, logs = step.cluster, step.node, step.home / "logs"
    with cluster.nodes[node].may_exit(f"(?m)^thalweg: .*{re.escape(str(logs))}"):
        damage_one(step, lambda: (logs / name for name in IDENTITY_FILES))
        cluster.wait("startup", lambda: [why] if cluster.is_running(node) and (why := cluster.readiness(node)) != "ready" else [])
    if not cluster.is_running(node):
        cluster.note(f"node {node} refuses to start: {cluster.step_log(node)[-1]}")
        step.checks.until_red(f"node {node} is down")
        remove_tree(step, logs)
        cluster.start(node)


def replica_removed(step: Step) -> None:
    step.checks.until_in_sync()
    with step.in_state():
        remove_tree(step, step.cluster.folder(step.node, step.tp))
    lead_and_look_up(step, 0)


def coordinator_file(step: Step) -> None:
    # In half of the cases the write-ahead log. RocksDB's LOG and OPTIONS files hold no data.
    pattern = step.pick(["*.log", "*"])

    def candidates() -> list[Path]:
        paths = [path for path in (step.home / "coordinator").rglob("*") if not path.name.startswith(("LOG", "OPTIONS"))]
        return [path for path in paths if path.match(pattern) and path.stat().st_size] or paths

    damage_one(step, candidates)
    restart_if_running(step)


def wiped(step: Step) -> None:
    folder = step.home / step.pick(["", "", "logs", "coordinator"])
    step.checks.until_in_sync()
    with step.in_state():
        remove_tree(step, folder)


def old_copy(step: Step) -> None:
    """Takes a snapshot of the running node, lets the cluster go on, and puts the snapshot back."""
    # Two outdated coordinators are a majority that cannot know of the third one's entries.
    folder = step.home / step.pick(["logs"] if step.state == GOOD_COPY_LAST else ["", "", "logs", "coordinator"])
    copy = step.home.with_name("copy")
    step.checks.until_in_sync()
    step.cluster.signal(step.node, signal.SIGSTOP)
    os.waitid(os.P_PID, step.cluster.nodes[step.node].process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    shutil.copytree(folder, copy)
    step.cluster.signal(step.node, signal.SIGCONT)
    step.cluster.note(f"{folder}: copied")
    step.pick([Step.restart, actions.trim, actions.alter_config, actions.recreate])(step)
    step.checks.until_in_sync()
    step.serve(0.5)
    with step.in_state():
        shutil.rmtree(folder)
        copy.rename(folder)
        step.cluster.note(f"{folder}: replaced by the copy")


def remove_tree(step: Step, folder: Path) -> None:
    # A running node may add a file meanwhile.
    step.cluster.retry("removing a folder", lambda: shutil.rmtree(folder))
    step.cluster.note(f"{folder}: removed")
