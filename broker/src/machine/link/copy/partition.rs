//! The state machine of one partition's copy. [`super::reading`] handles the source's answers.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use thalweg_inspect::link::LinkedPartitionStatus;
use thalweg_model::{Backoff, LeaderEpoch, MonoTime, NodeId, Offset, Timestamp, mutant};
use thalweg_wire::batch::BatchHeader;

use super::completeness::{Completeness, millis};
use super::{Assignment, Effect, Expired, LocalError, Mode, News, Outbox, Read, Report, SourceTopic, Tail, Ticket};

/// Transitions:
/// - `Idle` to `Busy` with an inspection or the clearing, by the mode.
/// - `Busy` to `Reading` with the inspection's outcome.
/// - `Reading` to `Busy` with a failure, until it is reported. An error of the source only drops the leader.
/// - Any stage to `Idle` after a report that ends the work, an error of the local log, or a new mode or epoch.
#[derive(Debug)]
pub(super) struct PartitionCopy {
    pub assignment: Assignment,
    /// At the source. Invariant: `None` unless `Reading`.
    pub leader: Option<(NodeId, LeaderEpoch)>,
    /// Rises when the partition gets records; the lowest is first in a fetch.
    pub turn: u64,
    pub stage: Stage,
    pub completeness: Completeness,
    pub seen: Option<Seen>,
    pub copied_bytes: u64,
    pub expired: Expired,
    /// The value that is being reported to the coordinators.
    reported_expired: Expired,
    /// 0 while `Idle`.
    generation: u64,
    retry_at: MonoTime,
    jitter: f64,
    /// Since the last good answer.
    error_count: u32,
    /// Those of them that fail the partition if they persist.
    doubt_count: u32,
    error: Option<String>,
    open_transaction_count: u64,
    assigned_at: MonoTime,
}

#[derive(Debug)]
pub(super) enum Stage {
    Idle,
    Busy,
    Reading(Box<Cursor>),
}

/// The source's log, as it last answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    pub start: Offset,
    pub end: Offset,
    pub at: MonoTime,
}

#[derive(Debug)]
pub(super) struct Cursor {
    /// Of the local log after the pending appends.
    pub end: Offset,
    /// The batch before `end`, if it has records to compare.
    pub last: Option<BatchHeader>,
    /// Of that batch, if it was late.
    pub last_arrival: Option<Timestamp>,
    pub check: Check,
    /// The source's log start, while that lies beyond `end`.
    pub seek: Option<Offset>,
    /// The log has never had records.
    pub is_blank: bool,
    /// When the first copy began, until it is complete.
    pub first_read_at: Option<MonoTime>,
    /// Answers without records from below the source's end, in a row: since when, and how many.
    pub silence: Option<(MonoTime, u32)>,
    /// The ends of the appends that are not committed.
    pub pending: VecDeque<Offset>,
    pub committed: Offset,
    /// The log start may rise to this offset, where the copy began or began again.
    pub trimmable: Offset,
    pub start: Offset,
    /// `None` while a trim is under way.
    trim_at: Option<MonoTime>,
}

/// The comparison of the last batch (K3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Due,
    /// The source's high watermark is below the local end. A fetch at that end tells whether its log is, too.
    ProbeEnd,
    /// `is_valid`: the source has not been lost meanwhile.
    Comparing {
        source: BatchHeader,
        is_valid: bool,
    },
    Done,
}

impl PartitionCopy {
    pub(super) fn new(now: MonoTime, assignment: Assignment, jitter: f64) -> PartitionCopy {
        PartitionCopy {
            completeness: Completeness::new(now, assignment.complete_ms_ago, assignment.is_reported),
            expired: assignment.expired,
            reported_expired: Expired::default(),
            assignment,
            leader: None,
            turn: 0,
            stage: Stage::Idle,
            seen: None,
            copied_bytes: 0,
            generation: 0,
            retry_at: now,
            jitter,
            error_count: 0,
            doubt_count: 0,
            error: None,
            open_transaction_count: 0,
            assigned_at: now,
        }
    }

    pub(super) fn reassigned(mut self, now: MonoTime, assignment: Assignment) -> PartitionCopy {
        if (assignment.epoch, assignment.mode) != (self.assignment.epoch, self.assignment.mode) {
            self.stop();
            self.succeeded();
            self.retry_at = MonoTime::ZERO;
            if assignment.is_reported {
                self.completeness.confirm(now, assignment.complete_ms_ago);
            }
        }
        self.expired = self.expired.max(assignment.expired);
        PartitionCopy { assignment, ..self }
    }

    pub(super) fn ticket(&self) -> Ticket {
        Ticket { key: self.assignment.key, epoch: self.assignment.epoch, generation: self.generation }
    }

    pub(super) fn is_led_by(&self, broker: NodeId) -> bool {
        self.leader.is_some_and(|(leader, _)| leader == broker)
    }

    pub(super) fn needs_leader(&self, now: MonoTime) -> bool {
        matches!(self.stage, Stage::Reading(_)) && self.leader.is_none() && self.retry_at <= now
    }

    /// Whether a fetch would be answered at once.
    pub(super) fn is_behind(&self) -> bool {
        let Stage::Reading(cursor) = &self.stage else { return false };
        cursor.check != Check::Done || cursor.seek.is_some() || self.seen.is_none_or(|seen| seen.end > cursor.end)
    }

    /// What to fetch; `None` while the partition has no leader, or waits for its log.
    pub(super) fn read(&self) -> Option<Read> {
        let (Stage::Reading(cursor), Some((_, source_epoch))) = (&self.stage, self.leader) else { return None };
        // Else: 1. the copy skips a tombstone; 2. the leader dies before the trim; 3. the next one keeps the deleted key.
        let awaits_trim = cursor.seek.is_some() && cursor.trimmable >= cursor.end && cursor.start < cursor.end;
        if awaits_trim && self.assignment.tombstone_ms.is_some() && !cursor.is_blank && !mutant!("link-trim-first") {
            return None;
        }
        let offset = match cursor.check {
            Check::Due if cursor.pending.is_empty() => cursor.end.plus(-1),
            Check::ProbeEnd => cursor.end,
            Check::Done if cursor.pending.len() < PENDING_MAX => cursor.seek.unwrap_or(cursor.end),
            Check::Due | Check::Comparing { .. } | Check::Done => return None,
        };
        let (topic, source_id) = (self.assignment.topic.clone(), self.assignment.source_id);
        Some(Read { ticket: self.ticket(), topic, source_id, source_epoch, offset })
    }

    /// `generation` is new.
    pub(super) fn tick(&mut self, now: MonoTime, generation: u64, out: &mut Outbox) {
        if self.assignment.expired.end.max(self.reported_expired.end) < self.expired.end {
            self.reported_expired = self.expired;
            out.reports.push(Report { ticket: self.ticket(), news: News::Expired(self.expired) });
        }
        match &self.stage {
            Stage::Idle if self.retry_at <= now => {
                let effect = match self.assignment.mode {
                    Mode::Copy => Effect::Inspect,
                    Mode::Clear => Effect::Clear,
                    Mode::Hold => return,
                };
                (self.stage, self.generation) = (Stage::Busy, generation);
                // The outcome of a report with an earlier ticket is ignored.
                self.reported_expired = Expired::default();
                out.effects.push(effect(self.ticket()));
            }
            Stage::Reading(cursor) if !cursor.is_blank => {
                if let Some(at_ms) = self.assignment.tombstone_ms.and_then(|ms| self.completeness.take_report(ms)) {
                    out.reports.push(Report { ticket: self.ticket(), news: News::Complete(at_ms) });
                }
                self.consider_trim(now, out);
            }
            Stage::Idle | Stage::Busy | Stage::Reading(_) => {}
        }
    }

    pub(super) fn inspected(&mut self, now: MonoTime, tail: Result<Tail, LocalError>, out: &mut Outbox) {
        let tail = match tail {
            Ok(tail) => tail,
            Err(error) => return self.local_failed(now, error, out),
        };
        let last = tail.last.filter(|last| last.record_count > 0);
        self.open_transaction_count = tail.open_transaction_count;
        self.stage = Stage::Reading(Box::new(Cursor {
            end: tail.end,
            last,
            last_arrival: tail.last_arrival,
            check: if last.is_some() && !mutant!("link-check-at-start") { Check::Due } else { Check::Done },
            seek: None,
            is_blank: tail.start == Offset::ZERO && tail.records_from == tail.end,
            first_read_at: None,
            silence: None,
            pending: VecDeque::new(),
            committed: tail.end,
            trimmable: tail.records_from,
            start: tail.start,
            trim_at: Some(now),
        }));
    }

    pub(super) fn looked_up(&mut self, now: MonoTime, topic: &SourceTopic) {
        let (expected, index) = (self.assignment.source_id, self.assignment.key.1);
        match topic {
            SourceTopic::Error(error) => self.source_failed(now, error.clone()),
            // The supervisor fails the whole topic, and sees when its source is restored.
            SourceTopic::Found { id, .. } if *id != expected && !expected.is_zero() => {
                self.source_failed(
                    now,
                    format!("the topic was recreated at the source: its id is {id}, not {expected}"),
                );
            }
            SourceTopic::Found { leaders, .. } => {
                self.leader = usize::try_from(index.0).ok().and_then(|index| *leaders.get(index)?);
                if self.leader.is_none() {
                    self.source_failed(now, "the partition has no leader at the source".to_owned());
                }
            }
        }
    }

    pub(super) fn appended(&mut self, now: MonoTime, outcome: Result<u64, LocalError>, out: &mut Outbox) {
        let Stage::Reading(cursor) = &mut self.stage else { return };
        match outcome {
            Ok(open_transaction_count) => {
                // Outcomes may overtake each other, but each commit covers the appends before it.
                cursor.committed = cursor.pending.pop_front().unwrap_or(cursor.committed);
                self.open_transaction_count = open_transaction_count;
                self.note_commit();
                self.consider_trim(now, out);
            }
            Err(error) => self.local_failed(now, error, out),
        }
    }

    pub(super) fn compared(&mut self, now: MonoTime, agrees: Result<bool, LocalError>, out: &mut Outbox) {
        let Stage::Reading(cursor) = &mut self.stage else { return };
        let Check::Comparing { source, is_valid } = cursor.check else { return };
        match agrees {
            Ok(true) => {
                // The next check then needs no second look at the records.
                cursor.last = Some(source);
                cursor.check = if is_valid { Check::Done } else { Check::Due };
            }
            Ok(false) => self.fail(diverged(source.base_offset), out),
            Err(error) => self.local_failed(now, error, out),
        }
    }

    pub(super) fn trimmed(&mut self, now: MonoTime, start: Option<Offset>) {
        if let Stage::Reading(cursor) = &mut self.stage {
            (cursor.start, cursor.trim_at) = (start.unwrap_or(cursor.start), Some(now.plus(TRIM_INTERVAL)));
            if start.is_none() {
                self.error = Some("the records that the source has deleted cannot be deleted here now".to_owned());
            }
        }
    }

    pub(super) fn cleared(&mut self, now: MonoTime, end: Result<Offset, LocalError>, out: &mut Outbox) {
        match end {
            Ok(end) => {
                self.open_transaction_count = 0;
                out.reports.push(Report { ticket: self.ticket(), news: News::Cleared(end) });
            }
            Err(error) => self.local_failed(now, error, out),
        }
    }

    /// After a report that ends the work, the mode changes. If it does not, the report was lost or an operator asked for a retry.
    pub(super) fn reported(&mut self, now: MonoTime, news: &News, is_accepted: bool) {
        match news {
            News::Complete(_) | News::Expired(_) if is_accepted => {}
            News::Expired(_) => self.reported_expired = Expired::default(),
            News::Complete(_) => self.completeness.report_failed(),
            News::Failed(_) | News::Cleared(_) => {
                self.stop();
                self.back_off(now);
            }
        }
    }

    pub(super) fn status(&self, now: MonoTime, log: Range<Offset>) -> LinkedPartitionStatus {
        let high_watermark = log.end;
        let lag_count = self.seen.map(|seen| seen.end.since(high_watermark).max(0));
        // A new leader does not know how long the copy has been behind.
        let lag_ms = self.completeness.age_ms(now).min(millis(now) - millis(self.assigned_at));
        let is_current = self.error.is_none() && self.seen.is_some_and(|seen| now.since(seen.at) < SEEN_AGE_MAX);
        LinkedPartitionStatus {
            topic: self.assignment.topic.to_string(),
            partition: self.assignment.key.1.0,
            high_watermark: high_watermark.0,
            source_start_offset: self.seen.map(|seen| seen.start.0).filter(|start| *start >= 0),
            source_end_offset: self.seen.map(|seen| seen.end.0),
            source_age_ms: self.seen.map(|seen| millis(now) - millis(seen.at)),
            lag_count,
            lag_ms: lag_count.map(|count| if count == 0 && is_current { 0 } else { lag_ms }),
            open_transaction_count: self.open_transaction_count,
            copied_bytes: self.copied_bytes,
            error: self.error.clone(),
            expired_count: self.expired.count,
            log_start_offset: Some(log.start.0),
        }
    }

    /// Looks for the leader again, and checks the last batch before it goes on.
    pub(super) fn source_failed(&mut self, now: MonoTime, error: String) {
        if let Stage::Reading(cursor) = &mut self.stage {
            (cursor.seek, cursor.silence) = (None, None);
            cursor.check = match cursor.check {
                Check::Comparing { source, .. } => Check::Comparing { source, is_valid: false },
                Check::Done if mutant!("link-check-after-error") => Check::Done,
                Check::Due | Check::ProbeEnd | Check::Done if cursor.last.is_some() => Check::Due,
                Check::Due | Check::ProbeEnd | Check::Done => Check::Done,
            };
        }
        (self.leader, self.error) = (None, Some(error));
        self.back_off(now);
    }

    /// Fails the partition if the cause persists. A broker with stale metadata, or a damaged read, can show it once.
    pub(super) fn doubt(&mut self, now: MonoTime, cause: String, out: &mut Outbox) {
        self.doubt_count += 1;
        if self.doubt_count > DOUBTS_MAX {
            self.fail(format!("{cause}; {FRESH_COPY}"), out);
        } else {
            self.source_failed(now, cause);
        }
    }

    pub(super) fn fail(&mut self, failure: String, out: &mut Outbox) {
        (self.stage, self.leader, self.doubt_count) = (Stage::Busy, None, 0);
        self.error = Some(failure.clone());
        out.reports.push(Report { ticket: self.ticket(), news: News::Failed(failure) });
    }

    pub(super) fn succeeded(&mut self) {
        (self.error, self.error_count, self.doubt_count) = (None, 0, 0);
    }

    pub(super) fn note_commit(&mut self) {
        if let Stage::Reading(cursor) = &mut self.stage
            && self.completeness.committed(cursor.committed)
        {
            cursor.first_read_at = None;
        }
    }

    fn consider_trim(&mut self, now: MonoTime, out: &mut Outbox) {
        let ticket = self.ticket();
        let (Stage::Reading(cursor), Some(seen)) = (&mut self.stage, self.seen) else { return };
        let allowed = if self.assignment.follows_trims { Offset::MAX } else { cursor.trimmable };
        let start = seen.start.min(allowed).min(cursor.committed);
        let is_settled = cursor.check == Check::Done && !cursor.is_blank;
        if is_settled && start > cursor.start && cursor.trim_at.take_if(|at| *at <= now).is_some() {
            out.effects.push(Effect::Trim(ticket, start));
        }
    }

    fn local_failed(&mut self, now: MonoTime, error: LocalError, out: &mut Outbox) {
        match error {
            LocalError::Passing(error) => {
                self.stop();
                self.error = Some(error);
                self.back_off(now);
            }
            LocalError::Final(cause) => self.fail(format!("{cause}; {FRESH_COPY}"), out),
        }
    }

    fn stop(&mut self) {
        (self.stage, self.leader, self.generation) = (Stage::Idle, None, 0);
    }

    fn back_off(&mut self, now: MonoTime) {
        self.retry_at = now.plus(BACKOFF.wait(self.error_count, self.jitter));
        self.error_count = self.error_count.saturating_add(1);
    }
}

pub(super) fn diverged(offset: Offset) -> String {
    format!(
        "the source has other records at offset {offset} than were copied, as after an unclean election there; {FRESH_COPY}"
    )
}

pub(super) const FRESH_COPY: &str = "keep this copy with link promote --force, or export what the source lacks and \
    then remove the topic here for a fresh copy";
/// Appends of one partition that wait for their commit.
const PENDING_MAX: usize = 4;
/// After this, the source may have records that the copy lacks.
const SEEN_AGE_MAX: Duration = Duration::from_secs(3);
const DOUBTS_MAX: u32 = 3;
const BACKOFF: Backoff = Backoff::from_millis(50, 2_000);
/// Each trim syncs a directory.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
