"""A check that lacks a prerequisite prints a line `not run: REASON`. tests/run and tests/check then report it as skipped."""

import re

PREFIX = "not run: "
# On one thread, Rust's test runner prints a test's name on the line where the test's output begins.
LINE = re.compile(rf"^(?:test \S+ \.\.\.)? *{PREFIX}(.*)", re.MULTILINE)


def reasons(output: str) -> list[str]:
    return list(dict.fromkeys(LINE.findall(output)))
