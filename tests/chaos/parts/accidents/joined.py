"""A cluster that is formed with a join token, as docs/operate/machines.md describes. It assigns the ids, and a node may get new ones."""

import re

from tests.chaos import protocol
from tests.chaos.cluster import NODES, Node
from tests.chaos.operated import OperatedCluster
from tests.chaos.protocol import Address, Partition, Placement

FOUNDER, *JOINERS = NODES
# In the order of joining, so the first three nodes are in two racks. Nodes 1 to 3 are in three.
RACKS = {1: "a", 4: "a", 2: "b", 5: "b", 3: "c"}


class JoinedCluster(OperatedCluster):
    def found(self) -> None:
        super().found()
        self.create_token()
        self.until_ready()

    def create_token(self) -> None:
        self.operate(f"cluster token create --expires 1d --out {self.directory / 'token'}")
        self.cluster_id = self.retry("founding", lambda: protocol.brokers(self.kafka(FOUNDER)))[0]

    def until_ready(self) -> None:
        self.wait("joining", lambda: [f"node {node}: {why}" for node in self.running() if (why := self.readiness(node)) != "ready"])

    def config(self, node: Node) -> str:
        return re.sub(r"(?m)^(id|peers) = .*\n", "", super().config(node))

    def command(self, node: Node) -> list[str]:
        founder = self.nodes[FOUNDER]
        join = [f"--join={founder.host}:{founder.raft}", f"--token-file={self.directory / 'token'}"]
        return super().command(node) + ([] if node is founder else join)

    def broker_id(self, node: int) -> int:
        def registered(address: Address) -> int:
            if (found := self.broker_ids(address).get(node)) is None:
                raise OSError(f"node {node} has no broker id")
            return found

        return self.retry("registration", lambda: self.ask_any(registered))

    def placements(self, address: Address) -> dict[Partition, Placement]:
        """A broker id that no running node has becomes 0."""
        nodes = {broker_id: node for node, broker_id in self.broker_ids(address).items()}
        return {
            tp: Placement(nodes.get(leader, 0), [nodes.get(one, 0) for one in replicas], sorted(nodes.get(one, 0) for one in isr))
            for tp, (leader, replicas, isr) in protocol.metadata(address).items()}

    def broker_ids(self, address: Address) -> dict[int, int]:
        """The newest broker id of each node that is listed."""
        newest = {host: broker_id for broker_id, host in sorted(protocol.brokers(address)[1].items())}
        return {node.number: newest[node.host] for node in self.nodes.values() if node.host in newest}


class RackedCluster(JoinedCluster):
    """Five nodes in three uneven racks, which join rack by rack."""

    numbers = tuple(sorted(RACKS))

    def found(self) -> None:
        self.configure()
        for node in self.numbers:
            self.log_file(node).touch()
        for node in RACKS:
            self.start(node)
            self.until_ready()
            if node == FOUNDER:
                self.create_token()

    def command(self, node: Node) -> list[str]:
        return [*super().command(node), f"--rack={RACKS[node.number]}"]
