//! Generates the commands of tiered storage.

use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::head_change::Kind as Change;
use thalweg_proto::v1::record::Kind as RecordKind;

use super::*;

const URL: &str = "file:///bucket";

/// Offsets and commits are relative to the present head; see [`aim`].
pub(super) fn commands() -> impl Strategy<Value = Kind> {
    let setting = |kind, name, op, key: &str, value: &str| {
        let changes = vec![ConfigChange { key: key.into(), op, value: Some(value.into()) }];
        let resources = vec![ConfigResource { kind, name, changes, replace_all: false }];
        Kind::AlterConfigs(AlterConfigs { resources, ..Default::default() })
    };
    let of_cluster = prop::sample::select(vec![(BUCKET_URL_KEY, URL), ("log.remote.storage.enable", "true")]);
    let of_topic = prop::sample::select(vec![
        ("remote.storage.enable", "true"),
        ("remote.storage.enable", "false"),
        ("remote.log.delete.on.disable", "true"),
        ("remote.upload.interval.ms", "500"),
        ("local.retention.ms", "9"),
        ("cleanup.policy", "compact"),
    ]);
    let rarely = || prop::bool::weighted(0.15);
    let upload = (0..9i64, rarely(), rarely(), rarely(), rarely()).prop_map(
        |(end_offset, is_ahead, has_gap, is_backup, replaces)| {
            let head =
                Some(BucketHead { end_offset, commit: 1 + u64::from(is_ahead), is_backup, ..Default::default() });
            Change::Upload(HeadUpload { head, base_offset: has_gap.into(), replaces })
        },
    );
    let change = prop_oneof![
        5 => upload,
        2 => (0..9i64, 0..9u64).prop_map(|(log_start_offset, trimmed_bytes)| Change::Trim(HeadTrim { log_start_offset, trimmed_bytes })),
        1 => Just(Change::Verified(BucketHead::default())),
    ];
    let change = (0..99i32, rarely(), change).prop_map(|(partition, is_late, kind)| HeadChange {
        partition,
        leader_epoch: -i32::from(is_late),
        kind: Some(kind),
        ..Default::default()
    });
    prop_oneof![
        2 => (rarely(), of_cluster).prop_map(move |(deletes, (key, value))| setting(4, String::new(), deletes.into(), key, value)),
        2 => (name(), of_topic).prop_map(move |(name, (key, value))| setting(2, name, 0, key, value)),
        1 => (0..3u64).prop_map(|owner| Kind::ClaimBucket(BucketClaim { owner, recovery_index: 0, url: URL.into() })),
        1 => Just(Kind::ForgetTopics(EmptiedTopics::default())),
        6 => prop::collection::vec(change, 1..3)
            .prop_map(|changes| Kind::CommitHeads(HeadChanges { changes, ..Default::default() })),
    ]
}

/// Points a command at partitions, heads and deleted topics that exist. Other kinds stay as they are.
pub(super) fn aim(state: &State, kind: Kind) -> Kind {
    let stored = || state.all_records().filter_map(|record| record.kind);
    match kind {
        Kind::ForgetTopics(_) => {
            let id = |one| if let RecordKind::BucketTopic(topic) = one { Some(topic.topic_id) } else { None };
            let topic_ids = stored().filter_map(id).take(1).collect();
            Kind::ForgetTopics(EmptiedTopics { topic_ids })
        }
        Kind::CommitHeads(mut request) => {
            let led: Vec<_> = state.partitions().filter(|(.., partition)| partition.leader.is_some()).collect();
            for change in &mut request.changes {
                let Some(&(id, index, partition)) = led.get(change.partition as usize % led.len().max(1)) else {
                    break;
                };
                let leader = partition.leader.unwrap();
                (request.broker_id, request.broker_epoch) = (leader.0, state.broker(leader).map_or(0, |one| one.epoch));
                (change.topic_id, change.partition) = (id.0.to_vec().into(), index);
                change.leader_epoch += partition.leader_epoch.0;
                let (mut now, mut owner) = (BucketHead::default(), 0);
                for extended in stored() {
                    match extended {
                        RecordKind::BucketHead(head) if head.topic_id == id.0[..] && head.partition == index => {
                            now = head
                        }
                        RecordKind::Bucket(bucket) => owner = bucket.owner,
                        _ => {}
                    }
                }
                change.kind.iter_mut().for_each(|kind| continue_from(&now, owner, kind));
            }
            Kind::CommitHeads(request)
        }
        _ => kind,
    }
}

fn continue_from(now: &BucketHead, owner: u64, change: &mut Change) {
    match change {
        Change::Upload(HeadUpload { head: Some(head), base_offset, replaces }) => {
            head.uploaded_bytes = now.uploaded_bytes + head.end_offset.unsigned_abs();
            let clears = *replaces && head.end_offset < 4;
            head.end_offset = if clears { 0 } else { head.end_offset + now.end_offset };
            head.commit += now.commit;
            head.is_backup ^= now.is_backup;
            let id = Some(ObjectId { owner, commit: head.commit, ..Default::default() });
            head.newest = Some(ObjectEntry { id, ..Default::default() });
            *base_offset += now.end_offset;
        }
        Change::Trim(trim) => trim.log_start_offset += now.log_start_offset,
        Change::Upload(_) | Change::Verified(_) => {}
    }
}

/// Goal: the recording fixes what these commands do, and not only how they are refused.
#[test]
fn the_level_12_recording_changes_heads_and_forgets_topics() {
    let (mut machine, mut all) = (Machine::default(), Vec::new());
    for (index, batch) in (1..).zip(entries(include_bytes!("../../golden/level-12.bin"))) {
        all.extend(apply(&mut machine, index, &batch).0.into_iter().filter_map(|one| one.kind));
    }
    let has_head = |wanted: fn(&BucketHead) -> bool| {
        all.iter().any(|one| matches!(one, RecordKind::BucketHead(head) if wanted(head)))
    };
    assert!(has_head(|head| head.commit > 1 && head.trimmed_bytes > 0));
    assert!(has_head(|head| head.is_backup && head.commit > 0));
    assert!(all.iter().any(|one| matches!(one, RecordKind::BucketTopic(topic) if topic.removed)));
}
