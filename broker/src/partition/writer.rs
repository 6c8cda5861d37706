//! The single writer of one replica. It joins the log, the replica's state machine and the waiting acknowledgements.
//!
//! A produced batch is enqueued, appended and parked in `appending`. A flush (`flushing`) or a follower's fetch
//! (`leading`) then advances the counted offset or the high watermark, and `advance` acknowledges the batches below them.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{ErrorCode, MonoTime, NodeId, Offset, Timestamp, TopicConfig};
use thalweg_storage::{LogConfig, PartitionLog};
use thalweg_world::lasting::Lasting;
use tracing::error;

use super::ack::{Ack, AppendOutcome};
use super::disk::budget::{Syncs, UnsyncedBytes, is_budgeted};
use super::partitions::Partition;
use super::replication::fetch_link::FetchLink;
use super::replication::integrity::Cause;
use super::worker::WorkerEnv;
use crate::machine::image::PartitionImage;
use crate::machine::partition::tombstones::TombstoneGuard;
use crate::machine::partition::waiters::Waiters;
use crate::machine::replication::copy_times::Sampler;
use crate::machine::replication::follower::Follower;
use crate::machine::replication::handover::Handover;
use crate::machine::replication::leader::Leader;
use crate::machine::replication::replica::{Change, LogEnds, Replica, ReplicaSettings};
use crate::machine::transactions::verifications::Verifications;
use crate::transport::request_budget::BudgetShare;

mod appending;
mod compacting;
mod flushing;
mod following;
mod guard;
mod handover;
mod leading;
mod link;
mod moving;
mod ordering;
mod rewind;
#[cfg(test)]
mod testing;
mod tier;
mod timing;
mod transactions;

pub(crate) use following::Copied;
pub(crate) use following::Fetched;
pub(crate) use link::linked_refusal;
pub(crate) use tier::{Restart, StepError, TierMetadata};

/// A validated batch on its way into a log.
#[derive(Debug)]
pub struct Append {
    pub partition: Arc<Partition>,
    pub batch: Bytes,
    pub record_count: i32,
    pub required: RequiredAcks,
    pub ack: Ack,
    /// The request's memory counts until all its batches are written, and no longer. Otherwise requests that wait for
    /// followers could use up the budget that the followers' fetches need.
    pub memory: Arc<BudgetShare>,
}

/// When a batch is acknowledged: the producer's `acks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredAcks {
    /// At once. The producer learns only of errors.
    None,
    /// When the records are below the leader's counted offset, which with flushed durability means synced.
    Leader,
    /// When the records are below the high watermark.
    All,
}

/// The settings that a topic's configuration gives one of its replicas.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub topic: TopicConfig,
    pub settings: ReplicaSettings,
    pub log: LogConfig,
}

/// The part of a partition's state that only its worker may use.
pub struct PartitionWriter {
    partition: Arc<Partition>,
    log: PartitionLog,
    replica: Replica,
    /// Acknowledgements with `acks=1`.
    by_counted: Waiters<(Ack, AppendOutcome)>,
    /// Acknowledgements with `acks=all`.
    by_high_watermark: Waiters<(Ack, AppendOutcome)>,
    inbox: Vec<Append>,
    /// Batches that wait for the end of a handover. They came before those in `inbox`.
    held: Vec<Append>,
    verifications: Verifications,
    sampler: Sampler,
    flush_under_way: bool,
    unsynced: UnsyncedBytes,
    /// As of the last configuration; see [`is_budgeted`].
    is_budgeted: bool,
    /// The budget of `unsynced`.
    pub(super) syncs: Syncs,
    /// A follower that fetches nothing until its flush ends, because the directory's budget is full.
    is_paused: bool,
    /// Present while this follower cannot append its leader's records.
    append_failures: Option<Box<Lasting>>,
    /// The deadline of a postponed flush.
    flush_due: Option<MonoTime>,
    /// When to repeat a flush that a shortage refused.
    flush_retry: Option<MonoTime>,
    /// Whether this follower lacks records below the leader's high watermark.
    is_behind: bool,
    /// The link to the replica fetcher, while another broker leads.
    link: Option<FetchLink>,
    /// As of the last registration; see [`PartitionWriter::is_linked`].
    was_linked: bool,
    guard: guard::LossGuard,
    tombstones: TombstoneGuard,
    tiering: Option<Box<tier::Tiering>>,
    env: WorkerEnv,
}

/// The clocks and the lease, sampled once for a round of appends.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub mono: MonoTime,
    pub wall: Timestamp,
    /// Whether the broker's lease is valid.
    pub may_lead: bool,
}

/// What one write added to a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub bytes: u64,
    pub records: u64,
}

impl PartitionWriter {
    pub fn new(partition: Arc<Partition>, mut log: PartitionLog, replica: Replica, env: WorkerEnv) -> PartitionWriter {
        // Recovery counts every replayed transaction as unstable.
        log.advance_high_watermark(replica.high_watermark());
        log.date_unlisted(env.clock.bounds().latest);
        let tombstones = TombstoneGuard::new(log.removal_state());
        partition.compaction.publish(tombstones.mark());
        let (is_budgeted, syncs) = (is_budgeted(&partition.config()), Syncs::of(&partition.config()));

        PartitionWriter {
            unsynced: UnsyncedBytes::new(env.flushers.budget(log.dir_path(), syncs)),
            is_budgeted,
            syncs,
            is_paused: false,
            append_failures: None,
            partition,
            log,
            replica,
            by_counted: Waiters::default(),
            by_high_watermark: Waiters::default(),
            inbox: Vec::new(),
            held: Vec::new(),
            verifications: Verifications::default(),
            sampler: Sampler::default(),
            flush_under_way: false,
            flush_due: None,
            flush_retry: None,
            is_behind: false,
            link: None,
            was_linked: false,
            guard: guard::LossGuard::default(),
            tombstones,
            tiering: None,
            env,
        }
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn log(&self) -> &PartitionLog {
        &self.log
    }

    pub fn log_mut(&mut self) -> &mut PartitionLog {
        &mut self.log
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Advances the high watermark, wakes the waiting fetches, and acknowledges the batches that are now complete.
    fn advance(&mut self) {
        // Acknowledgements come last: a producer that reads its own record must find it, also through a fetch session, which
        // skips the partition until it is signalled.
        if let Some(high_watermark) = self.replica.advance_high_watermark() {
            self.log.advance_high_watermark(high_watermark);
            self.partition.publish_high_watermark(high_watermark);
            self.publish_leader();
            self.partition.waiters.signal();
            self.partition.followers.signal();
        }

        for (ack, outcome) in self.by_counted.pass(self.replica.counted()) {
            ack.answer(outcome);
        }
        // Even if the high watermark did not move, because a duplicate batch may wait for an offset below it.
        for (ack, outcome) in self.by_high_watermark.pass(self.replica.high_watermark()) {
            ack.answer(outcome);
        }

        self.time_progress();
        if matches!(self.replica.handover(), Handover::Draining { .. }) {
            self.consider_handover(self.env.clock.mono(), false);
        }
    }

    /// Applies the partition's registration from the coordinator, which may change this replica's role.
    ///
    /// `link` leads to the fetcher for the registration's leader, if that is another broker.
    pub fn registered(&mut self, registration: &PartitionImage, link: Option<FetchLink>) {
        let now = self.env.clock.mono();
        let node = self.replica.node();
        if self.refuses_foreign_epochs(registration) {
            return;
        }

        if registration.has_successor && self.flush_under_way {
            self.env.flushers.hurry(self.log.dir_path(), self.partition.number);
        }

        let is_arriving = registration.adding.contains(&node) && !registration.isr.contains(&node);
        match self.replica.registered(now, registration) {
            Change::Nothing if self.tiering.is_none() => return,
            // The tiered head may have changed.
            Change::Nothing => {
                self.check_opening();
                return self.announce_role(now);
            }
            Change::News => {}
            Change::Leads { epoch, goes_on, must_flush } => {
                self.unfollow();
                self.partition.batch_order().began_leading(now);
                if !goes_on {
                    self.fail_waiters(ErrorCode::NotLeaderOrFollower);
                }
                if let Err(error) = self.log.begin_epoch(epoch) {
                    error!(tp = %self.partition.tp(), %error, "no epoch can begin");
                    self.fail();
                    return;
                }
                if must_flush && !self.flush_now() {
                    return;
                }
            }
            Change::Follows { .. } => {
                self.fail_waiters(ErrorCode::NotLeaderOrFollower);
                self.log.forget_empty_epochs();
                if let Some(link) = link {
                    self.follow(link);
                }
            }
            Change::Idle => {
                self.unfollow();
                self.fail_waiters(ErrorCode::NotLeaderOrFollower);
            }
        }

        // Else: 1. a write waits for a follower that has won an unclean election; 2. we reach the coordinators
        // again; 3. we first learn that the follower left the ISR, and acknowledge; 4. the record is truncated
        // (REPLICATION B10).
        if !self.env.lease.may_lead(now) {
            fail_all(&mut self.by_high_watermark, ErrorCode::NotLeaderOrFollower);
        }

        self.guard_registered(registration, now);
        self.check_opening();

        let has_arrived = self.partition.is_arriving() && !is_arriving;
        self.partition.publish_arriving(is_arriving);
        if has_arrived {
            // The fetcher may be pacing this replica as a move. From now on, producers wait for it.
            self.ask_again();
        }
        self.announce_role(now);
    }

    /// Publishes the role, and does what follows from a change of it or of the ISR.
    fn announce_role(&mut self, now: MonoTime) {
        self.publish_leader();
        if self.replica.leader().is_some_and(|leader| !leader.has_min_isr()) {
            // The records stay in the log and may still commit. The error tells their producers so.
            fail_all(&mut self.by_high_watermark, ErrorCode::NotEnoughReplicasAfterAppend);
        }
        self.advance();
        self.consider_isr(now);
        self.partition.waiters.signal();
        self.partition.followers.signal();
    }

    /// Fails every waiting acknowledgement with `error`.
    fn fail_waiters(&mut self, error: ErrorCode) {
        // The log may be truncated before this replica leads again.
        self.verifications = Verifications::default();
        fail_all(&mut self.by_high_watermark, error);
        fail_all(&mut self.by_counted, error);
    }

    /// Applies a new configuration. The caller then applies the same image's registration, if it is new, and last calls
    /// [`PartitionWriter::configured`], so that `min.insync.replicas` is never compared with an outdated ISR.
    ///
    /// Otherwise: 1. a leader is replaced and does not learn of it; 2. `min.insync.replicas` is lowered; 3. the leader
    /// applies the setting before the registration; 4. alone in its old epoch, it counts as enough replicas.
    pub fn configure(&mut self, configuration: Configuration) {
        self.replica.configure(configuration.settings);
        if !self.replica.has_synced_counted() {
            // Flushes at once. Until then, the coordinators cannot rely on this replica after a power loss.
            self.flush_due = Some(self.env.clock.mono());
        }

        self.publish_synced_counted();
        self.is_budgeted = is_budgeted(&configuration.topic);
        if std::mem::replace(&mut self.syncs, Syncs::of(&configuration.topic)) != self.syncs {
            self.unsynced = UnsyncedBytes::new(self.env.flushers.budget(self.log.dir_path(), self.syncs));
        }
        self.log.set_config(configuration.log);
        self.partition.set_config(configuration.topic);
    }

    /// Comes with each registration and configuration, so also with each change of the feature level.
    pub(crate) fn set_level(&mut self, level: u32) {
        if level >= thalweg_proto::LEVEL_OF_SAFE_DEFAULTS {
            self.log.enable_late_ranges();
        }
    }

    pub fn configured(&mut self) {
        self.check_opening();
        self.publish_leader();
        self.advance();
    }

    /// Updates the replica and wakes the fetches after the log start offset has moved.
    pub fn log_started(&mut self) {
        self.replica.log_started(self.partition.view().log_start_offset());
        self.partition.publish_high_watermark(self.replica.high_watermark());
        self.partition.waiters.signal();
        self.partition.followers.signal();
    }

    /// Returns `false` if the disk failed. A shortage leaves the log start offset unchanged.
    fn raise_log_start(&mut self, start: Offset) -> bool {
        if self.log.advance_log_start(start).is_err_and(|error| error.shortage().is_none()) {
            self.fail();
            return false;
        }
        self.log_started();
        true
    }

    /// Stops serving. If the log directory still works, the replica is repaired; otherwise it waits for a restart.
    pub fn fail(&mut self) {
        if !self.partition.is_offline() {
            error!(tp = %self.partition.tp(), dir = %self.log.dir_path().display(), "partition is offline: an operation on its files failed");
            self.partition.publish_offline();
            self.partition.integrity().failed(self.partition.tp(), Cause::Io);
        }

        self.replica.failed();
        self.unfollow();
        self.publish_leader();
        self.fail_waiters(ErrorCode::KafkaStorageError);
        self.partition.waiters.signal();
        self.partition.followers.signal();
    }

    /// Fails all queued and waiting appends with `error`, and returns the log.
    pub fn into_log(mut self, error: ErrorCode) -> PartitionLog {
        for append in self.held.drain(..).chain(self.inbox.drain(..)) {
            append.ack.answer(AppendOutcome::failed(error));
        }

        self.unfollow();
        self.fail_waiters(error);
        self.partition.publish_follower(None);
        self.partition.publish_leader(None, false, false);
        self.partition.waiters.signal();
        self.partition.followers.signal();
        self.log
    }

    /// Records above the high watermark.
    pub fn lag(&self) -> i64 {
        self.replica.log_end_offset().since(self.replica.high_watermark())
    }

    /// Whether this replica has been elected and must not serve yet (REPLICATION L10, S7).
    fn is_waiting(&self) -> bool {
        self.guard.is_waiting() || self.is_held()
    }

    fn publish_leader(&self) {
        let leader = self.replica.leader().filter(|_| !self.is_waiting());
        let has_min_isr = leader.is_some_and(Leader::has_min_isr);
        self.partition.publish_follower(self.replica.follower().map(Follower::epoch));
        self.partition.publish_leader(leader.map(Leader::epoch), has_min_isr, self.replica.knows_latest());
    }

    fn publish_synced_counted(&self) {
        self.partition.publish_synced_counted(self.replica.has_synced_counted());
    }
}

/// Creates the replica's state machine for a log that was just opened.
pub(crate) fn replica_of(node: NodeId, settings: ReplicaSettings, partition: &Partition) -> Replica {
    Replica::new(node, settings, ends_of(partition), partition.high_watermark())
}

fn ends_of(partition: &Partition) -> LogEnds {
    let view = partition.view();
    LogEnds {
        log_start_offset: view.log_start_offset(),
        log_end_offset: view.log_end_offset(),
        flushed_offset: view.flushed_offset(),
    }
}

fn fail_all(waiters: &mut Waiters<(Ack, AppendOutcome)>, error: ErrorCode) {
    for (ack, _) in waiters.drain() {
        ack.answer(AppendOutcome::failed(error));
    }
}

impl std::fmt::Debug for PartitionWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Owner").field("tp", &self.partition.tp()).field("replica", &self.replica).finish()
    }
}
