"""Conversations about versions, metadata and the cluster."""

from tests.compat.oracle.batches import batch
from tests.compat.oracle.conversations import ask_variants, conversation


@conversation("ApiVersions")
def api_versions(s, v):
    ask_variants(s, "ApiVersions", v, {"clientSoftwareName": "oracle", "clientSoftwareVersion": "1.0"})
    for name in ("a", "-a", "a-", "a.b-c", "a b", "ü"):
        s.ask("ApiVersions", v, {"clientSoftwareName": name, "clientSoftwareVersion": "1"}, f"name {name}")
        s.ask("ApiVersions", v, {"clientSoftwareName": "x", "clientSoftwareVersion": name}, f"version {name}")


@conversation("ApiVersions", versions=[5])
def expected_node(s, v):
    own = s.ask("DescribeCluster", 0, {}, quiet=True)["clusterId"]
    for label, cluster, node in (("this node", own, 1), ("another node", own, 2), ("another cluster", "other", 1)):
        s.ask("ApiVersions", v, {"clientSoftwareName": "a", "clientSoftwareVersion": "1", "clusterId": cluster, "nodeId": node}, label)


@conversation("ApiVersions", versions=[0])
def unknown_versions(s, v):
    for key, message in sorted((m.key, n.removesuffix("Request")) for n, m in s.definitions.items() if n.endswith("Request")):
        if key in SERVED:
            highest = s.definitions[f"{message}Request"].versions[1]
            s.send_bytes_at(message, highest + 1, b"\0" * 64, "a version above the highest")
            s.send_bytes_at(message, -1, b"\0" * 64, "version -1")
    for key in (4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 99, 1000, -1):
        s.send_key(key, 0, b"\0" * 32, f"api key {key}")


@conversation("ApiVersions", versions=[0])
def switched_off(s, _):
    for api in SWITCHED_OFF:
        lowest, highest = s.definitions[f"{api}Request"].versions
        for version in range(lowest, highest + 1):
            s.ask(api, version, {}, "switched off")


@conversation("IncrementalAlterConfigs")
def loggers(s, v):
    def resource(name="1", **fields):
        return {"resources": [{"resourceType": 8, "resourceName": name, "configurationKeys": ["root"], **fields}], "validateOnly": True}

    for name in ("1", "2", "", "x"):
        s.ask("DescribeConfigs", 4, resource(name), f"loggers of '{name}'")
    for name, logger, operation, level in [
        ("1", "root", 0, "WARN"), ("2", "root", 0, "WARN"), ("1", "root", 0, "LOUD"), ("1", "root", 1, None), ("1", "root", 2, "WARN"),
        ("1", "root", 3, "WARN"), ("1", "no.such.logger", 0, "WARN"),
    ]:
        configs = [{"name": logger, "configOperation": operation, "value": level}]
        s.ask("IncrementalAlterConfigs", v, resource(name, configs=configs), f"loggers of {name}: {logger} {operation} {level}")
    s.ask("AlterConfigs", 2, resource(configs=[{"name": "root", "value": "WARN"}]), "loggers")


@conversation("Metadata")
def metadata(s, v):
    topic = s.topic("one", 3)
    s.topic("two", 1)
    base = {"topics": [{"name": topic, "topicId": s.topic_id(topic)} if v >= 12 else {"name": topic}],
            "allowAutoTopicCreation": False}
    if v < 12:
        ask_variants(s, "Metadata", v, base, fixed=("allowAutoTopicCreation",))
    s.ask("Metadata", v, {"topics": [{"name": topic}], "allowAutoTopicCreation": False}, "by name")
    if v >= 10:
        ask_variants(s, "Metadata", v, {"topics": [{"name": None, "topicId": s.topic_id(topic)}],
                                        "allowAutoTopicCreation": False}, fixed=("allowAutoTopicCreation",))
    for name in ("missing", "bad name", "..", "a" * 250, "x/y"):
        if v >= 4:
            s.ask("Metadata", v, {"topics": [{"name": name}], "allowAutoTopicCreation": False}, f"missing {name[:20]}")
    for flags in ({"includeClusterAuthorizedOperations": True}, {"includeTopicAuthorizedOperations": True}):
        if 8 <= v <= 10 or v > 10 and "includeTopicAuthorizedOperations" in flags:
            s.ask("Metadata", v, {"topics": [{"name": topic}], "allowAutoTopicCreation": False, **flags}, str(flags))


@conversation("Metadata", versions=[1, 4, 13])
def auto_creation(s, v):
    for name in ("made", "bad name", ""):
        s.ask("Metadata", v, {"topics": [{"name": f"{s.prefix}-{name}" if name == "made" else name}],
                              "allowAutoTopicCreation": True}, f"creates {name or 'nothing'}")
    s.await_topic(f"{s.prefix}-made", 2)
    s.ask("Metadata", v, {"topics": [{"name": f"{s.prefix}-made"}], "allowAutoTopicCreation": True}, "is there")


@conversation("Metadata", versions=[12])
def offsets_topic(s, v):
    name = "__consumer_offsets"
    s.find_coordinator(f"{s.prefix}-group")
    s.ask("Metadata", v, {"topics": [{"name": name}], "allowAutoTopicCreation": False}, name)
    s.ask("Produce", 9, {"acks": -1, "timeoutMs": 30000, "topicData": [
        {"name": name, "partitionData": [{"index": 0, "records": batch([b"a"])}]}]}, name)
    s.ask("CreateTopics", 4, {"topics": [{"name": name, "numPartitions": 1, "replicationFactor": 1}], "timeoutMs": 30000}, name)


@conversation("DescribeCluster")
def describe_cluster(s, v):
    ask_variants(s, "DescribeCluster", v, {"includeClusterAuthorizedOperations": False, "endpointType": 1})


@conversation("DescribeTopicPartitions")
def describe_topic_partitions(s, v):
    one, two = s.topic("one", 3), s.topic("two", 2)
    base = {"topics": [{"name": one}, {"name": two}], "responsePartitionLimit": 2000, "cursor": None}
    ask_variants(s, "DescribeTopicPartitions", v, base, fixed=("responsePartitionLimit",))
    for limit in (1, 2, 3, 4, 5):
        s.ask("DescribeTopicPartitions", v, {**base, "responsePartitionLimit": limit}, f"limit {limit}")
    for name, index in ((one, 0), (one, 1), (one, 3), (two, 1), ("zz", 0), ("", 0), (one, -1)):
        s.ask("DescribeTopicPartitions", v, {**base, "cursor": {"topicName": name, "partitionIndex": index}},
              f"cursor {name[-3:]} {index}")



SERVED = {0, 1, 2, 3, 8, 9, 10, 11, 12, 13, 14, 15, 16, 19, 20, 21, 22, 23, 32, 33, 35, 37, 42, 43, 44, 45, 46, 47, 55, 57, 60, 61, 64,
          68, 69, 74, 75, 76, 77, 78, 79, 88, 89, 90, 91, 92}
SWITCHED_OFF = ["CreateDelegationToken", "RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken", "AddRaftVoter",
                "RemoveRaftVoter", "InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState", "DeleteShareGroupState",
                "ReadShareGroupStateSummary", "StreamsGroupTopologyDescriptionUpdate", "UnregisterController"]
