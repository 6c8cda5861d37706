"""The harness fails on a panic, an unexpected exit and a hung stop. A shell script stands in for the binary."""

import signal
import tempfile
import time
import unittest
from contextlib import suppress
from pathlib import Path

from tests.chaos.cluster import NODES, Broken, Cluster

PANIC = "thread 'worker' (7) panicked at libs/model/src/invariant.rs:58:5:\ninvariant Hw1 is broken"
# Runs the file NUMBER.toml.act when it gets SIGUSR1, and then removes it.
STAND_IN = """#!/bin/sh
[ "$1" = start ] || exit 4
trap 'exit 0' TERM
trap '. "$3.act"; rm "$3.act"' USR1
echo 'thalweg 0.0.0 ready'
while :; do sleep 0.02; done
"""


class Harness(unittest.TestCase):
    def setUp(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cluster = Cluster(directory)
        self.cluster.binary = directory / "thalweg"
        self.cluster.binary.write_text(STAND_IN)
        self.cluster.binary.chmod(0o755)
        self.addCleanup(self.discard, self.cluster)
        self.cluster.found()
        for node in self.cluster.nodes.values():
            node.wait()
        self.node = self.cluster.nodes[2]

    def discard(self, cluster):
        with suppress(Broken):
            cluster.close()

    def act(self, script):
        """Returns when node 2 has run the script or has ended, without a check by the harness."""
        file = Path(f"{self.cluster.config_file(self.node)}.act")
        file.write_text(script)
        self.cluster.signal(2, signal.SIGUSR1)
        while file.exists() and self.node.is_running():
            time.sleep(0.01)

    def assert_run_fails(self, pattern):
        """Each way to go on fails, also after an earlier failure was ignored. No node is left."""
        cluster = self.cluster
        for call in (cluster.check, lambda: cluster.stop(2), cluster.heal, cluster.close):
            self.assertRaisesRegex(Broken, pattern, call)
        self.assertEqual(cluster.running(), [])

    def test_requested_stops_and_kills_pass(self):
        self.cluster.stop(1)
        self.cluster.kill(2)
        self.cluster.heal()
        self.assertEqual(self.cluster.running(), list(NODES))
        self.cluster.stop(*NODES)
        self.cluster.close()

    def test_a_panic_fails_although_the_node_goes_on(self):
        self.act(f'echo "{PANIC}"')
        self.assertTrue(self.node.is_running())
        self.assertRaisesRegex(Broken, "^panic", self.cluster.until_in_sync, "orders")
        self.assert_run_fails("^panic: .*\ninvariant Hw1")

    def test_a_panic_during_the_stop_fails(self):
        self.act(f"""panic="{PANIC}"; trap 'echo "$panic"; exit 0' TERM""")
        self.assertRaisesRegex(Broken, "^panic", self.cluster.stop, 2)

    def test_an_exit_fails_and_nothing_restarts_the_node(self):
        for script, status in (("exit 0", 0), ("exit 1", 1), ("kill -KILL $$", -9)):
            with self.subTest(script):
                self.setUp()
                process = self.node.process
                self.act(script)
                self.assertRaisesRegex(Broken, "^unexpected exit", self.cluster.until_in_sync, "orders")
                self.assert_run_fails(f"^unexpected exit: status {status},")
                self.assertIs(self.node.process, process)

    def test_a_kill_does_not_hide_an_earlier_one(self):
        self.act("kill -KILL $$")
        self.assertRaisesRegex(Broken, "^unexpected exit", self.cluster.close)

    def test_a_stop_with_an_error_fails(self):
        self.act("trap 'exit 1' TERM")
        self.assertRaisesRegex(Broken, "^unexpected exit: status 1,", self.cluster.stop, 2)

    def test_an_exit_under_a_development_cluster_fails(self):
        for line in ("node 3 (process 7) has ended; 2 of 3 still run", "3 | thalweg: cannot close the logs"):
            with self.subTest(line):
                self.setUp()
                self.act(f"echo '{line}'")
                self.assert_run_fails("^unexpected exit")

    def test_a_hung_stop_fails(self):
        self.act("trap '' TERM")
        self.node.stop_timeout_s = 0.1
        self.assertRaisesRegex(Broken, "^hung stop", self.cluster.stop, *NODES)
        self.assert_run_fails("^hung stop")

    def test_an_allowed_exit_passes_once(self):
        with self.node.may_exit("disk failed"):
            self.act("echo disk failed; exit 1")
        self.cluster.heal()
        self.node.wait()
        self.act("echo disk failed; exit 1")
        self.assert_run_fails("^unexpected exit")

    def test_an_allowed_exit_covers_no_other_failure(self):
        for script, kind in (("exit 1", "unexpected exit"), ("echo disk failed; kill -KILL $$", "unexpected exit"),
                             (f'echo "disk failed {PANIC}"; exit 1', "panic"), ("echo disk failed, shutdown timed out; exit 1", "hung stop")):
            with self.subTest(script):
                self.setUp()
                with self.assertRaisesRegex(Broken, f"^{kind}"), self.node.may_exit("disk failed"):
                    self.act(script)
                self.discard(self.cluster)


if __name__ == "__main__":
    unittest.main()
