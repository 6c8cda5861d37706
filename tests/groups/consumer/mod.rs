//! Consumer groups (KIP-848) and group configurations, through the Kafka protocol.

pub(crate) mod member;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use member::{Member, describe, joining};
use thalweg_tests::calls::{self, group_id, text};
use thalweg_tests::group::stable_group_on;
use thalweg_tests::{Conn, Node};

/// With topic `t` of two partitions.
fn start() -> Node {
    let node = Node::start(&[
        "group.consumer.assignment.interval.ms=0",
        "group.consumer.max.size=2",
        "group.initial.rebalance.delay.ms=0",
    ]);
    calls::create_topic(&mut node.conn(), "t", 2, &[]);
    node
}

pub(crate) fn set_config(conn: &mut Conn, key: &str, value: &str) -> i16 {
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource =
        AlterConfigsResource::default().with_resource_type(32).with_resource_name(text("g")).with_configs(vec![config]);
    conn.call(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).responses[0].error_code
}

#[test]
fn a_partition_moves_after_its_release_even_across_a_restart_and_old_commits_are_fenced() {
    let mut node = start();
    let (mut a, mut b) = (Member::join(&node, joining("a")), Member::join(&node, joining("b")));
    let first_epoch = a.epoch;
    assert_eq!((a.heartbeat(), b.heartbeat()), (vec![0], vec![]));
    assert_eq!(a.commit(first_epoch, 1), (0, 0), "it is still revoking the partition");
    node.kill();
    node.restart();
    (a.conn, b.conn) = (node.conn(), node.conn());
    assert_eq!((b.heartbeat(), a.heartbeat(), b.heartbeat()), (vec![], vec![0], vec![1]));

    assert_eq!(a.commit(first_epoch, 1), (113, 22));
    assert_eq!(a.commit(first_epoch, 0), (0, 0), "it has kept this partition (KIP-1251)");
    assert_eq!(a.commit(a.epoch + 1, 0), (113, 22));
    assert_eq!((a.fetch_offsets(first_epoch), a.fetch_offsets(a.epoch)), (113, 0));
    assert_eq!(a.leave(-1), 0);
    assert_eq!((a.commit(a.epoch, 0), a.fetch_offsets(a.epoch)), ((25, 25), 25));
    assert_eq!(b.heartbeat(), [0, 1]);
}

/// After a timeout, librdkafka's next heartbeat has no report.
#[test]
fn an_assignment_is_repeated_until_the_member_reports_it() {
    let node = start();
    let (mut a, mut b) = (Member::join(&node, joining("a")), Member::join(&node, joining("b")));
    let ignored_assignment = |member: &mut Member| {
        let request = member.next.clone().with_member_epoch(member.epoch).with_topic_partitions(None);
        member.conn.call(1, &request).assignment.map(|assignment| assignment.topic_partitions[0].partitions.clone())
    };

    // The first gives a partition up, and the second gets it.
    for (member, partition) in [(&mut a, 0), (&mut b, 1)] {
        for _ in 0..2 {
            assert_eq!(ignored_assignment(member), Some(vec![partition]));
        }
        assert_eq!([member.heartbeat(), member.heartbeat()], [[partition]; 2]);
        assert_eq!(ignored_assignment(member), None);
    }
}

#[test]
fn a_bad_heartbeat_gets_kafkas_error_and_changes_nothing() {
    let node = start();
    let mut conn = node.conn();
    let a = Member::join(&node, joining("a").with_instance_id(Some(text("i"))));
    Member::join(&node, joining("b"));
    let _classic = stable_group_on(node.conn(), "classic");
    let before = describe(&mut conn);
    let pattern = |pattern: &str| joining("x").with_subscribed_topic_regex(Some(text(pattern)));
    let cases = [
        (joining(""), 42),
        (joining("x").with_group_id(group_id("")), 42),
        (joining("x").with_topic_partitions(None), 42),
        (joining("x").with_topic_partitions(Some(vec![Default::default()])), 42),
        (joining("x").with_rebalance_timeout_ms(-1), 42),
        (joining("x").with_subscribed_topic_names(None), 42),
        (joining("b").with_member_epoch(-2), 42),
        (joining("b").with_member_epoch(-3), 42),
        (joining("x"), 81),
        (joining("x").with_member_epoch(a.epoch), 25),
        (joining(&"x".repeat(32_767)).with_member_epoch(a.epoch), 25),
        (joining("a").with_member_epoch(a.epoch + 1), 110),
        (joining("a").with_member_epoch(a.epoch - 1), 110),
        (joining("x").with_instance_id(Some(text("i"))), 111),
        (joining("x").with_instance_id(Some(text("i"))).with_member_epoch(a.epoch), 82),
        (joining("x").with_server_assignor(Some(text("sticky"))), 112),
        (joining("x").with_group_id(group_id("missing")).with_member_epoch(3), 69),
        (joining("x").with_group_id(group_id("classic")), 69),
        (pattern("["), 128),
        (pattern("a)(b"), 128),
        (pattern("((a{1000}){1000}){1000}"), 128),
        (pattern(&"(".repeat(10_000)), 128),
        (pattern(&"a".repeat(30_000)), 128),
    ];
    for (position, (request, code)) in cases.into_iter().enumerate() {
        assert_eq!(conn.call(1, &request).error_code, code, "case {position}");
    }
    assert_eq!(describe(&mut conn), before);
}

#[test]
fn a_static_member_returns_to_its_partitions_without_a_rebalance() {
    let node = start();
    let instance = |id| joining(id).with_instance_id(Some(text("i")));
    let (mut a, mut b) = (Member::join(&node, instance("a")), Member::join(&node, joining("b")));
    assert_eq!((a.heartbeat(), a.heartbeat(), a.leave(-2), b.heartbeat()), (vec![0], vec![0], 0, vec![1]));
    assert_eq!(a.commit(a.epoch, 0), (113, 22));
    let mut back = Member::join(&node, instance("back"));
    assert_eq!((back.heartbeat(), back.epoch, b.heartbeat(), b.epoch), (vec![0], a.epoch, vec![1], a.epoch));
}

#[test]
fn a_pattern_matches_whole_names_and_follows_the_topics() {
    let node = start();
    let request =
        joining("a").with_subscribed_topic_names(None).with_subscribed_topic_regex(Some(text(r"\Qa.\E\d+|b")));
    let mut member = Member::join(&node, request);
    for (name, count) in [("a.1", 1), ("ax1", 1), ("a.1x", 1), ("ab", 1), ("b", 2)] {
        calls::create_topic(&mut member.conn, name, 1, &[]);
        assert_eq!(member.heartbeat().len(), count, "{name}");
    }
    calls::delete_topic(&mut member.conn, "b");
    assert_eq!(member.heartbeat().len(), 1);
}

#[test]
fn a_group_is_listed_by_type_and_deleted_only_when_empty() {
    let node = start();
    let mut member = Member::join(&node, joining("a"));
    let list = |kind| node.conn().call(5, &ListGroupsRequest::default().with_types_filter(vec![text(kind)])).groups;
    let delete = || {
        node.conn().call(2, &DeleteGroupsRequest::default().with_groups_names(vec![group_id("g")])).results[0]
            .error_code
    };
    assert_eq!((&*list("Consumer")[0].group_state, list("classic").len(), delete()), ("Stable", 0, 68));
    member.leave(-1);
    assert_eq!((&*list("consumer")[0].group_state, delete()), ("Empty", 0));
    assert_eq!(describe(&mut member.conn).error_code, 69);

    Member::join(&node, joining("a")).leave(-1);
    let _classic = stable_group_on(node.conn(), "g");
    assert_eq!((list("consumer").len(), list("classic").len()), (0, 1));
}

#[test]
fn group_configurations_are_checked_and_take_effect_at_the_next_heartbeat() {
    let node = start();
    let mut conn = node.conn();
    let member = Member::join(&node, joining("a"));
    for (key, refused, accepted) in [
        ("consumer.heartbeat.interval.ms", "15001", "7000"),
        ("consumer.session.timeout.ms", "soon", "50000"),
        ("consumer.assignor", "sticky", "load"),
        ("share.delivery.count.limit", "11", "3"),
        ("share.auto.offset.reset", "by_duration:-PT1H", "by_duration:P1DT2H"),
        ("errors.deadletterqueue.topic.name", "jobs", "dlq.jobs"),
    ] {
        assert_eq!((set_config(&mut conn, key, refused), set_config(&mut conn, key, accepted)), (40, 0), "{key}");
        let resource = DescribeConfigsResource::default().with_resource_type(32).with_resource_name(text("g"));
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource.with_configuration_keys(Some(vec![text(key)]))]);
        let shown = &conn.call(4, &request).results[0].configs[0];
        assert_eq!((shown.value.as_deref(), shown.config_source), (Some(accepted), 8));
    }
    assert_eq!(set_config(&mut conn, "consumer.max.size", "5"), 40);
    assert_eq!(conn.call(1, &joining("a").with_member_epoch(member.epoch)).heartbeat_interval_ms, 7_000);
    assert_eq!(&*describe(&mut conn).assignor_name, "load");
}
