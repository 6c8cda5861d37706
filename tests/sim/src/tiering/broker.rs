//! One replica: drives [`Replica`] and [`TierView`] in the order of the partition's writer.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use thalweg_broker::machine::replication::follower::{FetchAnswer, FollowerAction};
use thalweg_broker::machine::replication::leader::{FetchVerdict, FollowerId};
use thalweg_broker::machine::replication::loss_guard::first_committed_lost;
use thalweg_broker::machine::replication::replica::{Replica, ReplicaSettings};
use thalweg_broker::machine::tier::replica::{FollowerRestart, Leading, LogFacts, Opening, TierView};
use thalweg_model::clock::TimeBounds;
use thalweg_model::{BrokerEpoch, Durability, LeaderEpoch, MinIsr, MonoTime, Offset, Timestamp, TopicConfig};
use thalweg_proto::v1::BucketHead;

use super::cluster::{Image, node};
use super::leader::Leadership;
use super::log::{Log, Record};
use super::losses::Evidence;

pub(super) struct Broker {
    pub log: Log,
    pub replica: Replica,
    pub image: Rc<Image>,
    /// The epoch in which it serves as the leader.
    pub serving: Option<LeaderEpoch>,
    pub hold: Option<Hold>,
    pub leadership: Option<Leadership>,
    /// Owns the jobs of this process.
    pub process: Rc<()>,
    /// Owns the job that deletes a moved log.
    pub retirement: Option<Rc<()>>,
    /// A follower waits to drop its records below this offset.
    pub wanted_clearance: Option<Offset>,
    pub clearance: Option<Clearance>,
    /// The leader's start, below which a follower has kept its records.
    pub kept_below: Offset,
    /// When it next asks the bucket about them.
    pub check_ms: u64,
    /// An object may be missing.
    pub is_suspect: bool,
    /// When the last confirmation of the owner began, if it has succeeded.
    pub confirmed_ms: Option<u64>,
    pub is_restarting: bool,
    pub is_evicting: bool,
    /// A follower's request for a footer has failed, and it copies the leader's disk until then.
    pub footer_retry_ms: u64,
    /// It gets no images until then.
    pub stale_until_ms: u64,
    /// It does not fetch until then.
    pub away_until_ms: u64,
    pub clock_error_ms: i64,
}

/// Why a leader serves nothing.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Hold {
    epoch: LeaderEpoch,
    pub head: BucketHead,
    pub opening: Opening,
}

/// What the bucket has shown of the records that a follower is about to drop.
pub(super) struct Clearance {
    pub offsets: Range<Offset>,
    pub until_ms: u64,
    pub evidence: Evidence,
}

impl Broker {
    pub(super) fn new(id: usize, image: &Rc<Image>) -> Broker {
        Broker::open(id, image, Log::default(), Offset::ZERO)
    }

    /// Starts a process on `log`.
    pub(super) fn open(id: usize, image: &Rc<Image>, log: Log, high_watermark: Offset) -> Broker {
        let mut broker = Broker {
            replica: Replica::new(node(id), SETTINGS, log.ends(), high_watermark),
            log,
            image: Rc::clone(image),
            serving: None,
            hold: None,
            leadership: None,
            process: Rc::default(),
            retirement: None,
            wanted_clearance: None,
            clearance: None,
            kept_below: Offset::ZERO,
            check_ms: 0,
            is_suspect: false,
            confirmed_ms: None,
            is_restarting: false,
            is_evicting: false,
            footer_retry_ms: 0,
            stale_until_ms: 0,
            away_until_ms: 0,
            clock_error_ms: 0,
        };
        broker.learn(image);
        broker
    }

    pub(super) fn learn(&mut self, image: &Rc<Image>) {
        let term = |image: &Image| (image.partition.leader_epoch, image.owner);
        if term(image) != term(&self.image) {
            self.leadership = None;
        }
        self.image = Rc::clone(image);
        self.trim_to_head(false);
        if self.is_replica() {
            self.retirement = None;
            self.replica.registered(NOW, &image.partition);
        } else {
            self.clearance = None;
            self.replica = Replica::new(self.replica.node(), SETTINGS, self.log.ends(), self.replica.high_watermark());
        }
        self.check_opening();
    }

    pub(super) fn is_replica(&self) -> bool {
        self.image.partition.replicas.contains(&self.replica.node())
    }

    pub(super) fn delete_log(&mut self) {
        self.log = Log::default();
        self.replica = Replica::new(self.replica.node(), SETTINGS, self.log.ends(), Offset::ZERO);
    }

    pub(super) fn entrusted(&self, end: Offset) -> Option<(BucketHead, Range<Offset>)> {
        let offsets = self.view().entrusted(self.facts(), end)?;
        Some((self.image.head.clone()?, offsets))
    }

    pub(super) fn view(&self) -> TierView<'_> {
        TierView { config: self.image.tier, head: self.image.head.as_ref(), is_read_only: false }
    }

    pub(super) fn facts(&self) -> LogFacts {
        LogFacts {
            log_start_offset: self.log.start,
            log_end_offset: self.log.end(),
            high_watermark: self.replica.high_watermark(),
            epoch_at_head: self.image.head.as_ref().and_then(|head| self.log.epoch_for(Offset(head.end_offset - 1))),
            has_producer_state: !self.log.lacks_producer_state,
        }
    }

    /// The head, if clients read the records below the local start from its objects.
    pub(super) fn history(&self) -> Option<&BucketHead> {
        self.image.head.as_ref().filter(|head| self.image.tier.is_enabled || head.log_start_offset < head.end_offset)
    }

    /// The first offset that clients may read.
    pub(super) fn log_start_offset(&self) -> Offset {
        self.history().map_or(self.log.start, |head| Offset(head.log_start_offset))
    }

    /// The true time lies between the bounds, as the scenario `clocks` establishes.
    pub(super) fn time_bounds(&self, now: Timestamp) -> TimeBounds {
        let wall = Timestamp(now.0 + self.clock_error_ms);
        let mut bounds = TimeBounds::exact(now);
        (bounds.earliest, bounds.latest) = (wall.min(now), wall.max(now));
        bounds
    }

    pub(super) fn append(&mut self, record: Record) {
        self.log.records.push(record);
        self.replica.appended(NOW, self.log.end());
    }

    pub(super) fn apply_retention(&mut self, topic: &TopicConfig, now: Timestamp) {
        self.trim_to_head(self.serving.is_some());
        if self.serving.is_some() && self.view().has_plain_retention(false) {
            let (end, now) = (self.replica.high_watermark(), self.time_bounds(now).earliest);
            self.raise_start(self.log.expired_end(end, topic.retention_ms, topic.retention_bytes, now));
        }
    }

    /// The segments below `end` that have passed the local retention.
    pub(super) fn evictable(
        &self,
        end: Offset,
        topic: &TopicConfig,
        is_disk_nearly_full: bool,
        now: Timestamp,
    ) -> Option<Range<Offset>> {
        let (end, now) = (self.view().evictable_end(self.facts())?.min(end), self.time_bounds(now).earliest);
        let limits = self.view().local_retention(topic, is_disk_nearly_full);
        let end = self.log.expired_end(end, limits.retention_ms, limits.retention_bytes, now);
        (end > self.log.start).then_some(self.log.start..end)
    }

    pub(super) fn raise_start(&mut self, start: Offset) {
        self.log.raise_start(start);
        self.replica.log_started(self.log.start);
    }

    pub(super) fn restart_log(&mut self, start: Offset, has_footer: bool) {
        self.log = Log { start, records: Vec::new(), lacks_producer_state: !has_footer && start > Offset::ZERO };
        self.replica.truncated(self.log.ends());
    }

    /// Lets a leader serve.
    pub(super) fn release(&mut self) {
        if self.hold.take().is_some() {
            self.replica.resumed(NOW);
        }
        self.serving = self.replica.leader().map(|leader| leader.epoch());
    }

    pub(super) fn follower_restart(&self) -> FollowerRestart {
        self.replica.follower().map_or(FollowerRestart::No, |_| self.view().follower_restart(self.facts()))
    }

    /// One fetch and its response. Returns whether the leader may add this follower to the ISR, and the clearance that it used.
    pub(super) fn fetch(&mut self, leader: &mut Broker, count_max: usize) -> (bool, Option<Evidence>) {
        let Some((id, position)) = self.replica.next_fetch(self.log.start, self.log.last_epoch()) else {
            return (false, None);
        };
        let sender = FollowerId { id: self.replica.node(), broker_epoch: BrokerEpoch(0) };
        let log_start_offset = leader.log.start;
        let end_of_epoch = |epoch| leader.log.end_of_epoch(epoch);
        let verdict = leader.replica.follower_fetched(NOW, sender, &position, log_start_offset, end_of_epoch);
        leader.replica.advance_high_watermark();
        let high_watermark = leader.replica.high_watermark();
        let answer = match verdict {
            Ok(FetchVerdict::Accepted) => FetchAnswer::Records { high_watermark, log_start_offset },
            Ok(FetchVerdict::Diverging(end)) => FetchAnswer::Diverging { end, log_start_offset },
            Err(error) => FetchAnswer::Error { error, log_start_offset },
        };
        let action = self.replica.fetch_answered(id, answer, self.log.start, |epoch| self.log.end_of_epoch(epoch));
        let cleared = if self.refuses(action, log_start_offset) { None } else { self.guard_last_copy(action) };
        match action {
            _ if cleared.is_none() => {}
            _ if cleared == Some(Some(Evidence::Stray)) => {
                self.clearance = None;
                self.restart_log(
                    if let FollowerAction::StartAt(start) = action { start } else { log_start_offset },
                    false,
                );
            }
            FollowerAction::Append { .. } => {
                if log_start_offset == self.log.end() {
                    self.adopt_start(log_start_offset);
                }
                let missing = &leader.log.records[(self.log.end().0 - log_start_offset.0) as usize..];
                self.log.records.extend(missing.iter().take(count_max));
                self.replica.copied(self.log.end(), high_watermark);
                self.adopt_start(log_start_offset);
            }
            FollowerAction::TruncateTo(end) => {
                self.log.truncate(end);
                self.replica.truncated(self.log.ends());
            }
            FollowerAction::StartAt(start) if self.view().keeps_place(self.facts(), start) => {}
            FollowerAction::StartAt(start) => self.restart_log(start, false),
            FollowerAction::Ignore | FollowerAction::Wait(_) => {}
        }
        let epoch_start = leader.replica.leader().map_or(Offset::ZERO, |leader| leader.epoch_start_offset());
        (
            verdict == Ok(FetchVerdict::Accepted) && position.fetch_offset >= high_watermark.max(epoch_start),
            cleared.flatten(),
        )
    }

    /// `None`: the follower waits. `Some(None)`: the action needs no clearance.
    fn guard_last_copy(&mut self, action: FollowerAction) -> Option<Option<Evidence>> {
        let (view, facts) = (self.view(), self.facts());
        let (end, may_stray) = match action {
            FollowerAction::StartAt(_) => (Offset::MAX, true),
            FollowerAction::Append { log_start_offset, .. } if !view.keeps_below(facts, log_start_offset) => {
                (log_start_offset, !view.is_counted_on(facts))
            }
            _ => return Some(None),
        };
        if view.awaits_verification() && end > self.log.start {
            return None;
        }
        let Some(offsets) = view.entrusted(facts, end) else { return Some(None) };
        let applies = |known: &&Clearance| known.offsets.start <= offsets.start && offsets.end <= known.offsets.end;
        let Some(Clearance { evidence, .. }) = self.clearance.as_ref().filter(applies) else {
            self.wanted_clearance = Some(end);
            return None;
        };
        (may_stray || *evidence != Evidence::Stray).then_some(Some(*evidence))
    }

    /// F7.
    fn refuses(&self, action: FollowerAction, leader_start: Offset) -> bool {
        let is_loss_accepted = self.log.last_epoch() < Some(self.image.loss_epoch)
            && !self.image.partition.isr.contains(&self.replica.node());
        first_committed_lost(action, self.log.start.max(leader_start), self.replica.high_watermark()).is_some()
            && !is_loss_accepted
            && self.view().is_counted_on(self.facts())
    }

    fn adopt_start(&mut self, leader_start: Offset) {
        if self.view().keeps_below(self.facts(), leader_start) {
            self.kept_below = leader_start;
        } else {
            self.raise_start(leader_start.min(self.replica.high_watermark()));
        }
    }

    fn trim_to_head(&mut self, is_leader: bool) {
        if let Some(start) = self.view().trim_offset(self.facts(), is_leader) {
            self.raise_start(start);
        }
    }

    fn check_opening(&mut self) {
        let (Some(leader), Some(head)) = (self.replica.leader(), self.image.head.clone()) else {
            return self.release();
        };
        let epoch = leader.epoch();
        if self.hold.as_ref().is_some_and(|hold| hold.epoch == epoch && hold.head == head) {
            return;
        }
        let leading = Leading {
            has_served: self.serving == Some(epoch),
            is_recovering: self.image.partition.recovering,
            is_salvaged: false,
        };
        let opening = self.view().opening(self.facts(), leading);
        self.replica.set_uploaded_end(self.view().uploaded_end());
        self.replica.set_loss_epoch(self.view().may_have_evicted().then_some(self.image.loss_epoch));
        match opening {
            Opening::Serve => {
                self.trim_to_head(true);
                self.release();
            }
            Opening::DropUploaded => self.raise_start(Offset(head.end_offset)),
            _ => (self.hold, self.serving) = (Some(Hold { epoch, head, opening }), None),
        }
    }
}

/// The scenario changes the ISR itself, so the replica machines need no time.
const NOW: MonoTime = MonoTime::ZERO;
const SETTINGS: ReplicaSettings =
    ReplicaSettings { durability: Durability::Replicated, min_insync_replicas: MinIsr::Set(1), lag_max: Duration::MAX };
