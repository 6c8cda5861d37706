"""Runs the manual's walk-through of a Compose cluster as pasted."""

import os
import re

from tests.containers import compose
from tests.containers.steps import ROOT, call, check, say, wait_for

PAGE = ROOT / "docs/start/compose.md"
BLOCKS = re.findall(r"^```sh\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)


def walk_through() -> None:
    """docs/start/compose.md: a group gets every record while a broker is added, killed and removed."""
    blocks = iter(BLOCKS)
    with compose.project("compose.yaml"):
        del os.environ["COMPOSE_FILE"]
        call(ROOT / "deploy/image", "--shell")
        paste(next(blocks))

        paste(next(blocks))
        wait_for(lambda: partitions_of_members() == [6, 6], "two members share the topic")
        paste(next(blocks))

        paste(next(blocks))
        check(replicas_and_leaders()[4] == (0, 0), "the new broker is empty")
        paste(next(blocks))
        wait_for(lambda: list(replicas_and_leaders().values()) == [(9, 3)] * 4, "the brokers have equal shares")

        paste(next(blocks))
        wait_for(lambda: replicas_and_leaders().get(2, (0, 0))[1] == 0, "other brokers lead the partitions of broker 2")
        until_group_advances()
        paste(next(blocks))

        paste(next(blocks))
        check(list(replicas_and_leaders()) == [1, 2, 3], "broker 4 is gone")
        until_group_advances()

        summary = paste(next(blocks))
        stored = len(compose.thalweg("broker-1", "topic", "consume", "orders", "--exit", "--format=%o\\n").split())
        check(re.search(rf"RECORDS +{stored}$", summary.replace(",", ""), re.MULTILINE), f"the producer wrote the {stored} records of the topic: {summary}")
        check(exit_code("producer") == 0, "no write has failed")
        counting = next(blocks)
        wait_for(lambda: int(paste(counting)) == stored, f"the members have printed all {stored} records")

        paste(next(blocks))
        check(next(blocks, None) is None, "every block of the page has run")
        check(not call("docker", "ps", "--all", "--quiet") + call("docker", "volume", "ls", "--quiet"), "no container or volume is left")


def paste(block: str) -> str:
    say("$ " + "; ".join(block.splitlines()))
    output = call("bash", "-e", "-o", "pipefail", "-c", block)
    print(output, end="", flush=True)
    return output


def partitions_of_members() -> list[int]:
    members = compose.thalweg_json("broker-1", "group", "describe", "billing")[0]["members"]
    return [len(member["assignment"].get("orders", [])) for member in members]


def replicas_and_leaders() -> dict[int, tuple[int, int]]:
    brokers = compose.thalweg_json("broker-1", "broker", "list")
    return {broker["broker"]: (broker["replicas"], broker["leaders"]) for broker in brokers}


def until_group_advances() -> None:
    """Waits until the members have printed a further record of every partition."""

    def positions() -> dict[str, int]:
        records = re.findall(r"^(\d+) (\d+)$", compose.compose("logs", "--no-log-prefix", "member"), re.MULTILINE)
        return dict(sorted((partition, int(offset)) for partition, offset in records))

    before = positions()
    wait_for(lambda: all(offset > before.get(partition, -1) for partition, offset in positions().items()), "the group advances")


def exit_code(service: str) -> int:
    return int(compose.compose("ps", "--all", "--format={{.ExitCode}}", service))


SCENARIOS = {"compose-walk-through": walk_through}
