"""Reads tests/check-table, whose first lines describe its format."""

import os
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TABLE = ROOT / "tests/check-table"
TARGET = os.environ.get("CARGO_TARGET_DIR") or "target"
TIERS = ["quick", "ci", "full", "deep"]
FOLDERS = {"TARGET": TARGET, "CACHE": f"{os.environ.get('XDG_CACHE_HOME') or Path.home() / '.cache'}/thalweg"}
VARIABLE = re.compile(r"(?<!\$)\{([A-Z_]+)(?:=([^}]*))?\}")


@dataclass
class Check:
    name: str
    tier: str
    is_background: bool
    time: str
    targets: list[str]
    needs: str
    about: str = ""
    commands: list[str] = field(default_factory=list)
    # Replaces `make NAME` when the check is a step.
    tier_command: str = ""
    # The tier of a check that makes this one first.
    inherited_tier: str = ""


def read() -> dict[str, Check]:
    checks: dict[str, Check] = {}
    for number, line in enumerate(TABLE.read_text().splitlines(), 1):
        cells = [cell.strip() for cell in line.split("|")]
        if not line or line.startswith("#"):
            continue
        if not line.startswith(" ") and len(cells) == 5 and cells[0] not in [*checks, *TIERS]:
            name, tier, time, targets, needs = cells
            check = checks[name] = Check(name, tier.removesuffix(" background"), tier.endswith(" background"), time, targets.split(), needs)
        elif checks and line.startswith("  $ "):
            check.commands.append(line[4:])
        elif checks and line.startswith("  in a tier $ "):
            check.tier_command = line.partition("$ ")[2]
        elif checks and line.startswith("  ") and not check.about:
            check.about = line.strip()
        else:
            sys.exit(f"{TABLE}:{number}: expected a new name with four more cells, its one sentence, or `  $ COMMAND`")

    own = make_targets()
    for check in checks.values():
        is_known = check.tier in ["", *TIERS] and set(check.targets) <= own | checks.keys() - {check.name}
        if not (is_known and check.about and (check.targets or check.commands)):
            sys.exit(f"{TABLE}: {check.name} needs a known tier, known targets, a sentence and something to run")
        if check.name in own and (check.commands or check.targets != [check.name]):
            sys.exit(f"{TABLE}: {check.name} is a target of the Makefile, so its row may only make that target")
        for part in checks.keys() & check.targets:
            checks[part].inherited_tier = checks[part].inherited_tier or check.tier
    return checks


def expand(command: str) -> str:
    return VARIABLE.sub(lambda found: (os.environ | FOLDERS).get(found[1], found[2] or ""), command)


def make_targets() -> set[str]:
    return set(" ".join(re.findall(r"(?m)^TARGETS [:+]= (.*)", (ROOT / "Makefile").read_text())).split())


def variables() -> set[str]:
    """The names of the variables that the table and the Makefile take from the environment."""
    in_table = {name for name, _ in VARIABLE.findall(TABLE.read_text())} - {"NAME", *FOLDERS}
    return in_table | set(re.findall(r"(\w+) \?=", (ROOT / "Makefile").read_text()))
