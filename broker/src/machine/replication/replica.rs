//! The state machine of one local replica: its role, its offsets, and which records may be acknowledged.
//!
//! ```text
//! Idle, Leader, Follower --registered: leads--> Leader      (L1: the driver begins the epoch in the log)
//! Idle, Leader, Follower --registered: another leads--> Follower   (F1: the driver drops epochs without records)
//! Idle, Leader, Follower --registered: no leader, or no replica here--> Idle
//! any --failed--> Offline, for good (G2)
//! ```
//! A *registration* is the coordinator's state of the partition: its leader, replicas, ISR and epochs. One whose
//! partition epoch is not larger than the known one changes nothing.
//!
//! This machine does no I/O. Its caller, the *driver*, owns the log and reports each change of it.

use std::collections::BTreeMap;

use thalweg_model::invariant::InvariantId;
use thalweg_model::{
    Durability, ErrorCode, LeaderEpoch, MinIsr, MonoTime, NodeId, Offset, PartitionEpoch, check, mutant,
};

use super::follower::{FetchAnswer, FetchId, FetchPosition, Follower, FollowerAction};
use super::handover::{Admission, Handover};
use super::isr::{IsrProposal, ProposalAnswer};
use super::leader::{FetchVerdict, FollowerId, Judgement, Leader, OwnOffsets, SlowBroker};
use super::worker_wait::WorkerWait;
use crate::machine::image::{BrokerImage, PartitionImage};

/// A replica's state. All offsets exclusive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    node: NodeId,
    settings: ReplicaSettings,
    log_end_offset: Offset,
    flushed_offset: Offset,
    high_watermark: Offset,
    /// Where the log ended when its topic became `flushed`: below it, records were counted before they were synced.
    counted_unsynced: Offset,
    /// The epochs of the newest registration that was applied.
    known: Option<(LeaderEpoch, PartitionEpoch)>,
    role: Role,
    next_fetch_id: u64,
    /// See [`PartitionImage::has_successor`].
    is_move_planned: bool,
    is_stopping: bool,
    /// Not in the role, because it lasts through a new epoch of the same leader.
    pub(crate) worker_wait: WorkerWait,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a box would cost each append a further load")]
pub enum Role {
    /// The partition has no leader, or no registration has arrived yet.
    Idle,
    Leader(Leader),
    Follower(Follower),
    /// Its disk failed.
    Offline,
}

/// The topic's and the broker's settings for replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaSettings {
    pub durability: Durability,
    pub min_insync_replicas: MinIsr,
    /// A follower that has not been caught up for longer than this leaves the ISR.
    pub lag_max: std::time::Duration,
}

/// The offsets that a log reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnds {
    /// Inclusive.
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    pub flushed_offset: Offset,
}

/// The effect of a registration. The driver updates the log before any other input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The registration is stale, or this replica is offline.
    Nothing,
    /// The same role in the same epoch; ISR or replicas may differ.
    News,
    /// Record durably that the epoch begins at the log end offset (L1).
    ///
    /// `goes_on`: this replica was already the leader, so its log was not truncated, and waiting acknowledgements still
    /// refer to the same records.
    ///
    /// `must_flush`: sync the whole log before serving. An operator has accepted a loss, and this may be the only copy of
    /// the visible records, so a power loss must not remove them too (REPLICATION 3.8).
    Leads { epoch: LeaderEpoch, goes_on: bool, must_flush: bool },
    /// Forget epochs that have no records (F1), then fetch.
    Follows { leader: NodeId, epoch: LeaderEpoch },
    /// Serve nothing.
    Idle,
}

impl Replica {
    /// A replica for a log that was just opened. `high_watermark` is the checkpointed lower bound (G6), and is clamped to
    /// the log.
    pub fn new(node: NodeId, settings: ReplicaSettings, log: LogEnds, high_watermark: Offset) -> Replica {
        Replica {
            node,
            settings,
            log_end_offset: log.log_end_offset,
            flushed_offset: log.flushed_offset,
            high_watermark: high_watermark.max(log.log_start_offset).min(log.log_end_offset),
            counted_unsynced: Offset::ZERO,
            known: None,
            role: Role::Idle,
            next_fetch_id: 0,
            is_move_planned: false,
            is_stopping: false,
            worker_wait: WorkerWait::default(),
        }
    }

    /// The broker that holds this replica.
    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn role(&self) -> &Role {
        &self.role
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub fn log_end_offset(&self) -> Offset {
        self.log_end_offset
    }

    /// Everything below is on stable storage here (FLO).
    pub fn flushed_offset(&self) -> Offset {
        self.flushed_offset
    }

    pub fn leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Idle | Role::Follower(_) | Role::Offline => None,
        }
    }

    pub fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Follower(follower) => Some(follower),
            Role::Idle | Role::Leader(_) | Role::Offline => None,
        }
    }

    /// The leader epoch of the newest registration, in any role.
    pub fn known_epoch(&self) -> Option<LeaderEpoch> {
        self.known.map(|(epoch, _)| epoch)
    }

    /// The counted offset K. Records below it count towards acknowledgements and the high watermark (REPLICATION 3.1).
    pub fn counted(&self) -> Offset {
        match self.settings.durability {
            Durability::Flushed if mutant!("flush-gate") => self.log_end_offset,
            Durability::Flushed => self.flushed_offset,
            Durability::Replicated => self.log_end_offset,
        }
    }

    /// Whether all records that were counted before the topic became `flushed` are synced. Only from then on may the
    /// coordinators rely on this replica after a power loss (REPLICATION B3).
    pub fn has_synced_counted(&self) -> bool {
        self.flushed_offset >= self.counted_unsynced || mutant!("synced-before-said")
    }

    /// Applies the partition's registration from the coordinator.
    pub fn registered(&mut self, now: MonoTime, registration: &PartitionImage) -> Change {
        self.is_move_planned = registration.has_successor;
        let news = (registration.leader_epoch, registration.partition_epoch);
        let is_news = self.known.is_none_or(|(epoch, partition_epoch)| news.0 >= epoch && news.1 > partition_epoch);
        if (!is_news && !mutant!("newer-registrations-only")) || self.role == Role::Offline {
            return Change::Nothing;
        }

        let is_epoch_new = self.known.is_none_or(|(epoch, _)| news.0 > epoch);
        self.known = Some(news);
        if !is_epoch_new {
            if let Role::Leader(leader) = &mut self.role {
                leader.registered(registration, self.log_end_offset, now);
            }
            return Change::News;
        }

        let min_isr = self.settings.min_insync_replicas;
        match registration.leader.filter(|_| registration.replicas.contains(&self.node)) {
            Some(leader) if leader == self.node => {
                let goes_on = self.leader().is_some();
                let leader = Leader::new(self.node, registration, self.log_end_offset, min_isr, now);
                self.role = Role::Leader(leader);
                let must_flush = registration.recovering && self.counted() < self.log_end_offset;
                Change::Leads { epoch: news.0, goes_on, must_flush }
            }
            Some(leader) => {
                self.role = Role::Follower(Follower::new(leader, news.0));
                Change::Follows { leader, epoch: news.0 }
            }
            None => {
                self.role = Role::Idle;
                Change::Idle
            }
        }
    }

    /// Whether the last registration names a successor (H1).
    pub(crate) fn is_move_planned(&self) -> bool {
        self.is_move_planned
    }

    /// Takes the replica offline after a disk failure, until it is opened again.
    pub fn failed(&mut self) {
        self.role = Role::Offline;
    }

    pub fn configure(&mut self, settings: ReplicaSettings) {
        match (self.settings.durability, settings.durability) {
            (Durability::Flushed, Durability::Flushed) => {}
            (Durability::Replicated, Durability::Flushed) => self.counted_unsynced = self.log_end_offset,
            (_, Durability::Replicated) => self.counted_unsynced = Offset::ZERO,
        }
        self.settings = settings;
        if let Role::Leader(leader) = &mut self.role {
            leader.set_min_insync_replicas(settings.min_insync_replicas);
        }
    }

    /// Whether a batch may be appended, and in which epoch (L2).
    ///
    /// # Errors
    /// Not the leader, or without the right to lead (6); too few in-sync replicas for acks=all (19); the disk failed (56).
    pub fn admit(&self, may_lead: bool, acks_all: bool) -> Result<LeaderEpoch, ErrorCode> {
        match &self.role {
            Role::Offline => Err(ErrorCode::KafkaStorageError),
            Role::Leader(leader) if may_lead => {
                if acks_all && (!leader.has_min_isr() || leader.is_losing_min_isr()) {
                    return Err(ErrorCode::NotEnoughReplicas);
                }
                Ok(leader.epoch())
            }
            Role::Idle | Role::Leader(_) | Role::Follower(_) => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// The leader's log has grown.
    pub fn appended(&mut self, now: MonoTime, log_end_offset: Offset) {
        check!(InvariantId::Log2, log_end_offset >= self.log_end_offset);
        if let Role::Leader(leader) = &mut self.role
            && log_end_offset > self.log_end_offset
        {
            leader.appended(now, self.log_end_offset, log_end_offset);
        }
        self.log_end_offset = log_end_offset;
    }

    pub fn flushed(&mut self, flushed_offset: Offset) {
        check!(InvariantId::Log3, flushed_offset <= self.log_end_offset, "flushed {flushed_offset}");
        self.flushed_offset = self.flushed_offset.max(flushed_offset);
        self.report();
    }

    /// Notes a new log start offset. The high watermark never stays below it.
    pub fn log_started(&mut self, log_start_offset: Offset) {
        check!(InvariantId::Log1, log_start_offset <= self.log_end_offset);
        self.raise_high_watermark(self.high_watermark.max(log_start_offset));
    }

    /// Moves the high watermark up to the least counted offset of the maximal ISR.
    ///
    /// Returns the new value, or `None` if it did not move. Never falls within one leader epoch (HW-1).
    ///
    /// Source: KIP-497 (maximal ISR), KIP-966 (min ISR).
    pub fn advance_high_watermark(&mut self) -> Option<Offset> {
        let committed = self.leader()?.committed(self.counted())?;
        if committed <= self.high_watermark {
            return None;
        }
        check!(InvariantId::Log1, committed <= self.log_end_offset);
        self.raise_high_watermark(committed)
    }

    /// Whether the high watermark has reached the epoch's start. Until then a new leader does not know which records are
    /// committed, and ListOffsets(latest) waits (L9).
    pub fn knows_latest(&self) -> bool {
        self.leader().is_some_and(|leader| self.high_watermark >= leader.epoch_start_offset())
    }

    /// Checks a follower's fetch. After an accepted one, the high watermark may advance and a proposal may be due.
    ///
    /// # Errors
    /// As [`Leader::follower_fetched`]; this replica does not lead (6), or its disk failed (56).
    pub fn follower_fetched(
        &mut self,
        now: MonoTime,
        follower: FollowerId,
        fetch: &FetchPosition,
        log_start_offset: Offset,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<FetchVerdict, ErrorCode> {
        let log = self.ends(log_start_offset);
        match &mut self.role {
            Role::Leader(leader) => leader.follower_fetched(now, follower, fetch, log, end_of_epoch),
            Role::Offline => Err(ErrorCode::KafkaStorageError),
            Role::Idle | Role::Follower(_) => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// The proposal to send to the coordinator now, if any (L5-L7). Must not be called without a lease (B4).
    pub fn proposal(
        &mut self,
        now: MonoTime,
        broker_epoch: thalweg_model::BrokerEpoch,
        brokers: &BTreeMap<NodeId, BrokerImage>,
    ) -> Option<IsrProposal> {
        let by = Judgement { now, lag_max: self.settings.lag_max, brokers, broker_epoch };
        match &mut self.role {
            Role::Leader(leader) => leader.proposal(self.log_end_offset, self.high_watermark, by),
            Role::Idle | Role::Follower(_) | Role::Offline => None,
        }
    }

    /// The broker is about to ask for its controlled shutdown.
    pub(crate) fn begin_stop(&mut self) {
        self.is_stopping = true;
    }

    /// Advances the handover, and returns the proposal that it needs sent (H2, H3). Comes before [`Replica::proposal`], and after the
    /// acknowledgements that are due. `is_forced` ends the wait for the followers.
    pub fn handover_proposal(
        &mut self,
        now: MonoTime,
        broker_epoch: thalweg_model::BrokerEpoch,
        brokers: &BTreeMap<NodeId, BrokerImage>,
        is_forced: bool,
    ) -> Option<IsrProposal> {
        let by = Judgement { now, lag_max: self.settings.lag_max, brokers, broker_epoch };
        let own = self.own_offsets();
        let Role::Leader(leader) = &mut self.role else { return None };
        leader.handover_proposal(self.is_move_planned, self.is_stopping, &mut self.worker_wait, own, is_forced, by)
    }

    pub fn handover(&self) -> Handover {
        self.leader().map_or(Handover::Idle, Leader::handover)
    }

    /// What a handover means for new batches. Comes before [`Replica::admit`].
    pub fn admission(&self, now: MonoTime) -> Admission {
        self.leader().map_or(Admission::Open, |leader| leader.admission(now))
    }

    pub(crate) fn own_offsets(&self) -> OwnOffsets {
        OwnOffsets { log_end_offset: self.log_end_offset, counted: self.counted(), high_watermark: self.high_watermark }
    }

    pub fn proposal_answered(&mut self, asked: &IsrProposal, answer: ProposalAnswer) {
        if let Role::Leader(leader) = &mut self.role {
            leader.proposal_answered(asked, answer);
        }
    }

    /// The next fetch to send to the leader; `None` unless this replica follows. Responses to earlier fetches are ignored
    /// from now on.
    ///
    /// `last_epoch` is the epoch of the log's last record.
    pub fn next_fetch(
        &mut self,
        log_start_offset: Offset,
        last_epoch: Option<LeaderEpoch>,
    ) -> Option<(FetchId, FetchPosition)> {
        let id = FetchId(self.next_fetch_id);
        let (fetch_offset, counted, high_watermark) = (self.log_end_offset, self.counted(), self.high_watermark);
        let Role::Follower(follower) = &mut self.role else { return None };

        let position = FetchPosition {
            leader_epoch: follower.epoch(),
            fetch_offset,
            last_fetched_epoch: last_epoch.unwrap_or(LeaderEpoch::NONE),
            counted,
            log_start_offset,
            high_watermark,
        };

        follower.ask(id, position);
        self.next_fetch_id += 1;
        Some((id, position))
    }

    /// Handles the leader's response. The driver carries out the action before any other change to the log.
    pub fn fetch_answered(
        &mut self,
        id: FetchId,
        answer: FetchAnswer,
        log_start_offset: Offset,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> FollowerAction {
        let (log, high_watermark) = (self.ends(log_start_offset), self.high_watermark);
        match &mut self.role {
            Role::Follower(follower) => follower.answered(id, answer, log, high_watermark, end_of_epoch),
            Role::Idle | Role::Leader(_) | Role::Offline => FollowerAction::Ignore,
        }
    }

    /// A follower's log holds the leader's records up to `log_end_offset` now (F3). Returns the watermark if it moved.
    pub fn copied(&mut self, log_end_offset: Offset, leader_high_watermark: Offset) -> Option<Offset> {
        check!(InvariantId::Log2, log_end_offset >= self.log_end_offset);
        self.log_end_offset = log_end_offset;
        // A new leader's high watermark may be lower than this one's, but committed records stay committed.
        let high_watermark = leader_high_watermark.min(log_end_offset).max(self.high_watermark);
        let moved = self.raise_high_watermark(high_watermark);
        self.report();
        moved
    }

    /// Notes that the log was truncated, or emptied and restarted at another offset.
    pub fn truncated(&mut self, log: LogEnds) {
        self.log_end_offset = log.log_end_offset;
        self.flushed_offset = log.flushed_offset;
        // Records that replace the truncated ones count only after they are synced.
        self.counted_unsynced = self.counted_unsynced.min(log.log_end_offset);
        self.high_watermark = self.high_watermark.min(log.log_end_offset).max(log.log_start_offset);
        if let Role::Follower(follower) = &mut self.role {
            follower.abandon();
        }
    }

    /// Tells a leader how far the bucket's records go (REPLICATION S6). To be repeated in each leader epoch.
    pub fn set_uploaded_end(&mut self, uploaded_end: Option<Offset>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_uploaded_end(uploaded_end);
        }
    }

    /// Tells a leader of the last unclean election, if replicas may have evicted records before it (REPLICATION S5). To be repeated in
    /// each leader epoch.
    pub fn set_loss_epoch(&mut self, loss_epoch: Option<LeaderEpoch>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_loss_epoch(loss_epoch);
        }
    }

    /// Tells a leader which followers have stopped sending fetches (REPLICATION L5). Comes before [`Replica::proposal`].
    pub fn set_silent(&mut self, is_silent: impl Fn(NodeId) -> bool) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_silent(is_silent);
        }
    }

    /// Comes before [`Replica::proposal`] (REPLICATION D5).
    pub fn set_slow_brokers(&mut self, now: MonoTime, slow: impl Iterator<Item = SlowBroker>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_slow_brokers(now, slow);
        }
    }

    /// Whether the high watermark waits for a follower outside the ISR (REPLICATION D6). [`Replica::proposal`] may end a wait, so the
    /// driver advances it after that call.
    pub fn awaits_rejoin(&self) -> bool {
        self.leader().is_some_and(|leader| leader.awaited_followers().next().is_some())
    }

    /// A leader that waited for the bucket serves from now on (REPLICATION S7). If its log was replaced meanwhile,
    /// [`Replica::truncated`] has reported that, and the driver begins the epoch in the log again.
    pub fn resumed(&mut self, now: MonoTime) {
        if let Role::Leader(leader) = &mut self.role {
            leader.resumed(now, self.log_end_offset);
        }
    }

    /// Every change of the high watermark except [`Replica::truncated`]. Returns the new value if it moved.
    fn raise_high_watermark(&mut self, to: Offset) -> Option<Offset> {
        let from = self.high_watermark;
        check!(InvariantId::Hw1, to >= from, "from {from} to {to}");
        self.high_watermark = to;
        (to > from).then_some(to)
    }

    /// Updates the outstanding fetch with the current counted offset and high watermark.
    fn report(&mut self) {
        let (counted, high_watermark) = (self.counted(), self.high_watermark);
        if let Role::Follower(follower) = &mut self.role {
            follower.report(counted, high_watermark);
        }
    }

    fn ends(&self, log_start_offset: Offset) -> LogEnds {
        let (log_end_offset, flushed_offset) = (self.log_end_offset, self.flushed_offset);
        LogEnds { log_start_offset, log_end_offset, flushed_offset }
    }
}

#[cfg(test)]
mod tests;
