"""The load loop and the faults that the tests share. Each step ends on observed progress, not after a fixed time."""

import signal
import time
from abc import ABC, abstractmethod

from tests.chaos.cluster import NODES, Broken, say
from tests.compat.apps.jvm import Jvm
from tests.compat.apps.topics import TIMEOUT_S, Client, Output

# The input pauses while this many records have no output yet.
PENDING_COUNT_MAX = 400
RECORDS_PER_STEP = 20
KILL_ATTEMPTS = 10


class Scenario(ABC):
    def __init__(self, cluster, cleanup, login=None):
        self.cluster, self.cleanup, self.directory = cluster, cleanup, cluster.directory
        self.client = Client(cluster.brokers, login)
        self.jvms, self.outputs = [], []
        self.input_count = 0

    @abstractmethod
    def write_input(self, number):
        """Writes one input record and tells the outputs what to expect."""

    def start_jvm(self, name, class_path, main_class, properties):
        jvm = Jvm(self.directory / name, class_path, main_class, properties)
        self.cleanup.callback(jvm.kill)
        self.jvms.append(jvm)
        return jvm

    def watch(self, client, topic, partition_count):
        output = Output(client, topic, partition_count)
        self.cleanup.callback(output.consumer.close)
        self.outputs.append(output)
        return output

    def until(self, goal, condition, load=True):
        """Checks outputs and processes, and with `load` writes input, until `condition` returns something true."""
        deadline = time.monotonic() + TIMEOUT_S
        while not (result := condition()):
            if time.monotonic() > deadline:
                pending = {output.name: output.pending_count() for output in self.outputs}
                raise Broken(f"not within {TIMEOUT_S} s: {goal}; records pending: {pending}")
            if load and all(output.pending_count() < PENDING_COUNT_MAX for output in self.outputs):
                self.write_step()
            time.sleep(0.05)
            self.check()
        return result

    def write_step(self):
        for _ in range(RECORDS_PER_STEP):
            self.input_count += 1
            self.write_input(self.input_count)

    def check(self):
        for output in self.outputs:
            output.poll()
        for jvm in self.jvms:
            jvm.check()
        self.cluster.check()

    def advance(self):
        """Returns under load, once the outputs have records whose input was written after this call."""
        goals = {output: output.expected_count + 100 for output in self.outputs}
        self.until("the application makes progress", lambda: all(len(output.received) >= goal for output, goal in goals.items()))

    def drain(self):
        self.until("all input has its output", lambda: not any(output.pending_count() for output in self.outputs), load=False)

    def kill_nodes(self, topic, count=None):
        """Kills `count` nodes or all in turn, under load, the leading coordinator first. The other two must do all the work."""
        first = self.until("a coordinator leads", self.cluster.coordinator_leader)
        for node in sorted(NODES, key=lambda node: node != first)[:count]:
            self.advance()
            role = ", the leading coordinator" if node == self.cluster.coordinator_leader() else ""
            say(f"killing node {node}{role}")
            self.cluster.kill(node)
            self.advance()
            self.drain()
            self.cluster.start(node)
            self.until("all replicas are in sync", lambda: self.cluster.in_sync(topic) and self.is_fully_replicated())

    def is_fully_replicated(self):
        partitions = [partition for topic in self.client.topics().values() for partition in topic.partitions.values()]
        return all(len(partition.isrs) == len(NODES) for partition in partitions)

    def kill_in_transaction(self, output, choose_jvm):
        """Kills and restarts an application until that leaves aborted records in `output`. Once is usually enough."""
        self.drain()
        before = output.aborted_count()
        for _ in range(KILL_ATTEMPTS):
            jvm = self.until("a transaction stays open", lambda: freeze_in_transaction(output, choose_jvm))
            say(f"killing {jvm.name} in a transaction")
            jvm.kill()
            # With a second instance, that one must take over alone.
            if len(self.jvms) > 1:
                self.drain()
            jvm.start()
            self.drain()
            if output.aborted_count() > before:
                return
        raise Broken(f"{KILL_ATTEMPTS} kills left no aborted record in {output.name}")

    def await_compaction(self, topic):
        """Waits until the background cleaner leaves at most one record per key of what `topic` holds now."""
        ends = self.until(f"{topic.name} has leaders", topic.end_offsets)
        self.until(f"{topic.name} is compacted", lambda: topic.is_compacted_below(ends))
        say(f"{topic.name} is compacted")

    def finish(self):
        self.drain()
        self.until("all transactions end", lambda: all(output.open_transactions() == set() for output in self.outputs), load=False)
        for output in self.outputs:
            output.check_second_read()
            say(f"{output.name}: {len(output.received)} records exactly once, {output.aborted_count()} aborted records hidden")


def freeze_in_transaction(output, choose_jvm):
    """Returns the chosen process, stopped, if a transaction stays open while it is stopped."""
    jvm = choose_jvm()
    if not jvm or not (transactions := output.open_transactions()):
        return None
    jvm.process.send_signal(signal.SIGSTOP)
    for _ in range(10):
        time.sleep(0.1)
        if not transactions & (output.open_transactions() or set()):
            jvm.process.send_signal(signal.SIGCONT)
            return None
    return jvm
