"""The Kafka Streams test with group.protocol=streams (KIP-1071) and one standby for each stateful task."""

import json

from tests.chaos.cluster import say
from tests.compat.apps import streams

GROUP_SETTINGS = {"num.standby.replicas": 1, "session.timeout.ms": 6000, "heartbeat.interval.ms": 500}


class Test(streams.Test):
    # Timeouts and standbys are settings of the group.
    GROUP_PROPERTIES = (("group.protocol", "streams"),)

    def __init__(self, cluster, cleanup):
        super().__init__(cluster, cleanup)
        cluster.tool("group", "alter", "bank", *(f"--set=streams.{key}={value}" for key, value in GROUP_SETTINGS.items()))

    def both_have_tasks(self):
        described = self.cluster.tool("group", "describe", "bank", "--format", "json", check=False)
        if described is None:
            return False
        group = json.loads(described)[0]
        members = [member for member in group["members"] if "bank-store-repartition" in member["assignment"] and member["standby_tasks"]]
        if (group["type"], group["state"], len(members)) != ("streams", "Stable", 2):
            return False
        say("tasks: " + "; ".join(f"active {member['active_tasks']}, standby {member['standby_tasks']}" for member in members))
        return True
