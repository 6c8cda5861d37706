"""Conversations about share groups (KIP-932)."""

import time

from tests.compat.oracle.about_consumer_groups import Member, configure, list_own, settle
from tests.compat.oracle.about_groups import commit_body, join_body, stable
from tests.compat.oracle.batches import batch
from tests.compat.oracle.conversations import ask_until, ask_variants, conversation
from tests.compat.oracle.mutate import STRANGER

MEMBER_ID = "bWVtYmVyLW9mLW9yYWNsZQ"
ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4


class Worker:
    """The only member of a group whose topic has one batch of six records, and its share session."""

    def __init__(self, s, version):
        self.s, self.version, self.group, self.topic, self.epoch = s, version, s.prefix, s.topic("t"), 0
        self.topic_id = s.topic_id(self.topic)
        s.find_coordinator(self.group)
        configure(s, self.group, "share.auto.offset.reset", "earliest")
        configure(s, self.group, "share.delivery.count.limit", "2")
        s.produce(self.topic, batch([b"job"] * 6))
        self.member = settle(1, Member(s, "ShareGroupHeartbeat", 1, self.group, MEMBER_ID, [self.topic]))

    def send(self, api, label, *acknowledgements, topic_id=None, partition=0, **changes):
        batches = [{"firstOffset": first, "lastOffset": last, "acknowledgeTypes": types} for first, last, *types in acknowledgements]
        topic = {"topicId": topic_id or self.topic_id, "partitions": [{"partitionIndex": partition, "acknowledgementBatches": batches}]}
        body = {"groupId": self.group, "memberId": MEMBER_ID, "shareSessionEpoch": self.epoch, "maxWaitMs": 300, "minBytes": 1,
                "maxRecords": 100, "batchSize": 100, "topics": [topic], **changes}
        response = self.s.ask(api, self.version, body, label)
        if response and response["errorCode"] == 0:
            self.epoch = body["shareSessionEpoch"] + 1
        return response

    def acquire(self, label, **changes):
        """Records only the fetch that brings records: a broker may need a moment to load the partition's state."""
        for _ in range(50):
            topics = self.send("ShareFetch", label, **changes)["responses"]
            if any(partition["acquiredRecords"] for topic in topics for partition in topic["partitions"]):
                return
            self.s.transcript.pop()
            time.sleep(0.1)
        raise RuntimeError(f"{label}: no records on port {self.s.port}")


@conversation("ShareGroupHeartbeat")
def share_members(s, v):
    worker, classic = Worker(s, 1), f"{s.prefix}-classic"
    stable(s, classic)
    ask_variants(s, "ShareGroupDescribe", v, {"groupIds": [worker.group]})
    s.ask("ShareGroupDescribe", v, {"groupIds": [classic]}, "a classic group")
    list_own(s, "share")
    for number, changes in enumerate([
        {}, {"groupId": ""}, {"groupId": classic}, {"memberId": ""}, {"rackId": ""}, {"memberEpoch": 1}, {"memberEpoch": -1},
        {"memberEpoch": -2}, {"subscribedTopicNames": None}, {"subscribedTopicNames": []}, {"subscribedTopicNames": ["missing"]},
    ]):
        Member(s, "ShareGroupHeartbeat", v, f"{s.prefix}-{number}", "a", [worker.topic]).send(f"join {changes}", **changes)
    Member(s, "ConsumerGroupHeartbeat", 1, worker.group, "a", [worker.topic]).send("a share group")
    for api, version, body in (
        ("JoinGroup", 3, join_body(worker.group)), ("OffsetCommit", 9, commit_body(worker.group, worker.topic)),
        ("OffsetFetch", 7, {"groupId": worker.group, "topics": None}), ("DescribeGroups", 6, {"groups": [worker.group]}),
        ("ConsumerGroupDescribe", 1, {"groupIds": [worker.group]}), ("DeleteGroups", 2, {"groupsNames": [worker.group]}),
    ):
        s.ask(api, version, body, "a share group")
    worker.member.send("unknown member", memberId="x")
    worker.member.send("future epoch", memberEpoch=99)
    for label in ("leave", "leave again"):
        worker.member.send(label, memberEpoch=-1)
    s.ask("ShareGroupDescribe", v, {"groupIds": [worker.group]}, "empty")
    s.ask("DeleteGroups", 2, {"groupsNames": [worker.group]}, "an empty share group")


@conversation("ShareFetch")
def share_fetch(s, v):
    worker = Worker(s, v)
    worker.send("ShareFetch", "no session", shareSessionEpoch=3)
    worker.send("ShareFetch", "acknowledgements in the first request", (0, 0, ACCEPT))
    for changes in ({"groupId": None}, {"memberId": ""}):
        worker.send("ShareFetch", str(changes), **changes)
    if v >= 2:
        worker.acquire("record limit", maxRecords=2, shareAcquireMode=1)
    worker.acquire("whole batch", maxRecords=2)
    worker.send("ShareFetch", "all locked")
    worker.send("ShareFetch", "wrong epoch", shareSessionEpoch=99)
    worker.send("ShareFetch", "with an acceptance", (0, 1, ACCEPT))
    worker.send("ShareFetch", "beyond the log", (50, 51, ACCEPT))
    if v >= 2:
        worker.send("ShareFetch", "renewal", (2, 2, RENEW), isRenewAck=True, maxWaitMs=0, minBytes=0, maxBytes=0, maxRecords=0)
    worker.send("ShareFetch", "unknown partition", partition=9)
    worker.send("ShareFetch", "unknown topic", topic_id=STRANGER, shareSessionEpoch=0)
    if v >= 2:
        worker.send("ShareFetch", "renewal that also fetches", (2, 2, RENEW), isRenewAck=True)


@conversation("ShareAcknowledge")
def share_acknowledge(s, v):
    worker = Worker(s, v)
    for epoch in (0, 1, -1):
        worker.send("ShareAcknowledge", f"epoch {epoch} without a session", (0, 0, ACCEPT), shareSessionEpoch=epoch)
    worker.acquire("first delivery")
    for label, acknowledgements in {
        "reversed": [(2, 1, ACCEPT)], "overlapping": [(0, 2, ACCEPT), (1, 3, ACCEPT)], "no type": [(0, 0)], "unknown type": [(0, 0, 9)],
        "too few types": [(0, 2, ACCEPT, ACCEPT)], "unannounced renewal": [(0, 0, RENEW)], "beyond the log": [(50, 50, ACCEPT)],
        "each type": [(1, 3, ACCEPT, RELEASE, REJECT)], "accepted already": [(1, 1, ACCEPT)], "released already": [(2, 2, ACCEPT)],
        "partly held": [(0, 1, ACCEPT)],
    }.items():
        worker.send("ShareAcknowledge", label, *acknowledgements)
    worker.send("ShareAcknowledge", "renewal", (0, 0, RENEW), isRenewAck=True)
    worker.send("ShareAcknowledge", "unknown topic", (0, 0, ACCEPT), topic_id=STRANGER)
    worker.send("ShareAcknowledge", "unknown partition", (0, 0, ACCEPT), partition=9)
    worker.acquire("second delivery")
    worker.send("ShareAcknowledge", "last attempt", (2, 2, RELEASE))
    worker.send("ShareFetch", "out of attempts")
    worker.send("ShareAcknowledge", "close", (0, 0, ACCEPT), (4, 4, ACCEPT), shareSessionEpoch=-1)
    worker.acquire("released by the close")


@conversation("DescribeShareGroupOffsets")
def share_offsets(s, v):
    worker = Worker(s, 1)
    describe = {"groups": [{"groupId": worker.group, "topics": [{"topicName": worker.topic, "partitions": [0]}]}]}
    change = {"groupId": worker.group, "topics": [{"topicName": worker.topic, "partitions": [{"partitionIndex": 0, "startOffset": 4}]}]}

    def await_start(label, offset):
        ask_until(s, "DescribeShareGroupOffsets", v, describe, label,
                  lambda response: response["groups"][0]["topics"][0]["partitions"][0]["startOffset"] == offset)

    await_start("before the first fetch", -1)
    worker.acquire("first delivery")
    worker.send("ShareAcknowledge", "two", (0, 1, ACCEPT))
    worker.send("ShareAcknowledge", "one more", (3, 3, ACCEPT))
    await_start("three accepted", 2)
    ask_variants(s, "DescribeShareGroupOffsets", v, describe, fixed=("partitions",))
    for api in ("AlterShareGroupOffsets", "DeleteShareGroupOffsets"):
        s.ask(api, 0, change, "with members")
    worker.send("ShareAcknowledge", "close", (2, 2, ACCEPT), (4, 5, ACCEPT), shareSessionEpoch=-1)
    worker.member.send("leave", memberEpoch=-1)
    stable(s, f"{s.prefix}-classic")
    s.ask("AlterShareGroupOffsets", 0, change | {"topics": [{"topicName": worker.topic, "partitions": [{"partitionIndex": 9}]}]}, "unknown partition")
    for api, start in (("AlterShareGroupOffsets", 4), ("DeleteShareGroupOffsets", -1)):
        for changes in ({"groupId": ""}, {"groupId": f"{s.prefix}-classic"}, {"groupId": f"{s.prefix}-{api}"}, {"topics": []},
                        {"topics": [{"topicName": "missing", "partitions": [{}]}]}, {}):
            s.ask(api, 0, change | changes, str(changes))
        await_start(f"after {api}", start)
    s.ask("DeleteShareGroupOffsets", 0, change, "again")


@conversation("ShareFetch", versions=[1])
def session_ends_with_the_connection_that_opened_it(s, v):
    worker = Worker(s, v)
    worker.acquire("first connection")
    first, s.socket = s.socket, None
    worker.send("ShareFetch", "second connection")
    s.close()
    time.sleep(1)
    worker.send("ShareFetch", "after the second has closed")
    worker.send("ShareFetch", "new session", shareSessionEpoch=0)
    first.close()
    time.sleep(1)
    worker.send("ShareFetch", "after the connection of an earlier session has closed")
    opener, s.socket = s.socket, None
    worker.send("ShareFetch", "another connection")
    opener.close()
    time.sleep(1)
    worker.send("ShareFetch", "after its own has closed")
