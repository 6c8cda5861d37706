//! Keeps an idempotent producer's pipelined batches behind one that it must retry (REPLICATION P2).

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use thalweg_wire::batch::BatchHeader;

/// A batch's place among the batches of its partition, producer and epoch.
#[derive(Clone, Copy, Debug)]
pub struct BatchPosition {
    /// A hash, because the client chooses the topic's name and the topic may not exist yet.
    stream: u64,
    /// From [`RetryOrder::next_request`].
    request: u64,
    sequence: i32,
}

impl BatchPosition {
    /// `None` unless the batch is idempotent or transactional.
    pub fn of(request: u64, partition: impl Hash, batch: &[u8]) -> Option<BatchPosition> {
        let header = BatchHeader::read_partial(batch).ok()?;
        header.producer_id.is_some().then(|| {
            let key = (partition, header.producer_id.0, header.producer_epoch.0);
            let stream = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
            BatchPosition { stream, request, sequence: header.base_sequence }
        })
    }
}

/// The batches of one connection that failed with a retriable error.
#[derive(Debug, Default)]
pub struct RetryOrder {
    /// Sequences by stream and request. The connection can refuse a batch while earlier ones still wait for the writer.
    failed: BTreeMap<(u64, u64), i32>,
    request_count: u64,
}

impl RetryOrder {
    /// Numbers the requests in the order of their arrival.
    pub fn next_request(&mut self) -> u64 {
        self.request_count += 1;
        self.request_count
    }

    pub fn note_failure(&mut self, batch: BatchPosition) {
        if self.failed.len() == 2 * FAILURES_KEPT {
            let mut failed = Vec::from_iter(std::mem::take(&mut self.failed));
            failed.sort_by_key(|((_, request), _)| *request);
            self.failed.extend(failed.split_off(FAILURES_KEPT));
        }
        self.failed.insert((batch.stream, batch.request), batch.sequence);
    }

    /// Forgets the stream's failures in earlier requests, and returns whether `batch` has a later sequence than the last of them.
    /// A retry never has, so a producer that gave up the failed batch is delayed only once.
    pub fn take_earlier_failure(&mut self, batch: BatchPosition) -> bool {
        let mut last = None;
        while let Some((&key, _)) = self.failed.range((batch.stream, 0)..(batch.stream, batch.request)).next() {
            last = self.failed.remove(&key);
        }

        // Sequences wrap from `i32::MAX` to 0.
        last.is_some_and(|failed| (1..1 << 30).contains(&(batch.sequence.wrapping_sub(failed) & i32::MAX)))
    }
}

const FAILURES_KEPT: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(stream: u64, request: u64, sequence: i32) -> BatchPosition {
        BatchPosition { stream, request, sequence }
    }

    #[test]
    fn only_a_later_batch_of_the_same_stream_follows_a_failure() {
        for (failed, stream, sequence, follows) in
            [(5, 0, 6, true), (5, 0, 5, false), (5, 1, 6, false), (i32::MAX, 0, 0, true), (0, 0, i32::MAX, false)]
        {
            let mut order = RetryOrder::default();
            order.note_failure(at(0, 1, failed));
            assert_eq!(order.take_earlier_failure(at(stream, 2, sequence)), follows, "{failed}, {sequence}");
            assert!(!order.take_earlier_failure(at(stream, 3, sequence)));
        }
    }

    #[test]
    fn a_waiting_batch_takes_only_the_failures_before_it() {
        let mut order = RetryOrder::default();
        order.note_failure(at(0, 1, 1));
        order.note_failure(at(0, 3, 3));
        let follows = [at(0, 0, 0), at(0, 2, 2), at(0, 4, 4)].map(|batch| order.take_earlier_failure(batch));
        assert_eq!(follows, [false, true, true]);
    }

    #[test]
    fn a_full_table_keeps_the_latest_failures() {
        let mut order = RetryOrder::default();
        (0..40_000).for_each(|request| order.note_failure(at(39_999 - request, request, 0)));
        assert!(order.failed.len() <= 2 * FAILURES_KEPT);
        assert!((0..FAILURES_KEPT as u64).all(|stream| order.take_earlier_failure(at(stream, 40_000, 1))));
    }
}
