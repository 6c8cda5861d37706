"""Conversations about consumer groups (KIP-848) and the configuration of groups."""

import time

from tests.compat.oracle.about_groups import commit_body, join_body, stable
from tests.compat.oracle.conversations import ask_until, ask_variants, conversation

GROUP_RESOURCE = 32


class Member:
    """Brokers differ in how many heartbeats an assignment takes, so only errors and settled states are recorded."""

    def __init__(self, s, api, version, group, name, topics, **fields):
        self.s, self.api, self.version, self.count = s, api, version, 0
        self.body = {"groupId": group, "memberId": name, "memberEpoch": 0, "rebalanceTimeoutMs": 60000,
                     "subscribedTopicNames": topics, "topicPartitions": [], **fields}

    def send(self, label, **changes):
        body = self.body | changes
        response = self.s.ask(self.api, self.version, body, quiet=True)
        if label:
            self.s.transcript.append((self.api, self.version, label, body, response and response | {"assignment": None}))
        return response

    def beat(self, label=None):
        response = self.send(label)
        if response["errorCode"] == 0:
            self.body["memberEpoch"] = response["memberEpoch"]
            if response["assignment"]:
                self.body["topicPartitions"] = response["assignment"]["topicPartitions"]
                self.count = sum(len(topic["partitions"]) for topic in self.body["topicPartitions"])


def settle(count, *members):
    """Sends heartbeats until each member has `count` partitions."""
    deadline = time.monotonic() + 30
    while True:
        is_settled = all(member.count == count for member in members)
        for member in members:
            member.beat()
        if is_settled:
            return members[0]
        if time.monotonic() > deadline:
            raise RuntimeError(f"expected {count} partitions each: {[member.body for member in members]}")
        time.sleep(0.05)


def configure(s, group, key, value, quiet=True):
    resource = {"resourceType": GROUP_RESOURCE, "resourceName": group, "configurationKeys": [key],
                "configs": [{"name": key, "configOperation": 0, "value": value}]}
    label = None if quiet else f"group {key}={value}"
    response = s.ask("IncrementalAlterConfigs", 1, {"resources": [resource]}, label, quiet=quiet)
    is_refused = response["responses"][0]["errorCode"] != 0
    ask_until(s, "DescribeConfigs", 4, {"resources": [resource]}, label,
              lambda described: is_refused or [config["value"] for config in described["results"][0]["configs"]] == [value])


@conversation("ConsumerGroupHeartbeat")
def consumer_joins(s, v):
    topic = s.topic("t", 2)
    stable(s, f"{s.prefix}-connect", protocolType="connect")
    for number, changes in enumerate([
        {}, {"groupId": ""}, {"groupId": " "}, {"groupId": f"{s.prefix}-connect"}, {"memberId": ""}, {"instanceId": ""}, {"rackId": ""},
        {"memberEpoch": 1}, {"memberEpoch": -1}, {"memberEpoch": -2}, {"memberEpoch": -3}, {"rebalanceTimeoutMs": -1},
        {"subscribedTopicNames": None}, {"subscribedTopicNames": []}, {"subscribedTopicNames": ["missing"]},
        {"subscribedTopicNames": [topic, topic]}, {"subscribedTopicRegex": "["}, {"subscribedTopicRegex": "(?=a)"},
        {"subscribedTopicRegex": "a{100000}"}, {"subscribedTopicRegex": ""}, {"serverAssignor": "range"},
        {"serverAssignor": "unknown"}, {"serverAssignor": ""}, {"topicPartitions": None}, {"topicPartitions": [{"partitions": [0]}]},
    ]):
        Member(s, "ConsumerGroupHeartbeat", v, f"{s.prefix}-{number}", "a", [topic]).send(f"join {changes}", **changes)


@conversation("ConsumerGroupHeartbeat", versions=[1])
def consumer_members(s, v):
    topic, group = s.topic("t", 4), s.prefix
    s.find_coordinator(group)
    first = settle(4, Member(s, "ConsumerGroupHeartbeat", v, group, "a", [topic]))
    second, successor = (Member(s, "ConsumerGroupHeartbeat", v, group, name, [topic], instanceId="i") for name in "bc")
    settle(2, first, second)
    epoch = second.body["memberEpoch"]
    partition = second.body["topicPartitions"][0]["partitions"][0]
    for label, member, claimed in (("current", "b", epoch), ("old", "b", 1), ("future", "b", 99), ("unknown", "x", epoch), ("none", "", -1)):
        for version in (8, 9):
            s.ask("OffsetCommit", version, commit_body(group, topic, partition=partition, member=member, generation=claimed), f"{label} epoch")
            s.transcript[-1][-1]["topics"][0]["partitions"][0].pop("partitionIndex")
        s.ask("OffsetFetch", 9, {"groups": [{"groupId": group, "memberId": member or None, "memberEpoch": claimed, "topics": []}]}, f"{label} epoch")
    s.ask("OffsetDelete", 0, {"groupId": group, "topics": [{"name": topic, "partitions": [{}]}]}, "subscribed")
    s.ask("DeleteGroups", 3, {"groupsNames": [group]}, "with members")
    s.ask("JoinGroup", 3, join_body(group, protocolType="connect"), "another protocol type")
    first.send("unknown member", memberId="x")
    first.send("future epoch", memberEpoch=99)
    second.send("another member's instance", memberId="x")
    second.send("unknown instance", instanceId="j")
    successor.beat("instance in use")
    second.send("static leave", memberEpoch=-2)
    successor.beat("instance released")
    second.send("replaced")
    for label in ("leave", "leave again"):
        first.send(label, memberEpoch=-1)
    s.ask("LeaveGroup", 5, {"groupId": group, "members": [{"memberId": "", "groupInstanceId": "i"}]}, "removed by an operator")
    s.ask("DeleteGroups", 3, {"groupsNames": [group]}, "empty")
    successor.send("deleted group")


@conversation("ConsumerGroupDescribe")
def consumer_describe(s, v):
    topic, group = s.topic("t", 2), s.prefix
    stable(s, f"{group}-classic")
    member = settle(2, Member(s, "ConsumerGroupHeartbeat", 1, group, "a", [], subscribedTopicRegex=f"{topic}.*", rackId="r"))
    ask_variants(s, "ConsumerGroupDescribe", v, {"groupIds": [group]})
    s.ask("ConsumerGroupDescribe", v, {"groupIds": [f"{group}-classic"]}, "a classic group")
    for version in (5, 6):
        s.ask("DescribeGroups", version, {"groups": [group]}, "a consumer group")
    list_own(s, "consumer")
    member.send("leave", memberEpoch=-1)
    s.ask("ConsumerGroupDescribe", v, {"groupIds": [group]}, "empty")


def list_own(s, kind):
    listed = s.ask("ListGroups", 5, {"typesFilter": [kind]}, f"{kind} groups")
    listed["groups"] = [group for group in listed["groups"] if group["groupId"].startswith(s.prefix)]


@conversation("ConsumerGroupDescribe", versions=[1])
def group_configs(s, _):
    for key, values in {
        "consumer.session.timeout.ms": ("1", "60001", "x", "50000"), "consumer.heartbeat.interval.ms": ("1", "6000"),
        "share.session.timeout.ms": ("1", "50000"), "share.heartbeat.interval.ms": ("15001", "6000"),
        "share.record.lock.duration.ms": ("1", "60001", "20000"), "share.delivery.count.limit": ("1", "11", "3"),
        "share.partition.max.record.locks": ("99", "100"), "share.isolation.level": ("x", "read_committed"),
        "share.auto.offset.reset": ("none", "by_duration:1h", "by_duration:PT1H", "earliest"),
        "share.renew.acknowledge.enable": ("x", "false"), "errors.deadletterqueue.topic.name": ("__a", "dlq.a"), "unknown": ("1",),
    }.items():
        for value in values:
            configure(s, s.prefix, key, value, quiet=False)
