"""tests/check and the Makefile, in a copy with a small table. Each command runs the script that a test gives it, or passes."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TABLE = """
one | quick | ? | |\n  A.\n  $ one {SIZE=5} || skip\n  $ next
two | quick | ? | |\n  B.\n  $ two
sim | full background | ? | |\n  C.\n  $ sim
timed | | ? | release |\n  D.\n  $ timed "${THALWEG_BIN#"$PWD"/}"
"""


def run(command, table=TABLE, **scripts):
    """Returns the exit code, the verdict of each step, the commands that ran, and the output."""
    with tempfile.TemporaryDirectory() as folder:
        for name in ("bin", "deploy", "tests/harness"):
            Path(folder, name).mkdir(parents=True)
        for name in ("Makefile", "tests/check", "tests/python", "tests/__init__.py", "tests/harness/skips.py"):
            shutil.copy(ROOT / name, Path(folder, name))
        Path(folder, "tests/check-table").write_text(table)
        for name in ("one", "next", "two", "sim", "timed", "cargo", "../deploy/system-packages", "../deploy/notices"):
            record = "" if "/" in name else f"echo {name} $1 >>ran"
            Path(folder, "bin", name).write_text(f"#!/bin/sh\n{record}\n{scripts.get(name, '')}\n")
            Path(folder, "bin", name).chmod(0o755)
        Path(folder, "ran").touch()
        variables = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "ROCKSDB_LIB_DIR": "built"}
        done = subprocess.run(command, shell=True, cwd=folder, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        verdicts = dict(re.findall(r"(?m)^(\S+)  +(\w+(?: \w+)?)  ", done.stdout.partition("MIN:S")[2]))
        return done.returncode, verdicts, Path(folder, "ran").read_text().splitlines(), done.stdout


class Steps(unittest.TestCase):
    def test_a_skip_fails_unless_allowed_and_is_never_a_pass(self):
        for script in ("echo 'not run: no root'", "echo 'test mounts::full ... not run: no root'", "exit 77"):
            for flags, code in (("", 1), ("--allow-skip two", 1), ("--allow-skip one", 0)):
                self.assertEqual(run(f"tests/check one two {flags}", one=script)[:2], (code, {"one": "skipped", "two": "passed"}))

    def test_an_allowed_skip_hides_no_failure(self):
        result = run("tests/check one two --allow-skip one", one="echo 'not run: no root'; exit 2")
        self.assertEqual(result[:2], (1, {"one": "FAILED", "two": "passed"}))

    def test_a_failure_in_the_background_counts(self):
        self.assertEqual(run("tests/check one sim", sim="exit 2")[:2], (1, {"one": "passed", "sim": "FAILED"}))

    def test_the_environment_cannot_narrow_a_step(self):
        script = '[ "${THALWEG_BIN#"$PWD"/} $ONLY$1 $OTHER" = "target/debug/thalweg 5 kept" ]'
        self.assertEqual(run("OTHER=kept make quick THALWEG_BIN=old ONLY=wire SIZE=0", one=script)[0], 0)

    def test_nothing_follows_a_failed_build(self):
        code, verdicts, ran, _ = run("tests/check full", cargo="exit 2")
        self.assertEqual((code, verdicts["sim"], ran), (1, "not started", ["cargo build"]))

    def test_a_continued_tier_builds_and_claims_no_earlier_step(self):
        code, verdicts, ran, _ = run("make quick FROM=two")
        self.assertEqual((code, verdicts["one"], ran), (0, "not started", ["cargo build", "cargo build", "two"]))


class OneCheck(unittest.TestCase):
    def test_make_passes_variables_and_stops_at_a_failure(self):
        self.assertEqual(run("make one two SIZE=7", one="exit 77")[:3], (0, {}, ["one 7", "next", "two"]))
        self.assertEqual(run("make one two", one="exit 1")[:3], (2, {}, ["one 5"]))
        self.assertEqual(run("make two", two="exit 77")[0], 2)

    def test_a_given_binary_replaces_the_release_build(self):
        self.assertEqual(run("make timed")[2], ["cargo build", "timed target/release/thalweg"])
        self.assertEqual(run("make timed THALWEG_BIN=old")[2], ["timed old"])

    def test_a_mistyped_name_or_the_name_of_a_folder_is_an_error(self):
        for name, text in (("timde", "`make timed`"), ("biuld", "`make build`"), ("deploy", "no check 'deploy'")):
            code, _, ran, output = run(f"make {name}")
            self.assertEqual((code, ran, text in output), (2, [], True), output)

    def test_a_wrong_row_is_an_error(self):
        for row in ("x | qiuck | ? | build |", "x | | ? | x |", "x | | ? | |", "x | | ?", "two | | ? | build |", "test | | ? | build |"):
            code, _, ran, output = run("tests/check one", f"{TABLE}{row}\n  E.\n")
            self.assertEqual((code, ran, "check-table:" in output), (1, [], True), row)


if __name__ == "__main__":
    unittest.main()
