//! The fate of each record, as clients and the dead-letter topic saw it.

use std::ops::Range;

use thalweg_broker::machine::share::partition::{Acknowledgement, DeadLetter};

use super::RULES;
use crate::checker::Violation;

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// Otherwise the offset holds a marker or an aborted record.
    pub is_record: bool,
    /// Compaction or retention has removed it.
    pub is_deleted: bool,
    pub was_accepted: bool,
    pub was_rejected: bool,
    /// When a broker first confirmed its acceptance or rejection, or wrote its dead letter.
    pub finished_at_ms: Option<u64>,
    /// From the confirmation of each release to the end of its delay.
    pub delays_ms: Vec<Range<u64>>,
    acquisition_count: u32,
    has_dead_letter: bool,
}

/// A lock under one claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lock {
    pub worker: usize,
    pub deadline_ms: u64,
    /// From the deadline to the next attempt.
    pub delay_ms: u64,
}

impl Lock {
    pub(super) fn end(&mut self, now_ms: u64) {
        self.deadline_ms = self.deadline_ms.min(now_ms);
    }
}

impl History {
    pub(super) fn acquired(
        &mut self,
        now_ms: u64,
        delivery_count: u32,
        previous: Option<Lock>,
    ) -> Result<(), Violation> {
        self.acquisition_count += 1;
        self.ensure(previous.is_none_or(|lock| lock.deadline_ms <= now_ms), EXCLUSIVE, "two members hold a record")?;
        self.ensure(
            previous.is_none_or(|lock| lock.deadline_ms + lock.delay_ms <= now_ms),
            DELAYED,
            "a retry is early",
        )?;
        self.ensure(self.is_record && !self.is_deleted, EXCLUSIVE, "an offset without a record is acquired")?;
        let count_max = RULES.delivery_count_max.min(self.acquisition_count);
        self.ensure(delivery_count <= count_max, EXCLUSIVE, "the delivery count is too high")
    }

    pub(super) fn delivered(&self, acquired_at_ms: u64) -> Result<(), Violation> {
        let is_early = self.delays_ms.iter().any(|delay| delay.contains(&acquired_at_ms));
        self.ensure(!is_early, DELAYED, "a retry is early after a confirmed release")?;
        self.ensure(
            self.finished_at_ms.is_none_or(|at| acquired_at_ms <= at),
            EXCLUSIVE,
            "a finished record is delivered",
        )
    }

    pub(super) fn sent(&mut self, ack: Acknowledgement) {
        self.was_accepted |= ack == Acknowledgement::Accept;
        self.was_rejected |= ack == Acknowledgement::Reject;
    }

    pub(super) fn dead_lettered(&mut self, now_ms: u64, letter: &DeadLetter) -> Result<(), Violation> {
        self.has_dead_letter = true;
        self.finished_at_ms.get_or_insert(now_ms);
        let is_due = if letter.is_rejected { self.was_rejected } else { self.is_exhausted() };
        self.ensure(is_due, COMPLETE, "a dead letter has no cause")
    }

    pub(super) fn check_end(&self, has_dead_letter_topic: bool) -> Result<(), Violation> {
        let is_dead =
            if has_dead_letter_topic { self.has_dead_letter } else { self.was_rejected || self.is_exhausted() };
        self.ensure(!self.is_record || self.is_deleted || self.was_accepted || is_dead, COMPLETE, "a record is lost")
    }

    fn is_exhausted(&self) -> bool {
        self.acquisition_count >= RULES.delivery_count_max
    }

    fn ensure(&self, holds: bool, invariant: u8, message: &str) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(Violation { invariant, message: format!("{message}: {self:?}") }) }
    }
}

const EXCLUSIVE: u8 = 26;
pub(super) const COMPLETE: u8 = 27;
const DELAYED: u8 = 52;
