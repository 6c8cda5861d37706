//! Makes registries from a backup or a survivor safe to continue from.
//!
//! They may be arbitrarily old, so nothing that they say about leaders or in-sync replicas is trusted, and every counter jumps
//! past what may have been handed out since. The jumps grow with the wall clock, so restoring one backup twice repeats no number.
//! [`super::adoption`] then fills in what the brokers know. [`super::lifecycle`] lists what happens to each registry.

pub(crate) mod from_bucket;
pub(crate) mod prompt;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod vacancies;

use thalweg_model::{NodeId, Timestamp};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    BrokerRecord, BucketHead, BucketRecord, ConsumerGroupRecord, FeatureRecord, GroupRecord, LinkRecord, NodeIdsRecord,
    OffsetRecord, PartitionRecord, ProducerIdsRecord, Record, RecoveryRecord, RegisterBrokerRequest,
    SharePartitionRecord,
};

use super::lifecycle::{Registry, Restore};
use super::state::State;
use super::{features, losses, schemas, shares, tokens, transactions};

/// The last position of the old registries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecoverySource {
    pub index: u64,
    pub term: u64,
    /// Of the backup or the last entry, if known.
    pub time: Option<Timestamp>,
}

/// `None` if the 32-bit epochs would be used up, which means that the clock is wrong.
pub(crate) fn plan(
    state: &State,
    source: RecoverySource,
    now: Timestamp,
    absent_brokers: &[i32],
) -> Option<RecoveryRecord> {
    let epochs = state.partitions().map(|(_, _, partition)| partition.leader_epoch.0.max(partition.partition_epoch.0));
    let generations = state.groups().map(|(_, group)| group.generation_id);
    let last_floor = state.recovery().map(|last| last.epoch_floor);
    let highest =
        epochs.chain(generations).chain(last_floor).fold(state.deleted_topics.highest_leader_epoch(), i32::max);
    let highest = i64::from(highest).max(i64::try_from(source.term).ok()?);
    let age_seconds = source.time.map_or(0, |time| now.0.saturating_sub(time.0).max(0) / 1_000);
    let floor =
        highest.saturating_add(EPOCH_MARGIN).saturating_add(age_seconds).max(now.0 / 1_000 - EPOCH_ZERO_SECONDS);
    Some(RecoveryRecord {
        index: u64::try_from(jump(i64::try_from(source.index).ok()?, now)).ok()?,
        // Registries that are still pending know no more than their own source.
        source_index: state.recovery().filter(|last| last.pending).map_or(source.index, |last| last.source_index),
        epoch_floor: i32::try_from(floor).ok().filter(|floor| *floor < EPOCH_FLOOR_MAX)?,
        pending: true,
        absent_brokers: absent_brokers.to_vec(),
    })
}

/// The records of the recovered registries. A later record replaces an earlier one with the same key.
pub(crate) fn records(state: &State, recovery: &RecoveryRecord, now: Timestamp) -> impl Iterator<Item = Record> {
    let kinds = state.all_records().filter_map(|record| record.kind);
    let kept = kinds.filter(|kind| Registry::of(kind).row().restore.0 != Restore::Dropped);
    let kept = kept.filter_map(move |kind| reset(kind, state, recovery, now));
    let ids = tokens::next_ids(state);
    let level = state.feature_level(features::VERSION).max(thalweg_proto::LEVEL_OF_RECOVERY);
    let added = [
        Kind::Feature(FeatureRecord { name: features::VERSION.to_owned(), level }),
        Kind::ProducerIds(ProducerIdsRecord { next_producer_id: jump(state.next_producer_id(), now) }),
        Kind::NodeIds(NodeIdsRecord {
            next_broker_id: ids.next_broker_id.saturating_add(NODE_ID_MARGIN.into()),
            next_coordinator_id: ids.next_coordinator_id.saturating_add(NODE_ID_MARGIN.into()),
        }),
        Kind::Recovery(recovery.clone()),
    ];
    kept.chain(added).chain(schemas::recovered_head(state, recovery)).map(|kind| Record { kind: Some(kind) })
}

/// Whether the broker has to report its logs before it may register.
pub(crate) fn must_report(state: &State, request: &RegisterBrokerRequest) -> bool {
    let Some(recovery) = state.recovery() else { return false };
    recovery.pending
        || match state.broker(NodeId(request.broker_id)) {
            Some(stored) => stored.epoch.unsigned_abs() < recovery.index,
            None => (1..recovery.index).contains(&request.metadata_index),
        }
}

/// A partition without a leader or a candidate for leadership.
pub(super) fn unled(partition: PartitionRecord, epoch_floor: i32) -> PartitionRecord {
    let mut lost = partition.replicas.clone();
    lost.sort_unstable();
    PartitionRecord {
        topic_id: partition.topic_id,
        partition: partition.partition,
        replicas: partition.replicas,
        adding: partition.adding,
        removing: partition.removing,
        lost,
        leader: -1,
        last_leader: -1,
        leader_epoch: epoch_floor,
        partition_epoch: epoch_floor,
        ..PartitionRecord::default()
    }
}

/// Makes a record that is not dropped safe to continue from.
fn reset(kind: Kind, source: &State, recovery: &RecoveryRecord, now: Timestamp) -> Option<Kind> {
    let epoch_floor = recovery.epoch_floor;
    match kind {
        // No process has epoch 0, so every heartbeat from before is refused. The broker may have another version and settings by now.
        Kind::Broker(broker) => Some(Kind::Broker(BrokerRecord {
            epoch: 0,
            fenced: true,
            shutting_down: false,
            levels: None,
            access: None,
            ..broker
        })),
        Kind::Partition(partition) => Some(Kind::Partition(unled(partition, epoch_floor))),
        // The retention of groups and offsets starts again: they may have been in use until now.
        Kind::Group(group) => Some(Kind::Group(GroupRecord {
            generation_id: epoch_floor,
            members: Vec::new(),
            leader_id: None,
            protocol_name: None,
            assigned: true,
            changed_at_ms: now.0,
            ..group
        })),
        Kind::ConsumerGroup(group) => {
            Some(Kind::ConsumerGroup(ConsumerGroupRecord { assignment_epoch: epoch_floor, ..group }))
        }
        Kind::Offset(offset) => {
            let loss_epoch = losses::after_recovery(source, offset.loss_epoch, epoch_floor);
            Some(Kind::Offset(OffsetRecord { committed_at_ms: now.0, loss_epoch, ..offset }))
        }
        Kind::TransactionalId(record) => Some(Kind::TransactionalId(transactions::retired(record, now))),
        Kind::ShareGroup(group) => Some(Kind::ShareGroup(shares::expiry::restarted(group))),
        Kind::SharePartition(record) => {
            // The first fetch may have happened since. Applying `latest` again would skip the waiting records.
            let state = record.state.or_else(|| shares::starting_at(0));
            Some(Kind::SharePartition(SharePartitionRecord { claim: 0, state, ..record }))
        }
        Kind::Cluster(_)
        | Kind::Feature(_)
        | Kind::Topic(_)
        | Kind::AcceptedLoss(_)
        | Kind::Acl(_)
        | Kind::Quota(_)
        | Kind::Limit(_)
        | Kind::ScramCredential(_)
        | Kind::DecoyKey(_)
        | Kind::Revocation(_)
        | Kind::Config(_)
        | Kind::GroupSubscription(_)
        | Kind::GroupPause(_)
        | Kind::GroupReset(_)
        | Kind::GroupActivity(_)
        | Kind::Coordinator(_)
        | Kind::ProducerIds(_)
        | Kind::NodeIds(_)
        | Kind::Recovery(_)
        | Kind::TransactionPartition(_)
        | Kind::TransactionalIdRemoved(_)
        | Kind::BrokerRemoved(_)
        | Kind::TopicRemoved(_)
        | Kind::GroupRemoved(_)
        | Kind::OffsetRemoved(_)
        | Kind::PlanRemoved(_)
        | Kind::ConsumerMember(_)
        | Kind::ConsumerSubscription(_)
        | Kind::ShareMember(_)
        | Kind::StagedOffset(_)
        | Kind::Token(_)
        | Kind::Plan(_)
        | Kind::AutomaticPlans(_)
        | Kind::DeletedTopic(_)
        | Kind::TokenRemoved(_) => Some(kind),
        Kind::Streams(record) => super::streams::recovered(record, epoch_floor),
        // The bucket may hold later commits. A read-only cluster verifies no head, so it keeps trusting its own.
        Kind::BucketHead(head) => {
            let is_unverified = head.is_unverified || !source.tiering.bucket.is_read_only;
            Some(Kind::BucketHead(BucketHead { is_unverified, ..head }))
        }
        Kind::Bucket(bucket) => Some(Kind::Bucket(BucketRecord { owner: 0, recovery_index: recovery.index, ..bucket })),
        // Topics may have been promoted since, and groups may have moved here.
        Kind::Link(link) => Some(Kind::Link(LinkRecord { is_paused: true, ..link })),
        Kind::LinkedTopic(_) | Kind::LinkedPartition(_) | Kind::LinkedGroup(_) | Kind::LinkedItem(_) => Some(kind),
        // An undeletion allows for the recovery.
        Kind::Restorable(_) => Some(kind),
        Kind::BucketTopic(_) | Kind::SchemaEntry(_) | Kind::SchemaHead(_) => Some(kind),
    }
}

/// For 64-bit counters: the Unix time in microseconds, which stays below 2^53 for clients that use floating point.
fn jump(counter: i64, now: Timestamp) -> i64 {
    counter.saturating_add(1).max(now.0.saturating_mul(1_000))
}

/// 32-bit counters jump to the seconds since 2025-01-01.
pub(crate) const EPOCH_ZERO_SECONDS: i64 = 1_735_689_600;
const EPOCH_MARGIN: i64 = 1_000;
const EPOCH_FLOOR_MAX: i32 = 2_000_000_000;
const NODE_ID_MARGIN: u8 = 100;
