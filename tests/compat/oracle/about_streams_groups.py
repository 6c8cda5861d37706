"""Conversations about streams groups (KIP-1071)."""

import time

from tests.compat.oracle.about_consumer_groups import configure, list_own
from tests.compat.oracle.about_groups import commit_body, join_body, stable
from tests.compat.oracle.conversations import ask_variants, conversation

API = "StreamsGroupHeartbeat"
TASK_LISTS = ("activeTasks", "standbyTasks", "warmupTasks")


def topology(group, topic, first=(), second=()):
    """Subtopology 0 repartitions `topic`, and subtopology 1 stores the result. `first` and `second` change their fields."""
    compacted = [{"key": "cleanup.policy", "value": "compact"}]
    return {"epoch": 0, "subtopologies": [
        {"subtopologyId": "0", "sourceTopics": [topic], "repartitionSinkTopics": [f"{group}-repartition"], **dict(first)},
        {"subtopologyId": "1", "repartitionSourceTopics": [{"name": f"{group}-repartition"}],
         "stateChangelogTopics": [{"name": f"{group}-changelog", "topicConfigs": compacted}], **dict(second)},
    ]}


class Thread:
    """Brokers differ in when and where they assign tasks, so only errors, statuses and settled counts are recorded."""

    def __init__(self, s, version, group, name, topic, **fields):
        self.s, self.version = s, version
        self.body = {"groupId": group, "memberId": name, "memberEpoch": 0, "rebalanceTimeoutMs": 60000, "processId": f"process-{name}",
                     "topology": topology(group, topic), **{key: [] for key in TASK_LISTS}, **fields}

    def send(self, label, **changes):
        body = self.body | changes
        response = self.s.ask(API, self.version, body, quiet=True)
        if label:
            aside = dict.fromkeys([*TASK_LISTS, "endpointInformationEpoch", "partitionsByUserEndpoint"])
            # 5 says that the assignment is delayed, and then Thalweg asks for an earlier heartbeat.
            codes = [status["statusCode"] for status in response["status"] or [] if status["statusCode"] != 5]
            self.s.transcript.append((API, self.version, label, body, response | aside | {"status": codes, "heartbeatIntervalMs": None}))
        return response

    def beat(self, label=None):
        response = self.send(label)
        if response["errorCode"] == 0:
            self.body |= {"memberEpoch": response["memberEpoch"], "topology": None}
            self.body |= {key: response[key] for key in TASK_LISTS if response[key] is not None}

    def counts(self):
        return [sum(len(tasks["partitions"]) for tasks in self.body[key]) for key in TASK_LISTS[:2]]


def settle(counts, *threads):
    """Sends heartbeats until each thread has that many active and standby tasks."""
    deadline = time.monotonic() + 40
    while True:
        is_settled = all(thread.counts() == counts for thread in threads)
        for thread in threads:
            thread.beat()
        if is_settled:
            return threads[0]
        if time.monotonic() > deadline:
            raise RuntimeError(f"expected {counts} tasks each: {[thread.body for thread in threads]}")
        time.sleep(0.05)


@conversation(API)
def streams_joins(s, v):
    topic, three = s.topic("t", 2), s.topic("three", 3)
    stable(s, f"{s.prefix}-classic")
    for number, changes in enumerate([
        {}, {"groupId": ""}, {"groupId": f"{s.prefix}-classic"}, {"memberId": ""}, {"instanceId": ""}, {"instanceId": "i"}, {"rackId": ""},
        {"memberEpoch": 1}, {"memberEpoch": 1, "topology": None}, {"memberEpoch": -1, "topology": None},
        {"memberEpoch": -2, "topology": None}, {"memberEpoch": -3, "topology": None}, {"rebalanceTimeoutMs": -1}, {"topology": None},
        {"activeTasks": None}, {"warmupTasks": None}, {"standbyTasks": [{"subtopologyId": "1", "partitions": [0]}]},
        {"shutdownApplication": True},
    ]):
        Thread(s, v, f"{s.prefix}-{number}", "a", topic).send(f"join {changes}", **changes)
    for label, first, second in [
        ("missing source", {"sourceTopics": ["missing"]}, {}),
        ("no source", {"sourceTopics": []}, {}),
        ("pattern", {"sourceTopicRegex": [".*"]}, {}),
        ("invalid name", {"sourceTopics": ["a b"]}, {}),
        ("internal source", {"sourceTopics": ["__consumer_offsets"]}, {}),
        ("no sink", {"repartitionSinkTopics": []}, {}),
        ("unequal join", {"sourceTopics": [topic, three], "copartitionGroups": [{"sourceTopics": [0, 1]}]}, {}),
        ("changelog with a count", {}, {"stateChangelogTopics": [{"name": "log", "partitions": 2}]}),
        ("changelog of another size", {}, {"stateChangelogTopics": [{"name": three}]}),
    ]:
        group = f"{s.prefix}-{label.replace(' ', '-')}"
        Thread(s, v, group, "a", topic, topology=topology(group, topic, first, second)).send(label)


@conversation(API, versions=[1])
def streams_members(s, v):
    topic, group = s.topic("t", 2), s.prefix
    s.find_coordinator(group)
    configure(s, group, "streams.num.standby.replicas", "1")
    first = settle([4, 0], Thread(s, v, group, "a", topic))
    second, successor = (Thread(s, v, group, name, topic, instanceId="i", processId="p") for name in "bc")
    settle([2, 1], first, second)
    epoch = second.body["memberEpoch"]
    for label, member, claimed in (("current", "b", epoch), ("old", "b", 1), ("future", "b", 99), ("unknown", "x", epoch), ("none", "", -1)):
        s.ask("OffsetCommit", 9, commit_body(group, topic, member=member, generation=claimed), f"{label} epoch")
        s.ask("OffsetFetch", 9, {"groups": [{"groupId": group, "memberId": member or None, "memberEpoch": claimed, "topics": []}]}, f"{label} epoch")
    s.ask("OffsetDelete", 0, {"groupId": group, "topics": [{"name": topic, "partitions": [{}]}]}, "an input")
    s.ask("DeleteGroups", 3, {"groupsNames": [group]}, "with members")
    s.ask("JoinGroup", 3, join_body(group), "a streams group")
    consumer = {"groupId": group, "memberId": "x", "rebalanceTimeoutMs": 60000, "subscribedTopicNames": [topic], "topicPartitions": []}
    s.ask("ConsumerGroupHeartbeat", 1, consumer, "a streams group")
    Thread(s, v, group, "x", "other").send("another topology")
    first.send("unknown member", memberId="x")
    first.send("future epoch", memberEpoch=99)
    first.send("unknown subtopology", activeTasks=[{"subtopologyId": "x", "partitions": [0]}])
    first.send("one list of tasks", standbyTasks=None)
    second.send("another member's instance", memberId="x")
    successor.beat("instance in use")
    second.send("static leave", memberEpoch=-2)
    successor.beat("instance released")
    second.send("replaced")
    first.send("leave with a shutdown", memberEpoch=-1, shutdownApplication=True)
    successor.beat("after a shutdown request")
    for label in ("leave", "leave again"):
        successor.send(label, memberEpoch=-1)
    s.ask("DeleteGroups", 3, {"groupsNames": [group]}, "empty")
    first.send("deleted group")


@conversation("StreamsGroupDescribe")
def streams_describe(s, v):
    topic, group = s.topic("t", 2), s.prefix
    stable(s, f"{group}-classic")
    fields = {"rackId": "r", "userEndpoint": {"host": "h", "port": 65535}, "clientTags": [{"key": "zone", "value": "a"}]}
    thread = settle([4, 0], Thread(s, v, group, "a", topic, **fields))
    response = s.ask(API, v, thread.body | {"endpointInformationEpoch": -1}, "settled, with endpoints")
    response["endpointInformationEpoch"] = None
    ask_variants(s, "StreamsGroupDescribe", v, {"groupIds": [group]})
    s.ask("StreamsGroupDescribe", v, {"groupIds": [f"{group}-classic"]}, "a classic group")
    s.ask("DescribeGroups", 6, {"groups": [group]}, "a streams group")
    list_own(s, "streams")
    thread.send("leave", memberEpoch=-1)
    s.ask("StreamsGroupDescribe", v, {"groupIds": [group]}, "empty")
    stable(s, group)
    s.ask("StreamsGroupDescribe", v, {"groupIds": [group]}, "classic again")


@conversation("StreamsGroupDescribe", versions=[1])
def streams_configs(s, _):
    for key, values in {
        "session.timeout.ms": ("1", "60001", "50000"), "heartbeat.interval.ms": ("1", "6000"), "num.standby.replicas": ("-1", "3", "2"),
        "initial.rebalance.delay.ms": ("-1", "0"), "assignment.interval.ms": ("15001", "0"), "task.offset.interval.ms": ("1", "20000"),
        "acceptable.recovery.lag": ("-1", "5"), "rack.aware.assignment.tags": ("zone,rack",), "assignor.name": ("x", "sticky"),
    }.items():
        for value in values:
            configure(s, s.prefix, f"streams.{key}", value, quiet=False)


@conversation(API, versions=[1])
def standby_count_of_a_stable_group(s, v):
    topic, group = s.topic("t", 2), s.prefix
    s.find_coordinator(group)
    threads = [Thread(s, v, group, name, topic) for name in "ab"]
    settle([2, 0], *threads)
    for count in (1, 0):
        configure(s, group, "streams.num.standby.replicas", str(count))
        settle([2, count], *threads)
