//! The leader epochs of the records that a consumer has fetched from one partition (KIP-320).

use thalweg_model::{LeaderEpoch, Offset};

#[derive(Clone, Debug)]
pub(super) struct Epochs {
    start: Offset,
    /// Of the record before `start`.
    start_epoch: LeaderEpoch,
    /// Where each later epoch begins, ascending.
    changes: Vec<(Offset, LeaderEpoch)>,
    /// Exclusive: the next offset to fetch.
    pub(super) end: Offset,
}

impl Epochs {
    pub(super) fn new(start: Offset, start_epoch: LeaderEpoch) -> Epochs {
        Epochs { start, start_epoch, changes: Vec::new(), end: start }
    }

    /// The epoch of the record before `offset`; none outside of what was fetched.
    pub(super) fn below(&self, offset: Offset) -> LeaderEpoch {
        if !(self.start..=self.end).contains(&offset) {
            return LeaderEpoch::NONE;
        }
        self.changes.iter().rfind(|(first, _)| *first < offset).map_or(self.start_epoch, |(_, epoch)| *epoch)
    }

    /// Notes a batch that ends before `end`.
    pub(super) fn extend(&mut self, end: Offset, epoch: LeaderEpoch) {
        if end <= self.end {
            return;
        }
        if epoch != self.below(self.end) {
            self.changes.push((self.end, epoch));
        }
        self.end = end;
        if self.changes.len() > CHANGE_COUNT_MAX {
            (self.start_epoch, self.start) = (self.changes.remove(0).1, self.changes[0].0);
        }
    }

    /// Makes `offset` the next one to fetch.
    pub(super) fn move_to(&mut self, offset: Offset) {
        if (self.start..=self.end).contains(&offset) {
            self.changes.retain(|(first, _)| *first < offset);
            self.end = offset;
        } else {
            *self = Epochs::new(offset, LeaderEpoch::NONE);
        }
    }

    /// Where the fetched records stop matching a log whose last common `epoch` ends at `epoch_end`.
    pub(super) fn divergence(&self, epoch: LeaderEpoch, epoch_end: Offset) -> Offset {
        let later = self.changes.iter().find(|(_, fetched)| *fetched > epoch);
        later.map_or(self.end, |(first, _)| *first).min(epoch_end)
    }
}

const CHANGE_COUNT_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_diverge_where_their_last_common_epoch_ends_first() {
        let mut epochs = Epochs::new(Offset(0), LeaderEpoch::NONE);
        epochs.extend(Offset(10), LeaderEpoch(1));
        epochs.extend(Offset(60), LeaderEpoch(2));
        assert_eq!([0, 10, 11, 60, 61].map(|offset| epochs.below(Offset(offset)).0), [-1, 1, 2, 2, -1]);
        let divergence = |(epoch, end)| epochs.divergence(LeaderEpoch(epoch), Offset(end)).0;
        assert_eq!([(2, 90), (2, 40), (1, 30), (1, 5)].map(divergence), [60, 40, 10, 5]);
    }
}
