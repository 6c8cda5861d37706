//! Takes a cluster that has every kind of state through every event, and compares what happens with the table.
//!
//! What a link's supervisor reads at a real source is tested in tests/cluster/links/lifecycle.rs.

use std::collections::BTreeSet;

use thalweg_model::Timestamp;
use thalweg_model::acl::{Acl, Operation, ResourceType};
use thalweg_proto::v1::command::Kind as Command;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::link_change::Kind as Change;
use thalweg_proto::v1::linked_partition_report::Kind as Report;
use thalweg_proto::v1::streams_record::Part;
use thalweg_proto::{BUCKET_URL_KEY, v1};

use super::samples::{LINK, TOPIC, config, name, names, one_of_each, quota, replayed};
use super::*;
use crate::registry::context::Seed;
use crate::registry::recovery::tests::{catalog_of, restored};
use crate::registry::state::id_bytes;
use crate::registry::{decide_command, features};

#[test]
fn every_kind_of_state_meets_every_event_as_its_row_says() {
    let used: BTreeSet<Registry> = one_of_each().iter().map(Registry::of).collect();
    assert_eq!(Vec::from_iter(used), Registry::ALL);

    let standby = standby();
    // Without a grace, the deletion and its end are one event.
    let grace = Kind::Config(config(Resource::Broker, "", "delete.topic.grace.ms", "0"));
    let without_grace = replayed(standby.all_records().filter_map(|record| record.kind).chain([grace]));
    let topics = vec![v1::TopicRef { name: "t".into(), ..Default::default() }];
    let topic_names = ["\"t\"".to_owned(), format!("{:?}", id_bytes(TOPIC))];
    let deletion = [Command::DeleteTopics(v1::DeleteTopics { topics, ..Default::default() })];
    check_deletion(&standby, &deletion, &topic_names, Some(Registry::BucketTopics), |row| row.topic_deleted);
    check_deletion(&without_grace, &deletion, &topic_names, Some(Registry::RestorableTopics), |row| row.topic_deleted);
    let deletions = ["g", "q"].map(|id| Command::DeleteGroup(v1::DeleteGroup { group_id: id.into() }));
    check_deletion(&standby, &deletions, &["\"g\"".to_owned(), "\"q\"".to_owned()], None, |row| row.group_deleted);
    check_backup_and_restore();

    check_link(&standby);
    let promoted = check_promotion(&standby);
    check_link(&check_failback(&promoted));
}

/// Every kind, at the newest level. Broker 1 leads `t`, and the link holds both groups.
fn standby() -> State {
    let partition = v1::PartitionRecord {
        topic_id: id_bytes(TOPIC),
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        ..Default::default()
    };
    let member = v1::StreamsMemberChange { member: Some(Default::default()), ..Default::default() };
    replayed(one_of_each().into_iter().chain([
        Kind::Streams(v1::StreamsRecord { group_id: "g".into(), part: Some(Part::Member(member)) }),
        Kind::Feature(v1::FeatureRecord { name: features::VERSION.into(), level: features::LEVEL }),
        Kind::Partition(partition),
        Kind::Config(config(Resource::Broker, "", BUCKET_URL_KEY, "file:///bucket")),
        Kind::LinkedGroup(v1::LinkedGroupRecord {
            link_id: id_bytes(LINK),
            group_id: "q".into(),
            ..Default::default()
        }),
    ]))
}

/// `names` are how the records show what is deleted. `unchanged` takes no note under this state's grace.
fn check_deletion<F>(
    state: &State,
    commands: &[Command],
    names: &[String],
    unchanged: Option<Registry>,
    column: fn(Row) -> Deletion<F>,
) {
    let before = unprevented(state, commands, |row| matches!(column(row), Deletion::Prevents));
    let after = run(&before, commands);
    for &registry in Registry::ALL {
        let [before, after] = [&before, &after].map(|state| shown(state, registry));
        let names_it = |text: &String| names.iter().any(|name| text.contains(name));
        let holds = match column(registry.row()) {
            Deletion::Unrelated => before == after && !names_it(&before),
            Deletion::Stays => before == after,
            Deletion::Included | Deletion::Removed(_) => names_it(&before) && !names_it(&after),
            Deletion::Noted => (before == after) == (unchanged == Some(registry)),
            Deletion::Prevents => continue,
        };
        assert!(holds, "{registry:?} at the deletion of {}:\n{before}\n{after}", names[0]);
    }
}

fn check_backup_and_restore() {
    let backup = replayed(replayed(one_of_each()).all_records().filter_map(|record| record.kind));
    assert_eq!(names(&backup), one_of_each().iter().map(name).collect());
    for level in [0, 11, features::LEVEL] {
        let configs = one_of_each().into_iter().filter(|kind| Registry::of(kind).is_in_catalog(level));
        let configs = configs.filter_map(|kind| if let Kind::Config(config) = kind { Some(config) } else { None });
        let after = names(&restored(&backup, catalog_of(&backup, level, configs.collect()), true));
        for kind in one_of_each() {
            let is_kept = Registry::of(&kind).row().restore.0 != Restore::Dropped;
            assert_eq!(after.contains(&name(&kind)), is_kept, "{} with a catalog of level {level}", name(&kind));
        }
    }
}

fn check_link(before: &State) {
    let after = run(before, &source_changes());
    // The schema registry copies schemas with its usual commands.
    for &registry in Registry::ALL.iter().filter(|registry| **registry != Registry::Schemas) {
        let [before, after] = [before, &after].map(|state| shown(state, registry));
        match registry.row().link {
            Link::Local => assert_eq!(before, after, "the link has changed {registry:?}"),
            Link::Copied => assert_ne!(before, after, "the link has not copied {registry:?}"),
            Link::Noted => {}
        }
    }
}

fn check_promotion(before: &State) -> State {
    let kind = Some(Report::ClearedEndOffset(9));
    let reports = vec![v1::LinkedPartitionReport { topic_id: id_bytes(TOPIC), partition: 0, leader_epoch: 1, kind }];
    let promotion = [
        Change::Promote(v1::LinkPromotion { names: vec!["t".into()], force: true }),
        Change::Report(v1::LinkedPartitionReports { reports }),
    ];
    let promoted = run(before, &promotion.map(of_link));
    let polled = run(&promoted, &source_changes());
    for &registry in Registry::ALL {
        let [before, promoted, polled] = [before, &promoted, &polled].map(|state| shown(state, registry));
        let holds = match registry.row().promotion {
            Promotion::Unaffected => before == polled,
            Promotion::Released => !promoted.is_empty() && promoted == polled,
            Promotion::Noted => before != promoted,
        };
        assert!(holds, "{registry:?} at a promotion:\n{before}\n{promoted}\n{polled}");
    }
    promoted
}

fn check_failback(promoted: &State) -> State {
    let topic =
        v1::LinkedTopicRecord { name: "t".into(), topic_id: id_bytes(TOPIC), reversal_count: 1, ..Default::default() };
    let partitions = vec![v1::PartitionRewind { leader_epoch: 2, common_end_offset: 5, kept_end_offset: Some(5) }];
    let failback = [
        Change::Hold(v1::TopicsHold { topics: vec![topic], groups: vec!["g".into(), "q".into()], items: Vec::new() }),
        Change::Rewind(v1::TopicRewind { topic_id: id_bytes(TOPIC), partitions, deletes_topic: false }),
    ];
    let commands = failback.map(of_link);
    let before = unprevented(promoted, &commands, |row| matches!(row.failback, Failback::Prevents));
    let after = run(&before, &commands);
    for &registry in Registry::ALL {
        let (row, [before, after]) = (registry.row(), [&before, &after].map(|state| shown(state, registry)));
        let holds = match row.failback {
            Failback::Stays => before == after && row.link != Link::Copied,
            Failback::Rewound(_) | Failback::Noted => before != after,
            // The next check shows that the link then changes it.
            Failback::TakenOver => row.link == Link::Copied,
            Failback::Prevents => continue,
        };
        assert!(holds, "{registry:?} at a failback:\n{before}\n{after}");
    }
    after
}

/// What a supervisor sends after the source has changed something of each kind that it copies.
fn source_changes() -> Vec<Command> {
    let configs = [("retention.ms".to_owned(), "2000000".to_owned())].into();
    let topics = vec![v1::SourceTopic { name: "t".into(), partition_count: 2, configs, ..Default::default() }];
    let group = |(id, is_share_group): (&str, bool)| v1::SourceGroup {
        group_id: id.into(),
        is_share_group,
        has_subscribed: !is_share_group,
        offsets: vec![v1::SourceOffset { topic_id: id_bytes(TOPIC), offset: 3, ..Default::default() }],
        subscription: None,
    };
    let pause = v1::SourcePause { group_id: "new".into(), pause: Some(v1::GroupPause::default()) };
    let acl = Acl::allow("User:b", Operation::Read, ResourceType::Topic, "t");
    let limit =
        v1::LimitRecord { name: "new".into(), prefixes: vec!["t".into()], bytes: Some(1), ..Default::default() };
    let settings = vec![config(Resource::Group, "new", "consumer.assignor", "range")];
    let changes = [
        Change::FollowTopics(v1::SourceTopics { topics }),
        Change::FollowOffsets(v1::SourceOffsets { groups: [("new", false), ("new-queue", true)].map(group).into() }),
        Change::FollowPauses(v1::SourcePauses { groups: vec![pause] }),
        Change::FollowItems(v1::SourceItems { acls: vec![(&acl).into()], quotas: vec![quota("b")] }),
        Change::FollowLimits(v1::SourceLimits { limits: vec![limit] }),
        Change::FollowGroupSettings(v1::SourceGroupSettings { settings }),
    ];
    changes.map(of_link).into()
}

fn of_link(change: Change) -> Command {
    Command::ChangeLink(Box::new(v1::LinkChange {
        link_id: id_bytes(LINK),
        broker_id: 1,
        broker_epoch: 0,
        replication_factor: 1,
        partitions_max: 10,
        kind: Some(change),
    }))
}

/// Checks that each kind that is said to prevent the event does so by itself. Returns the state without those kinds.
fn unprevented(state: &State, commands: &[Command], prevents: impl Fn(Row) -> bool) -> State {
    let only = |kept: Option<Registry>| {
        let kinds = state.all_records().filter_map(|record| record.kind);
        replayed(kinds.filter(|kind| !prevents(Registry::of(kind).row()) || Some(Registry::of(kind)) == kept))
    };
    for &registry in Registry::ALL.iter().filter(|registry| prevents(registry.row())) {
        let before = only(Some(registry));
        assert!(run(&before, commands) == before, "{registry:?} has not prevented {commands:?}");
    }
    only(None)
}

fn run(before: &State, commands: &[Command]) -> State {
    let context = Context { index: 100, time: Timestamp(1_000), seed: Seed::new(1, 2), default_min_isr: 1 };
    let mut state = before.clone();
    for command in commands {
        let (_, records) = decide_command(&state, &context, command);
        records.iter().for_each(|record| state.replay_record(record).unwrap());
    }
    state
}

/// The records of one row, as text.
fn shown(state: &State, registry: Registry) -> String {
    let kinds = state.all_records().filter_map(|record| record.kind).filter(|kind| Registry::of(kind) == registry);
    Vec::from_iter(kinds.map(|kind| format!("{kind:?}"))).join("\n")
}
