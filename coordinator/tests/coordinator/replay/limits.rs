//! Limits on the topics that the other commands create.

use super::*;

pub(super) fn commands() -> impl Strategy<Value = Kind> {
    let caps = (prop::option::of(0..6u32), prop::option::of(1..3u32));
    (name(), prop::collection::vec(name(), 0..2), caps, 0..3u8).prop_map(
        |(name, prefixes, (partitions, min_replicas), verb)| {
            let limit =
                Some(LimitRecord { name, prefixes, partitions, min_replicas, bytes: Some(1), is_full: verb == 0 });
            if verb == 0 { Kind::MarkLimit(MarkLimit { limit }) } else { Kind::ChangeLimit(ChangeLimit { limit }) }
        },
    )
}

pub(super) const STEP_COUNT: u64 = 12;

/// The command at `step`, from 0 on, of those that reach, raise and delete a limit. They follow `protection`.
pub(super) fn command_at(step: u64) -> Kind {
    let limit = |partitions, min_replicas| LimitRecord {
        name: "team".into(),
        prefixes: vec!["team.".into()],
        partitions: Some(partitions),
        min_replicas,
        bytes: Some(100),
        is_full: false,
    };
    let change = |limit| Kind::ChangeLimit(ChangeLimit { limit: Some(limit) });
    let mark = |is_full| Kind::MarkLimit(MarkLimit { limit: Some(LimitRecord { is_full, ..limit(3, None) }) });
    let create = |names: &[&str]| {
        let topic =
            |name: &&str| NewTopic { name: (*name).into(), partitions: 2, replication_factor: 1, ..Default::default() };
        Kind::CreateTopics(CreateTopics { topics: names.iter().map(topic).collect(), partitions_max: 9 })
    };
    let grow = |partitions| {
        let topics = vec![GrowTopic { name: "team.a".into(), partitions, assignments: Vec::new() }];
        Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 9 })
    };
    match step {
        0 => change(limit(3, None)),
        1 => create(&["team.a", "team.b", "teams"]),
        2 => grow(4),
        3 => grow(3),
        4 => mark(true),
        5 => mark(false),
        6 => mark(true),
        7 => change(limit(9, Some(2))),
        // Decided for the former limit.
        8 => mark(false),
        10 => change(LimitRecord::removal("team")),
        _ => create(&["team.b"]),
    }
}

/// Goal: the recording fixes what limits decide.
#[test]
fn the_level_16_recording_has_the_refusals_and_marks_of_a_limit() {
    let (mut machine, mut text) = (Machine::default(), String::new());
    for (index, batch) in (1..).zip(entries(include_bytes!("../../golden/level-16.bin"))) {
        text += &format!("{:?}", apply(&mut machine, index, &batch));
    }
    for wanted in [
        "have 2, and topic 'team.b' would add 2",
        "have 2, and topic 'team.a' would add 2",
        "min_replicas: Some(2), bytes: Some(100), is_full: true",
        "limit 'team' needs at least 2 replicas",
        "name: \"team.b\"",
    ] {
        assert!(text.contains(wanted), "{wanted}");
    }
}
