//! Topic permissions in consumer groups (KIP-848).

use kafka_protocol::messages::*;
use thalweg_model::acl::Operation::{Describe, Read};
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_tests::calls::{self, text};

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
