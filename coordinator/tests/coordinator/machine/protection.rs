//! What `deletion.protection` refuses, and how it is lifted.

use super::*;

const KEY: &str = "deletion.protection";
const REFUSED: i32 = 44;

/// Two brokers, and the protected topic `t`.
fn protected(settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new(2);
    assert_eq!(cluster.create_one(configured("t", 1, &[&[(KEY, "true")], settings].concat())).0, 0);
    cluster
}

/// Reads `OWNER KEY=VALUE KEY`, where a key alone is unset. The owner is `t`, a broker's id, or `all`.
fn resource(text: &str) -> ConfigResource {
    let mut words = text.split(' ');
    let (kind, name) = match words.next().unwrap() {
        "t" => (2, "t"),
        "all" => (4, ""),
        id => (4, id),
    };
    let changes = words.map(|word| match word.split_once('=') {
        Some((key, value)) => change(key, Op::Set, Some(value)),
        None => change(word, Op::Delete, None),
    });
    ConfigResource { kind, name: name.into(), changes: changes.collect(), replace_all: false }
}

fn assert_codes(cluster: &mut Cluster, steps: &[(&str, i32)]) {
    for (text, code) in steps {
        let before = cluster.state().clone();
        let answered = cluster.alter(vec![resource(text)]).remove(0);
        assert_eq!((answered.0, *cluster.state() == before), (*code, *code != 0), "{text}: {answered:?}");
    }
}

fn delete(cluster: &mut Cluster, topic: TopicRef) -> i32 {
    let (outcome, _) = cluster.apply(Kind::DeleteTopics(DeleteTopics { topics: vec![topic], ..Default::default() }));
    let Outcome::DeletedTopics(mut deleted) = outcome else { panic!("{outcome:?}") };
    code_and_message(deleted.remove(0).error).0
}

#[test]
fn the_key_needs_level_16_and_a_boolean() {
    let create = |level, value| Cluster::at_level(level, 1).create_one(configured("t", 1, &[(KEY, value)])).0;
    assert_eq!([create(15, "true"), create(15, "false"), create(16, "yes"), create(16, "TRUE")], [40, 40, 40, 0]);
}

#[test]
fn the_basis_of_retention_needs_level_17_and_never_goes_back_to_timestamps() {
    let create =
        |level| Cluster::at_level(level, 1).create_one(configured("t", 1, &[("retention.basis", "timestamp")])).0;
    assert_eq!([create(16), create(17)], [40, 0]);
    let mut cluster = Cluster::at_level(17, 1);
    assert_eq!(cluster.create_one(configured("t", 1, &[(KEY, "true"), ("retention.basis", "timestamp")])).0, 0);
    assert_codes(&mut cluster, &[("t retention.basis", 0), ("t retention.basis=timestamp", REFUSED)]);
}

#[test]
fn a_topic_is_deleted_only_after_a_change_of_the_key_alone() {
    let mut cluster = protected(&[]);
    let by_name = TopicRef { name: "t".into(), ..Default::default() };
    let by_id = TopicRef { topic_id: cluster.state().topic("t").unwrap().id.0.to_vec().into(), ..Default::default() };
    assert_eq!([delete(&mut cluster, by_name.clone()), delete(&mut cluster, by_id)], [REFUSED; 2]);
    assert_eq!(codes(cluster.alter(vec![ConfigResource { replace_all: true, ..resource("t") }])), [REFUSED]);
    assert_codes(
        &mut cluster,
        &[
            ("t deletion.protection=false retention.ms=1", REFUSED),
            ("t deletion.protection segment.ms=1", REFUSED),
            ("t deletion.protection=false", 0),
            ("t deletion.protection=true retention.ms=1", 0),
            ("t deletion.protection", 0),
        ],
    );
    assert_eq!(delete(&mut cluster, by_name), 0);
}

#[test]
fn a_topic_may_keep_more_and_never_less() {
    let mut cluster = protected(&[("cleanup.policy", "compact,delete"), ("retention.groups", "a,b")]);
    assert_codes(
        &mut cluster,
        &[
            ("t retention.ms=1000", REFUSED),
            ("t retention.ms=-1", 0),
            ("t retention.ms", REFUSED),
            ("t retention.bytes=9999999999", REFUSED),
            ("t retention.groups=a", REFUSED),
            ("t retention.groups=c,b,a", 0),
            ("t cleanup.policy", REFUSED),
            ("t cleanup.policy=delete,compact", 0),
            ("t delete.retention.ms=5", REFUSED),
            ("t min.compaction.lag.ms=5", 0),
            ("t min.compaction.lag.ms=4", REFUSED),
            ("t remote.log.delete.on.disable=true", REFUSED),
            ("t segment.ms=1 local.retention.ms=1", 0),
        ],
    );
    let replaced = ConfigResource { replace_all: true, ..resource("t deletion.protection=true") };
    assert_eq!(codes(cluster.alter(vec![replaced])), [REFUSED]);

    let mut cluster = protected(&[("remote.storage.enable", "true"), ("remote.log.delete.on.disable", "true")]);
    assert_codes(&mut cluster, &[("t remote.storage.enable=false", REFUSED), ("t remote.storage.enable", REFUSED)]);
}

#[test]
fn a_default_cannot_shorten_what_the_topic_inherits_on_any_broker() {
    assert_codes(
        &mut protected(&[]),
        &[
            ("all log.retention.ms=1000", REFUSED),
            ("2 log.retention.bytes=1000", REFUSED),
            ("all log.cleanup.policy=compact", REFUSED),
            ("all log.cleaner.delete.retention.ms=1", 0),
            ("all log.retention.ms=900000000", 0),
            ("all log.retention.ms", REFUSED),
            ("2 log.retention.ms=-1", 0),
            ("2 log.retention.ms", REFUSED),
            ("t retention.ms=999000000", REFUSED),
            ("t retention.ms=-1", 0),
            ("all log.retention.ms=1000", 0),
        ],
    );
}

#[test]
fn the_resources_of_one_command_do_not_add_up_to_a_loss() {
    for first in ["t retention.ms", "t deletion.protection"] {
        let own: &[_] = if first == "t retention.ms" { &[("retention.ms", "604800000")] } else { &[] };
        let both = vec![resource(first), resource("all log.retention.ms=1")];
        assert_eq!(codes(protected(own).alter(both)), [0, REFUSED], "{first}");
    }
    let both = vec![resource("all log.retention.ms=1"), resource("t retention.ms")];
    assert_eq!(codes(protected(&[("retention.ms", "604800000")]).alter(both)), [0, REFUSED]);
}
