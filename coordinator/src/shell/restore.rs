//! Writes recovered registries into an empty store, as a Raft group with one voter.

pub mod bucket;

use std::io;
use std::sync::Arc;

use prost::Message;
use thalweg_model::Timestamp;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    Applied, CoordinatorRecord, LogId, Membership, RaftNode, Record, RecoveryRecord, Vote, VoterSet,
};

use super::backup::Registries;
use super::membership::formation::CoordinatorPeer;
use super::raft::identity::Identity;
use super::raft::log_store::{PURGED, VOTE};
use super::raft::state_machine::APPLIED;
use crate::registry::recovery::RecoverySource;
use crate::registry::state::State;
use crate::registry::{features, keys, recovery, revocations};
use crate::store::{Batch, KvStore, Space};

/// Makes `node` the only voter. It gets a new identity, so the old coordinators cannot count its vote or overwrite its log.
///
/// The cluster serves again once every broker except `absent_brokers` has reported its logs.
///
/// # Errors
/// The store failed, or `now` is evidently wrong.
pub fn restore(
    store: &Arc<dyn KvStore>,
    registries: &Registries,
    node: CoordinatorPeer,
    absent_brokers: &[i32],
    now: Timestamp,
) -> io::Result<()> {
    let Registries { state, source } = registries;
    let plan = plan(state, *source, absent_brokers, now)?;
    write(store, state, &plan, recovery::records(state, &plan, now), node)
}

fn plan(state: &State, source: RecoverySource, absent_brokers: &[i32], now: Timestamp) -> io::Result<RecoveryRecord> {
    let earliest_ms = source.time.map_or(0, |time| time.0).max(recovery::EPOCH_ZERO_SECONDS * 1_000);
    recovery::plan(state, source, now, absent_brokers).filter(|_| now.0 >= earliest_ms).ok_or_else(|| {
        io::Error::other(
            "this machine's clock is behind the metadata or far ahead; set it, because new epochs derive from it",
        )
    })
}

fn write(
    store: &Arc<dyn KvStore>,
    state: &State,
    plan: &RecoveryRecord,
    records: impl Iterator<Item = Record>,
    node: CoordinatorPeer,
) -> io::Result<()> {
    let me = Identity::claim(Arc::clone(store), node.id).map_err(io::Error::other)?;
    me.bind_to(state.cluster_id().unwrap_or_default())?;
    let own = CoordinatorRecord { id: node.id, identity: me.identity.clone(), ..CoordinatorRecord::default() };
    let level = state.feature_level(features::VERSION);
    let mut batch = Batch::default();
    // The operator may restore under the id of a removed coordinator.
    let kept = records.filter(|record| !revocations::is_of_coordinator(record, node.id));
    for record in kept.chain([Record { kind: Some(Kind::Coordinator(own)) }]) {
        let ops = keys::store_ops(&record, level).map_err(io::Error::other)?;
        batch.ops.extend(ops.into_iter().map(|op| (Space::StateA, op)));
    }
    let start = LogId { term: plan.epoch_floor.unsigned_abs().into(), node_id: node.id, index: plan.index };
    let membership = Membership {
        configs: vec![VoterSet { ids: vec![node.id] }],
        nodes: vec![RaftNode { id: node.id, address: node.address, identity: me.identity.clone() }],
    };
    let applied = Applied {
        last_applied: Some(start),
        membership_id: Some(start),
        membership: Some(membership),
        ..Applied::default()
    };
    batch.put(Space::Meta, APPLIED, applied.encode_to_vec());
    batch.put(Space::Meta, PURGED, start.encode_to_vec());
    batch.put(Space::Meta, VOTE, Vote { term: start.term, node_id: node.id, committed: true }.encode_to_vec());
    store.write(batch)?;
    store.sync()
}
