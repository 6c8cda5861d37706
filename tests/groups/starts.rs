//! Where a group starts before its first commit. The coordinator's tests cover the rules, and these the evidence that brokers supply.

use kafka_protocol::messages::FindCoordinatorRequest;
use thalweg_tests::calls::{self, Fetch, append, list_offset, name_library, text, topic_name};
use thalweg_tests::group::{Join, Member};
use thalweg_tests::link::{Pair, committed_offset};
use thalweg_tests::{Batch, Cli, Cluster, Conn, Node, unique, until, until_value};

use crate::consumer::member::{self, joining};

const PROMPT: &[&str] = &["group.initial.rebalance.delay.ms=0"];

/// A classic member that subscribes to `topic` and owns its partition 0.
fn subscribe(conn: Conn, group: &str, topic: &str) -> Member {
    let listed = [&[0, 0, 0, 0, 0, 1, 0, topic.len() as u8], topic.as_bytes()].concat();
    let subscription: &[u8] = [&listed[..], b"\xff\xff\xff\xff"].concat().leak();
    let assignment: &[u8] = [&listed[..], b"\0\0\0\x01\0\0\0\0\xff\xff\xff\xff"].concat().leak();
    let join = Join { protocols: vec![("range", subscription)], session_timeout: 600_000, ..Join::new(group) };
    let mut member = Member::join(conn, join);
    let id = member.id().to_owned();
    assert_eq!(member.sync(&[(&id, assignment)]).0, 0);
    member
}

/// By partition, as `group describe` shows them.
fn positions(cli: &Cli, group: &str) -> Vec<Option<i64>> {
    let described = cli.json(&format!("group describe {group}"));
    let position = |one: &serde_json::Value| {
        assert_eq!(one["has_position"], one["committed_offset"].is_i64());
        one["committed_offset"].as_i64()
    };
    described[0]["partitions"].as_array().unwrap().iter().map(position).collect()
}

#[test]
fn a_group_starts_in_the_partitions_that_are_empty_when_it_subscribes() {
    let node = Node::start(PROMPT);
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -p 3");
    cli.ok_with("topic produce t -p 0", b"old\n");
    cli.ok_with("topic produce t -p 1", b"deleted\ndeleted\n");
    cli.ok("topic trim t:1 --to 2");
    cli.ok("group alter as-kafka --set offsets.policy=kafka");

    let _classic = ["classic", "as-kafka"].map(|group| subscribe(node.conn(), group, "t"));
    assert_eq!(member::Member::join(&node, joining("m")).leave(-1), 0);
    cli.ok_with("topic produce t -p 2", b"new\n");

    assert_eq!([positions(&cli, "classic"), positions(&cli, "g")], [[None, Some(2), Some(0)]; 2]);
    assert_eq!(positions(&cli, "as-kafka"), [None; 3]);
    let stopped = cli.ok("group describe g").out;
    assert!(stopped.contains("t-0; the next member") && stopped.contains(" 1 record(s)"), "{stopped}");
    assert_eq!(cli.ok("topic consume t -G g -o end -e").out, "new\n");

    cli.ok("cluster config set group.offsets.policy kafka");
    assert_eq!(positions(&cli, "classic"), [None; 3]);
    cli.ok("group alter classic --set offsets.policy=at_least_once");
    assert_eq!(positions(&cli, "classic"), [None, Some(2), Some(0)]);
}

/// Method: a slow leader costs a group its starts, so new groups try until one has them.
#[test]
fn a_join_asks_the_leaders_on_other_brokers() {
    let cluster = Cluster::start(2, PROMPT);
    let cli = cluster.cli();
    cli.ok("topic create t -p 4 -r 1");
    cli.ok_with("topic produce t -p 0", b"old\n");
    cli.ok_with("topic produce t -p 1", b"old\n");

    until("starts from both leaders", || {
        let group = unique("g");
        let _member = subscribe(cluster.conn(), &group, "t");
        let found = positions(&cli, &group);
        assert_eq!(found[..2], [None; 2]);
        found[2..] == [Some(0); 2]
    });
}

#[test]
fn a_topic_that_is_created_for_a_waiting_subscriber_is_read_from_its_first_record() {
    let node = Node::start(PROMPT);
    let (cli, conn) = (Cli::at(node.addr()), &mut node.conn());
    let _classic = subscribe(node.conn(), "classic", "later");
    let pattern = joining("m").with_subscribed_topic_names(Some(vec![topic_name("none")]));
    let pattern = pattern.with_subscribed_topic_regex(Some(text("late.*")));
    assert_eq!(member::Member::join(&node, pattern.clone()).leave(-1), 0);

    cli.ok_with("topic produce later", b"first\n");
    let _returned = member::Member::join(&node, pattern);
    let _newcomer = subscribe(node.conn(), "newcomer", "later");
    assert_eq!(["classic", "g", "newcomer"].map(|group| committed_offset(conn, group, "later").0), [0, 0, -1]);

    // librdkafka joins only once the topic exists. Its report may be slower than the topic, so it has several attempts.
    let after_wait = |library: &str| {
        let (mut waiting, group, topic) = (node.conn(), unique("g"), unique("t"));
        waiting.client_id = Some(group.clone());
        name_library(&mut waiting, library);
        calls::metadata(&mut waiting, 12, Some(&[&topic]), false);
        let mut finding = node.conn();
        finding.client_id = Some(group.clone());
        name_library(&mut finding, library);
        assert_eq!(finding.call(2, &FindCoordinatorRequest::default().with_key(text(&group))).error_code, 0);
        cli.ok_with(&format!("topic produce {topic}"), b"first\n");
        let mut member = subscribe(node.conn(), &group, &topic);
        committed_offset(&mut member.conn, &group, &topic).0
    };
    until_value("a start for librdkafka", || after_wait("librdkafka"), |offset| *offset == 0);
    assert_eq!(after_wait("sarama"), -1);
}

#[test]
fn in_a_partition_with_older_records_a_group_starts_where_its_member_began_at_the_end() {
    let node = Node::start(PROMPT);
    let conn_of = |client_id: &str| {
        let mut conn = node.conn();
        conn.client_id = Some(client_id.to_owned());
        conn
    };
    let given = |group: &str| {
        let mut member = subscribe(conn_of(group), group, "t");
        assert_eq!(committed_offset(&mut member.conn, group, "t").0, -1);
        member
    };
    let begin = |client_id: &str, timestamp| {
        let mut conn = conn_of(client_id);
        let offset = list_offset(&mut conn, "t", 0, timestamp).1;
        assert_eq!(Fetch { max_wait_ms: 0, ..Fetch::default() }.one(&mut conn, "t", offset).error_code, 0);
    };
    let (conn, position) = (&mut node.conn(), |group: &str| committed_offset(&mut node.conn(), group, "t").0);
    calls::create_topic(conn, "t", 1, &[]);
    append(conn, "t", Batch::values(&["old", "old"]).encode());

    let _members = ["earliest", "idle", "latest"].map(given);
    begin("earliest", -2);
    begin("earliest", -1);
    begin("stranger", -1);
    begin("latest", -1);
    // A broker sends its reports in order.
    until_value("the start", || position("latest"), |offset| *offset == 2);
    assert_eq!(["earliest", "idle"].map(position), [-1, -1]);

    begin("latest", -2);
    until_value("the withdrawal of the start", || position("latest"), |offset| *offset == -1);
}

/// Method: no group has a position in a partition 0 at the source, so only their subscriptions can give them one here.
#[test]
fn a_link_brings_patterns_and_the_names_of_missing_topics() {
    let pair = Pair::start();
    let joins = |group: &str, name: &str, pattern: Option<&str>| {
        let request = joining("m").with_group_id(calls::group_id(group));
        request.with_subscribed_topic_names(Some(vec![topic_name(name)])).with_subscribed_topic_regex(pattern.map(text))
    };
    let pattern = joins("pattern", "other", Some("orders-.*"));
    let named = [("named", "orders-later"), ("deleted", "orders-later"), ("unrelated", "other")];
    for request in named.map(|(group, name)| joins(group, name, None)).into_iter().chain([pattern.clone()]) {
        assert_eq!(member::Member::join(&pair.source, request).leave(-1), 0);
    }
    pair.old.ok_with("topic produce orders-unseen", b"first\n");
    pair.old.ok("topic create orders-sought -p 2");
    pair.old.ok_with("topic produce orders-sought -p 0", b"first\n");
    pair.old.ok("group seek pattern -t orders-sought:1 --to earliest");
    pair.link("--topics orders-.*");
    let until_listed = |expected: &[&str]| {
        let is_listed = |list: &str, id: &&str| list.contains(*id) == expected.contains(id);
        let all = ["deleted", "named", "pattern", "unrelated"];
        until_value(
            "the copied groups",
            || pair.new.ok("group list").out,
            |list| all.iter().all(|id| is_listed(list, id)),
        );
    };
    until_listed(&["deleted", "named", "pattern"]);
    pair.old.ok("group delete deleted --yes");
    until_listed(&["named", "pattern"]);

    pair.new.ok("link promote old");
    pair.new.ok_with("topic produce orders-later", b"first\n");
    let _returned = member::Member::join(&pair.target, pattern);

    let position = |group, topic| committed_offset(&mut pair.target.conn(), group, topic).0;
    assert_eq!(["orders-unseen", "orders-sought", "orders-later"].map(|topic| position("pattern", topic)), [0; 3]);
    assert_eq!(position("named", "orders-later"), 0);
}
