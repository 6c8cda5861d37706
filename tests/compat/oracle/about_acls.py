"""Conversations about users and ACLs, and the decisions of the authorizer."""

import random

from tests.compat.oracle.about_records import fetch_body
from tests.compat.oracle.batches import batch
from tests.compat.oracle.conversations import ask_until, conversation, error_codes

# The cluster resource stays open, because Kafka's own connections are anonymous too.
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "allow.everyone.if.no.acl.found": "true"}
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 2, 3, 4, 5
LITERAL, PREFIXED, DENY, ALLOW = 3, 4, 2, 3
ALL, CREATE, DELETE = 2, 5, 6
EVERY_ACL = {"resourceTypeFilter": 1, "resourceNameFilter": None, "patternTypeFilter": 1, "principalFilter": None,
             "hostFilter": None, "operation": 1, "permissionType": 1}


def acl(resource_type, name, operation, permission=ALLOW, **fields):
    return {"resourceType": resource_type, "resourceName": name, "resourcePatternType": LITERAL, "principal": "User:ANONYMOUS",
            "host": "*", "operation": operation, "permissionType": permission, **fields}


@conversation("DescribeAcls")
def without_authorizer(s, version):
    s.ask("DescribeAcls", version, EVERY_ACL)
    s.ask("CreateAcls", version, {"creations": [acl(TOPIC, "t", ALL)]})
    s.ask("DeleteAcls", version, {"filters": [EVERY_ACL]})


@conversation("AlterUserScramCredentials")
def users(s, version):
    user = {"name": "a", "mechanism": 1, "iterations": 4096, "salt": b"salt", "saltedPassword": bytes(32)}
    for change in ({"name": ""}, {"mechanism": 3}, {"iterations": 4095}, {"iterations": 16385}, {}):
        s.ask("AlterUserScramCredentials", version, {"upsertions": [user | change]}, str(change))
    s.ask("AlterUserScramCredentials", version, {"upsertions": [user, user]}, "twice")
    ask_until(s, "DescribeUserScramCredentials", 0, {"users": None}, "all", lambda response: response["results"])
    for names in ("", "ab", "aa"):
        s.ask("DescribeUserScramCredentials", 0, {"users": [{"name": name} for name in names]}, names)
    for label in ("delete", "delete again"):
        s.ask("AlterUserScramCredentials", version, {"deletions": [user]}, label)


def decisions(s, version):
    """Random ACLs on a topic, a group and a transactional id of one name, and then the requests that they decide."""
    rng = random.Random(1)
    s.find_coordinator("open")
    ask_until(s, "FindCoordinator", 2, {"key": "open", "keyType": 1}, None)
    cluster = [acl(CLUSTER, "kafka-cluster", *rule) for rule in ((ALL, ALLOW), (CREATE, DENY), (DELETE, DENY))]
    for number in range(40):
        name = s.topic(f"{number:02}")
        topic_id = s.topic_id(name)
        acls = [acl(kind, name, rng.choice((2, 3, 3, 4, 4, 5, 6, 7, 8, 10, 11)), rng.choice((ALLOW, ALLOW, ALLOW, DENY)),
                    resourcePatternType=rng.choice((LITERAL, PREFIXED)),
                    principal=rng.choice(("User:ANONYMOUS", "User:ANONYMOUS", "User:*", "User:other")),
                    host=rng.choice(("*", "*", "127.0.0.1", "127.0.0.0/8", "127.0.0.2")))
                for kind in (TOPIC, GROUP, TRANSACTIONAL_ID) for _ in range(rng.randrange(6))]
        s.ask("CreateAcls", version, {"creations": cluster + acls}, name)
        # Kafka's brokers apply ACLs after the response, in order.
        s.ask("CreateAcls", version, {"creations": [acl(GROUP, f"after-{name}", ALL)]}, quiet=True)
        last = EVERY_ACL | {"resourceNameFilter": f"after-{name}"}
        ask_until(s, "DescribeAcls", version, last, name, lambda response: response["resources"])
        for api, api_version, body in requests(name, topic_id):
            response = ask_until(s, api, api_version, body, None)
            described = response.get("topics", []) + response.get("groups", [])
            operations = [value for one in described for key, value in one.items() if key.endswith("uthorizedOperations")]
            decision = {"denials": sorted(error_codes(response) & {29, 30, 31, 53}), "operations": operations}
            s.transcript.append((api, api_version, name, body, decision))


def requests(name, topic_id):
    topic = {"name": name, "partitions": [{}], "partitionIndexes": [0]}
    common = {"groupId": name, "transactionalId": name, "topics": [topic], "timeoutMs": 30000, "transactionTimeoutMs": 60000,
              "replicaId": -1, "resources": [{"resourceType": TOPIC, "resourceName": name}], "transactionalIds": [name],
              "groupsNames": [name]}
    for api, version in (("ListOffsets", 7), ("DescribeTopicPartitions", 0), ("DescribeProducers", 0), ("DeleteRecords", 2),
                         ("CreatePartitions", 3), ("DescribeConfigs", 4), ("IncrementalAlterConfigs", 1), ("OffsetCommit", 8),
                         ("OffsetFetch", 1), ("OffsetFetch", 7), ("Heartbeat", 4), ("SyncGroup", 4), ("LeaveGroup", 2),
                         ("JoinGroup", 7), ("DeleteGroups", 2), ("InitProducerId", 4), ("AddOffsetsToTxn", 3),
                         ("TxnOffsetCommit", 3), ("EndTxn", 3), ("DescribeTransactions", 0)):
        yield api, version, common
    for named in ({"name": name}, {"name": None, "topicId": topic_id}):
        yield "Metadata", 12, {"topics": [named], "includeTopicAuthorizedOperations": True}
    yield "Metadata", 12, {"topics": [{"name": f"{name}-automatic"}], "allowAutoTopicCreation": True}
    yield "DescribeGroups", 5, {"groups": [name], "includeAuthorizedOperations": True}
    yield "OffsetFetch", 8, {"groups": [common]}
    by_id = common | {"topics": [topic | {"topicId": topic_id, "topicName": name}], "groupIds": [name], "memberId": "m",
                      "memberEpoch": 5, "subscribedTopicNames": [name], "resources": [{"resourceType": 32, "resourceName": name}]}
    for api, version in (("OffsetCommit", 10), ("ConsumerGroupHeartbeat", 1), ("ConsumerGroupDescribe", 1), ("ShareGroupHeartbeat", 1),
                         ("ShareGroupDescribe", 1), ("DescribeConfigs", 4), ("IncrementalAlterConfigs", 1)):
        yield api, version, by_id
    topology = {"subtopologies": [{"sourceTopics": [name]}]}
    yield "StreamsGroupHeartbeat", 1, {"groupId": name, "memberId": "m", "memberEpoch": 5, "topology": topology}
    yield "StreamsGroupDescribe", 1, {"groupIds": [name]}
    yield "OffsetFetch", 10, {"groups": [by_id]}
    yield "DescribeShareGroupOffsets", 1, {"groups": [{"groupId": name, "topics": None}]}
    yield "Fetch", 13, fetch_body(name, 0, identity=topic_id, maxWaitMs=0)
    for records in (batch([b"a"]), batch([b"a"], attributes=0x10, producer_id=1 << 40, producer_epoch=0, sequence=0)):
        yield "Produce", 9, common | {"acks": -1, "topicData": [{"name": name, "partitionData": [{"records": records}]}]}
    yield "CreateTopics", 7, {"topics": [{"name": f"{name}-new", "numPartitions": 1, "replicationFactor": 1}], "validateOnly": True}
    for named in ({"name": f"{name}-missing"}, {"name": None, "topicId": topic_id}):
        yield "DeleteTopics", 6, {"topics": [named], "timeoutMs": 30000}
