//! Walks the permission table of docs/reference/permissions.md, which a test of the broker compares with the code.

use std::fmt::Debug;

use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use thalweg_model::acl::{CLUSTER_NAME, Operation, ResourceType};
use thalweg_tests::calls::{self, Fetch};
use thalweg_tests::{Batch, Conn};
use thalweg_wire::Message;

use crate::acls::server::Server;
use crate::acls::streams;

thread_local! {
    /// Of topic `t`, for the requests that cannot name it.
    static TOPIC_ID: std::cell::Cell<uuid::Uuid> = const { std::cell::Cell::new(uuid::Uuid::nil()) };
}

type Need = (Operation, ResourceType, &'static str);

/// Goal: ACLs that protect a topic from deletion also hold in a failback.
#[test]
fn a_link_order_that_deletes_a_topic_needs_delete_on_it() {
    let server = Server::start(&[]);
    server.cli.ok("topic create t");
    let id = calls::topic_id(&mut server.admin(), "t");
    let order = format!(r#"{{"order":"discard","name":"none","topic_id":{:?},"partitions":[]}}"#, id.as_bytes());
    // The kind, and the varint 201 for a subject of 200 bytes.
    let body = [&[61, 0xC9, 1][..], format!("{order:200}").as_bytes(), &[0]].concat();

    // 29 is TOPIC_AUTHORIZATION_FAILED, and 91 says that the link does not exist.
    for (topic, code) in [("other", 29), ("t", 91)] {
        server.grant(&[
            (Operation::Alter, ResourceType::Cluster, CLUSTER_NAME),
            (Operation::Delete, ResourceType::Topic, topic),
        ]);
        let mut alice = server.alice();
        let sent = alice.send_parts(1_000, 0, 2, &body);
        assert_eq!(alice.receive_body(1, sent)[5], code);
    }
}

/// Goal: each row is necessary and sufficient. Method: send its request without a login, without ACLs, with every permission
/// but one that it needs, and with only those that it needs.
#[test]
fn every_request_needs_exactly_its_documented_permissions() {
    let server = Server::start(&[]);
    server.cli.ok("user create bob");
    server.cli.ok("topic create t");
    TOPIC_ID.set(calls::topic_id(&mut server.admin(), "t"));
    calls::append(&mut server.admin(), "t", Batch::values(&["a", "b"]).encode());
    server.admin().call(8, &request!(OffsetCommitRequest { group_id: "g", topics: [{ name: "t", partitions: [{}] }] }));
    Probe::new(&mut server.admin()).is_denied("InitProducerId");
    let (mut alice, rows) = (server.alice(), rows());
    assert!(rows.len() > 60);
    let before = state(&server);
    for (name, needs, _) in &rows {
        Probe { conn: &mut Conn::open(&server.external), is_stranger: true }.is_denied(name);
        assert_eq!(Probe::new(&mut alice).is_denied(name), !needs.is_empty(), "{name} without ACLs");
    }
    assert_eq!(state(&server), before);
    for (name, needs, alternative) in &rows {
        for missing in needs {
            let others = Operation::VALUES.iter().map(|operation| (*operation, missing.1, missing.2));
            let others = others.filter(|other| !implies(other.0, missing.0) && Some(*other) != *alternative);
            server.grant(&Vec::from_iter(others.chain(needs.iter().copied().filter(|need| need != missing))));
            if *name == "ShareGroupDescribe" {
                Probe::new(&mut server.admin()).send("ShareGroupHeartbeat");
            }
            if *name == "StreamsGroupDescribe" {
                Probe::new(&mut server.admin()).send("StreamsGroupHeartbeat");
            }
            assert!(Probe::new(&mut alice).is_denied(name), "{name} without {missing:?}");
        }
    }
    server.grant(&[]);
    assert_eq!(state(&server), before);
    for (name, needs, alternative) in &rows {
        for mut granted in std::iter::once(needs.clone()).chain(alternative.map(|need| vec![need])) {
            granted.extend((*name == "AutoCreateTopic").then_some((Operation::Describe, ResourceType::Topic, "new")));
            granted.extend((*name == "AlterBucket").then_some((
                Operation::AlterConfigs,
                ResourceType::Cluster,
                CLUSTER_NAME,
            )));
            server.grant(&granted);
            assert!(!Probe::new(&mut alice).is_denied(name), "{name} with {granted:?}");
            if name.contains("Topic") {
                calls::delete_topic(&mut server.admin(), "new");
                calls::create_topic(&mut server.admin(), "t", 1, &[]);
                TOPIC_ID.set(calls::topic_id(&mut server.admin(), "t"));
            }
        }
    }
}

fn implies(granted: Operation, needed: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    granted == needed
        || matches!(
            (granted, needed),
            (All, _) | (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
}

/// Each request with its permissions and their alternative, apart from those that make up a login.
fn rows() -> Vec<(&'static str, Vec<Need>, Option<Need>)> {
    let (_, table) = include_str!("../../../docs/reference/permissions.md").split_once("## Requests").unwrap();
    let mut rows = Vec::new();
    for line in table
        .lines()
        .filter(|line| line.starts_with('|') && !line.starts_with("| HTTP") && !line.starts_with("| Schemas"))
        .skip(2)
    {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        for name in cells[1].split(", ").filter(|name| *name != "ApiVersions" && !name.starts_with("Sasl")) {
            let needs = cells[2].split_terminator(", ").map(|need| {
                let (operation, resource_type) = need.split_once(" on ").unwrap();
                let resource = match resource_type {
                    "Topic" if name.contains("CreateTopic") => "new",
                    "Topic" => "t",
                    "Group" if name.contains("Share") => "s",
                    "Group" if name.contains("Streams") => "a",
                    "Group" => "g",
                    "TransactionalId" => "x",
                    _ => CLUSTER_NAME,
                };
                (operation.parse().unwrap(), resource_type.parse().unwrap(), resource)
            });
            let alternative = cells[3].parse().ok().map(|operation| (operation, ResourceType::Cluster, CLUSTER_NAME));
            rows.push((name, needs.collect(), alternative));
        }
    }
    rows
}

fn state(server: &Server) -> Vec<String> {
    let mut admin = server.admin();
    let names = "DescribeTopicPartitions Fetch ListOffsets OffsetFetch DescribeGroups DescribeTransactions DescribeConfigs \
                 DescribeAcls DescribeUserScramCredentials DescribeClientQuotas ListConfigResources";
    names.split(' ').chain(["Inspect placement"]).map(|name| Probe::new(&mut admin).send(name)).collect()
}

pub(super) struct Probe<'a> {
    conn: &'a mut Conn,
    /// The broker must close the connection instead of responding.
    is_stranger: bool,
}

impl Probe<'_> {
    pub(super) fn new(conn: &mut Conn) -> Probe<'_> {
        Probe { conn, is_stranger: false }
    }

    pub(super) fn is_denied(&mut self, name: &str) -> bool {
        let response = self.send(name).replace("topic_config_error_code", "");
        match name {
            "ListGroups" => !response.contains("\"g\""),
            "Inspect usage" => !response.contains("size_bytes"),
            "Inspect first-records" => response.contains("forbidden"),
            "ListTransactions" => !response.contains("\"x\""),
            _ => [29, 30, 31, 53].iter().any(|code| response.contains(&format!("error_code: {code}"))),
        }
    }

    /// The response as text. Requests that change something use values that `state` would show.
    #[rustfmt::skip]
    pub(super) fn send(&mut self, name: &str) -> String {
        macro_rules! call {
            ($version:literal, $request:ident $fields:tt) => { self.call($version, &request!($request $fields)) };
        }
        match name {
            "Produce" => {
                let batch = Batch { attributes: 0x10, ..Batch::values(&["v"]).producer(0, 0, 0) }.encode();
                let request = calls::produce_request(-1, "t", &[(0, Some(batch))]);
                self.call(12, &request.with_transactional_id(Some(calls::text("x").into())))
            }
            "Fetch" => self.call(12, &Fetch::default().request("t", uuid::Uuid::nil(), &[(0, 0)])),
            "FollowerFetch" => call!(15, FetchRequest { replica_state: { replica_id: (BrokerId(7)) } }),
            "DescribeCluster" => call!(1, DescribeClusterRequest {}),
            "Metadata" | "AutoCreateTopic" => {
                let topic = calls::topic_name(if name == "Metadata" { "t" } else { "new" });
                let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(topic));
                call!(12, MetadataRequest { topics: (Some(vec![topic])) })
            }
            "DescribeTopicPartitions" => call!(0, DescribeTopicPartitionsRequest { topics: [{ name: "t" }] }),
            "ListOffsets" => call!(7, ListOffsetsRequest { topics: [{ name: "t", partitions: [{ timestamp: (-1) }] }] }),
            "OffsetForLeaderEpoch" => call!(4, OffsetForLeaderEpochRequest { topics: [{ topic: "t", partitions: [{}] }] }),
            "DescribeProducers" => call!(0, DescribeProducersRequest { topics: [{ name: "t", partition_indexes: [(0)] }] }),
            "CreateTopics" => call!(7, CreateTopicsRequest {
                topics: [{ name: "new", num_partitions: (1), replication_factor: (1) }]
            }),
            "DeleteTopics" => call!(5, DeleteTopicsRequest { topic_names: ["t"] }),
            "DeleteRecords" => call!(2, DeleteRecordsRequest { topics: [{ name: "t", partitions: [{ offset: (1) }] }] }),
            "CreatePartitions" => call!(3, CreatePartitionsRequest { topics: [{ name: "t", count: (2), assignments: (None) }] }),
            "FindCoordinator" if self.is_stranger => call!(3, FindCoordinatorRequest { key: "g" }),
            "FindCoordinator" => call!(3, FindCoordinatorRequest { key: "g" })
                + &call!(4, FindCoordinatorRequest { key_type: (1), coordinator_keys: ["x"] }),
            "JoinGroup" => call!(7, JoinGroupRequest { group_id: "g" }),
            "SyncGroup" => call!(5, SyncGroupRequest { group_id: "g" }),
            "Heartbeat" => call!(4, HeartbeatRequest { group_id: "g" }),
            "LeaveGroup" => call!(2, LeaveGroupRequest { group_id: "g" }),
            "OffsetCommit" => call!(8, OffsetCommitRequest {
                group_id: "g", topics: [{ name: "t", partitions: [{ committed_offset: (1) }] }]
            }),
            "OffsetFetch" => call!(8, OffsetFetchRequest { groups: [{ group_id: "g", topics: (Some(vec![
                request!(OffsetFetchRequestTopics { name: "t", partition_indexes: [(0)] })
            ])) }] }),
            "OffsetDelete" => call!(0, OffsetDeleteRequest { group_id: "g", topics: [{ name: "t", partitions: [{}] }] }),
            "DescribeGroups" => call!(5, DescribeGroupsRequest { groups: ["g"] }),
            "ConsumerGroupHeartbeat" => call!(1, ConsumerGroupHeartbeatRequest {
                group_id: "g", member_id: "m", member_epoch: (1), subscribed_topic_names: (Some(vec![calls::topic_name("t")]))
            }),
            "ConsumerGroupDescribe" => call!(1, ConsumerGroupDescribeRequest { group_ids: ["g"] }),
            "StreamsGroupHeartbeat" => self.call_extended(&streams::joining(&[])),
            "StreamsGroupDescribe" => self.call_extended(&thalweg_wire::messages::StreamsGroupDescribeRequest {
                group_ids: vec!["a".into()], ..Default::default()
            }),
            "ListGroups" => call!(4, ListGroupsRequest {}),
            "DeleteGroups" => call!(2, DeleteGroupsRequest { groups_names: ["g"] }),
            "ShareGroupHeartbeat" => call!(1, ShareGroupHeartbeatRequest {
                group_id: "s", member_id: "m", subscribed_topic_names: (Some(vec![calls::topic_name("t")]))
            }),
            "ShareAcknowledge" if self.is_stranger => call!(1, ShareAcknowledgeRequest {}),
            "ShareFetch" | "ShareAcknowledge" => {
                let (group, member, id) = (Some(calls::group_id("s")), Some(calls::text("m")), TOPIC_ID.get());
                let fetched = call!(1, ShareFetchRequest {
                    group_id: (group.clone()), member_id: (member.clone()), max_records: (1), topics: [{ topic_id: (id), partitions: [{}] }]
                });
                if name == "ShareFetch" { return fetched }
                call!(1, ShareAcknowledgeRequest { group_id: (group), member_id: (member), share_session_epoch: (1), topics: [{
                    topic_id: (id), partitions: [{ acknowledgement_batches: [{ acknowledge_types: [(1)] }] }]
                }] })
            }
            "ShareGroupDescribe" => call!(1, ShareGroupDescribeRequest { group_ids: ["s"] }),
            "DescribeShareGroupOffsets" => {
                use describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as Topic;
                let topics = Some(vec![request!(Topic { topic_name: "t", partitions: [(0)] })]);
                call!(0, DescribeShareGroupOffsetsRequest { groups: [{ group_id: "s", topics: (topics) }] })
            }
            "AlterShareGroupOffsets" => call!(0, AlterShareGroupOffsetsRequest { group_id: "s", topics: [{ topic_name: "t", partitions: [{}] }] }),
            "DeleteShareGroupOffsets" => call!(0, DeleteShareGroupOffsetsRequest { group_id: "s", topics: [{ topic_name: "t" }] }),
            "IdempotentProducer" => call!(4, InitProducerIdRequest { transactional_id: (None) }),
            "InitProducerId" => call!(4, InitProducerIdRequest {
                transactional_id: (Some(calls::text("x").into())), transaction_timeout_ms: (600_000)
            }),
            "EndTxn" => call!(5, EndTxnRequest { transactional_id: "x" }),
            "AddPartitionsToTxn" => call!(3, AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: "x", v3_and_below_topics: [{ name: "t", partitions: [(0)] }]
            }),
            "AddOffsetsToTxn" => call!(3, AddOffsetsToTxnRequest { transactional_id: "x", group_id: "g" }),
            "TxnOffsetCommit" => call!(5, TxnOffsetCommitRequest {
                transactional_id: "x", group_id: "g", topics: [{ name: "t", partitions: [{}] }]
            }),
            "DescribeTransactions" => call!(0, DescribeTransactionsRequest { transactional_ids: ["x"] }),
            "ListTransactions" => call!(0, ListTransactionsRequest {}),
            "WriteTxnMarkers" => call!(1, WriteTxnMarkersRequest { markers: [{ topics: [{ name: "t", partition_indexes: [(0)] }] }] }),
            "DescribeConfigs" => call!(4, DescribeConfigsRequest {
                resources: [{ resource_type: (2), resource_name: "t", configuration_keys: (None) }, { resource_type: (4) },
                    { resource_type: (32), resource_name: "g" }]
            }),
            // These two change nothing, because the half with a permission is carried out.
            "AlterConfigs" => call!(2, AlterConfigsRequest {
                resources: [{ resource_type: (2), resource_name: "t" }, { resource_type: (4) },
                    { resource_type: (32), resource_name: "g" }], validate_only: (true)
            }),
            "IncrementalAlterConfigs" => call!(1, IncrementalAlterConfigsRequest {
                resources: [{ resource_type: (2), resource_name: "t" }, { resource_type: (4) },
                    { resource_type: (32), resource_name: "g" }]
            }),
            "ListConfigResources" => call!(1, ListConfigResourcesRequest {}),
            "DescribeAcls" => call!(3, DescribeAclsRequest {
                resource_type_filter: (1), resource_name_filter: (None), principal_filter: (None), host_filter: (None),
                operation: (1), permission_type: (1)
            }),
            "DescribeUserScramCredentials" => call!(0, DescribeUserScramCredentialsRequest {}),
            "DescribeClientQuotas" => call!(1, DescribeClientQuotasRequest {}),
            "AlterClientQuotas" => call!(1, AlterClientQuotasRequest { entries: [{
                entity: [{ entity_type: "user", entity_name: "bob" }], ops: [{ key: "producer_byte_rate", value: (1.0) }]
            }] }),
            "DescribeLogDirs" => call!(4, DescribeLogDirsRequest {}),
            "DescribeQuorum" => call!(2, DescribeQuorumRequest {}),
            "ListPartitionReassignments" => call!(0, ListPartitionReassignmentsRequest {}),
            "CreateAcls" => call!(3, CreateAclsRequest { creations: [{
                resource_type: (2), resource_name: "*", principal: "User:*", host: "*", operation: (2), permission_type: (3)
            }] }),
            "DeleteAcls" => call!(3, DeleteAclsRequest { filters: [{}] }),
            "AlterUserScramCredentials" => call!(0, AlterUserScramCredentialsRequest { deletions: [{ name: "bob", mechanism: (2) }] }),
            "AlterSuperUser" => call!(0, AlterUserScramCredentialsRequest { deletions: [{ name: "root" }] }),
            "AlterBucket" => call!(1, IncrementalAlterConfigsRequest {
                resources: [{ resource_type: (4), configs: [{ name: "remote.storage.url", value: "none" }] }], validate_only: (true)
            }),
            "AlterDeadLetters" => call!(1, IncrementalAlterConfigsRequest {
                resources: [{ resource_type: (32), resource_name: "g", configs: [{ name: "errors.deadletterqueue.topic.name", value: "t" }] }],
                validate_only: (true)
            }),
            "AlterReplicaLogDirs" => call!(2, AlterReplicaLogDirsRequest { dirs: [{ topics: [{ name: "t", partitions: [(0)] }] }] }),
            "AlterPartitionReassignments" => call!(0, AlterPartitionReassignmentsRequest {}),
            "ElectLeaders" => call!(2, ElectLeadersRequest {}),
            "UpdateFeatures" => call!(1, UpdateFeaturesRequest {}),
            "UnregisterBroker" => call!(0, UnregisterBrokerRequest {}),
            _ => self.inspect(name.trim_start_matches("Inspect ")),
        }
    }

    fn call<R: Request<Response: Debug>>(&mut self, version: i16, request: &R) -> String {
        let id = self.conn.send(version, request);
        self.receive(|conn| format!("{:?}", conn.receive::<R>(version, id)))
    }

    fn call_extended<R: thalweg_wire::Request<Response: Debug>>(&mut self, request: &R) -> String {
        let id = streams::send(self.conn, request);
        self.receive(|conn| format!("{:?}", R::Response::decode_body(&conn.receive_body(1, id), 1).unwrap()))
    }

    fn inspect(&mut self, question: &str) -> String {
        let fields = r#""topic":"t","partition":0,"partitions":[],"from":0,"to":0,"id":1,"survey":false"#;
        let document = format!(r#"{{"request":"{}",{fields}}}"#, question.replace("cleaner", "status"));
        let (kind, subject) = match question {
            "group" => (1, "g"),
            "diagnosis" => (113, "g"),
            "diagnoses" => (113, ""),
            "pause" => (115, "g"),
            "reset" => (116, "g"),
            "queues" => (119, "g"),
            "group-plan" => (111, "g"),
            "group-rebalance" => (112, "g"),
            "group-pause" => (114, r#"{"group":"g","topics":{"t":[]},"dry_run":true}"#),
            "group-retry" => (121, r#"{"group":"g","topic":"t"}"#),
            "retention" => (2, "t"),
            "node" => (3, ""),
            "placement" => (4, ""),
            "order" => (5, r#"{"mark":{"broker":1,"cordoned":true}}"#),
            "traffic" => (6, ""),
            "usage" => (124, ""),
            "first-records" => (78, r#"[["t",0,0]]"#),
            "quorum" => (30, ""),
            "health" => (31, ""),
            "purge" => (81, r#"{"step":"deleted_files","topics":["t"]}"#),
            "delete-stray" => (32, "none"),
            "diagnostics" => (34, ""),
            "problems" | "extent" | "verify" | "elect" | "rebuild" => (40, document.as_str()),
            "tiers" => (50, "t"),
            "links" => (60, ""),
            "limits" => (117, ""),
            "limit-order" => (118, r#"{"delete":"none"}"#),
            "link-order" => (61, r#"{"order":"delete","name":"none"}"#),
            "topic-link" => (62, "t"),
            "cleaner" | "digest" | "compact" => (70, document.as_str()),
            "access" => (90, ""),
            "clients" => (100, r#"{"topic":"t"}"#),
            "exposure" => (107, ""),
            _ => panic!("no request for the row {question}"),
        };
        let body = [&[kind, subject.len() as u8 + 1][..], subject.as_bytes(), &[0]].concat();
        let id = self.conn.send_parts(1_000, 0, 2, &body);
        self.receive(|conn| {
            let body = conn.receive_body(1, id);
            format!("error_code: {}, {body:?}", body[5])
        })
    }

    fn receive(&mut self, read: impl FnOnce(&mut Conn) -> String) -> String {
        if self.is_stranger {
            self.conn.expect_closed();
            return String::new();
        }
        read(self.conn)
    }
}
