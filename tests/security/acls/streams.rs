//! The internal topics of a streams group (KIP-1071) are created with the member's permissions.

use bytes::BytesMut;
use thalweg_model::acl::Operation::{Create, Describe, Read};
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_tests::Conn;
use thalweg_wire::messages::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use thalweg_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use thalweg_wire::{Message, Request};

use crate::acls::server::Server;

#[test]
fn only_a_member_that_may_create_an_internal_topic_gets_it() {
    let server = Server::start(&["group.streams.initial.rebalance.delay.ms=0"]);
    server.cli.ok("topic create t");
    let mut alice = server.alice();
    let mut join = |operation| {
        server.grant(&[
            (Read, Group, "a"),
            (Describe, Topic, "t"),
            (Describe, Topic, "log"),
            (operation, Topic, "log"),
        ]);
        let id = send(&mut alice, &joining(&["log"]));
        let response = StreamsGroupHeartbeatResponse::decode_body(&alice.receive_body(1, id), 1).unwrap();
        response.status.unwrap().pop().map(|status| status.status_detail)
    };
    assert!(join(Describe).unwrap().contains("needs the Create permission on topic 'log'"));
    assert!(!server.cli.ok("topic list").out.contains("log"));
    assert!((0..100).any(|_| join(Create).is_none()));
}

/// The first heartbeat of a member of group `a` that reads `t`.
pub(super) fn joining(changelogs: &[&str]) -> StreamsGroupHeartbeatRequest {
    let changelogs = changelogs.iter().map(|name| TopicInfo { name: (*name).into(), ..Default::default() });
    let subtopology = Subtopology {
        source_topics: vec!["t".into()],
        state_changelog_topics: changelogs.collect(),
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "a".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

/// In version 1, with the product's codec, because the harness's lacks these APIs. Returns the correlation id.
pub(super) fn send<R: Request>(conn: &mut Conn, request: &R) -> i32 {
    let mut body = BytesMut::new();
    request.encode(&mut body, 1).unwrap();
    conn.send_parts(R::api_code(), 1, 2, &body)
}
