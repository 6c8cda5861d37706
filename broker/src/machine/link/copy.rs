//! Decides what one broker fetches from the source of one link, and what it appends (REPLICATION K1 to K6).
//!
//! The driver gives the partitions to [`LinkCopy::assign`], calls [`LinkCopy::tick`] every [`TICK`], carries out what
//! [`LinkCopy::take_effects`] returns, and passes the outcome of every effect to [`LinkCopy::handle`]. It starts the effects of one
//! partition in their order.
//!
//! Each source broker has one fetch in flight. The next one leaves as soon as a response shows that more records wait, without
//! waiting for the appends. Otherwise it leaves with the next tick, so that records at the tail arrive in few, large writes.

pub mod batches;
mod completeness;
mod expiry;
mod partition;
mod reading;
pub(crate) mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use thalweg_inspect::link::LinkedPartitionStatus;
use thalweg_model::late::LateRange;
use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};
use thalweg_wire::batch::BatchHeader;

pub use self::expiry::{Expired, Retention};
use self::partition::PartitionCopy;
use self::reading::Arrival;

#[derive(Debug, Default)]
pub struct LinkCopy {
    partitions: BTreeMap<Key, PartitionCopy>,
    lanes: BTreeMap<NodeId, Lane>,
    /// Responses with records that are not committed yet, by their number.
    held: BTreeMap<u64, Held>,
    /// The topics of the lookup in flight.
    lookup: Option<BTreeSet<TopicName>>,
    /// The reports in flight.
    reporting: Option<Vec<Report>>,
    report_at: MonoTime,
    /// Numbers generations, responses and turns.
    counter: u64,
    out: Outbox,
    jitter: f64,
}

/// A local partition.
pub type Key = (TopicId, PartitionIndex);

/// A linked partition that this broker leads, according to one image.
#[derive(Clone, Debug)]
pub struct Assignment {
    pub key: Key,
    pub topic: TopicName,
    /// Zero if the source has no topic ids.
    pub source_id: TopicId,
    pub epoch: LeaderEpoch,
    pub mode: Mode,
    /// `delete.retention.ms`, if the topic is compacted.
    pub tombstone_ms: Option<i64>,
    pub follows_trims: bool,
    pub retention: Retention,
    /// What the coordinators have.
    pub expired: Expired,
    /// How long ago the copy was complete, as far as the coordinators know.
    pub complete_ms_ago: i64,
    /// That time comes from a report, not from the link's creation.
    pub is_reported: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Copy,
    /// Paused, failed or cleared.
    Hold,
    Clear,
}

/// Names the work on a partition since its log was last inspected. Outcomes of earlier work are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    pub key: Key,
    pub epoch: LeaderEpoch,
    generation: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    LookUp(Vec<TopicName>),
    /// The source may hold the response back only if `may_wait`.
    Fetch {
        broker: NodeId,
        reads: Vec<Read>,
        may_wait: bool,
    },
    /// Wait until the log's end is committed, and describe it.
    Inspect(Ticket),
    /// Append, and wait for the commit. `response` goes into the event.
    Append {
        ticket: Ticket,
        response: u64,
        write: Write,
    },
    /// Compare this batch with the log's last one by [`batches::agree`]. `response` goes into the event.
    Compare {
        ticket: Ticket,
        response: u64,
        batch: Bytes,
    },
    /// Raise the log start.
    Trim(Ticket, Offset),
    /// Append the markers of K6, and wait for the commit.
    Clear(Ticket),
    Report(Vec<Report>),
}

#[derive(Debug)]
pub enum Event {
    LookedUp(Result<BTreeMap<String, SourceTopic>, String>),
    /// In the order of the reads; `None` where the source said nothing. After an error the connection is gone.
    Fetched(NodeId, Result<Vec<Option<Answer>>, String>),
    Inspected(Ticket, Result<Tail, LocalError>),
    /// `outcome` has the number of open transactions.
    Appended {
        ticket: Ticket,
        response: u64,
        outcome: Result<u64, LocalError>,
    },
    Compared {
        ticket: Ticket,
        response: u64,
        agrees: Result<bool, LocalError>,
    },
    /// With the new start.
    Trimmed(Ticket, Option<Offset>),
    /// With the end of the source's records.
    Cleared(Ticket, Result<Offset, LocalError>),
    /// Whether the coordinators accepted all of them. The assignments show their effect by now.
    Reported(bool),
}

/// One partition of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    pub ticket: Ticket,
    pub topic: TopicName,
    pub source_id: TopicId,
    pub source_epoch: LeaderEpoch,
    pub offset: Offset,
}

/// `start` is the source's log start, or -1, and `end` its high watermark.
#[derive(Clone, Debug)]
pub enum Answer {
    Records { start: Offset, end: Offset, records: Bytes, late: Vec<LateRange> },
    OutOfRange { start: Offset, end: Offset },
    Error(String),
}

#[derive(Clone, Debug)]
pub enum SourceTopic {
    /// The leaders are by partition.
    Found {
        id: TopicId,
        leaders: Vec<Option<(NodeId, LeaderEpoch)>>,
    },
    Error(String),
}

/// The ends of a local log.
#[derive(Clone, Copy, Debug)]
pub struct Tail {
    pub start: Offset,
    /// Only empty batches lie between the start and this offset.
    pub records_from: Offset,
    pub end: Offset,
    pub last: Option<BatchHeader>,
    /// Of that batch, if it was late.
    pub last_arrival: Option<Timestamp>,
    pub open_transaction_count: u64,
}

/// One append: empty batches for `from..fill_to`, then `batches`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The log must end here.
    pub from: Offset,
    pub fill_to: Offset,
    /// The offsets to fill may have held markers, so the open transactions are aborted in them.
    pub is_skip: bool,
    /// Whole and verified.
    pub batches: Bytes,
    /// As the source names them. Kafka names none.
    pub late: Vec<LateRange>,
    /// The batches have just reached the source, and are no backlog (REPLICATION W9).
    pub is_live: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalError {
    Passing(String),
    /// The partition fails.
    Final(String),
}

impl LocalError {
    pub fn refused(code: ErrorCode) -> LocalError {
        LocalError::Passing(match code {
            ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
                "fewer replicas than min.insync.replicas are in sync here".to_owned()
            }
            code => format!("the partition takes no records here now ({})", code.name()),
        })
    }

    pub fn unreadable(error: &impl Display) -> LocalError {
        LocalError::Passing(format!("the local log cannot be read: {error}"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub ticket: Ticket,
    pub news: News,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    Failed(String),
    Cleared(Offset),
    /// The copy was complete at this time, in milliseconds on the monotonic clock.
    Complete(i64),
    Expired(Expired),
}

/// The fetches from one source broker.
#[derive(Debug, Default)]
struct Lane {
    in_flight: Option<(MonoTime, Vec<(Ticket, Offset)>)>,
    is_due: bool,
}

#[derive(Debug)]
struct Held {
    broker: NodeId,
    since: MonoTime,
    bytes: usize,
    /// Appends and comparisons that use it.
    user_count: usize,
}

#[derive(Debug, Default)]
struct Outbox {
    effects: Vec<Effect>,
    reports: Vec<Report>,
}

impl LinkCopy {
    pub fn new(jitter: f64) -> LinkCopy {
        LinkCopy { jitter, ..LinkCopy::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The size of the responses whose records are not committed yet.
    pub fn held_bytes(&self) -> usize {
        self.held.values().map(|held| held.bytes).sum()
    }

    /// Replaces the set of partitions.
    pub fn assign(&mut self, now: MonoTime, assignments: Vec<Assignment>) {
        let mut before = std::mem::take(&mut self.partitions);
        for assignment in assignments {
            let key = assignment.key;
            let partition = match before.remove(&key) {
                Some(known) => known.reassigned(now, assignment),
                None => PartitionCopy::new(now, assignment, self.jitter),
            };
            self.partitions.insert(key, partition);
        }
    }

    pub fn tick(&mut self, now: MonoTime) {
        let mut leaderless = BTreeSet::new();
        for partition in self.partitions.values_mut() {
            self.counter += 1;
            partition.tick(now, self.counter, &mut self.out);
            if self.lookup.is_none() && partition.needs_leader(now) {
                leaderless.insert(partition.assignment.topic.clone());
            }
        }
        if !leaderless.is_empty() {
            self.out.effects.push(Effect::LookUp(leaderless.iter().cloned().collect()));
            self.lookup = Some(leaderless);
        }
        self.lanes.values_mut().for_each(|lane| lane.is_due = true);
    }

    pub fn handle(&mut self, now: MonoTime, event: Event) {
        match event {
            Event::LookedUp(topics) => self.looked_up(now, &topics),
            Event::Fetched(broker, answers) => self.fetched(now, broker, answers),
            Event::Inspected(ticket, tail) => self.update(ticket, |copy, out| copy.inspected(now, tail, out)),
            Event::Appended { ticket, response, outcome } => {
                self.release(response);
                self.update(ticket, |copy, out| copy.appended(now, outcome, out));
            }
            Event::Compared { ticket, response, agrees } => {
                self.release(response);
                self.update(ticket, |copy, out| copy.compared(now, agrees, out));
            }
            Event::Trimmed(ticket, start) => self.update(ticket, |copy, _| copy.trimmed(now, start)),
            Event::Cleared(ticket, end) => self.update(ticket, |copy, out| copy.cleared(now, end, out)),
            Event::Reported(is_accepted) => {
                if !is_accepted {
                    self.report_at = now.plus(REPORT_PAUSE);
                }
                for report in self.reporting.take().unwrap_or_default() {
                    self.update(report.ticket, |copy, _| copy.reported(now, &report.news, is_accepted));
                }
            }
        }
    }

    pub fn take_effects(&mut self, now: MonoTime) -> Vec<Effect> {
        let due = self.lanes.iter().filter(|(_, lane)| lane.is_due && lane.in_flight.is_none());
        for broker in due.map(|(broker, _)| *broker).collect::<Vec<_>>() {
            if self.has_room(now, broker) {
                self.fetch(now, broker);
            }
        }
        if self.reporting.is_none() && !self.out.reports.is_empty() && self.report_at <= now {
            let reports: Vec<Report> = self.out.reports.drain(..self.out.reports.len().min(REPORTS_MAX)).collect();
            self.reporting = Some(reports.clone());
            self.out.effects.push(Effect::Report(reports));
        }
        std::mem::take(&mut self.out.effects)
    }

    /// `committed` gives the offsets from a local log's start to its high watermark.
    pub fn status(
        &self,
        now: MonoTime,
        committed: impl Fn(Key) -> Option<Range<Offset>>,
    ) -> Vec<LinkedPartitionStatus> {
        self.partitions.iter().filter_map(|(key, copy)| Some(copy.status(now, committed(*key)?))).collect()
    }

    /// Changes a partition unless the ticket is outdated, and fetches at once if records wait for it.
    fn update(&mut self, ticket: Ticket, change: impl FnOnce(&mut PartitionCopy, &mut Outbox)) {
        let Some(partition) = self.partitions.get_mut(&ticket.key).filter(|copy| copy.ticket() == ticket) else {
            return;
        };
        change(partition, &mut self.out);
        if let Some((broker, _)) = partition.leader.filter(|_| partition.is_behind()) {
            self.lanes.entry(broker).or_default().is_due = true;
        }
    }

    fn looked_up(&mut self, now: MonoTime, topics: &Result<BTreeMap<String, SourceTopic>, String>) {
        let asked = self.lookup.take().unwrap_or_default();
        let missing = SourceTopic::Error("the source does not list the topic".to_owned());
        for partition in self.partitions.values_mut() {
            let name = &partition.assignment.topic;
            if !partition.needs_leader(now) || !asked.contains(name) {
                continue;
            }
            match topics {
                Ok(topics) => partition.looked_up(now, topics.get(name.as_str()).unwrap_or(&missing)),
                Err(error) => partition.source_failed(now, error.clone()),
            }
            if let Some((broker, _)) = partition.leader {
                self.lanes.entry(broker).or_default().is_due = true;
            }
        }
    }

    /// A response that waits long belongs to a partition that is stuck, and stops counting against the others of its broker.
    fn has_room(&self, now: MonoTime, broker: NodeId) -> bool {
        let recent = self.held.values().filter(|held| held.broker == broker && now.since(held.since) < STUCK_AFTER);
        recent.map(|held| held.bytes).sum::<usize>() < BROKER_BYTES_MAX && self.held_bytes() < HELD_BYTES_MAX
    }

    fn fetch(&mut self, now: MonoTime, broker: NodeId) {
        let (mut reads, mut is_any_behind, mut is_any_busy) = (Vec::new(), false, false);
        for partition in self.partitions.values().filter(|copy| copy.is_led_by(broker)) {
            match partition.read() {
                Some(read) => {
                    is_any_behind |= partition.is_behind();
                    reads.push((partition.turn, read));
                }
                None => is_any_busy = true,
            }
        }
        if reads.is_empty() {
            // The next lookup or outcome adds it again. Ticks reach only the lanes that exist.
            match is_any_busy {
                true => self.lanes.insert(broker, Lane::default()),
                false => self.lanes.remove(&broker),
            };
            return;
        }
        // The source fills a response in this order, and exceeds its limits only for the first batch.
        reads.sort_by_key(|(turn, _)| *turn);
        let reads: Vec<Read> = reads.into_iter().map(|(_, read)| read).collect();
        let in_flight = Some((now, reads.iter().map(|read| (read.ticket, read.offset)).collect()));
        self.lanes.insert(broker, Lane { in_flight, is_due: false });
        self.out.effects.push(Effect::Fetch { broker, reads, may_wait: is_any_behind || !is_any_busy });
    }

    fn fetched(&mut self, now: MonoTime, broker: NodeId, answers: Result<Vec<Option<Answer>>, String>) {
        let Some((sent_at, reads)) = self.lanes.get_mut(&broker).and_then(|lane| lane.in_flight.take()) else { return };
        self.counter += 1;
        let response = self.counter;
        let answers = match answers {
            Ok(answers) => answers,
            Err(error) => {
                // The source may have restarted, so partitions outside this fetch are checked again too.
                for partition in self.partitions.values_mut().filter(|copy| copy.is_led_by(broker)) {
                    // The first one with records may have caused the error.
                    if partition.is_behind() {
                        partition.turn = response;
                    }
                    partition.source_failed(now, error.clone());
                }
                return;
            }
        };
        let (mut bytes, mut is_due) = (0, false);
        let effect_count = self.out.effects.len();
        for ((ticket, offset), answer) in reads.into_iter().zip(answers) {
            let Some(answer) = answer else { continue };
            let arrival = Arrival { now, sent_at, response, offset, had_room: bytes == 0 };
            if let Answer::Records { records, .. } = &answer {
                bytes += records.len();
            }
            let Some(partition) = self.partitions.get_mut(&ticket.key) else { continue };
            let is_current = partition.is_led_by(broker)
                && partition.read().is_some_and(|read| (read.ticket, read.offset) == (ticket, offset));
            if is_current && partition.answered(arrival, answer, &mut self.out) {
                self.counter += 1;
                partition.turn = self.counter;
                is_due |= partition.is_behind();
            }
        }
        self.lanes.entry(broker).or_default().is_due |= is_due;
        let uses = |effect: &&Effect| matches!(effect, Effect::Append { .. } | Effect::Compare { .. });
        let user_count = self.out.effects[effect_count..].iter().filter(uses).count();
        if user_count > 0 {
            self.held.insert(response, Held { broker, since: now, bytes, user_count });
        }
    }

    fn release(&mut self, response: u64) {
        let Some(held) = self.held.get_mut(&response) else { return };
        held.user_count -= 1;
        if held.user_count == 0 {
            self.held.remove(&response);
        }
    }
}

pub const TICK: Duration = Duration::from_millis(100);
/// What a fetch asks for. A larger batch arrives alone.
const RESPONSE_BYTES: i32 = 8 << 20;
const PARTITION_BYTES: i32 = 4 << 20;
/// No fetch leaves while the uncommitted responses of its broker, or of the whole link, have this size.
const BROKER_BYTES_MAX: usize = 32 << 20;
const HELD_BYTES_MAX: usize = 256 << 20;
const STUCK_AFTER: Duration = Duration::from_secs(1);
const REPORTS_MAX: usize = 500;
const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// The tests that need a source and logs are in `tests/sim`.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetches_stop_when_the_uncommitted_responses_reach_their_limit() {
        let mut machine = LinkCopy::default();
        machine.lanes.insert(NodeId(0), Lane { in_flight: None, is_due: true });
        // A lane without partitions is removed when it may fetch.
        let may_fetch = |machine: &mut LinkCopy, ms| {
            machine.take_effects(MonoTime::ZERO.plus_ms(ms));
            machine.lanes.is_empty()
        };
        let held = |broker, bytes| Held { broker: NodeId(broker), since: MonoTime::ZERO, bytes, user_count: 1 };
        machine.held.insert(1, held(0, BROKER_BYTES_MAX));
        assert!(!may_fetch(&mut machine, 900));
        machine.held.insert(2, held(1, HELD_BYTES_MAX - BROKER_BYTES_MAX));
        assert!(!may_fetch(&mut machine, 2_900));
        machine.release(2);
        assert!(may_fetch(&mut machine, 2_910));
    }
}
