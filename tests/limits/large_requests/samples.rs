//! A valid request of every API. Each call prepares a new group or transaction, so that no request waits for an earlier one.

use serde_json::{Value, json};
use thalweg_model::TopicId;
use thalweg_tests::Batch;
use thalweg_wire::Api::{self, *};

use crate::large_requests::server::Server;

pub(super) struct Sample {
    pub request: Value,
    /// The error that the request gets as it is; 0 for none.
    pub error_code: i16,
    /// Of the longest arrays.
    pub element_count: usize,
}

impl Sample {
    /// As many elements as one administrative request may have.
    fn new(request: Value) -> Sample {
        Sample { request, error_code: 0, element_count: 10_000 }
    }

    fn fails_with(self, error_code: i16) -> Sample {
        Sample { error_code, ..self }
    }

    /// More for filters, whose elements cost little, and fewer where each one is a call to the coordinators or a log.
    fn elements(self, element_count: usize) -> Sample {
        Sample { element_count, ..self }
    }
}

pub(super) fn samples(key: Api, server: &mut Server) -> Vec<Sample> {
    let (name, id) = (server.new_name(), server.topic_id.clone());
    let offsets = json!([{"name": "t", "topic_id": id, "partitions": [{"committed_metadata": "m"}]}]);
    let new = Sample::new;
    let sample = match key {
        Produce => {
            let partition = json!({"records": Batch::values(&["v"]).encode().to_vec()});
            let topic = json!({"name": "t", "topic_id": id, "partition_data": [partition]});
            new(json!({"acks": -1, "timeout_ms": 60_000, "topic_data": [topic]}))
        }
        Fetch => {
            let partition = json!({"current_leader_epoch": -1, "last_fetched_epoch": -1, "partition_max_bytes": 1_000});
            let topic = json!({"topic": "t", "topic_id": id, "partitions": [partition]});
            new(json!({"replica_id": -1, "max_bytes": 1_000, "topics": [topic]}))
        }
        ListOffsets => {
            new(json!({"replica_id": -1, "topics": [{"name": "t", "partitions": [{"current_leader_epoch": -1}]}]}))
        }
        Metadata => new(json!({"topics": [{"name": "t"}]})),
        OffsetCommit => new(json!({"group_id": name, "generation_id_or_member_epoch": -1, "topics": offsets})),
        OffsetFetch => {
            let group = json!({"group_id": GROUP, "member_epoch": -1, "topics": [{"name": "t", "topic_id": id, "partition_indexes": [0]}]});
            new(json!({"group_id": GROUP, "topics": [{"name": "t", "partition_indexes": [0]}], "groups": [group]}))
        }
        FindCoordinator => new(json!({"key": GROUP, "coordinator_keys": [GROUP]})),
        JoinGroup => new(joining(&name)),
        Heartbeat => new(member(server, &name)),
        LeaveGroup => {
            let id = &member(server, &name)["member_id"];
            new(json!({"group_id": name, "member_id": id, "members": [{"member_id": id}]}))
        }
        SyncGroup => {
            let member = member(server, &name);
            let assignments = json!([{"member_id": member["member_id"], "assignment": "a"}]);
            new(merged(member, json!({"protocol_type": "test", "protocol_name": "range", "assignments": assignments})))
        }
        DescribeGroups => new(json!({"groups": [GROUP]})),
        // The filter is as long as the groups' state, so a comparison cannot stop at the length.
        ListGroups => new(json!({"states_filter": ["Stale"], "types_filter": ["classic"]})).elements(100_000),
        SaslHandshake => new(json!({"mechanism": "PLAIN"})).fails_with(34),
        SaslAuthenticate => new(json!({})).fails_with(34),
        ApiVersions => new(json!({"client_software_name": "walk", "client_software_version": "1", "node_id": -1})),
        CreateTopics => {
            let topic = json!({"name": name, "num_partitions": 1, "replication_factor": 1, "configs": [{"name": LIST, "value": "0:1"}]});
            let created = new(json!({"topics": [topic], "timeout_ms": 60_000})).elements(20);
            let assigned = json!({"name": format!("a.{name}"), "num_partitions": -1, "replication_factor": -1, "assignments": [{"broker_ids": [1]}]});
            return vec![created, new(json!({"topics": [assigned], "timeout_ms": 60_000, "validate_only": true}))];
        }
        DeleteTopics => {
            new(json!({"topics": [{"name": name}], "topic_names": [name], "timeout_ms": 60_000})).fails_with(3)
        }
        DeleteRecords => new(json!({"topics": [{"name": "t", "partitions": [{}]}], "timeout_ms": 60_000})),
        InitProducerId => new(initializing(&name)),
        OffsetForLeaderEpoch => {
            new(json!({"replica_id": -1, "topics": [{"topic": "t", "partitions": [{"current_leader_epoch": -1}]}]}))
        }
        AddPartitionsToTxn => {
            let producer = producer(server);
            let fields = producer
                .as_object()
                .unwrap()
                .iter()
                .map(|(name, value)| (format!("v3_and_below_{name}"), value.clone()));
            let topics = json!([{"name": "t", "partitions": [0]}]);
            let transaction = merged(producer.clone(), json!({"topics": topics}));
            new(merged(fields.collect(), json!({"v3_and_below_topics": topics, "transactions": [transaction]})))
        }
        AddOffsetsToTxn => new(merged(producer(server), json!({"group_id": name}))),
        EndTxn => new(producer(server)),
        WriteTxnMarkers => {
            let marker = json!({"producer_id": 1, "topics": [{"name": "t", "partition_indexes": [0]}]});
            new(json!({"markers": [marker]})).fails_with(48).elements(200)
        }
        TxnOffsetCommit => new(merged(
            producer(server),
            json!({"group_id": name, "generation_id_or_member_epoch": -1, "topics": offsets}),
        )),
        DescribeAcls => new(acl_filter(None)),
        CreateAcls => new(json!({"creations": [acl(&name)]})),
        DeleteAcls => new(json!({"filters": [acl_filter(Some(&name))]})),
        DescribeConfigs => {
            let resource =
                |kind, name| json!({"resource_type": kind, "resource_name": name, "configuration_keys": [LIST]});
            let request = |(kind, name)| new(json!({"resources": [resource(kind, name)], "include_synonyms": true}));
            return [(2, "t"), (4, "1"), (32, GROUP)].map(request).into();
        }
        AlterConfigs | IncrementalAlterConfigs => {
            let mut settings = vec![
                (2, "t", LIST, "0:1", 0),
                (4, "1", "log.retention.ms", "-1", 0),
                (32, GROUP, "consumer.assignor", "range", 0),
            ];
            if key == IncrementalAlterConfigs {
                settings.extend([
                    (2, "t", LIST, "0:2", 2),
                    (2, "t", LIST, "0:2", 3),
                    (4, "", "log.cleanup.policy", "delete", 2),
                ]);
            }
            let request = |(kind, name, setting, value, operation)| {
                let mut config = json!({"name": setting, "value": value});
                if key == IncrementalAlterConfigs {
                    config["config_operation"] = json!(operation);
                }
                new(json!({"resources": [{"resource_type": kind, "resource_name": name, "configs": [config]}]}))
            };
            return settings.into_iter().map(request).collect();
        }
        AlterReplicaLogDirs => {
            new(json!({"dirs": [{"path": "/", "topics": [{"name": "t", "partitions": [0]}]}]})).fails_with(57)
        }
        DescribeLogDirs => new(json!({"topics": [{"topic": "t", "partitions": [0]}]})),
        CreatePartitions => new(
            json!({"topics": [{"name": "t", "count": 9, "assignments": [{"broker_ids": [1]}]}], "validate_only": true}),
        ),
        DeleteGroups => {
            server.ok(OffsetCommit, json!({"group_id": name, "generation_id_or_member_epoch": -1, "topics": offsets}));
            new(json!({"groups_names": [name]}))
        }
        ElectLeaders => new(json!({"topic_partitions": [{"topic": "t", "partitions": [0]}]})).fails_with(84),
        AlterPartitionReassignments => new(json!({"topics": [{"name": "t", "partitions": [{"replicas": [1]}]}]})),
        ListPartitionReassignments => new(json!({"topics": [{"name": "t", "partition_indexes": [0]}]})),
        OffsetDelete => {
            new(json!({"group_id": GROUP, "topics": [{"name": "t", "partitions": [{"partition_index": 1}]}]}))
        }
        DescribeClientQuotas => new(json!({"components": [{"entity_type": "user", "r#match": "u"}]})),
        AlterClientQuotas => {
            let entity = json!([{"entity_type": "user", "entity_name": name}]);
            new(json!({"entries": [{"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1e9}]}]}))
        }
        DescribeUserScramCredentials => new(json!({"users": [{"name": name}]})).fails_with(91),
        AlterUserScramCredentials => {
            let user = json!({"name": name, "mechanism": 1, "iterations": 4_096, "salt": "s", "salted_password": "p".repeat(32)});
            new(json!({"upsertions": [user]}))
        }
        DescribeQuorum => new(json!({"topics": [{"topic_name": "__cluster_metadata", "partitions": [{}]}]})),
        UpdateFeatures => {
            let update = json!({"feature": "thalweg.version", "max_version_level": 1, "upgrade_type": 1});
            new(json!({"feature_updates": [update], "validate_only": true})).fails_with(95)
        }
        DescribeCluster => new(json!({"endpoint_type": 1})),
        DescribeProducers => new(json!({"topics": [{"name": "t", "partition_indexes": [0]}]})),
        UnregisterBroker => new(json!({"broker_id": 7})).fails_with(102),
        DescribeTransactions => new(json!({"transactional_ids": [producer(server)["transactional_id"]]})),
        ListTransactions => new(json!({"state_filters": ["Empty"], "duration_filter": -1})).elements(100_000),
        ConsumerGroupHeartbeat => new(consumer(&name)),
        ConsumerGroupDescribe => {
            server.ok(ConsumerGroupHeartbeat, consumer(&name));
            new(json!({"group_ids": [name]}))
        }
        ListConfigResources => new(json!({"resource_types": [4]})).elements(100_000),
        DescribeTopicPartitions => new(json!({"topics": [{"name": "t"}], "response_partition_limit": 2_000})),
        ShareGroupHeartbeat => new(worker(&name)),
        ShareGroupDescribe => {
            server.ok(ShareGroupHeartbeat, worker(&name));
            new(json!({"group_ids": [name]})).elements(1_000)
        }
        ShareFetch | ShareAcknowledge => {
            // A connection may hold only a few share sessions.
            server.reconnect();
            server.ok(ShareGroupHeartbeat, worker(&name));
            let request = |partition| json!({"group_id": name, "member_id": "m", "topics": [{"topic_id": id, "partitions": [partition]}]});
            server.ok(ShareFetch, request(json!({})));
            let acknowledged = request(json!({"acknowledgement_batches": [{"acknowledge_types": [1]}]}));
            new(merged(acknowledged, json!({"share_session_epoch": 1}))).fails_with(121)
        }
        DescribeShareGroupOffsets => {
            server.ok(ShareGroupHeartbeat, worker(&name));
            new(json!({"groups": [{"group_id": name, "topics": [{"topic_name": "t", "partitions": [0]}]}]}))
                .elements(1_000)
        }
        AlterShareGroupOffsets => new(share_offsets(&name)),
        DeleteShareGroupOffsets => {
            server.ok(AlterShareGroupOffsets, share_offsets(&name));
            new(json!({"group_id": name, "topics": [{"topic_name": "t"}]}))
        }
        StreamsGroupHeartbeat => new(streams_join(&name)),
        StreamsGroupDescribe => {
            server.ok(StreamsGroupHeartbeat, streams_join(&name));
            new(json!({"group_ids": [name]}))
        }
        Inspect => return questions(&id).into_iter().chain(unlisted_questions(&server.deleted_id)).collect(),
    };
    vec![sample]
}

/// One for each question of the permission table, which a test compares with the broker's.
fn questions(topic_id: &Value) -> Vec<Sample> {
    let topic_id = base64(topic_id);
    let (_, table) = include_str!("../../../docs/reference/permissions.md").split_once("## Requests").unwrap();
    let cells = table.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
    let names = cells.flat_map(|cell| cell.split(',')).filter_map(|name| name.trim().strip_prefix("Inspect "));
    let question = |name: &str| {
        let replica =
            json!({"request": name, "topic": "t", "partition": 0, "from": 0, "to": 0, "id": 1, "survey": false});
        let step = json!({"topic": "t", "topic_id": topic_id, "from": [1], "to": [7], "reason": "r"});
        let (kind, subject, error_code) = match name {
            "group" => (1, json!(GROUP), 0),
            "retention" => (2, json!("t"), 0),
            "node" => (3, json!(""), 0),
            "placement" => (4, json!(""), 0),
            "order" => (5, json!({"start": {"steps": [step]}}), 42),
            "traffic" => (6, json!(""), 0),
            "usage" => (124, json!(""), 0),
            "clients" => (100, json!({"topic": "t"}), 0),
            "first-records" => (78, json!([["t", 0, 0]]), 0),
            "quorum" => (30, json!(""), 0),
            "health" => (31, json!(""), 0),
            "purge" => (81, json!({"step": "deleted_files", "topics": ["none"]}), 0),
            "delete-stray" => (32, json!("none"), 42),
            "diagnostics" => (34, json!(""), 0),
            "problems" | "extent" | "verify" => (40, replica, 0),
            "elect" => (40, replica, 84),
            "rebuild" => (40, replica, 19),
            "tiers" => (50, json!("t"), 0),
            "links" => (60, json!(""), 0),
            "group-retry" => (121, json!({"group": GROUP, "topic": "t", "partitions": [0]}), 0),
            "limits" => (117, json!(""), 0),
            "limit-order" => (118, json!({"set": {"name": "l", "prefixes": ["none."], "partitions": 1}}), 0),
            "link-order" => (61, json!({"order": "promote", "name": "none", "topics": ["t"], "force": false}), 91),
            "topic-link" => (62, json!("t"), 0),
            "cleaner" => (70, json!({"request": "status", "topic": "t"}), 0),
            "digest" => (70, replica, 0),
            "compact" => (70, json!({"request": "compact", "topic": "t", "partitions": [[0, 0]]}), 44),
            "access" => (90, json!({"principal": "User:u", "operation": 3, "resource_type": 2, "name": "t"}), 0),
            "exposure" => (107, json!(""), 0),
            "group-plan" => (111, json!(GROUP), 69),
            "group-rebalance" => (112, json!(GROUP), 69),
            "group-pause" => (114, json!({"group": GROUP, "is_resume": true, "topics": {"t": [0]}}), 0),
            "queues" => (119, json!(GROUP), 69),
            _ => panic!("no sample of the Inspect question {name}"),
        };
        Sample::new(json!({"kind": kind, "subject": subject})).fails_with(error_code)
    };
    names.map(question).collect()
}

/// Questions of clients, with a JSON subject, that have no row of their own in the permission table.
fn unlisted_questions(deleted_id: &Value) -> [Sample; 6] {
    let questions = [
        (7, json!({"kind": 1, "subjects": [GROUP]})),
        (39, json!({"move": {"moves": [{"topic": "t", "partition": 0, "to": "/"}]}})),
        (84, json!({"topic_id": base64(deleted_id), "name": "deleted", "dry_run": true})),
        (86, json!(["t"])),
        (92, json!({"resource_type": 2, "names": ["t"]})),
        (122, json!({"group": GROUP, "offsets": {"t": [[0, 0, "m"]]}})),
    ];
    questions.map(|(kind, subject)| Sample::new(json!({"kind": kind, "subject": subject})))
}

fn base64(topic_id: &Value) -> String {
    TopicId(serde_json::from_value(topic_id.clone()).unwrap()).to_base64()
}

/// In the oldest versions that list everything.
pub(super) fn listings() -> [(Api, i16, Value); 9] {
    let resources =
        [(2, "t"), (4, ""), (32, GROUP)].map(|(kind, name)| json!({"resource_type": kind, "resource_name": name}));
    [
        (Metadata, 1, json!({})),
        (ListGroups, 0, json!({})),
        (OffsetFetch, 2, json!({"group_id": GROUP})),
        (DescribeConfigs, 1, json!({"resources": resources, "include_synonyms": true})),
        (DescribeAcls, 1, acl_filter(None)),
        (DescribeClientQuotas, 0, json!({})),
        (DescribeUserScramCredentials, 0, json!({})),
        (ListConfigResources, 1, json!({})),
        (ListTransactions, 0, json!({})),
    ]
}

/// One source topic is missing, so that no internal topic is created.
fn streams_join(group_id: &str) -> Value {
    let subtopology = json!({"source_topics": ["missing"], "state_changelog_topics": [{"name": "log"}]});
    json!({
        "group_id": group_id, "member_id": "m", "rebalance_timeout_ms": 900_000, "topology": {"subtopologies": [subtopology]},
        "active_tasks": [], "standby_tasks": [], "warmup_tasks": [],
    })
}

pub(super) fn acl(name: &str) -> Value {
    json!({
        "resource_type": 2, "resource_name": name, "resource_pattern_type": 3, "principal": "User:u", "host": "*",
        "operation": 3, "permission_type": 3,
    })
}

fn acl_filter(name: Option<&str>) -> Value {
    json!({"resource_type_filter": 2, "resource_name_filter": name, "pattern_type_filter": 1, "operation": 1, "permission_type": 1})
}

/// The fields that identify a new transactional producer.
pub(super) fn producer(server: &mut Server) -> Value {
    let name = server.new_name();
    let response = server.ok(InitProducerId, initializing(&name));
    json!({"transactional_id": name, "producer_id": response["producer_id"], "producer_epoch": response["producer_epoch"]})
}

fn initializing(name: &str) -> Value {
    json!({"transactional_id": name, "transaction_timeout_ms": 900_000, "producer_id": -1, "producer_epoch": -1})
}

/// The fields that identify the only member of a new classic group.
fn member(server: &mut Server, group: &str) -> Value {
    let joined = server.ok(JoinGroup, joining(group));
    json!({"group_id": group, "generation_id": joined["generation_id"], "member_id": joined["member_id"]})
}

/// A static member joins with one request.
fn joining(group: &str) -> Value {
    json!({
        "group_id": group, "group_instance_id": "i", "session_timeout_ms": 900_000, "rebalance_timeout_ms": 900_000,
        "protocol_type": "test", "protocols": [{"name": "range", "metadata": "m"}],
    })
}

fn consumer(group: &str) -> Value {
    json!({"group_id": group, "member_id": "m", "rebalance_timeout_ms": 900_000, "subscribed_topic_names": ["t"], "topic_partitions": []})
}

fn worker(group: &str) -> Value {
    json!({"group_id": group, "member_id": "m", "subscribed_topic_names": ["t"]})
}

fn share_offsets(group: &str) -> Value {
    json!({"group_id": group, "topics": [{"topic_name": "t", "partitions": [{}]}]})
}

fn merged(mut request: Value, more: Value) -> Value {
    request.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    request
}

const GROUP: &str = "group-0000000";
/// A list that takes any items.
const LIST: &str = "leader.replication.throttled.replicas";
