//! Topic permissions in the groups that the coordinator assigns.

use kafka_protocol::messages::*;
use thalweg_model::acl::Operation::{Describe, Read};
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_proto::subscription;
use thalweg_tests::calls::{self, text};
use thalweg_tests::group::{Join, Member};

use crate::acls::server::Server;

#[test]
fn a_pattern_matches_only_the_topics_that_its_member_may_describe() {
    let server = Server::start(&["group.consumer.assignment.interval.ms=0"]);
    server.cli.ok("topic create mine secret");
    let mut alice = server.alice();
    let mut request = request!(ConsumerGroupHeartbeatRequest {
        group_id: "g",
        member_id: "m",
        rebalance_timeout_ms: (60_000),
        subscribed_topic_regex: (Some(text(".*"))),
        topic_partitions: (Some(Vec::new()))
    });
    let describe = request!(ConsumerGroupDescribeRequest { group_ids: ["g"] });
    // Until its next heartbeat, the member still has the topic that was allowed before.
    for (allowed, describe_error) in [("mine", 69), ("secret", 29)] {
        server.grant(&[(Read, Group, "g"), (Describe, Topic, allowed)]);
        assert_eq!(alice.call(1, &describe).groups[0].error_code, describe_error);
        let response = alice.call(1, &request);
        let assigned: Vec<_> =
            response.assignment.unwrap().topic_partitions.iter().map(|topic| topic.topic_id).collect();
        assert_eq!(assigned, [calls::topic_id(&mut server.admin(), allowed)]);
        assert_eq!(alice.call(1, &describe).groups[0].error_code, 0);
        request = request.with_member_epoch(response.member_epoch).with_subscribed_topic_regex(None);
    }
}

#[test]
fn a_classic_member_gets_a_topic_only_while_it_may_describe_it() {
    let server = Server::start(&["group.consumer.assignment.interval.ms=0"]);
    server.cli.ok("topic create mine secret -p 1");
    server.cli.ok("group alter g --set classic.assignment=coordinator");
    server.grant(&[(Read, Group, "g"), (Describe, Topic, "mine")]);
    // Some clients end a subscription after its topics.
    let protocols: Vec<(_, &[u8])> = vec![("range", b"\0\x01\0\0\0\x02\0\x04mine\0\x06secret")];
    let mut member = Member::join(server.alice(), Join { protocols, ..Join::new("g") });
    let (_, assignment) = member.sync(&[]);
    assert_eq!((subscription::partitions(&assignment).unwrap(), member.heartbeat()), (vec![("mine", 0)], 0));

    server.grant(&[(Read, Group, "g"), (Describe, Topic, "mine"), (Describe, Topic, "unrelated")]);
    assert_eq!([member.heartbeat(), member.heartbeat()], [0, 0]);

    for allowed in [&["mine", "secret"][..], &["secret"]] {
        let topics = allowed.iter().map(|name| (Describe, Topic, *name));
        server.grant(&Vec::from_iter(topics.chain([(Read, Group, "g")])));
        member.await_rebalance();
        let id = member.rejoin();
        member.rejoined(id);
        let (_, assignment) = member.sync(&[]);
        let mut assigned =
            Vec::from_iter(subscription::partitions(&assignment).unwrap().into_iter().map(|(name, _)| name));
        assigned.sort_unstable();
        assert_eq!((&assigned[..], member.heartbeat()), (allowed, 0));
    }
}

/// A link asks for the subscription with a tagged field, and gets the names in another.
#[test]
fn offset_fetch_names_only_the_subscribed_topics_that_the_caller_may_describe() {
    let server = Server::start(&[]);
    let join = request!(ConsumerGroupHeartbeatRequest {
        group_id: "g",
        member_id: "m",
        rebalance_timeout_ms: (60_000),
        subscribed_topic_names: (Some(["mine", "secret"].map(calls::topic_name).into())),
        topic_partitions: (Some(Vec::new()))
    });
    assert_eq!(server.admin().call(1, &join).error_code, 0);
    server.grant(&[(Describe, Group, "g"), (Describe, Topic, "mine")]);
    let mut request = request!(OffsetFetchRequest { groups: [{ group_id: "g", topics: (None) }] });
    request.groups[0].unknown_tagged_fields.insert(10_000, vec![1].into());
    let names = |mut conn: thalweg_tests::Conn| conn.call(8, &request).groups[0].unknown_tagged_fields[&10_001].clone();
    assert_eq!(names(server.admin()), b"\x03\x05mine\x07secret"[..]);
    assert_eq!(names(server.alice()), b"\x02\x05mine"[..]);
}
