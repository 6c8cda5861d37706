"""Runs confluent-kafka-python's synchronous registry tests, and compares the results with `expected`."""

import subprocess
import tempfile
import xml.etree.ElementTree as xml

from tests.compat.schemas import node

# This case ignores BROKERS and SR_URL: it downloads and starts Kafka and Confluent's registry 7.0.1.
LEFT_OUT = "kafka_cluster_cp_7_0_1"


def results():
    """{test: None, or why it did not pass}"""
    with node.running() as environment, tempfile.NamedTemporaryFile() as report:
        # Their package is named `tests` too.
        del environment["PYTHONPATH"]
        command = [node.PYTHON, "-m", "pytest", "-q", "--timeout=90", "-p", "no:cacheprovider", f"--junit-xml={report.name}",
                   "-k", f"not {LEFT_OUT}", "tests/integration/schema_registry/_sync"]
        subprocess.run(command, cwd=node.CACHE / "suites/confluent-kafka-python", env=environment, stdout=subprocess.DEVNULL)
        found = {}
        for case in xml.parse(report.name).iter("testcase"):
            name = f"{case.get('classname').rsplit('.', 1)[-1]}/{case.get('name')}".replace(" ", "_")
            fault = next((part for part in case if part.tag in ("failure", "error", "skipped")), None)
            found[name] = None if fault is None else " ".join((fault.get("message") or fault.tag).split())[:500]
        return found


def check():
    lines = (node.HERE / "expected").read_text().splitlines()
    expected = dict(line.split(" ", 1) for line in lines if line and not line.startswith("#"))
    found = results()
    problems = [f"{test} did not run" for test in expected.keys() - found.keys()]
    for test, fault in found.items():
        if test not in expected:
            problems.append(f"{test} is not in `expected`: {fault or 'pass'}")
        elif expected[test] != "pass":
            print(f"{'as expected' if fault else 'passes now'}: {test}: {expected[test]}")
        elif fault:
            problems.append(f"{test}: {fault}")
    print(f"upstream: {sum(fault is None for fault in found.values())} of {len(found)} tests pass")
    return problems
