//! Recent transaction verifications of one partition leader. They cover producers that the log does not know yet, or has evicted.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{MonoTime, ProducerEpoch, ProducerId};

#[derive(Debug, Default)]
pub(crate) struct Verifications(BTreeMap<ProducerId, Verification>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verification {
    epoch: ProducerEpoch,
    /// A log accepts any first sequence. Without this bound, a batch could overtake an earlier one whose verification failed.
    pub lowest_sequence: i32,
    /// The highest transaction number that is known to have ended.
    pub ended_number: i32,
    started_at: MonoTime,
}

impl Verifications {
    pub(crate) fn start(&mut self, id: ProducerId, epoch: ProducerEpoch, sequence: i32, now: MonoTime) {
        if self.0.len() >= COUNT_MAX && !self.0.contains_key(&id) {
            self.0.pop_first();
        }
        let new = Verification { epoch, lowest_sequence: sequence, ended_number: -1, started_at: now };
        let entry = self.0.entry(id).or_insert(new);
        let lowest_sequence = if epoch == entry.epoch { entry.lowest_sequence.min(sequence) } else { sequence };
        *entry = Verification { lowest_sequence, ended_number: entry.ended_number, ..new };
    }

    pub(crate) fn of(&self, id: ProducerId) -> Option<&Verification> {
        self.0.get(&id)
    }

    /// Records that transaction `number` has ended.
    pub(crate) fn ended(&mut self, id: ProducerId, number: i32) {
        if let Some(entry) = self.0.get_mut(&id) {
            entry.ended_number = entry.ended_number.max(number);
        }
    }

    /// The producer's batch is in the log, which checks its sequences from now on.
    pub(crate) fn appended(&mut self, id: ProducerId) {
        if let Some(entry) = self.0.get_mut(&id) {
            entry.lowest_sequence = i32::MAX;
        }
    }

    pub(crate) fn expire(&mut self, now: MonoTime) {
        self.0.retain(|_, entry| now.since(entry.started_at) < RETENTION);
    }
}

/// The default `delivery.timeout.ms` of producers.
const RETENTION: Duration = Duration::from_secs(120);
const COUNT_MAX: usize = 10_000;
