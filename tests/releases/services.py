"""A link, schemas and a streams group that stay in use while a cluster changes its version."""

import json
from functools import partial
from itertools import product

from tests.chaos import protocol
from tests.chaos.checks import Checks
from tests.chaos.cluster import NODES, Broken
from tests.chaos.streams import StreamsMember
from tests.harness import nodes

LINKED, LINKED_GROUP, SUBJECT = ("linked", 0), "linked-readers", "orders-value"
STREAMS_INPUT = "orders"
DAY_MS = 86_400_000


class Services:
    def __init__(self, checks: Checks) -> None:
        self.checks, self.cluster = checks, checks.cluster
        self.source = nodes.DevNode(self.cluster.directory).start()
        self.members: list[StreamsMember] = []
        self.tasks = [index for topic, index in checks.load.logs if topic == STREAMS_INPUT]
        self.registries = {node: nodes.free_address() for node in NODES}
        self.linked_lines: list[str] = []
        self.schemas: dict[int, dict] = {}

    def create(self) -> None:
        cluster = self.cluster
        self.source.wait()
        cluster.stop(*NODES)
        for node, address in self.registries.items():
            with cluster.config_file(cluster.nodes[node]).open("a") as file:
                file.write(f'[schema_registry]\nlisten = "{address}"\n')
        cluster.start(*NODES)
        self.checks.until_in_sync()
        self._at_source(f"topic create {LINKED[0]} -p 1")
        cluster.operate(f"link create old --from {self.source.address} --topics {LINKED[0]}")
        cluster.operate(f"cluster config set group.streams.max.session.timeout.ms {DAY_MS}")
        self.checks.other_partitions.add(LINKED)
        self._add_streams_group()

    def exercise(self, node: int) -> None:
        """Changes each of them, so that every version and level stores their records and reads those of the others."""
        self._copy_through_link()
        self._register_schema(node)
        # A member never joins again, so a coordinator that has forgotten it refuses this.
        for member in self.members:
            tasks = self.cluster.retry("streams heartbeat", partial(self.cluster.ask_any, member.heartbeat))
            if tasks != self.tasks:
                raise Broken(f"the member of {member.group} has the tasks {tasks}, not {self.tasks}")
        self._add_streams_group()

    def close(self) -> None:
        self.source.kill()

    def _add_streams_group(self) -> None:
        cluster, member = self.cluster, StreamsMember(f"counts-{len(self.members)}", STREAMS_INPUT)
        cluster.operate(f"group alter {member.group} --set streams.session.timeout.ms={DAY_MS}")
        cluster.wait("assignment", lambda: [] if cluster.ask_any(member.heartbeat) == self.tasks else ["the member lacks tasks"])
        self.checks.other_partitions |= {(member.changelog, index) for index in self.tasks}
        self.members.append(member)

    def _copy_through_link(self) -> None:
        cluster, lines = self.cluster, self.linked_lines
        lines.append(f"record-{len(lines)}")
        self._at_source(f"topic produce {LINKED[0]} --value {lines[-1]}")
        host, port = self.source.address.split(":")
        cluster.retry("commit at the source", partial(protocol.commit, (host, int(port)), LINKED_GROUP, LINKED, len(lines)))

        def problems() -> list[str]:
            if (offset := cluster.ask_any(partial(protocol.committed, group=LINKED_GROUP, tp=LINKED))) != len(lines):
                return [f"{LINKED_GROUP} is at offset {offset}, not {len(lines)}"]
            copied = cluster.output(f"topic consume {LINKED[0]} -o beginning -e").splitlines()
            return [] if copied == lines else [f"the copy has {copied}, not {lines}"]

        cluster.wait("link", problems)
        # Afterwards, because resuming could revive a link that the change of version has stopped.
        cluster.operate("link pause old")
        cluster.operate("link resume old")

    def _register_schema(self, node: int) -> None:
        """Adds a version through `node`, and reads all versions through every node."""
        cluster, file = self.cluster, self.cluster.directory / "order.avsc"
        fields = [{"name": f"field{number}", "type": "int", "default": 0} for number in range(len(self.schemas))]
        schema = {"type": "record", "name": "Order", "fields": fields}
        file.write_text(json.dumps(schema))
        line = f"schema register {SUBJECT} {file} --schema-registry http://{self.registries[node]}"
        new_id = cluster.retry("registering", partial(cluster.query, line))["id"]
        if new_id in self.schemas:
            raise Broken(f"two schemas have the id {new_id}")
        self.schemas[new_id] = schema
        for (schema_id, expected), address in product(self.schemas.items(), self.registries.values()):
            line = f"schema get --id {schema_id} --schema-registry http://{address}"
            found = json.loads(cluster.retry("reading a schema", partial(cluster.output, line)))
            if found != expected:
                raise Broken(f"schema {schema_id} is {found}, not {expected}")

    def _at_source(self, line: str) -> None:
        if (done := self.cluster.offline(f"{line} -b {self.source.address}")).returncode:
            raise Broken(f"thalweg {line} fails at the link's source: {done.stderr.strip()}")
