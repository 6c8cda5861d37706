//! Keeps an idempotent producer's pipelined batches behind one that it must retry (REPLICATION P2).

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use thalweg_wire::batch::BatchHeader;

/// A batch's place among the batches of its partition, producer and epoch.
#[derive(Clone, Copy, Debug)]
pub struct BatchPosition {
    /// A hash, because the client chooses the topic's name and the topic may not exist yet.
    stream: u64,
    sequence: i32,
}

impl BatchPosition {
    /// `None` unless the batch is idempotent and outside a transaction. Transactions have their own check.
    pub fn of(partition: impl Hash, batch: &[u8]) -> Option<BatchPosition> {
        let header = BatchHeader::read_partial(batch).ok()?;
        (header.producer_id.is_some() && !header.is_transactional()).then(|| {
            let key = (partition, header.producer_id.0, header.producer_epoch.0);
            let stream = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
            BatchPosition { stream, sequence: header.base_sequence }
        })
    }
}

/// For each stream of one connection, the sequence of the latest batch that failed with a retriable error.
#[derive(Debug, Default)]
pub struct RetryOrder {
    failed: BTreeMap<u64, i32>,
}

impl RetryOrder {
    pub fn note_failure(&mut self, batch: BatchPosition) {
        if self.failed.len() == STREAMS_MAX && !self.failed.contains_key(&batch.stream) {
            self.failed.pop_first();
        }
        self.failed.insert(batch.stream, batch.sequence);
    }

    /// Forgets the stream's failure, and returns whether `batch` lies after the failed batch. A retry never does, so a
    /// producer that gave up the failed batch is delayed only once.
    pub fn take_earlier_failure(&mut self, batch: BatchPosition) -> bool {
        // Sequences wrap from `i32::MAX` to 0.
        let distance = |failed: i32| batch.sequence.wrapping_sub(failed) & i32::MAX;
        self.failed.remove(&batch.stream).is_some_and(|failed| (1..1 << 30).contains(&distance(failed)))
    }
}

const STREAMS_MAX: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_batch_of_the_same_stream_follows_a_failure() {
        for (failed, stream, sequence, follows) in
            [(5, 0, 6, true), (5, 0, 5, false), (5, 1, 6, false), (i32::MAX, 0, 0, true), (0, 0, i32::MAX, false)]
        {
            let mut order = RetryOrder::default();
            order.note_failure(BatchPosition { stream: 0, sequence: failed });
            assert_eq!(order.take_earlier_failure(BatchPosition { stream, sequence }), follows, "{failed}, {sequence}");
            assert!(!order.take_earlier_failure(BatchPosition { stream, sequence }));
        }
    }

    #[test]
    fn the_number_of_streams_is_bounded() {
        let mut order = RetryOrder::default();
        (0..20_000).for_each(|stream| order.note_failure(BatchPosition { stream, sequence: 0 }));
        assert_eq!(order.failed.len(), STREAMS_MAX);
    }
}
