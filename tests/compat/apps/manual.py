"""The commands of a procedure in docs/."""

import re
import shlex

from tests.chaos.cluster import Broken
from tests.compat.oracle.peers import ROOT


class Manual:
    """The shell blocks of `page` from the heading `start` on. `values` replaces the page's example words, each with a list."""

    def __init__(self, page, values, start=""):
        text = (ROOT / "docs" / page).read_text()
        blocks = re.findall(r"```sh\n(.*?)\n *```", text[text.index(start):], re.DOTALL)
        self.lines = [line.strip() for block in blocks for line in block.splitlines()]
        self.page, self.values, self.unused = page, values, set(self.lines)

    def command(self, pattern):
        """The words of the one command that matches."""
        found = {line for line in self.lines if re.search(pattern, line)}
        if len(found) != 1:
            raise Broken(f"{self.page} has {len(found)} commands that match {pattern!r}")
        self.unused -= found
        return [str(value) for word in shlex.split(found.pop(), comments=True) for value in self.values.get(word, [word])]

    def check_all_used(self):
        if self.unused:
            raise Broken(f"commands of {self.page} that did not run: {sorted(self.unused)}")
