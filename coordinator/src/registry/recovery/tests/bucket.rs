//! What a recovery does with the records of tiered storage.

use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::command::Kind as Command;
use thalweg_proto::v1::{AlterConfigs, BucketTopicRecord, ConfigChange, ConfigResource, ReportedLog, TopicLogs};

use super::*;
use crate::registry::{decide_command, keys, limits};

const URL: &str = "file:///bucket";
const OTHER: TopicId = TopicId([2; 16]);

fn level(level: u32) -> Kind {
    Kind::Feature(FeatureRecord { name: features::VERSION.into(), level })
}

/// A bucket, in which all topics are tiered.
fn settings() -> Vec<ConfigRecord> {
    let set = |(key, value): (&str, &str)| {
        let (key, value) = (key.into(), Some(value.into()));
        ConfigRecord { resource: Resource::Broker.into(), name: String::new(), key, value }
    };
    [(BUCKET_URL_KEY, URL), ("log.remote.storage.enable", "true")].map(set).into()
}

/// Broker 0, and topic `t` with two partitions.
fn plain(at_level: u32) -> Vec<Kind> {
    let topic = TopicRecord { name: "t".into(), topic_id: id_bytes(TOPIC), ..Default::default() };
    let partition = |partition| PartitionRecord { topic_id: id_bytes(TOPIC), partition, ..Default::default() };
    let partitions = [0, 1].map(partition).map(Kind::Partition);
    [level(at_level), Kind::Broker(BrokerRecord::default()), Kind::Topic(topic)].into_iter().chain(partitions).collect()
}

/// Partition 0 has a head, and the topic [`OTHER`] was deleted.
fn tiered(is_read_only: bool) -> State {
    let tiering = [
        Kind::Bucket(BucketRecord { owner: 3, recovery_index: 0, is_read_only }),
        Kind::BucketHead(BucketHead { topic_id: id_bytes(TOPIC), commit: 5, ..Default::default() }),
        Kind::BucketTopic(BucketTopicRecord { topic_id: id_bytes(OTHER), ..Default::default() }),
    ];
    let configs = settings().into_iter().map(Kind::Config);
    replayed(plain(12).into_iter().chain(configs).chain(tiering))
}

/// The commit of each head of `t`, and whether it is unverified.
fn heads(state: &State) -> Vec<(u64, bool)> {
    state.tiering.heads_of(TOPIC).map(|head| (head.commit, head.is_unverified)).collect()
}

fn apply(state: &mut State, kind: &Command) {
    let context = Context { index: state.recovery_index() + 2, time: NOW, seed: Seed::new(1, 2), default_min_isr: 1 };
    decide_command(state, &context, kind).1.iter().for_each(|record| state.replay_record(record).unwrap());
}

fn old_catalog() -> Catalog {
    Catalog { brokers: vec![0], ..Catalog::default() }
}

/// The broker has one log.
fn adoption_of(broker_id: i32, name: &str, topic: TopicId, partition: i32) -> Command {
    let logs = vec![ReportedLog { partition, leader_epoch: 0, log_end_offset: 5 }];
    let topics = vec![TopicLogs { name: name.into(), topic_id: id_bytes(topic), logs }];
    let broker = Some(RegisterBrokerRequest { broker_id, metadata_index: 1, ..Default::default() });
    Command::AdoptLogs(AdoptLogs { reports: vec![LogReport { broker, topics, ..Default::default() }], catalog: None })
}

fn set_url() -> Command {
    let changes = vec![ConfigChange { key: BUCKET_URL_KEY.into(), op: 0, value: Some(URL.into()) }];
    Command::AlterConfigs(AlterConfigs {
        resources: vec![ConfigResource { kind: 4, changes, ..Default::default() }],
        ..Default::default()
    })
}

#[test]
fn the_bucket_is_claimed_again_and_every_tiered_partition_is_unverified() {
    let state = restored(&tiered(false), old_catalog(), true);
    assert_eq!(
        state.tiering.bucket,
        BucketRecord { owner: 0, recovery_index: state.recovery_index(), is_read_only: false }
    );
    assert_eq!(heads(&state), [(5, true), (0, true)]);
    assert_eq!(state.tiering.head(TOPIC, 1).unwrap().last_epoch, -1);
    assert!(describe(&tiered(false)).last().unwrap().contains(URL));
}

#[test]
fn a_read_only_cluster_stays_read_only_and_trusts_its_heads() {
    let state = restored(&tiered(true), old_catalog(), true);
    assert_eq!((state.tiering.bucket.is_read_only, heads(&state)), (true, vec![(5, false)]));
    assert!(!describe(&tiered(true)).concat().contains(URL));
}

#[test]
fn a_bucket_that_only_the_catalog_names_is_distrusted_once_the_level_allows() {
    for (source_level, is_safe_without_acls) in [(12, true), (9, true), (9, false)] {
        let source = replayed(plain(source_level));
        let mut state = restored(&source, catalog_of(&source, 12, settings()), is_safe_without_acls);
        if !is_safe_without_acls {
            assert_eq!(state.tiering.records().count(), 0, "older coordinators may still run");
            let brokers = state.brokers().map(|(id, broker)| thalweg_proto::v1::BrokerLevels {
                broker_id: id.0,
                broker_epoch: broker.epoch,
                levels: Some(thalweg_proto::v1::Levels::ours()),
            });
            let raise = Command::RaiseLevel(thalweg_proto::v1::RaiseLevel {
                level: 12,
                brokers: brokers.collect(),
                ..Default::default()
            });
            apply(&mut state, &raise);
        }
        assert_eq!((state.tiering.bucket.recovery_index, heads(&state)), (state.recovery_index(), vec![(0, true); 2]));
    }
}

#[test]
fn a_bucket_that_is_set_after_a_recovery_is_claimed_for_that_recovery() {
    let mut state = restored(&replayed(plain(12)), old_catalog(), true);
    assert_eq!(state.tiering.records().count(), 0);
    apply(&mut state, &set_url());
    assert_eq!(state.tiering.bucket.recovery_index, state.recovery_index());
}

#[test]
fn the_leader_refuses_a_bucket_below_level_12() {
    let refusal = |at_level| limits::precheck(&replayed([level(at_level)]), &set_url());
    assert!(matches!(refusal(11), Some(Outcome::Refused(cause)) if cause.message.contains("upgrade finalize")));
    assert_eq!(refusal(12), None);
}

#[test]
fn a_deleted_topic_that_returns_from_its_logs_keeps_its_objects() {
    let source = tiered(false);
    let plan = plan(&source, RecoverySource::default(), NOW, &[]).unwrap();
    let mut state = replayed(records(&source, &plan, NOW).filter_map(|record| record.kind));
    assert!(state.tiering.deleted_topic(OTHER).is_some());
    apply(&mut state, &adoption_of(0, "other", OTHER, 0));
    assert_eq!((state.topic_name(OTHER), state.tiering.deleted_topic(OTHER)), (Some("other"), None));
}

#[test]
fn a_late_broker_makes_only_the_partitions_that_it_adds_unverified() {
    let mut state = restored(&tiered(false), old_catalog(), true);
    state.tiering.remove_heads(TOPIC);
    apply(&mut state, &adoption_of(7, "t", TOPIC, 2));
    assert_eq!(state.tiering.heads_of(TOPIC).map(|head| head.partition).collect::<Vec<_>>(), [2]);
}

/// A restore from the bucket writes verified heads and its claim after the recovered records.
#[test]
fn a_later_record_replaces_a_recovered_one_in_the_state_and_in_the_store() {
    let source = tiered(false);
    let plan = plan(&source, RecoverySource::default(), NOW, &[]).unwrap();
    let claimed = BucketRecord { owner: 4, recovery_index: plan.index, is_read_only: false };
    let head = BucketHead { topic_id: id_bytes(TOPIC), commit: 9, ..Default::default() };
    let later = [Kind::BucketHead(head), Kind::Bucket(claimed)];
    let all: Vec<Kind> = records(&source, &plan, NOW).filter_map(|record| record.kind).chain(later).collect();
    let mut store = std::collections::BTreeMap::new();
    for kind in &all {
        let ops = keys::store_ops(&Record { kind: Some(kind.clone()) }, features::LEVEL).unwrap();
        let [keys::Op::Put { key, .. }] = &ops[..] else { panic!("{ops:?}") };
        store.insert(key.clone(), kind.clone());
    }
    let mut state = replayed(all);
    assert_eq!(replayed(store.values().cloned()), state);
    assert_eq!(replayed(store.into_values().rev()), state);
    apply(&mut state, &adoption_of(0, "t", TOPIC, 0));
    assert_eq!((state.tiering.bucket, heads(&state)), (claimed, vec![(9, false), (0, true)]));
}
