//! Decides what a leader changes in the bucket, and when (REPLICATION S1, S8, S10, S12).
//!
//! # Driving a leader
//!
//! An [`Uploader`] lasts for one leader epoch and owner number. The head, the epoch and the owner must come from one image.
//!
//! - **Steps**: call [`Uploader::observe`] regularly, and [`Uploader::next`] while no step runs. Carry out the [`Step`], and report it
//!   to [`Uploader::succeeded`] or [`Uploader::failed`]. A step that proposes a change ends only when the image shows the outcome.
//!   `thalweg_bucket::object::Attempt` builds the objects, and [`verification`] the verified head.
//! - **Sweeps** may overlap with steps: [`Uploader::next_sweep`] names a committed footer. Find that footer's garbage
//!   with `thalweg_bucket::sweep`, confirm the owner, delete, and call [`Uploader::swept`] or [`Uploader::sweep_failed`].
//! - **Retention** may overlap with both: while [`Uploader::may_expire`], run a [`retention::Expiry`] and propose its trim.
//! - **Repairs** may overlap with all: report each sign of a missing object to [`Uploader::suspect`]. After [`Uploader::next_repair`],
//!   take a `thalweg_bucket::survey`, upload copies of what it lacks, and call [`Uploader::repaired`] or [`Uploader::repair_failed`].

mod purges;
pub mod repairs;
pub mod retention;
mod sweeps;
#[cfg(test)]
mod tests;
pub mod verification;

use std::time::Duration;

use thalweg_bucket::garbage::Standing;
use thalweg_bucket::object::holds_records;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{Backoff, MonoTime, Offset, Timestamp, TopicConfig, mutant};
use thalweg_proto::v1::{BucketHead, ObjectEntry};
use thalweg_wire::batch::BATCH_HEADER_BYTES;

use self::purges::Purges;
use self::repairs::RepairSchedule;
pub use self::repairs::Repaired;
use self::retention::CopyLag;
use self::sweeps::SweepSchedule;
use crate::machine::partition::tombstones::RemovalMark;

/// What a leader knows of one partition at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    pub now: MonoTime,
    pub wall: Timestamp,
    pub head: Option<&'a BucketHead>,
    /// The cluster has claimed the bucket and is not read-only.
    pub may_write: bool,
    /// The number of the cluster's owner object.
    pub owner: u64,
    /// The leader has its lease and is not held (L10, S7, S10).
    pub is_serving: bool,
    /// A move is adding a replica.
    pub is_adding: bool,
    pub tier: &'a TierConfig,
    pub topic: &'a TopicConfig,
    pub log: LocalExtent,
    pub object_bytes: u64,
    pub delete_delay: Duration,
}

/// The leader's own log.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalExtent {
    pub start: Offset,
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
    pub removed_offset: Offset,
    /// Records may have been removed in favour of any below this offset.
    pub cleaned_offset: Offset,
    pub size_bytes: u64,
    /// From the uploaded end to the last stable offset; may be too low.
    pub stable_bytes: u64,
    /// The record at the uploaded end is of an earlier leader epoch.
    pub is_inherited: bool,
}

/// The next change of a partition's head or objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Propose a verified head in place of a missing or unverified one.
    Verify,
    /// List the objects above the head, and fail if the bucket is ahead.
    Check,
    /// The local log starts above the uploaded end. Unless the bucket is ahead, move that end towards this offset: by a trim if the
    /// head holds no records, by committing an attempt that [`verification::LeaderLog::may_take_over`] allows, or else by an object
    /// with one empty batch, so that the earlier records stay.
    Skip(Offset),
    /// Trim a backup to the start of its log.
    Trim(Offset),
    /// Upload from the uploaded end towards this offset. A backup must go on to the last stable offset, because compaction may have
    /// removed earlier records in favour of any below that.
    Append(Offset),
    /// Upload a new copy of a compacted log.
    Replace,
    /// Commit an object without records, so that the bucket has the present head.
    Footer,
    /// Commit an object without records whose manifest lists the objects that a survey finds.
    Mend,
    /// Commit a replacement without records at offset 0, because tiering was switched off.
    Erase,
}

/// Why a step failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepError {
    /// The bucket has commits that the head lacks.
    Ahead,
    /// The footer of the head's newest object is missing or corrupt.
    FooterLost,
    Other,
}

/// What a sweep has found.
#[derive(Clone, Copy, Debug)]
pub struct Swept {
    /// The commit number and the log start in the sweep's footer.
    pub footer: Option<(u64, Offset)>,
    /// Against the head of `commit`, which was read after the listing.
    pub standing: Standing,
    pub commit: u64,
}

/// One leader's state for one partition.
#[derive(Clone, Debug, Default)]
pub struct Uploader {
    is_checked: bool,
    is_ahead: bool,
    retry_at: MonoTime,
    failure_count: u32,
    jitter: f64,
    /// The records above the uploaded end had waited for that long at that time.
    waiting: Option<(MonoTime, Duration)>,
    /// When the running step began, and the offset that ends the wait if the step reaches it.
    began: (MonoTime, Offset),
    has_served_move: bool,
    /// Records below it have passed `remote.copy.lag.*`.
    lag_end: Offset,
    /// A replica needs the space of the records below it.
    wanted_end: Offset,
    /// The commit number and the log start in the newest footer, as far as they are known.
    footer: Option<(u64, Offset)>,
    /// The head of this commit number needs a new footer: uncommitted objects may outrank it, or its own is lost.
    outdated_at: Option<u64>,
    /// The manifest of this commit has lost a footer or an object.
    damaged_at: Option<u64>,
    /// The last commit whose manifest did not build on the one before.
    renewed_at: u64,
    footer_stale_since: Option<MonoTime>,
    /// Since when a backup has been larger than its log.
    larger_since: Option<MonoTime>,
    /// The next commit makes an object unnecessary.
    leaves_garbage: bool,
    /// The log start in the head that the running step was decided on. Its footer has a later one after a trim in between.
    decided_start: Offset,
    sweeps: SweepSchedule,
    repairs: RepairSchedule,
    purges: Purges,
}

impl Uploader {
    pub fn new(jitter: f64) -> Uploader {
        Uploader { jitter, ..Uploader::default() }
    }

    /// Starts and stops the timers.
    pub fn observe(&mut self, at: &Situation) {
        let end = at.head.map_or(at.log.start, |head| Offset(head.end_offset));
        let is_held_back = self.lag_end <= end && CopyLag::of(at.tier, at.topic).is_some();
        if at.log.high_watermark <= end || is_held_back || !at.tier.is_enabled {
            self.waiting = None;
        } else if self.waiting.is_none() {
            self.waiting = Some((at.now, if at.log.is_inherited { inherited_wait(at) } else { Duration::ZERO }));
        }
        let Some(head) = at.head.filter(|head| !head.is_unverified) else { return };
        let start = Offset(head.log_start_offset);
        let (_, footer_start) = *self
            .footer
            .insert(self.footer.filter(|(commit, _)| *commit >= head.commit).unwrap_or((head.commit, start)));
        let is_stale = (head.newest.is_some() && start > footer_start) || self.outdated_at == Some(head.commit);
        self.footer_stale_since = is_stale.then(|| self.footer_stale_since.unwrap_or(at.now));
        let is_larger = head.is_backup && stored_bytes(head) > at.log.size_bytes;
        self.larger_since = is_larger.then(|| self.larger_since.unwrap_or(at.now));
    }

    pub fn next(&mut self, at: &Situation) -> Option<Step> {
        if !at.may_write || at.now < self.retry_at {
            return None;
        }
        let Some(head) = at.head else {
            // The head precedes the first object, so every folder with objects is swept.
            return (at.tier.is_enabled && at.is_serving && at.log.high_watermark > Offset::ZERO)
                .then_some(Step::Verify);
        };
        if head.is_unverified {
            return Some(Step::Verify);
        }
        let step = at.is_serving.then(|| self.wanted(at, head)).flatten()?;
        if step.writes_objects() && !self.is_checked {
            return Some(Step::Check);
        }
        self.began = (at.now, if let Step::Append(until) = step { until } else { at.log.last_stable_offset });
        self.decided_start = Offset(head.log_start_offset);
        if step == Step::Replace {
            self.purges.replacement_began();
        }
        self.leaves_garbage = self.footer_stale_since.is_some()
            || head.newest.is_some_and(|newest| newest.data_bytes == 0 || newest.end_offset <= head.log_start_offset);
        Some(step)
    }

    /// Whether nothing is left to do, so that an earlier failure no longer matters.
    pub fn is_idle(&self, at: &Situation) -> bool {
        match at.head {
            Some(head) => !head.is_unverified && self.wanted(at, head).is_none(),
            None => !at.tier.is_enabled,
        }
    }

    /// `footer`: the head in the last object, for a step that committed objects.
    pub fn succeeded(&mut self, step: Step, footer: Option<&BucketHead>) {
        self.failure_count = 0;
        if step == Step::Check {
            (self.is_checked, self.is_ahead) = (true, false);
        }
        let Some(footer) = footer else { return };
        self.footer = Some((footer.commit, Offset(footer.log_start_offset)));
        (self.footer_stale_since, self.larger_since) = (None, self.larger_since.filter(|_| step != Step::Replace));
        let was_trimmed = Offset(footer.log_start_offset) > self.decided_start;
        let is_renewed = matches!(step, Step::Replace | Step::Erase | Step::Mend);
        if self.leaves_garbage || was_trimmed || is_renewed {
            self.sweeps.want();
        }
        if is_renewed {
            if self.is_damaged() {
                self.repairs.want_at_once();
            }
            self.renewed_at = footer.commit;
        }
        if step == Step::Replace {
            self.purges.replacement_committed(footer.commit);
        }
        let (began, goal) = self.began;
        if !matches!(step, Step::Footer | Step::Mend) && footer.end_offset >= goal.0 {
            (self.waiting, self.has_served_move) = (Some((began, Duration::ZERO)), true);
        }
    }

    /// `commit`: of the head that the step was decided on.
    pub fn failed(&mut self, step: Step, error: StepError, commit: u64, now: MonoTime) {
        self.retry_at = now.plus(BACKOFF.wait(self.failure_count, self.jitter));
        self.failure_count = self.failure_count.saturating_add(1);
        match error {
            StepError::Ahead => (self.is_checked, self.is_ahead) = (false, true),
            StepError::FooterLost => self.damaged_at = Some(commit),
            StepError::Other if step.writes_objects() => self.outdated_at = Some(commit),
            StepError::Other => {}
        }
    }

    /// Records below `end` have passed the topic's [`CopyLag`].
    pub fn lag_passed(&mut self, end: Offset) {
        self.lag_end = end;
    }

    /// A replica needs the space of the records below `end`, so they wait neither for the interval nor for a [`CopyLag`].
    pub fn space_wanted(&mut self, end: Offset) {
        self.wanted_end = self.wanted_end.max(end);
    }

    /// An operator's request of this number wants a new backup, and the old objects deleted without the delay.
    pub fn purge_wanted(&mut self, number: u64) {
        self.purges.want(number);
    }

    /// The last such request that was carried out.
    pub fn purged(&self) -> u64 {
        self.purges.done()
    }

    /// Whether such a request waits for the next sweep.
    pub fn is_sweep_awaited(&self) -> bool {
        self.purges.needs_sweep()
    }

    /// How long the oldest record above the uploaded end has waited. The time for which `remote.copy.lag.*` holds it back does not
    /// count.
    pub fn waited(&self, at: &Situation) -> Option<Duration> {
        self.waiting.map(|(since, before)| before + at.now.since(since))
    }

    /// Whether total retention is applied through the head. A backup follows its log instead.
    pub fn may_expire(&self, at: &Situation) -> bool {
        let is_history = |head: &BucketHead| !head.is_unverified && !head.is_backup && is_tiered(at.tier, head);
        at.is_serving
            && !self.is_ahead
            && at.topic.cleanup_policy.delete
            && at.head.map_or(at.tier.is_enabled, is_history)
    }

    /// The object whose footer decides the next sweep; `Some(None)` for a head without objects. That footer was committed at least
    /// `delete_delay` ago, so readers have had time to leave the objects that it dropped, unless a purge waits for it.
    pub fn next_sweep(&mut self, at: &Situation) -> Option<Option<ObjectEntry>> {
        let head = at.head.filter(|head| at.may_write && !head.is_unverified && !is_adopted(head, at.owner))?;
        if self.purges.needs_sweep() && !self.is_ahead {
            self.sweeps.plan_anew();
            return self.sweeps.due(at.now, head.newest, Duration::ZERO);
        }
        self.sweeps.due(at.now, head.newest, at.delete_delay)
    }

    pub fn swept(&mut self, swept: Swept, now: MonoTime, delete_delay: Duration) {
        self.sweeps.done(now, delete_delay);
        if swept.standing != Standing::Ahead {
            // Without a footer, the folder was empty.
            self.purges.swept(swept.footer.map_or(swept.commit, |(commit, _)| commit));
        }
        self.is_ahead = swept.standing == Standing::Ahead;
        self.is_checked &= !self.is_ahead;
        if swept.standing == Standing::Uncommitted {
            self.outdated_at = self.outdated_at.max(Some(swept.commit));
        }
        if swept.footer.map(|(commit, _)| commit) == self.footer.map(|(commit, _)| commit) {
            self.footer = swept.footer;
        }
    }

    /// After [`StepError::FooterLost`], a new footer is due if the lost one is still the newest, and the next sweep uses the footer that
    /// is then the newest.
    pub fn sweep_failed(&mut self, error: StepError, now: MonoTime) {
        let lost = self.sweeps.failed(now, self.jitter, error == StepError::FooterLost);
        self.outdated_at = self.outdated_at.max(lost.and_then(|entry| entry.id).map(|id| id.commit));
        if error == StepError::FooterLost {
            self.suspect();
        }
    }

    /// An object may be missing.
    pub fn suspect(&mut self) {
        self.repairs.want();
    }

    /// Some lost offsets are no longer part of the log.
    pub fn loss_deleted(&mut self) {
        self.repairs.want_at_once();
    }

    /// Whether to start a repair. None may be running.
    pub fn next_repair(&mut self, at: &Situation) -> bool {
        let is_verified = at.head.is_some_and(|head| !head.is_unverified);
        at.may_write && at.is_serving && is_verified && !self.is_ahead && self.repairs.take_due(at.now)
    }

    /// A backup with losses needs mending.
    pub fn repaired(&mut self, repaired: Repaired, now: MonoTime) {
        self.repairs.done(repaired, now);
        if repaired.needs_mending {
            self.damaged_at = self.damaged_at.max(Some(repaired.commit));
        }
    }

    pub fn repair_failed(&mut self, now: MonoTime) {
        self.repairs.failed(now, self.jitter);
    }

    fn is_damaged(&self) -> bool {
        self.damaged_at >= Some(self.renewed_at)
    }

    fn wanted(&self, at: &Situation, head: &BucketHead) -> Option<Step> {
        if deletes_objects(at.tier) && holds_records(head) {
            return Some(Step::Erase);
        }
        if is_tiered(at.tier, head) && head.is_backup && head.log_start_offset < at.log.start.0 {
            return Some(Step::Trim(at.log.start));
        }
        if self.is_damaged() && !(head.is_backup && holds_records(head)) {
            return Some(Step::Mend);
        }
        if is_tiered(at.tier, head) && head.end_offset < at.log.start.0 {
            return Some(Step::Skip(at.log.start));
        }
        let patience = upload_interval(at).min(at.delete_delay);
        let is_footer_due =
            is_adopted(head, at.owner) || self.footer_stale_since.is_some_and(|since| at.now.since(since) >= patience);
        let upload = copies(at.tier).then(|| self.upload(at, head, is_footer_due)).flatten();
        upload.or(is_footer_due.then_some(Step::Footer))
    }

    fn upload(&self, at: &Situation, head: &BucketHead, is_footer_due: bool) -> Option<Step> {
        let (log, end) = (at.log, Offset(head.end_offset));
        let stable = if mutant!("upload-unstable") { log.high_watermark } else { log.last_stable_offset };
        let (until, is_due) = match CopyLag::of(at.tier, at.topic) {
            Some(_) => (stable.min(self.lag_end.max(self.wanted_end)), true),
            None => {
                let is_late = self.waited(at).is_some_and(|waited| waited >= upload_interval(at));
                let is_awaited = (at.is_adding && !self.has_served_move) || self.wanted_end > end;
                (stable, log.stable_bytes >= at.object_bytes || is_late || is_awaited || is_footer_due)
            }
        };
        let append = (is_due && until > end).then_some(Step::Append(until));
        if !is_backup(head, at.topic) {
            return append;
        }
        // After an election, the high watermark may lie below offsets that the cleaner has covered.
        if stable < end.max(log.removed_offset).max(log.cleaned_offset) {
            return None;
        }
        let is_overdue = |since| at.now.since(since) >= millis(at.topic.max_compaction_lag_ms);
        let is_outgrown =
            stored_bytes(head) > log.size_bytes.saturating_mul(2) || self.larger_since.is_some_and(is_overdue);
        let is_useless = holds_records(head) && (is_outgrown || self.is_damaged());
        if is_useless || self.purges.needs_replacement() || (append.is_some() && !may_join(end, log.removed_offset)) {
            return Some(Step::Replace);
        }
        append
    }
}

impl Step {
    fn writes_objects(self) -> bool {
        matches!(self, Step::Append(_) | Step::Replace | Step::Footer | Step::Mend | Step::Erase)
    }

    /// Whether the topic's configuration still asks for this step.
    pub fn is_allowed(self, tier: &TierConfig) -> bool {
        match self {
            Step::Append(_) | Step::Replace => copies(tier),
            Step::Erase => deletes_objects(tier),
            Step::Verify | Step::Check | Step::Skip(_) | Step::Trim(_) | Step::Footer | Step::Mend => true,
        }
    }
}

/// The kind of the next objects. A head with records keeps its kind.
pub fn is_backup(head: &BucketHead, topic: &TopicConfig) -> bool {
    if holds_records(head) { head.is_backup } else { topic.cleanup_policy.compact }
}

/// Whether records of a compacted log that were read from `from` on may follow the earlier part of its backup (C3). `mark` was taken
/// after the read, and `replacing` by the log's writer when a replacement began.
pub fn may_continue(from: Offset, mark: RemovalMark, replacing: Option<RemovalMark>) -> bool {
    may_join(from, mark.removed_offset) || replacing.is_some_and(|began| began.version == mark.version)
}

fn may_join(from: Offset, removed_offset: Offset) -> bool {
    removed_offset <= from
}

/// An earlier owner's attempt may never have been committed. A late PUT can still outrank it, and need the objects that it drops.
fn is_adopted(head: &BucketHead, owner: u64) -> bool {
    head.newest.and_then(|newest| newest.id).is_some_and(|id| id.owner < owner)
}

fn is_tiered(tier: &TierConfig, head: &BucketHead) -> bool {
    tier.is_enabled || holds_records(head)
}

fn copies(tier: &TierConfig) -> bool {
    tier.is_enabled && !tier.is_copy_disabled
}

fn deletes_objects(tier: &TierConfig) -> bool {
    !tier.is_enabled && tier.deletes_on_disable
}

/// Less the empty batch with which a new copy may cover a gap at its end, so that a new copy is never larger than its log.
fn stored_bytes(head: &BucketHead) -> u64 {
    head.uploaded_bytes.saturating_sub(head.trimmed_bytes).saturating_sub(BATCH_HEADER_BYTES as u64)
}

/// An earlier leader's records may have waited since the last upload, so elections do not postpone them.
fn inherited_wait(at: &Situation) -> Duration {
    let uploaded_at = at.head.and_then(|head| head.newest).map(|newest| Timestamp(newest.uploaded_at_ms));
    uploaded_at.map_or(Duration::MAX, |uploaded_at| millis(at.wall.ms_since(uploaded_at))).min(upload_interval(at))
}

fn upload_interval(at: &Situation) -> Duration {
    millis(at.tier.upload_interval_ms)
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

const BACKOFF: Backoff = Backoff::from_millis(200, 15_000);
