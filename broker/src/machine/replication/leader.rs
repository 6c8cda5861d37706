//! A partition's leader within one leader epoch (REPLICATION 3.5).
//!
//! The coordinator may elect any member of the ISR or the ELR, so each must hold every committed record. The leader
//! ensures that in two places: [`Leader::committed`] waits for all members, and `may_join` admits only a follower that
//! already has those records.
//!
//! A replica's *counted* offset is the end of the records that count towards a commit: those that it has synced for a
//! `flushed` topic, and those that it has written for a `replicated` one.

mod handing_over;
mod slow_follower;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::{BrokerEpoch, ErrorCode, LeaderEpoch, MinIsr, MonoTime, NodeId, Offset, mutant};

pub(crate) use self::handing_over::OwnOffsets;
use self::slow_follower::Exclusion;
pub use self::slow_follower::SlowBroker;
use super::follower::{EpochEnd, FetchPosition};
use super::handover::{Cause, Handover};
use super::isr::{Isr, IsrMember, IsrProposal, ProposalAnswer};
use super::rejoin::Rejoin;
use super::replica::LogEnds;
use crate::machine::image::{BrokerImage, PartitionImage};

/// A leader's view of its replicas, their progress and the ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    node: NodeId,
    epoch: LeaderEpoch,
    /// Log end offset when the epoch was taken (LESO).
    epoch_start_offset: Offset,
    replicas: Vec<NodeId>,
    /// The replicas that a move adds, and those that it removes.
    adding: Vec<NodeId>,
    removing: Vec<NodeId>,
    /// See [`PartitionImage::factor`].
    factor: usize,
    isr: Isr,
    /// See [`PartitionImage::elr`].
    elr: Vec<NodeId>,
    /// Invariant: of replicas only, never the leader itself.
    followers: BTreeMap<NodeId, Progress>,
    /// As configured; see [`Leader::min_isr`].
    min_insync_replicas: MinIsr,
    recovering: bool,
    /// An empty follower may begin anywhere up to here (REPLICATION S6).
    uploaded_end: Option<Offset>,
    /// The epoch of the last unclean election, if replicas may have evicted records before it.
    loss_epoch: Option<LeaderEpoch>,
    /// Followers that must empty their logs, and have not done so yet.
    recopying: BTreeSet<NodeId>,
    handover: Handover,
    /// The broker stops, and no replica can take over. A batch that it stored now might never be answered or copied.
    is_closed: bool,
    /// An ISR member is stopping, and fewer than min ISR replicas will remain. Batches that were stored now would fail
    /// after the append, and producers would repeat them.
    is_losing_min_isr: bool,
    /// Invariant: followers only, and none that a move adds.
    slow: Vec<SlowBroker>,
    exclusion: Option<Exclusion>,
    /// Of the followers that have fetched from outside the ISR, with the broker epoch in which they did.
    rejoins: BTreeMap<NodeId, (BrokerEpoch, Rejoin)>,
}

/// A follower's progress in this epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    /// `None` until it has fetched in this epoch.
    fetched: Option<Fetched>,
    /// When the follower was last known to be caught up. Only fetches and appends set it, so it can be old on an idle
    /// partition, and `lags` first checks whether the follower has the whole log.
    caught_up_at: MonoTime,
    /// An earlier log end offset of the leader, and its time. A follower that reaches the offset was caught up as of
    /// that time. Under steady writes a healthy follower may never reach the current end, so the mark keeps it in the
    /// ISR.
    mark: (Offset, MonoTime),
}

/// A follower's last accepted fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fetched {
    counted: Offset,
    log_start_offset: Offset,
    log_end_offset: Offset,
    broker_epoch: BrokerEpoch,
    /// Whether its broker has stopped sending fetches since this one.
    is_silent: bool,
}

/// The leader's verdict on a follower's position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchVerdict {
    /// The follower's log is a prefix of the leader's. It gets the records from its position on, and the high watermark.
    Accepted,
    /// The follower has records that the leader lacks. It gets only this epoch end.
    Diverging(EpochEnd),
}

/// The broker that sent a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerId {
    pub id: NodeId,
    /// The broker epoch in the fetch.
    pub broker_epoch: BrokerEpoch,
}

/// The inputs of a decision about the ISR.
#[derive(Clone, Copy, Debug)]
pub struct Judgement<'a> {
    pub now: MonoTime,
    /// A member that has not been caught up for longer than this leaves the ISR (`replica.lag.time.max.ms`).
    pub lag_max: Duration,
    pub brokers: &'a BTreeMap<NodeId, BrokerImage>,
    /// This broker's current epoch, which proposals carry.
    pub broker_epoch: BrokerEpoch,
}

impl Leader {
    /// Begins the epoch without any knowledge of the followers' progress (L1).
    pub fn new(
        node: NodeId,
        registration: &PartitionImage,
        log_end_offset: Offset,
        min_insync_replicas: MinIsr,
        now: MonoTime,
    ) -> Leader {
        let mut leader = Leader {
            node,
            epoch: registration.leader_epoch,
            epoch_start_offset: log_end_offset,
            replicas: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            factor: 1,
            isr: Isr::new(registration.isr.iter().copied(), registration.partition_epoch),
            elr: Vec::new(),
            followers: BTreeMap::new(),
            min_insync_replicas,
            recovering: registration.recovering,
            uploaded_end: None,
            loss_epoch: None,
            recopying: BTreeSet::new(),
            handover: Handover::Idle,
            is_closed: false,
            is_losing_min_isr: false,
            slow: Vec::new(),
            exclusion: None,
            rejoins: BTreeMap::new(),
        };
        leader.set_replicas(registration, &[], log_end_offset, now);
        leader
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn epoch_start_offset(&self) -> Offset {
        self.epoch_start_offset
    }

    pub fn isr(&self) -> &Isr {
        &self.isr
    }

    pub fn set_min_insync_replicas(&mut self, min_isr: MinIsr) {
        self.min_insync_replicas = min_isr;
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.recovering
    }

    pub(super) fn set_uploaded_end(&mut self, uploaded_end: Option<Offset>) {
        self.uploaded_end = uploaded_end;
    }

    pub(super) fn set_loss_epoch(&mut self, loss_epoch: Option<LeaderEpoch>) {
        self.loss_epoch = loss_epoch;
    }

    pub(super) fn set_silent(&mut self, is_silent: impl Fn(NodeId) -> bool) {
        for (id, progress) in &mut self.followers {
            if let Some(fetched) = &mut progress.fetched {
                fetched.is_silent = is_silent(*id) && !mutant!("fresh-evidence");
            }
        }
    }

    /// Restarts the epoch at `log_end_offset`. The followers' progress is discarded, and each gets the full lag time to
    /// fetch.
    pub(super) fn resumed(&mut self, now: MonoTime, log_end_offset: Offset) {
        self.epoch_start_offset = log_end_offset;
        let fresh = Progress { fetched: None, caught_up_at: now, mark: (log_end_offset, now) };
        self.followers.values_mut().for_each(|progress| *progress = fresh);
    }

    /// `min.insync.replicas` for the replication factor, as on the coordinator. Moves do not raise the factor.
    pub fn min_isr(&self) -> usize {
        self.min_insync_replicas.of(self.factor)
    }

    /// Whether the ISR is large enough to accept acks=all (L2).
    pub fn has_min_isr(&self) -> bool {
        self.isr.agreed().len() >= self.min_isr()
    }

    /// Whether every replica is in the ISR and no proposal is open. A fetch then cannot cause a change of the ISR.
    pub fn is_complete(&self) -> bool {
        self.isr.is_settled() && self.isr.agreed().len() == self.replicas.len() && !self.recovering
    }

    /// Applies a registration of the same leader epoch.
    pub fn registered(&mut self, registration: &PartitionImage, log_end_offset: Offset, now: MonoTime) {
        let before: Vec<NodeId> = self.isr.agreed().iter().copied().collect();
        if !self.isr.registered(registration.isr.iter().copied(), registration.partition_epoch) {
            return;
        }
        self.handover.partition_epoch_changed();
        self.recovering = registration.recovering;
        self.set_replicas(registration, &before, log_end_offset, now);
    }

    /// Checks a follower's fetch (L3). Only an accepted fetch counts as progress.
    ///
    /// `end_of_epoch` returns the largest epoch of this log that is not above its argument, and its exclusive end.
    ///
    /// # Errors
    /// The follower is wrong, or has other metadata: its leader epoch is older (74) or newer (75), it is not a replica
    /// (6), its broker epoch is stale (77), or its position is below the log start offset (1).
    pub fn follower_fetched(
        &mut self,
        now: MonoTime,
        follower: FollowerId,
        fetch: &FetchPosition,
        log: LogEnds,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<FetchVerdict, ErrorCode> {
        if fetch.leader_epoch != self.epoch && !mutant!("leader-epoch-on-fetch") {
            let is_old = fetch.leader_epoch < self.epoch;
            return Err(if is_old { ErrorCode::FencedLeaderEpoch } else { ErrorCode::UnknownLeaderEpoch });
        }
        if follower.id == self.node || !self.replicas.contains(&follower.id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        // A delayed fetch from before the follower's restart reports records that the restart may have lost.
        let known = self.followers.get(&follower.id).copied();
        let last_epoch = known.and_then(|progress| progress.fetched).map(|fetched| fetched.broker_epoch);
        if last_epoch.is_some_and(|last| follower.broker_epoch < last) && !mutant!("stale-broker-epoch-fetch") {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        if fetch.fetch_offset < log.log_start_offset {
            return Err(ErrorCode::OffsetOutOfRange);
        }

        let is_uploaded = self.uploaded_end.is_some_and(|end| fetch.fetch_offset <= end);
        if let Some(diverging) = diverging(fetch, log, self.may_be_elected(follower.id) || is_uploaded, end_of_epoch) {
            return Ok(FetchVerdict::Diverging(diverging));
        }
        if self.must_recopy(follower.id, fetch, log.log_start_offset) {
            self.followers.remove(&follower.id);
            self.recopying.insert(follower.id);
            let end = EpochEnd { epoch: fetch.last_fetched_epoch, end_offset: log.log_start_offset };
            return Ok(FetchVerdict::Diverging(end));
        }

        self.recopying.remove(&follower.id);
        let unknown = Progress { fetched: None, caught_up_at: MonoTime::ZERO, mark: (log.log_end_offset, now) };
        let mut progress = known.unwrap_or(unknown);
        progress.fetched(now, follower.broker_epoch, fetch, log.log_end_offset);
        self.followers.insert(follower.id, progress);
        Ok(FetchVerdict::Accepted)
    }

    /// Whether the follower has deleted records that only this leader's disk holds (S5). An unclean election can bring such records
    /// back, and electing this follower would drop them again.
    ///
    /// The verdict stands until the follower's log is empty. Otherwise a repeated fetch could admit it just before it obeys.
    fn must_recopy(&self, id: NodeId, fetch: &FetchPosition, log_start_offset: Offset) -> bool {
        let is_older = self.loss_epoch.is_some_and(|epoch| fetch.last_fetched_epoch < epoch);
        let lacks_records = fetch.log_start_offset > log_start_offset.max(self.uploaded_end.unwrap_or_default());
        let may_be_emptied = fetch.last_fetched_epoch != LeaderEpoch::NONE && !self.may_be_elected(id);
        may_be_emptied && ((is_older && lacks_records) || self.recopying.contains(&id))
    }

    /// Whether the coordinator may elect this replica, as far as the leader knows. Such a replica has all committed
    /// records that are not deleted.
    fn may_be_elected(&self, id: NodeId) -> bool {
        self.isr.maximal().any(|member| member == id) || self.elr.contains(&id)
    }

    /// Notes that the leader's log has grown. Followers that had reached `before` were caught up until `now`.
    pub fn appended(&mut self, now: MonoTime, before: Offset, after: Offset) {
        for progress in self.followers.values_mut() {
            if progress.has_everything(before) {
                progress.caught_up_at = now;
                progress.mark = (after, now);
            }
        }
    }

    /// The offset up to which records are committed: the lowest counted offset in the maximal ISR, where `own` is the
    /// leader's. `None` while the high watermark must not move (L4).
    ///
    /// The high watermark must not advance while the ISR has fewer than min ISR members, because the ELR relies on
    /// that. Otherwise: 1. broker 2 leaves the ISR and enters the ELR; 2. the leader alone commits a record; 3. the
    /// leader fails; 4. broker 2 is elected without the record.
    pub fn committed(&self, own: Offset) -> Option<Offset> {
        if !self.has_min_isr() && !mutant!("strict-min-isr") {
            return None;
        }
        // A member that has not fetched in this epoch stops the high watermark: `None` orders below every offset.
        self.isr.maximal().chain(self.awaited_followers()).map(|id| self.counted_by(id, own)).min()?
    }

    /// A replica's counted offset, where `own` is the leader's; `None` if it has not fetched in this epoch.
    pub(crate) fn counted_by(&self, id: NodeId, own: Offset) -> Option<Offset> {
        if id == self.node { Some(own) } else { self.followers.get(&id)?.fetched.map(|fetched| fetched.counted) }
    }

    /// A follower's log end offset; `None` if it has not fetched in this epoch.
    pub(crate) fn log_end_of(&self, id: NodeId) -> Option<Offset> {
        Some(self.followers.get(&id)?.fetched?.log_end_offset)
    }

    /// Whether every follower in the maximal ISR has reported a log start of at least `offset`.
    pub(crate) fn followers_start_at(&self, offset: Offset) -> bool {
        let start_of = |id: NodeId| Some(self.followers.get(&id)?.fetched?.log_start_offset);
        self.isr.maximal().filter(|id| *id != self.node).all(|id| start_of(id) >= Some(offset))
    }

    /// The largest lag of a follower, in records. A follower that has not fetched yet lacks the whole log.
    pub fn replica_lag(&self, log: LogEnds) -> i64 {
        let others = self.replicas.iter().filter(|id| **id != self.node);
        let lag = others.map(|id| log.log_end_offset.since(self.log_end_of(*id).unwrap_or(log.log_start_offset)));
        lag.max().unwrap_or(0).max(0)
    }

    /// Opens a proposal if the ISR should change and none is open. Returns the proposal that is due to be sent (L5-L7).
    pub fn proposal(
        &mut self,
        log_end_offset: Offset,
        high_watermark: Offset,
        by: Judgement<'_>,
    ) -> Option<IsrProposal> {
        self.check_exclusion(log_end_offset, by);
        if self.isr.is_settled()
            && let Some(isr) = self.wanted_isr(log_end_offset, high_watermark, by)
        {
            let proposal = IsrProposal {
                broker_epoch: by.broker_epoch,
                leader_epoch: self.epoch,
                partition_epoch: self.isr.partition_epoch(),
                isr,
                recovered: self.recovering,
            };
            self.isr.propose(proposal);
        }
        self.update_rejoins(log_end_offset, by);

        let mut due = self.isr.take_due();
        if mutant!("identical-retry") {
            let epoch_of = |id: &NodeId| by.brokers.get(id).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
            due.iter_mut().flat_map(|due| &mut due.isr).for_each(|member| member.broker_epoch = epoch_of(&member.id));
        }
        due
    }

    /// See [`Isr::answered`].
    pub fn proposal_answered(&mut self, asked: &IsrProposal, answer: ProposalAnswer) {
        self.isr.answered(asked, answer);
    }

    /// The ISR to propose; `None` if the agreed one needs no change.
    fn wanted_isr(&self, log_end_offset: Offset, high_watermark: Offset, by: Judgement<'_>) -> Option<Vec<IsrMember>> {
        let epoch_of = |id: NodeId| by.brokers.get(&id).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        let leader = IsrMember { id: self.node, broker_epoch: by.broker_epoch };
        if self.recovering {
            // The leader first proposes only itself, and the ISR grows from its log (REPLICATION 3.4, RECOVERING).
            return Some(vec![leader]);
        }
        if !self.replicas.contains(&self.node) {
            return None;
        }

        let stays =
            |id: NodeId| by.brokers.get(&id).is_some_and(|broker| !broker.fenced) && !self.lags(id, log_end_offset, by);
        let spared = self.spared_follower(log_end_offset, by);
        let mut isr: Vec<IsrMember> = Vec::new();
        for id in self.replicas.iter().copied().filter(|id| Some(*id) != spared) {
            if id == self.node {
                isr.push(leader);
            } else if self.isr.agreed().contains(&id) {
                if stays(id) {
                    isr.push(IsrMember { id, broker_epoch: epoch_of(id) });
                }
            } else if let Some(broker_epoch) = self.may_join(id, high_watermark, by)
                // Below min ISR the high watermark stands still, so the last fetch of a follower that has since stopped
                // still reaches it. Such a follower must not join.
                && (stays(id) || mutant!("fresh-evidence"))
            {
                isr.push(IsrMember { id, broker_epoch });
            }
        }

        isr.sort_by_key(|member| member.id);
        let changes = !isr.iter().map(|member| &member.id).eq(self.isr.agreed());
        changes.then_some(isr)
    }

    /// Whether the follower has been behind for longer than the lag time, or its broker has stopped fetching (L5).
    fn lags(&self, id: NodeId, log_end_offset: Offset, by: Judgement<'_>) -> bool {
        let Some(progress) = self.followers.get(&id) else { return true };
        let is_behind = !progress.has_everything(log_end_offset) && by.now.since(progress.caught_up_at) > by.lag_max;
        // A stop has its own bound, and needs its followers as successors (H5).
        let is_awaited = matches!(self.handover, Handover::Draining { cause: Cause::Stop, .. })
            && self.isr.agreed().contains(&id)
            && !mutant!("stop-keeps-isr");
        (is_behind && !is_awaited) || progress.fetched.is_some_and(|fetched| fetched.is_silent)
    }

    /// The broker epoch with which a follower may join the ISR, if it may (L6).
    ///
    /// Its last fetch in this leader epoch must have reached both the high watermark and the epoch start offset. The
    /// high watermark alone is not enough, because a new leader's can be outdated: 1. the old leader commits up to
    /// offset 10 and fails; 2. the new leader has those records, but knows a high watermark of 8; 3. a follower joins
    /// at 8; 4. it is elected without records 8 and 9.
    ///
    /// The follower's broker must not have registered again since that fetch, because a restart may have lost records.
    fn may_join(&self, id: NodeId, high_watermark: Offset, by: Judgement<'_>) -> Option<BrokerEpoch> {
        let fetched = self.followers.get(&id)?.fetched?;
        let broker = by.brokers.get(&id)?;
        let is_same_epoch = broker.epoch == fetched.broker_epoch || mutant!("broker-epoch-at-join");
        let is_eligible = broker.is_eligible() && is_same_epoch;
        let has_committed = fetched.counted >= high_watermark || mutant!("watermark-at-join");
        let has_all = has_committed && (fetched.counted >= self.epoch_start_offset || mutant!("epoch-start-at-join"));
        (is_eligible && has_all).then_some(fetched.broker_epoch)
    }

    /// Forgets the followers that are no longer replicas. Members that were not in the ISR `before` get the full lag time.
    fn set_replicas(
        &mut self,
        registration: &PartitionImage,
        before: &[NodeId],
        log_end_offset: Offset,
        now: MonoTime,
    ) {
        self.replicas.clone_from(&registration.replicas);
        self.adding.clone_from(&registration.adding);
        self.removing.clone_from(&registration.removing);
        self.factor = registration.factor();
        self.elr.clone_from(&registration.elr);

        self.followers.retain(|id, _| registration.replicas.contains(id));
        for id in registration.isr.iter().filter(|id| **id != self.node && !before.contains(id)) {
            let fresh = Progress { fetched: None, caught_up_at: now, mark: (log_end_offset, now) };
            self.followers.entry(*id).or_insert(fresh).caught_up_at = now;
        }
    }
}

impl Progress {
    fn has_everything(&self, log_end_offset: Offset) -> bool {
        self.fetched.is_some_and(|fetched| fetched.counted >= log_end_offset)
    }

    fn fetched(&mut self, now: MonoTime, broker_epoch: BrokerEpoch, fetch: &FetchPosition, log_end_offset: Offset) {
        // A follower cannot count records that it does not have, whatever it reports.
        let counted = fetch.counted.min(fetch.fetch_offset);
        let log_start_offset = fetch.log_start_offset;
        self.fetched = Some(Fetched {
            counted,
            log_start_offset,
            log_end_offset: fetch.fetch_offset,
            broker_epoch,
            is_silent: false,
        });

        if counted >= log_end_offset {
            self.caught_up_at = now;
        } else if counted >= self.mark.0 {
            self.caught_up_at = self.mark.1;
        } else {
            return;
        }
        self.mark = (log_end_offset, now);
    }
}

/// Where the follower's log diverges from the leader's; `None` if it is a prefix.
///
/// An empty log has no epoch to compare, only a position. It must normally begin at the leader's log start.
/// `is_place_proved` lets it keep a later position in two cases. Either the follower may be elected, so the records
/// below were committed and then deleted. Or the position is at or below the uploaded end, so the bucket has those
/// records.
///
/// Any other position may date from before an unclean election. If it were accepted: 1. the new leader reuses the
/// offsets below it for other records; 2. the follower copies only the later ones, and joins the ISR; 3. it is elected,
/// and the records below its position are gone.
fn diverging(
    fetch: &FetchPosition,
    log: LogEnds,
    is_place_proved: bool,
    end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
) -> Option<EpochEnd> {
    let asked = fetch.last_fetched_epoch;
    let is_beyond = fetch.fetch_offset > log.log_end_offset;
    if asked == LeaderEpoch::NONE {
        let keeps_place =
            is_place_proved || fetch.fetch_offset == log.log_start_offset || mutant!("place-of-candidates");
        // An empty log that begins beyond the leader's end must not skip the leader's records.
        return (is_beyond || !keeps_place).then_some(EpochEnd { epoch: asked, end_offset: log.log_start_offset });
    }

    if mutant!("truncation-by-epoch") {
        return is_beyond.then_some(EpochEnd { epoch: asked, end_offset: log.log_end_offset });
    }
    let (epoch, end) = end_of_epoch(asked).unwrap_or((asked, log.log_end_offset));
    let diverges = epoch < asked || end < fetch.fetch_offset || is_beyond;
    diverges.then_some(EpochEnd { epoch, end_offset: end.min(log.log_end_offset) })
}
