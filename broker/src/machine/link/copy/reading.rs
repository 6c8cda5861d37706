//! Turns the source's answer for one partition into an append, a comparison or a failure.

use std::time::Duration;

use bytes::Bytes;
use thalweg_model::late::{self, LateRange};
use thalweg_model::{MonoTime, Offset, mutant};
use thalweg_wire::batch::BatchHeader;

use super::batches::{self, Flaw, SPAN};
use super::expiry::Overtaken;
use super::partition::{Check, Cursor, FRESH_COPY, PartitionCopy, Seen, Stage, diverged};
use super::{Answer, Assignment, Effect, Outbox, Write};

/// The circumstances of an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    pub now: MonoTime,
    pub sent_at: MonoTime,
    pub response: u64,
    /// The offset that was requested.
    pub offset: Offset,
    /// No earlier partition of the response has records, so no limit on its size has kept any back.
    pub had_room: bool,
}

enum Step {
    /// The answer has no records to take.
    Wait,
    /// The next fetch asks for another offset.
    Moved,
    Compare(Bytes),
    Append(Write),
}

enum Trouble {
    Passing(String),
    /// Final if it persists.
    Doubtful(String),
    Final(String),
}

/// What one answer is judged by.
struct Reading<'a> {
    cursor: &'a mut Cursor,
    assignment: &'a Assignment,
    arrival: Arrival,
    /// The source's high watermark.
    source_end: Offset,
    /// Since the copy was complete.
    age_ms: i64,
    late: Vec<LateRange>,
    is_live: bool,
}

impl PartitionCopy {
    /// Returns whether the answer brought the copy forward.
    pub(super) fn answered(&mut self, arrival: Arrival, answer: Answer, out: &mut Outbox) -> bool {
        let (now, ticket) = (arrival.now, self.ticket());
        let (start, end, records, late) = match answer {
            Answer::Records { start, end, records, late } => (start, end, Some(records), late),
            Answer::OutOfRange { start, end } => (start, end, None, Vec::new()),
            Answer::Error(error) => {
                self.source_failed(now, error);
                return false;
            }
        };
        let Stage::Reading(cursor) = &mut self.stage else { return false };
        self.seen = Some(Seen { start, end, at: now });
        if cursor.is_blank || (cursor.seek.is_some() && cursor.start >= cursor.end) {
            self.completeness.begins(arrival.sent_at);
            cursor.first_read_at = Some(now);
        }
        let (age_ms, is_live) = (self.completeness.age_ms(now), self.completeness.is_live(now));
        let mut reading =
            Reading { cursor, assignment: &self.assignment, arrival, source_end: end, age_ms, late, is_live };
        let step = match records {
            Some(records) => reading.records(records),
            None => reading.out_of_range(start),
        };
        let is_checked = reading.cursor.check == Check::Done;
        let has_moved = !matches!(step, Ok(Step::Wait) | Err(_));
        match step {
            Ok(Step::Moved) => {}
            Ok(Step::Wait) if !is_checked || reading.cursor.silence.is_some() => {}
            Ok(Step::Wait) => self.took(arrival, end),
            Ok(Step::Compare(batch)) => out.effects.push(Effect::Compare { ticket, response: arrival.response, batch }),
            Ok(Step::Append(write)) => {
                if write.is_skip {
                    self.expired.add(write.from..write.fill_to);
                }
                self.copied_bytes += write.batches.len() as u64;
                out.effects.push(Effect::Append { ticket, response: arrival.response, write });
                self.took(arrival, end);
            }
            Err(Trouble::Passing(error)) => self.source_failed(now, error),
            Err(Trouble::Doubtful(cause)) => self.doubt(now, cause, out),
            Err(Trouble::Final(failure)) => self.fail(failure, out),
        }
        has_moved
    }

    fn took(&mut self, arrival: Arrival, source_end: Offset) {
        self.succeeded();
        self.completeness.source_ends_at(source_end, arrival.sent_at);
        self.note_commit();
    }
}

impl Reading<'_> {
    fn out_of_range(&mut self, start: Offset) -> Result<Step, Trouble> {
        let (asked, source_end, end) = (self.arrival.offset, self.source_end, self.cursor.end);
        if asked < start {
            // The last batch is gone from the source, so there is nothing to compare.
            (self.cursor.check, self.cursor.seek) = (Check::Done, (start > end).then_some(start));
            if start > end && self.overtaken() == Overtaken::Restarts {
                self.cursor.trimmable = start;
            }
            Ok(Step::Moved)
        } else if source_end < asked.min(end) {
            Err(Trouble::Doubtful(format!(
                "the source ends at offset {source_end}, but records up to {end} were copied: it was truncated or recreated"
            )))
        } else {
            Err(Trouble::Passing(format!("the source calls offset {asked} out of range, though its log has it")))
        }
    }

    fn records(&mut self, mut records: Bytes) -> Result<Step, Trouble> {
        let (source_end, end) = (self.source_end, self.cursor.end);
        if self.cursor.check == Check::ProbeEnd {
            let error = format!("the source has committed only up to offset {source_end}, and the copy ends at {end}");
            return Err(Trouble::Passing(error));
        }
        let mut first = self.first(&records)?;
        self.note_silence(first.is_some())?;
        if self.cursor.check == Check::Due {
            match first {
                None if source_end < end => {
                    self.cursor.check = Check::ProbeEnd;
                    return Ok(Step::Moved);
                }
                None => return Ok(Step::Wait),
                // Compaction has removed the batch, perhaps under a policy that the topic does not have here.
                Some(source) if source.base_offset >= end => {}
                Some(source) if self.cursor.last.is_some_and(|last| is_identical(&last, &source)) => {
                    records = records.slice(source.size_bytes()..);
                    self.cursor.check = Check::Done;
                    // The next fetch finds a flaw again, and names its offset.
                    first = batches::first(&records, source_end).unwrap_or(None);
                    if first.is_none() && source_end > end {
                        return Ok(Step::Moved);
                    }
                }
                Some(source) => {
                    self.cursor.check = Check::Comparing { source, is_valid: true };
                    return Ok(Step::Compare(records.slice(..source.size_bytes())));
                }
            }
            self.cursor.check = Check::Done;
        }
        self.copy(&records, first)
    }

    fn first(&self, records: &[u8]) -> Result<Option<BatchHeader>, Trouble> {
        let batch = || format!("the source's batch at offset {}", self.arrival.offset);
        batches::first(records, self.source_end).map_err(|flaw| match flaw {
            Flaw::Damaged(detail) => Trouble::Doubtful(format!("{} is damaged: {detail}", batch())),
            Flaw::Unsupported(detail) => Trouble::Final(format!("{} {detail}", batch())),
        })
    }

    /// A full response, a slow read from a bucket and an end that compaction has emptied all look the same, so the copy waits (K2).
    fn note_silence(&mut self, has_batch: bool) -> Result<(), Trouble> {
        let (Arrival { now, offset, had_room, .. }, source_end) = (self.arrival, self.source_end);
        if has_batch || source_end <= offset {
            self.cursor.silence = None;
            return Ok(());
        }
        let (since, count) = self.cursor.silence.get_or_insert((now, 0));
        *count += u32::from(had_room);
        if *count < SILENT_ANSWERS_MIN || now.since(*since) < SILENCE_MIN {
            return Ok(());
        }
        Err(Trouble::Passing(format!(
            "the source sends no records from offset {offset}, though it ends at {source_end}; if compaction has removed them \
             all, write one record to this partition at the source"
        )))
    }

    fn overtaken(&self) -> Overtaken {
        Overtaken::of(self.assignment, self.cursor, self.arrival.now)
    }

    fn copy(&mut self, records: &Bytes, first: Option<BatchHeader>) -> Result<Step, Trouble> {
        let (from, source_end) = (self.cursor.end, self.source_end);
        // The source's start may lie inside a batch, which it then sends whole.
        let position = match (self.cursor.seek, first) {
            (None, None) if source_end > from => return Ok(Step::Wait),
            (None, _) => from,
            (Some(start), Some(first)) => first.base_offset.clamp(from, start),
            (Some(start), None) if source_end <= start => start,
            (Some(_), None) => return Ok(Step::Wait),
        };
        let is_skip = position > from && !self.cursor.is_blank;
        if is_skip && self.cursor.trimmable < position {
            match self.overtaken() {
                // Since the last answer. The trim comes first.
                Overtaken::Restarts => {
                    self.cursor.trimmable = self.arrival.offset;
                    return Ok(Step::Moved);
                }
                Overtaken::Continues => {}
                Overtaken::Fails => {
                    return Err(Trouble::Final(format!(
                        "the source deleted offsets {from} to {} before they were copied, and the topic's retention does not \
                         explain it; if such trims are intended, run link update --follow-trims and link retry; else {FRESH_COPY}",
                        position.plus(-1)
                    )));
                }
            }
        }
        if first.is_some_and(|first| first.base_offset < from) {
            return Err(Trouble::Final(diverged(from)));
        }
        let run = first.map(|first| batches::run(records, first, position, source_end));
        let fill_to = match first {
            Some(first) if batches::is_too_far(&first, position) => first.base_offset,
            Some(_) | None => position,
        };
        if fill_to > position || run.is_some_and(|run| run.has_removals) {
            self.check_tombstones()?;
        }
        if fill_to.since(from) > GAP_MAX {
            let cause = format!("the source continues at offset {fill_to}, more than 2^44 after {from}");
            return Err(Trouble::Final(format!("{cause}; move this topic with MirrorMaker")));
        }
        let cursor = &mut *self.cursor;
        let (late, is_live) = (std::mem::take(&mut self.late), self.is_live);
        let mut write = Write { from, fill_to, is_skip, batches: Bytes::new(), late, is_live };
        if fill_to.since(from) > FILL_STEP {
            write.fill_to = from.plus(FILL_STEP);
            (cursor.end, cursor.last) = (write.fill_to, None);
            cursor.seek = cursor.seek.filter(|start| *start > write.fill_to);
        } else {
            let start = cursor.seek.take();
            if std::mem::take(&mut cursor.is_blank) {
                cursor.trimmable = start.unwrap_or(from);
            }
            match run {
                Some(run) => {
                    write.batches = records.slice(..run.size_bytes);
                    cursor.last_arrival = late::last_arrival(&write.late, run.last.base_offset..run.last.next_offset());
                    (cursor.end, cursor.last) =
                        (run.last.next_offset(), Some(run.last).filter(|last| last.record_count > 0));
                }
                None if fill_to > from => (cursor.end, cursor.last) = (fill_to, None),
                None => return Ok(Step::Wait),
            }
        }
        cursor.pending.push_back(cursor.end);
        Ok(Step::Append(write))
    }

    /// Records are missing at the source. Fails if they may have been tombstones or markers that the copy needs (K5).
    fn check_tombstones(&self) -> Result<(), Trouble> {
        let Some(tombstone_ms) = self.assignment.tombstone_ms else { return Ok(()) };
        let is_first_copy = self.cursor.first_read_at.is_some_and(|at| self.arrival.now.since(at) < FIRST_COPY_TIME);
        if self.age_ms <= tombstone_ms || is_first_copy || mutant!("link-tombstones") {
            return Ok(());
        }
        Err(Trouble::Final(format!(
            "the copy was behind for {} ms, longer than delete.retention.ms={tombstone_ms}, so it may lack tombstones and \
             transaction markers from offset {} on; raise that setting at the source, then {FRESH_COPY}",
            self.age_ms, self.cursor.end
        )))
    }
}

/// The CRC covers everything but the base offset, the length and the leader epoch.
fn is_identical(local: &BatchHeader, source: &BatchHeader) -> bool {
    *local == BatchHeader { leader_epoch: local.leader_epoch, ..*source }
}

const SILENT_ANSWERS_MIN: u32 = 5;
const SILENCE_MIN: Duration = Duration::from_secs(15);
/// Each empty batch of this size begins a segment, which takes two syncs.
const FILL_STEP: i64 = 8 * SPAN;
const GAP_MAX: i64 = 1 << 44;
/// A first copy gets this long even if `delete.retention.ms` is shorter. It is Kafka's default pause between cleaner passes, and a
/// tombstone outlasts one pass.
const FIRST_COPY_TIME: Duration = Duration::from_secs(15);
