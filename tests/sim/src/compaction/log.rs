//! A compacted log of one-record batches, cleaned by the production rules.

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::LeaderEpochs;
use thalweg_storage::cleaner::rules::{BatchFacts, BatchKind, CleaningRules, RecordFacts};

pub(super) const KEY_COUNT: usize = 16;
pub(super) const PRODUCER_COUNT: usize = 2;

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub batches: Vec<Batch>,
    pub cleaned_offset: Offset,
    pub flushed_offset: Offset,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Batch {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    pub content: Content,
    pub delete_horizon: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Content {
    /// `producer` is set while the batch is transactional.
    Record {
        key: usize,
        is_tombstone: bool,
        producer: Option<usize>,
    },
    Marker {
        producer: usize,
        commits: bool,
    },
    Empty,
}

/// What a `read_committed` consumer makes of a log.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    /// A value is identified by where it was written.
    values: [Option<(i64, i32)>; KEY_COUNT],
    /// The first offset of each producer's open transaction.
    open: [Option<Offset>; PRODUCER_COUNT],
}

/// A cleaning pass that has replaced the segments below `next_offset`.
#[derive(Debug)]
pub(super) struct Pass {
    pub rules: CleaningRules,
    pub next_offset: Offset,
    key_map: [Option<Offset>; KEY_COUNT],
}

impl Log {
    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |last| last.offset.plus(1))
    }

    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.batches.last().map(|last| last.epoch)
    }

    /// The index of the first batch at or after `offset`.
    pub(super) fn index_of(&self, offset: Offset) -> usize {
        self.batches.partition_point(|batch| batch.offset < offset)
    }

    /// From the batches alone, as on a replica that has copied them.
    pub(super) fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let mut epochs = LeaderEpochs::default();
        for batch in &self.batches {
            epochs.assign(batch.epoch, batch.offset);
        }
        epochs.end_offset(epoch, self.end())
    }

    pub(super) fn truncate(&mut self, to: Offset) {
        self.batches.truncate(self.index_of(to));
        self.cleaned_offset = self.cleaned_offset.min(self.end());
        self.flushed_offset = self.flushed_offset.min(self.end());
    }

    pub(super) fn table(&self, end: Offset) -> Table {
        let (mut table, mut outcomes, mut is_found) = (Table::default(), [None; PRODUCER_COUNT], [false; KEY_COUNT]);
        for batch in self.batches[..self.index_of(end)].iter().rev() {
            match batch.content {
                Content::Marker { producer, commits } => outcomes[producer] = Some(commits),
                Content::Record { producer: Some(id), .. } if outcomes[id].is_none() => {
                    table.open[id] = Some(batch.offset)
                }
                Content::Record { producer: Some(id), .. } if outcomes[id] == Some(false) => {}
                Content::Record { key, is_tombstone, .. } if !is_found[key] => {
                    is_found[key] = true;
                    table.values[key] = (!is_tombstone).then_some((batch.offset.0, batch.epoch.0));
                }
                Content::Record { .. } | Content::Empty => {}
            }
        }
        table
    }

    pub(super) fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        self.table(high_watermark).open.into_iter().flatten().fold(high_watermark, Offset::min)
    }

    pub(super) fn begin_pass(&mut self, rules: CleaningRules) -> Pass {
        self.flushed_offset = self.end();
        let mut key_map = [None; KEY_COUNT];
        for index in self.index_of(rules.dirty.start)..self.index_of(rules.dirty.end) {
            if let Content::Record { key, .. } = self.batches[index].content
                && CleaningRules::maps(self.kind_of(index))
            {
                key_map[key] = Some(self.batches[index].offset);
            }
        }
        Pass { rules, next_offset: Offset::ZERO, key_map }
    }

    /// The cleaned batches of `pass.next_offset..to`, and the offset after the last expired tombstone or marker among them.
    pub(super) fn cleaned(&self, pass: &Pass, to: Offset) -> (Vec<Batch>, Option<Offset>) {
        let (mut kept, mut removed_below, end) = (Vec::new(), None, self.index_of(to));
        for index in self.index_of(pass.next_offset)..end {
            let mut batch = self.batches[index];
            let is_other_epoch = |other: usize| self.batches.get(other).is_none_or(|other| other.epoch != batch.epoch);
            let facts = BatchFacts {
                offsets: batch.offset..batch.offset.plus(1),
                kind: self.kind_of(index),
                delete_horizon: batch.delete_horizon,
                is_in_producer_state: false,
                is_epoch_boundary: is_other_epoch(index.wrapping_sub(1)) || is_other_epoch(index + 1),
                is_segment_end: index + 1 == end,
            };
            let mut record =
                RecordFacts { offset: batch.offset, has_key: true, is_tombstone: false, is_superseded: false };
            if let Content::Record { key, is_tombstone, producer } = &mut batch.content {
                (record.is_tombstone, record.is_superseded) = (*is_tombstone, pass.key_map[*key] > Some(batch.offset));
                *producer = None;
            }
            let is_last_tombstone = facts.kind == BatchKind::Data && record.is_tombstone && !record.is_superseded;
            let can_expire = is_last_tombstone || facts.kind == BatchKind::Marker;
            if !matches!(batch.content, Content::Empty) && pass.rules.keeps_record(&facts, &record) {
                kept.push(Batch { delete_horizon: pass.rules.delete_horizon(&facts).filter(|_| can_expire), ..batch });
                continue;
            }
            removed_below = can_expire.then_some(facts.offsets.end).or(removed_below);
            kept.extend(CleaningRules::keeps_empty(&facts).then_some(Batch { content: Content::Empty, ..batch }));
        }
        (kept, removed_below)
    }

    fn kind_of(&self, index: usize) -> BatchKind {
        let id = match self.batches[index].content {
            Content::Marker { .. } => return BatchKind::Marker,
            Content::Record { producer: None, .. } | Content::Empty => return BatchKind::Data,
            Content::Record { producer: Some(id), .. } => id,
        };
        let commits = self.batches[index..].iter().find_map(|batch| match batch.content {
            Content::Marker { producer, commits } => (producer == id).then_some(commits),
            Content::Record { .. } | Content::Empty => None,
        });
        if commits == Some(false) { BatchKind::Aborted } else { BatchKind::Data }
    }
}
