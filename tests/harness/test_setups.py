"""The scripts that install clients and servers, with mock package managers."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
# Each program tells its version, and fails to install anything.
VERSIONS = {"python3": "3.15", "node": "26.0", "npm": "11.0", "go": "1.27", "javac": "25", "mvn": "3.10", "cargo": "1.100", "micromamba": "2"}
PROGRAM = """#!/bin/sh
case $1 in
--version | version) echo {version} ;;
-m) mkdir -p "$4/bin" && cp "$0" "$4/bin/pip" ;;
*) echo "refused $*" >&2 && exit 1 ;;
esac
"""
# Each script, and the program whose version it checks.
SETUPS = {
    "clients/confluent-kafka/setup": "python3",
    "clients/kafkajs/setup": "node",
    "clients/sarama/setup": "go",
    "clients/java/setup": "javac",
    "clients/rust-rdkafka/setup": None,
    "compat/apps/setup streams": "mvn",
    "compat/schemas/setup exchange": "python3",
    "compat/suites/franz-go/setup": "go",
    "compat/suites/kafka-python/setup": "python3",
    "compat/suites/rust-rdkafka/setup": None,
    "harness/from-conda tool=1 tool": None,
    "storage/with-bucket azurite true": "node",
    "storage/with-bucket minio true": None,
    "tables/run": None,
    "benches/peers/fetch activemq": "mvn",
}


def run(command: str, versions: dict[str, str]) -> tuple[int, str]:
    with tempfile.TemporaryDirectory() as folder:
        for name, version in versions.items():
            Path(folder, name).write_text(PROGRAM.format(version=version))
            Path(folder, name).chmod(0o755)
        script, *words = command.split()
        interpreter = [sys.executable] if "python" in (TESTS / script).read_text().partition("\n")[0] else []
        variables = {"PATH": f"{folder}:{os.environ['PATH']}", "HOME": folder}
        done = subprocess.run([*interpreter, TESTS / script, *words], env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        return done.returncode, done.stdout


class Setups(unittest.TestCase):
    def test_a_pin_that_cannot_be_installed_is_a_failure(self) -> None:
        for command in SETUPS:
            code, output = run(command, VERSIONS)
            self.assertEqual((code, "refused" in output, "not run" in output), (1, True, False), f"{command}: {output}")

    def test_an_old_toolchain_is_a_skip_that_names_the_version(self) -> None:
        for command, program in SETUPS.items():
            if program:
                code, output = run(command, VERSIONS | {program: "1.9"})
                self.assertEqual(code, 77, f"{command}: {output}")
                self.assertRegex(output, r"\d or newer is needed, and PATH has 1.9: install it from https://")

    def test_python_packages_get_their_versions_from_the_pins_alone(self) -> None:
        self.assertRegex(run("clients/python-setup name pyiceberg[extra]", VERSIONS)[1], r"refused install .* pyiceberg\[extra\]==\d")
        for package in ("unknown", "duckdb==1.0"):
            code, output = run(f"clients/python-setup name {package}", VERSIONS)
            self.assertEqual((code, "has no pin" in output), (1, True))


if __name__ == "__main__":
    unittest.main()
