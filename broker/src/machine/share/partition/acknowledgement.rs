//! Validates and applies the acknowledgements that a request has for one partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use thalweg_model::{ErrorCode, MonoTime, Offset, Refusal, mutant};
use thalweg_wire::messages::share_fetch::AcknowledgementBatch;

use super::{Entry, SharePartition, Version, length, not_held, split};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// Invariant: ascending and disjoint.
#[derive(Clone, Debug)]
pub struct Acknowledgements(Vec<(Range<Offset>, Acknowledgement)>);

impl Acknowledgements {
    /// `is_renewal`: the request says that it renews locks (KIP-1222).
    ///
    /// # Errors
    /// The client's fault (42).
    pub fn parse(batches: &[AcknowledgementBatch], is_renewal: bool) -> Result<Acknowledgements, Refusal> {
        let invalid = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        let mut spans: Vec<(Range<Offset>, Acknowledgement)> = Vec::new();
        for AcknowledgementBatch { first_offset, last_offset, acknowledge_types } in batches {
            let floor = spans.last().map_or(0, |(span, _)| span.end.0);
            if *first_offset < floor || first_offset > last_offset || *last_offset == i64::MAX {
                return invalid("acknowledged offsets must ascend and must not overlap");
            }
            let count = last_offset - first_offset + 1;
            let step = match acknowledge_types.len() as i64 {
                1 => count,
                given if given == count => 1,
                _ => return invalid("a batch needs one acknowledge type, or one for each offset"),
            };
            let mut start = Offset(*first_offset);
            for run in acknowledge_types.chunk_by(|a, b| a == b) {
                let ack = match run[0] {
                    0 => Acknowledgement::Gap,
                    1 => Acknowledgement::Accept,
                    2 => Acknowledgement::Release,
                    3 => Acknowledgement::Reject,
                    4 if is_renewal => Acknowledgement::Renew,
                    _ => return invalid("an acknowledge type is 0 to 3, or 4 in a request with IsRenewAck"),
                };
                if spans.len() == SPAN_COUNT_MAX {
                    return invalid("the request acknowledges more records than a member can hold");
                }
                let end = start.plus(step * run.len() as i64);
                spans.push((start..end, ack));
                start = end;
            }
        }
        Ok(Acknowledgements(spans))
    }

    pub(crate) fn count_from(&self, start: Offset, kind: Acknowledgement) -> u64 {
        let spans = self.0.iter().filter(|(_, ack)| *ack == kind);
        spans.map(|(span, _)| length(&(span.start.max(start)..span.end)).unsigned_abs()).sum()
    }
}

impl SharePartition {
    /// Applies all acknowledgements or none. Returns the version that must be durable before they are confirmed.
    ///
    /// # Errors
    /// The member does not hold a record (121), or names one that was never delivered (42). As in Kafka, offsets below the
    /// start offset are ignored, so that a retry succeeds.
    pub fn acknowledge(
        &mut self,
        now: MonoTime,
        member: &Arc<str>,
        acks: &Acknowledgements,
    ) -> Result<Version, Refusal> {
        let pieces = split(&self.entries, &acks.0);
        self.check(member, acks, &pieces)?;
        self.measure_pace(now, member, &pieces);
        self.entries.clear();
        self.version.0 += u64::from(acks.0.iter().any(|(_, ack)| *ack != Acknowledgement::Renew));
        for (entry, ack) in pieces {
            match ack {
                None => self.push(entry),
                Some(Acknowledgement::Accept | Acknowledgement::Gap) => self.pass_keys_on(&entry.offsets),
                Some(Acknowledgement::Release) => self.end_attempt(now, entry, false),
                Some(Acknowledgement::Reject) => self.end_attempt(now, entry, true),
                Some(Acknowledgement::Renew) => {
                    self.push(Entry { status: self.lock(now, member, entry.poll()), ..entry })
                }
            }
        }
        Ok(if mutant!("share-confirm-durable") { self.durable } else { self.version })
    }

    /// Times the polls whose last records are among the acknowledged `pieces`. A poll's first records say little about the rest.
    fn measure_pace(&mut self, now: MonoTime, member: &str, pieces: &[(Entry, Option<Acknowledgement>)]) {
        // For each poll: whether it has ended, and whether a record is accepted.
        let mut polls = BTreeMap::new();
        for (entry, ack) in pieces {
            let Some(poll) = entry.poll().filter(|_| entry.is_held_by(member)) else { continue };
            let (has_ended, is_accepted) = polls.entry(poll).or_insert((true, false));
            *has_ended &= ack.is_some_and(|ack| ack != Acknowledgement::Renew);
            *is_accepted |= *ack == Some(Acknowledgement::Accept);
        }
        for (poll, (_, is_accepted)) in polls.into_iter().filter(|(_, (has_ended, _))| *has_ended) {
            self.workers.ended(now, member, poll, is_accepted, self.rules.lock_duration_ms);
        }
        if pieces.iter().any(|(_, ack)| *ack == Some(Acknowledgement::Renew)) {
            self.workers.renews(member);
        }
    }

    fn check(
        &self,
        member: &str,
        acks: &Acknowledgements,
        pieces: &[(Entry, Option<Acknowledgement>)],
    ) -> Result<(), Refusal> {
        if !self.entries.is_empty() && acks.0.last().is_some_and(|(offsets, _)| offsets.end > self.end_offset) {
            return Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "an acknowledged offset lies beyond the acquired records",
            ));
        }
        let mut held_count = 0;
        for (entry, ack) in pieces.iter().filter(|(_, ack)| ack.is_some()) {
            if !entry.is_held_by(member) && !mutant!("share-holder") {
                return Err(not_held());
            }
            if *ack == Some(Acknowledgement::Renew) && !self.rules.may_renew {
                return Err(Refusal::new(
                    ErrorCode::InvalidRecordState,
                    "share.renew.acknowledge.enable is false for the group",
                ));
            }
            held_count += if *ack == Some(Acknowledgement::Gap) { 0 } else { length(&entry.offsets) };
        }
        let named = acks.0.iter().filter(|(_, ack)| *ack != Acknowledgement::Gap);
        let named_count: i64 =
            named.map(|(offsets, _)| length(&(offsets.start.max(self.start_offset())..offsets.end))).sum();
        if named_count == held_count { Ok(()) } else { Err(not_held()) }
    }
}

const SPAN_COUNT_MAX: usize = 200_000;
