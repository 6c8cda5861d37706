//! Streams groups (KIP-1071), through the Kafka protocol and the command line.

mod member;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{ApiVersionsRequest, CreateTopicsRequest, DeleteGroupsRequest, ListGroupsRequest};
use member::{Thread, call, describe, joining};
use serde_json::json;
use thalweg_tests::calls::{self, group_id, text, topic_name};
use thalweg_tests::group::stable_group_on;
use thalweg_tests::{Cli, Node, until_value};
use thalweg_wire::messages::StreamsGroupHeartbeatRequest;
use thalweg_wire::messages::streams_group_heartbeat::{CopartitionGroup, Endpoint, KeyValue, Subtopology, TaskIds};

use crate::consumer::set_config;

/// With topic `t` of two partitions.
fn start() -> Node {
    let node = Node::start(&[
        "group.streams.assignment.interval.ms=0",
        "group.streams.initial.rebalance.delay.ms=0",
        "group.streams.max.size=2",
        "group.initial.rebalance.delay.ms=0",
    ]);
    calls::create_topic(&mut node.conn(), "t", 2, &[]);
    node
}

/// A member of a group of its own, with a change in one subtopology.
fn changed(group: &str, at: usize, change: impl FnOnce(&mut Subtopology)) -> StreamsGroupHeartbeatRequest {
    let mut request = StreamsGroupHeartbeatRequest { group_id: group.into(), ..joining("x") };
    change(&mut request.topology.as_mut().unwrap().subtopologies[at]);
    request
}

#[test]
fn the_other_member_gets_the_tasks_of_a_removed_one_even_across_a_restart() {
    let mut node = start();
    let mut a = Thread::join(&node, StreamsGroupHeartbeatRequest { instance_id: Some("i".into()), ..joining("a") });
    let all = a.wait_for_tasks();
    let (mut b, cli) = (Thread::join(&node, joining("b")), Cli::at(node.addr()));
    assert_eq!(cli.json("group remove-member g i")[0]["member"], "a");
    assert_eq!(cli.json("group explain g")["timeline"][0]["kind"], "removed by an operator");
    node.kill();
    node.restart();
    (a.conn, b.conn) = (node.conn(), node.conn());
    assert_eq!((b.heartbeat(), call(&mut a.conn, &a.next).error_code), (all, 25));
}

#[test]
fn a_task_moves_after_its_release_even_across_a_restart_and_old_commits_are_fenced() {
    let mut node = start();
    let mut a = Thread::join(&node, joining("a"));
    assert_eq!(a.wait_for_tasks(), "0_0 0_1 1_0 1_1");
    let (first_epoch, mut b) = (a.next.member_epoch, Thread::join(&node, joining("b")));
    assert_eq!([a.heartbeat(), b.heartbeat()], ["0_0 1_0", ""]);
    assert_eq!(a.commit(&node, first_epoch, 1), (0, 0), "it is still revoking the task");
    node.kill();
    node.restart();
    (a.conn, b.conn) = (node.conn(), node.conn());
    assert_eq!([b.heartbeat(), a.heartbeat(), b.heartbeat()], ["", "0_0 1_0", "0_1 1_1"]);

    let epoch = a.next.member_epoch;
    assert_eq!(a.commit(&node, first_epoch, 1), (113, 22));
    assert_eq!(a.commit(&node, first_epoch, 0), (0, 0), "it has kept this task");
    assert_eq!(a.commit(&node, epoch + 1, 0), (113, 22));
    assert_eq!((a.fetch_offsets(&node, first_epoch), a.fetch_offsets(&node, epoch)), (113, 0));
    a.leave();
    assert_eq!((a.commit(&node, epoch, 0), &*b.heartbeat()), ((25, 25), "0_0 0_1 1_0 1_1"));
}

#[test]
fn the_commands_show_tasks_and_members_learn_each_others_endpoints() {
    let node = start();
    let cli = Cli::at(node.addr());
    let serving = |id: &str, port| StreamsGroupHeartbeatRequest {
        user_endpoint: Some(Endpoint { host: id.into(), port }),
        ..joining(id)
    };
    let mut a = Thread::join(&node, serving("a", 1));
    a.wait_for_tasks();
    assert!(cli.ok("topic describe g-changelog").out.contains("compact"));
    let key = "streams.num.standby.replicas";
    assert_eq!((set_config(&mut a.conn, key, "3"), set_config(&mut a.conn, key, "1")), (40, 0));
    let mut b = Thread::join(&node, serving("b", 65_535));
    let tasks = (0..3).map(|_| [a.heartbeat(), b.heartbeat()]).collect::<Vec<_>>();
    assert_eq!(tasks[2], ["0_0 1_0 [1_1]", "0_1 1_1 [1_0]"]);

    a.next.endpoint_information_epoch -= 1;
    a.heartbeat();
    let other = &a.last.partitions_by_user_endpoint.clone().unwrap()[1];
    let active: Vec<_> = other.active_partitions.iter().map(|one| (&*one.topic, &one.partitions[..])).collect();
    assert_eq!((other.user_endpoint.port, active), (65_535, vec![("t", &[1][..]), ("g-repartition", &[1][..])]));
    assert_eq!(other.standby_partitions[0].partitions, [0]);
    a.heartbeat();
    assert_eq!(a.last.partitions_by_user_endpoint, None);

    let group = &cli.json("group describe g")[0];
    let member = &group["members"][1];
    assert_eq!([&group["type"], &group["state"], &member["endpoint"]], ["streams", "Stable", "b:65535"]);
    assert_eq!(member["assignment"], json!({"g-repartition": [1], "t": [1]}));
    assert_eq!([&member["active_tasks"], &member["standby_tasks"]], [&json!(["0_1", "1_1"]), &json!(["1_0"])]);
    assert!(cli.ok("group describe g").out.contains("0_1,1_1"));
    assert!(cli.ok("group explain g").out.contains("sticky"));
    assert!(cli.run("group seek g --to start --live").err.contains("streams group g has 2 member(s)"));
    b.leave();
    a.heartbeat();
    assert_eq!(a.last.partitions_by_user_endpoint.unwrap().len(), 1);
}

#[test]
fn a_setting_of_an_internal_topic_gives_a_warning_if_it_has_no_effect() {
    let node = start();
    let setting = KeyValue { key: "preallocate".into(), value: "true".into() };
    let request = changed("g", 1, |one| one.state_changelog_topics[0].topic_configs.push(setting));
    let mut member = Thread::join(&node, request);
    // The broker does not wait for a slow creation, so the topic may have to be created again.
    assert!((0..20).any(|_| {
        member.wait_for_tasks();
        calls::delete_topic(&mut member.conn, "g-changelog");
        node.log().contains("this setting has no effect")
    }));
}

#[test]
fn a_status_says_why_no_task_runs() {
    let node = start();
    calls::create_topic(&mut node.conn(), "three", 3, &[]);
    let joined = |one: &mut Subtopology| {
        one.source_topics.push("three".into());
        one.copartition_groups.push(CopartitionGroup { source_topics: vec![0, 1], ..Default::default() });
    };
    let cases = [
        (changed("missing", 0, |one| one.source_topics.push("absent".into())), 1, "absent"),
        (changed("joined", 0, joined), 2, "'three' has 3"),
        (changed("factor", 1, |one| one.state_changelog_topics[0].replication_factor = 3), 3, "cannot be created"),
    ];
    for (request, code, text) in cases {
        // A creation that takes long is reported at a later heartbeat.
        let mut statuses = (0..100).map(|_| call(&mut node.conn(), &request).status.unwrap().remove(0));
        assert!(statuses.any(|status| status.status_code == code && status.status_detail.contains(text)), "{text}");
    }
    let group = &Cli::at(node.addr()).json("group describe missing")[0];
    assert_eq!([&group["state"], &group["problem"]], ["NotReady", "source topics are missing: absent"]);
}

#[test]
fn the_member_and_the_description_name_the_limit_that_stops_an_internal_topic_until_it_is_raised() {
    let node = Node::start(&["group.streams.initial.rebalance.delay.ms=0", "broker.heartbeat.interval.ms=100"]);
    let (mut conn, cli) = (node.conn(), Cli::at(node.addr()));
    calls::create_topic(&mut conn, "t", 15, &[]);
    let probe =
        CreatableTopic::default().with_name(topic_name("probe")).with_num_partitions(43).with_replication_factor(1);
    let dry_run = CreateTopicsRequest::default().with_topics(vec![probe]).with_validate_only(true);
    let mut set_limit = |files, code| {
        node.limit_open_files(files);
        until_value("the dry run's error code", || conn.call(7, &dry_run).topics[0].error_code, |found| *found == code);
    };
    // This allows 42 replicas, and the three topics have 45.
    set_limit(256, 37);
    let mut member = Thread::join(&node, joining("a"));
    let problem = || cli.json("group describe g")[0]["problem"].clone();
    let expected = "internal topics are missing: g-repartition (15 partition(s) in all); topic 'g-repartition' cannot be created: \
                    broker 1 cannot host 15 more replicas: it has 30, and its limit of 256 open files allows 42; use fewer \
                    partitions, add brokers, or raise the limit (ulimit -n, LimitNOFILE)";
    let both = || {
        member.heartbeat();
        (member.last.status.iter().flatten().any(|status| status.status_detail == expected), problem())
    };
    until_value("the reason is shown", both, |(is_in_status, described)| *is_in_status && described == expected);

    set_limit(1_000, 0);
    until_value("all tasks", || member.heartbeat().split_whitespace().count(), |count| *count == 30);
    assert_eq!(problem(), json!(null));
}

#[test]
fn a_bad_heartbeat_gets_kafkas_error_and_changes_nothing() {
    type Request = StreamsGroupHeartbeatRequest;
    let node = start();
    let mut conn = node.conn();
    let mut a = Thread::join(&node, Request { instance_id: Some("i".into()), ..joining("a") });
    a.wait_for_tasks();
    Thread::join(&node, joining("b"));
    let _classic = stable_group_on(node.conn(), "classic");
    let (before, next, x) = (describe(&mut conn), || a.next.clone(), || joining("x"));
    let group = |positions| CopartitionGroup { source_topics: positions, ..Default::default() };
    let cases = [
        (joining(""), 42),
        (Request { group_id: String::new(), ..x() }, 42),
        (Request { topology: None, ..x() }, 42),
        (Request { warmup_tasks: None, ..x() }, 42),
        (Request { rebalance_timeout_ms: -1, ..x() }, 42),
        (Request { member_epoch: -3, ..next() }, 42),
        (Request { standby_tasks: None, ..next() }, 42),
        (Request { topology: x().topology, ..next() }, 42),
        (Request { active_tasks: Some(vec![TaskIds::default()]), ..next() }, 42),
        (changed("g", 0, |one| one.source_topics.push("more".into())), 42),
        (changed("new", 0, |one| one.source_topic_regex.push(".*".into())), 42),
        (changed("new", 0, |one| one.source_topics.push("a b".into())), 130),
        (changed("new", 0, |one| one.source_topics.push("__consumer_offsets".into())), 130),
        (changed("new", 0, |one| one.copartition_groups.push(group(vec![-1]))), 130),
        (changed("new", 0, |one| one.repartition_sink_topics.clear()), 130),
        (changed("new", 1, |one| one.state_changelog_topics[0].partitions = 2), 130),
        (x(), 81),
        (Request { member_epoch: 99, ..next() }, 110),
        (Request { process_id: Some("other".into()), ..next() }, 110),
        (Request { member_id: "x".into(), ..next() }, 82),
        (Request { member_id: "x".into(), instance_id: None, ..next() }, 25),
        (Request { instance_id: Some("i".into()), ..x() }, 111),
        (Request { group_id: "new".into(), ..next() }, 69),
        (Request { group_id: "classic".into(), ..x() }, 69),
    ];
    for (position, (request, code)) in cases.into_iter().enumerate() {
        assert_eq!(call(&mut conn, &request).error_code, code, "case {position}");
    }
    assert_eq!(conn.call(1, &crate::consumer::member::joining("x")).error_code, 69);
    assert_eq!(describe(&mut conn), before);
}

#[test]
fn a_group_is_advertised_listed_by_type_and_deleted_only_when_empty() {
    let node = start();
    let keys = node.conn().call(0, &ApiVersionsRequest::default()).api_keys;
    assert_eq!(keys.iter().filter(|api| matches!(api.api_key, 88 | 89) && api.max_version == 1).count(), 2);
    let mut member = Thread::join(&node, joining("a"));
    member.wait_for_tasks();
    let list = |kind| node.conn().call(5, &ListGroupsRequest::default().with_types_filter(vec![text(kind)])).groups;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id("g")]);
    let delete = || node.conn().call(2, &request).results[0].error_code;
    assert_eq!((&*list("Streams")[0].group_state, list("consumer").len(), delete()), ("Stable", 0, 68));
    member.leave();
    assert_eq!((&*list("streams")[0].group_state, delete()), ("Empty", 0));
    assert_eq!(describe(&mut member.conn).error_code, 69);
}
