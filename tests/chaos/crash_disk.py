"""A disk that loses unsynced data on request."""

import re
import subprocess
import sys

from tests.chaos import sandbox


class CrashDisk:
    """A mounted `thalweg-crashfs`."""

    def __init__(self, mountpoint):
        self.mountpoint = mountpoint
        mountpoint.mkdir()
        self.process = subprocess.Popen(
            [sandbox.ours("thalweg-crashfs"), str(mountpoint)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if self.process.stdout.readline().strip() != "mounted":
            sys.exit(f"no file system at {mountpoint}")

    def cut(self, how):
        """Names, files and pages that were not synced."""
        self.process.stdin.write(how + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline()
        found = re.fullmatch(r"lost (\d+) names (\d+) files (\d+) pages\n", answer)
        return [int(number) for number in found.groups()] if found else sys.exit(f"crashfs: {answer!r}")

    def close(self):
        self.process.stdin.close()
        self.process.wait(30)
