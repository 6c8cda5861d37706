//! What is known or suspected to be wrong with this broker's replicas. Workers and readers report here; the scrubber and the
//! repair task act on it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{LeaderEpoch, NodeId, Offset, TopicId, TopicPartition};
use thalweg_proto::v1::WithdrawnReplica;
use thalweg_storage::{ReadError, Survey};
use thalweg_world::lasting::Lasting;
use tokio::sync::Notify;
use tracing::error;

use crate::machine::image::Image;
use crate::machine::replication::repair::{RepairStep, next_step};

#[derive(Debug, Default)]
pub(crate) struct Integrity {
    state: Mutex<IntegrityState>,
    /// Readers retry until the scrubber has judged the replica, and it logs the outcome.
    failed_reads: Lasting,
    pub repair_wanted: Notify,
    pub scrub_wanted: Notify,
    pub restart_wanted: Notify,
}

/// At most one entry per replica in each map.
#[derive(Debug, Default)]
pub(crate) struct IntegrityState {
    /// Offsets that a consumer or a follower could not read.
    pub suspects: BTreeMap<TopicPartition, Offset>,
    /// Replicas that have stopped serving and whose logs are still open.
    pub failed: BTreeMap<TopicPartition, Cause>,
    /// Replicas whose logs are closed until they are repaired.
    pub damaged: BTreeMap<TopicPartition, DamagedReplica>,
    /// Followers that refuse to truncate committed records, with the reason.
    pub ahead: BTreeMap<TopicPartition, String>,
    /// Leaders that have found a longer log in the ELR.
    pub handovers: BTreeMap<TopicPartition, WithdrawnReplica>,
    /// Replicas whose logs are to restart from the bucket.
    pub restarts: BTreeSet<TopicPartition>,
}

/// Why a replica was taken out of service.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("{0}")]
    Damage(String),
    #[error("an operation on its files failed; see the broker's log")]
    Io,
    #[error("an operator asked for a rebuild")]
    Operator,
    /// The files are intact, but compaction does not allow the log to be continued (REPLICATION C3, C5).
    #[error("{0}")]
    Outdated(&'static str),
    /// The path of the damaged copy, which is put back.
    #[error("it was damaged, and the replica that it was copying is gone or damaged too")]
    NoSource(PathBuf),
}

#[derive(Clone, Debug)]
pub(crate) struct DamagedReplica {
    pub topic_id: TopicId,
    pub dir: PathBuf,
    pub cause: Cause,
    /// See [`next_step`].
    pub active_epoch: Option<LeaderEpoch>,
    pub job: Job,
}

/// Background work on a damaged replica's files.
#[derive(Clone, Debug, Default)]
pub(crate) enum Job {
    #[default]
    None,
    /// Nothing else touches the files meanwhile.
    Running,
    Surveyed(Result<Survey, String>),
    /// The log can be opened or created.
    Done,
}

impl Integrity {
    pub(crate) fn state(&self) -> MutexGuard<'_, IntegrityState> {
        self.state.lock()
    }

    /// Has the scrubber verify the batches around `offset` soon.
    pub(crate) fn suspect(&self, tp: TopicPartition, offset: Offset) {
        self.state().suspects.insert(tp, offset);
        self.scrub_wanted.notify_one();
    }

    /// Suspects the offset at which a read from `from` has failed, unless it was only outside the log.
    pub(crate) fn suspect_after(&self, tp: TopicPartition, from: Offset, error: &ReadError) {
        match error {
            ReadError::OutOfRange { .. } => {}
            ReadError::Corrupt { offset } => self.suspect(tp, *offset),
            ReadError::Io(_) => self.suspect(tp, from),
        }
    }

    /// Logs a reader's error, and suspects its offset.
    pub(crate) fn read_failed(&self, tp: TopicPartition, offset: Offset, error: &ReadError) {
        if self.failed_reads.failed_as(&tp, Duration::ZERO).is_some() {
            error!(%tp, %offset, %error, "a log cannot be read");
        }
        self.suspect_after(tp, offset, error);
    }

    pub(crate) fn want_restart(&self, tp: TopicPartition) {
        self.state().restarts.insert(tp);
        self.restart_wanted.notify_one();
    }

    /// The first cause is kept.
    pub(crate) fn failed(&self, tp: TopicPartition, cause: Cause) {
        self.state().failed.entry(tp).or_insert(cause);
        self.repair_wanted.notify_one();
    }

    pub(crate) fn damaged(&self, tp: TopicPartition, replica: DamagedReplica) {
        error!(%tp, cause = %replica.cause, "the replica is out of service until it is copied from a good one");
        self.state().damaged.insert(tp, replica);
    }

    pub(crate) fn is_damaged(&self, tp: &TopicPartition) -> bool {
        self.state().damaged.contains_key(tp)
    }

    pub(crate) fn job_ended(&self, tp: &TopicPartition, result: Job) {
        if let Some(replica) = self.state().damaged.get_mut(tp) {
            replica.job = result;
        }
        self.repair_wanted.notify_one();
    }

    /// The replica gives up the lead, so that the operator can remove the cause or elect another one.
    pub(crate) fn salvage_failed(&self, tp: &TopicPartition, epoch: LeaderEpoch, error: &str) {
        if let Some(replica) = self.state().damaged.get_mut(tp) {
            replica.active_epoch = Some(epoch);
            replica.cause = Cause::Damage(format!("its files could not be rewritten: {error}"));
        }
    }

    /// The damaged replicas that the cluster may still count on.
    pub(crate) fn withdrawals(&self, node: NodeId, image: &Image) -> Vec<WithdrawnReplica> {
        let state = self.state();
        let withdrawals = state.damaged.iter().filter_map(|(tp, replica)| {
            let RepairStep::Withdraw(epoch) = replica.next_step(tp, node, image) else { return None };
            let topic_id = replica.topic_id.0.to_vec().into();
            Some(WithdrawnReplica { topic_id, partition: tp.partition.0, leader_epoch: epoch.0, successor: None })
        });
        withdrawals.collect()
    }
}

impl DamagedReplica {
    pub(crate) fn next_step(&self, tp: &TopicPartition, node: NodeId, image: &Image) -> RepairStep {
        let partition = image.topic_by_id(self.topic_id).and_then(|topic| topic.partitions.get(&tp.partition));
        next_step(node, partition, self.active_epoch)
    }
}
