//! Which default of retention the cluster takes from the brokers' files.

use std::collections::BTreeMap;

use super::*;

/// Reads `KEY=VALUE KEY=VALUE`.
fn values(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn in_effect(cluster: &Cluster) -> BTreeMap<String, String> {
    cluster.state().config(config_record::Resource::Broker, "files").cloned().unwrap_or_default()
}

/// Starts or restarts a broker with this file.
fn start(cluster: &mut Cluster, id: i32, file: &str) {
    let request = RegisterBrokerRequest { file_defaults: values(file), ..registration(id, cluster.index + 1) };
    let (outcome, _) = cluster.apply(register(request));
    cluster.unfence(&registered(outcome));
}

/// Each step is a broker, its file, and the values in effect afterwards.
#[track_caller]
fn assert_steps(cluster: &mut Cluster, steps: &[(i32, &str, &str)]) {
    for (id, file, expected) in steps {
        start(cluster, *id, file);
        assert_eq!(in_effect(cluster), values(expected), "broker {id} with '{file}'");
    }
}

#[test]
fn a_missing_key_changes_nothing_and_a_value_that_deletes_more_needs_every_broker() {
    for (first, other) in [
        ("retention.ms=-1", "retention.ms=5"),
        ("retention.bytes=100", "retention.bytes=99"),
        ("cleanup.policy=compact", "cleanup.policy=delete"),
        ("cleanup.policy=compact,delete", "cleanup.policy=delete"),
        ("delete.retention.ms=999999999", "delete.retention.ms=1"),
        ("min.compaction.lag.ms=10", "min.compaction.lag.ms=0"),
        ("offsets.retention.minutes=99999", "offsets.retention.minutes=1"),
    ] {
        let mut cluster = Cluster::new(0);
        start(&mut cluster, 1, first);
        cluster.create_one(topic("t", 1, 1));
        assert_steps(&mut cluster, &[(2, "", first), (1, "", first), (2, other, first), (1, other, other)]);
    }
}

#[test]
fn a_shorter_value_of_one_founder_has_no_effect_in_any_order() {
    let (file, longer) = ("retention.ms=5 retention.bytes=5 min.compaction.lag.ms=9", "min.compaction.lag.ms=9");
    assert_steps(&mut Cluster::new(0), &[(1, file, file), (2, "", longer), (3, "", longer), (1, file, longer)]);
    assert_steps(&mut Cluster::new(0), &[(2, "", ""), (1, file, longer), (3, "", longer)]);
    assert_steps(&mut Cluster::new(0), &[(1, file, file), (2, file, file), (3, file, file), (3, "", file)]);
}

#[test]
fn a_longer_value_takes_effect_at_once_and_of_several_shorter_ones_the_longest() {
    let (five, six, seven) = ("retention.ms=5", "retention.ms=6", "retention.ms=7");
    assert_steps(&mut Cluster::new(0), &[(1, five, five), (2, seven, seven), (1, five, seven), (2, six, six)]);
}

#[test]
fn brokers_that_are_down_are_overruled_only_by_an_edit_that_a_majority_has() {
    let (long, short) = ("retention.ms=-1", "retention.ms=5");
    let mut cluster = Cluster::new(0);
    start(&mut cluster, 1, long);
    cluster.fence(1);
    assert_steps(&mut cluster, &[(2, short, long), (1, long, long), (3, short, long)]);

    cluster.fence(1);
    assert_steps(&mut cluster, &[(2, short, long), (3, long, long), (3, short, short), (2, short, short)]);
    assert_steps(&mut cluster, &[(1, long, long)]);

    cluster.fence(1);
    cluster.apply(Kind::UnregisterBroker(UnregisterBroker { broker_id: 1 }));
    assert_eq!(in_effect(&cluster), values(short));
}

#[test]
fn protection_refuses_a_shorter_value_and_compares_requests_with_the_clusters() {
    let mut cluster = Cluster::new(0);
    start(&mut cluster, 1, "retention.ms=-1");
    cluster.create_one(configured("t", 1, &[("deletion.protection", "true")]));
    let edited = "retention.ms=5 retention.bytes=5 cleanup.policy=compact delete.retention.ms=5";
    assert_steps(&mut cluster, &[(1, edited, "retention.ms=-1 delete.retention.ms=5")]);
    let a_year = change("retention.ms", Op::Set, Some("31536000000"));
    assert_eq!(codes(cluster.alter(vec![on_topic("t", vec![a_year])])), [44]);

    cluster.alter(vec![on_topic("t", vec![change("deletion.protection", Op::Delete, None)])]);
    assert_eq!(in_effect(&cluster)["retention.ms"], "-1");
    assert_steps(&mut cluster, &[(1, edited, edited)]);
}

#[test]
fn one_broker_turns_the_deletion_of_topics_off_until_all_turn_it_on() {
    let (off, on) = ("delete.topic.enable=false", "delete.topic.enable=true");
    let mut cluster = Cluster::new(2);
    cluster.create_one(topic("t", 1, 1));
    for (id, file, expected) in [(2, off, 73), (2, "", 73), (2, on, 73), (1, on, 0)] {
        start(&mut cluster, id, file);
        let topics = vec![TopicRef { name: "t".into(), ..TopicRef::default() }];
        let (Outcome::DeletedTopics(deleted), _) =
            cluster.apply(Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() }))
        else {
            panic!()
        };
        assert_eq!(code_and_message(deleted[0].error.clone()).0, expected, "broker {id} with '{file}'");
        assert_eq!(cluster.state().topic("t").is_some(), expected != 0);
    }
}

#[test]
fn neither_an_invalid_value_nor_a_request_changes_the_values() {
    let mut cluster = Cluster::new(0);
    assert_steps(
        &mut cluster,
        &[(1, "retention.ms=soon cleanup.policy= segment.ms=5 offsets.retention.minutes=0", "")],
    );
    let direct = ConfigResource { kind: 4, ..on_topic("files", vec![change("retention.ms", Op::Set, Some("5"))]) };
    assert_eq!(codes(cluster.alter(vec![direct])), [42]);
}

#[test]
fn the_raise_takes_the_values_with_which_no_broker_deletes_more() {
    let files = [(1, "retention.ms=-1 retention.bytes=5 delete.retention.ms=5"), (2, "delete.retention.ms=6")];
    let mut cluster = Cluster::at_level(16, 0);
    assert_steps(&mut cluster, &files.map(|(id, file)| (id, file, "")));
    assert!(cluster.state().brokers().all(|(_, broker)| broker.file_defaults.is_empty()), "0.7.0 would drop them");

    let brokers = files.map(|(id, file)| (id, BrokerFile { defaults: values(file), min_isr: None })).into();
    let files = Some(NodeFiles { brokers, ..Default::default() });
    cluster.apply(Kind::RaiseLevel(RaiseLevel { level: 17, files, ..Default::default() }));
    assert_eq!(in_effect(&cluster), values("retention.ms=-1 delete.retention.ms=6"));
    // The raise has also stored the file of broker 1.
    let edited = "retention.bytes=5";
    assert_steps(&mut cluster, &[(2, edited, "retention.ms=-1 retention.bytes=5 delete.retention.ms=6")]);
}
