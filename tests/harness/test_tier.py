"""tests/tier, with a `make` whose targets pass unless a test gives them a script."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TIER = Path(__file__).resolve().parent.parent / "tier"


def tier(arguments, scripts, **settings):
    """Returns the exit code, the verdict of each step, and the targets that ran."""
    with tempfile.TemporaryDirectory() as folder:
        make = Path(folder, "make")
        cases = "".join(f"{target}) {script};;\n" for target, script in scripts.items())
        make.write_text(f'#!/bin/sh\necho "$1" >>"$0.ran"\ncase $1 in\n{cases}esac\n')
        make.chmod(0o755)
        variables = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "CARGO_TARGET_DIR": folder} | settings
        done = subprocess.run([sys.executable, TIER, *arguments.split()], env=variables, capture_output=True, text=True)
        verdicts = dict(re.findall(r"(?m)^(\S+)  +(\w+(?: \w+)?)  ", done.stdout.partition("MIN:S")[2]))
        return done.returncode, verdicts, Path(folder, "make.ran").read_text().split()


class Verdicts(unittest.TestCase):
    def test_a_skip_fails_unless_allowed_and_is_never_a_pass(self):
        for line in ("not run: no root", "test mounts::full ... not run: no root"):
            for flags, code in (("", 1), ("--allow-skip verify", 1), ("--allow-skip test", 0)):
                result = tier(f"verify test {flags}", {"test": f"echo '{line}'"})
                self.assertEqual(result[:2], (code, {"verify": "passed", "test": "skipped"}))

    def test_an_allowed_skip_hides_no_failure(self):
        result = tier("test deny --allow-skip test", {"test": "echo 'not run: no root'; exit 2"})
        self.assertEqual(result[:2], (1, {"test": "FAILED", "deny": "passed"}))

    def test_a_failure_in_the_background_counts(self):
        self.assertEqual(tier("test sim", {"sim": "exit 2"})[:2], (1, {"test": "passed", "sim": "FAILED"}))

    def test_the_environment_cannot_narrow_a_step(self):
        script = {"test": '[ "$THALWEG_BIN$ONLY$POWER_CUTS$OTHER" = kept ]'}
        self.assertEqual(tier("test", script, THALWEG_BIN="old", ONLY="wire", POWER_CUTS="0", OTHER="kept")[0], 0)

    def test_nothing_follows_a_failed_build(self):
        code, verdicts, ran = tier("full", {"test-programs": "exit 2"})
        self.assertEqual((code, verdicts["sim-short"], ran), (1, "not started", ["all-packages", "test-programs"]))

    def test_a_continued_tier_builds_and_claims_no_earlier_step(self):
        code, verdicts, ran = tier("quick --from test-alerts", {})
        self.assertEqual((code, verdicts["test"], ran), (0, "not started", ["all-packages", "test-programs", "test-alerts"]))


if __name__ == "__main__":
    unittest.main()
