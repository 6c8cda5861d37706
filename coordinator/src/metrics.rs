//! A coordinator's metrics, which are cheap to update and to read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_proto::v1::TransactionalIdRecord;
use thalweg_proto::v1::transactional_id_record::Phase;

use crate::registry::transactions::Transactions;

/// Plain counters, which an exporter reads.
#[derive(Debug, Default)]
pub struct CoordinatorMetrics {
    pub raft_term: AtomicU64,
    /// 1 while this node leads.
    pub is_leader: AtomicU64,
    pub last_log_index: AtomicU64,
    pub last_applied_index: AtomicU64,
    pub brokers: AtomicU64,
    pub topics: AtomicU64,
    pub partitions: AtomicU64,
    /// Partitions without a leader.
    pub partitions_offline: AtomicU64,
    pub brokers_fenced: AtomicU64,
    pub groups: AtomicU64,
    /// Groups that have members.
    pub groups_with_members: AtomicU64,
    /// Since this node began to lead.
    pub rebalances: AtomicU64,
    pub feed_subscribers: AtomicU64,
    pub commands: AtomicU64,
    /// Raft entries that carried them.
    pub entries: AtomicU64,
    /// From handing an entry to Raft until it is applied.
    pub commit_latency: Histogram,
}

/// Every coordinator counts the decisions that it applies.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TransactionMetrics {
    pub ids: AtomicU64,
    pub open: AtomicU64,
    /// Decided, with markers outstanding.
    pub ending: AtomicU64,
    pub committed: AtomicU64,
    pub aborted: AtomicU64,
    /// The part of `aborted` that a timeout or an operator caused.
    pub timed_out: AtomicU64,
}

impl TransactionMetrics {
    /// A transaction is written in a prepare phase exactly once.
    pub(crate) fn count(&self, record: &TransactionalIdRecord) {
        let counter = match record.phase() {
            Phase::PrepareCommit => &self.committed,
            Phase::PrepareAbort => &self.aborted,
            Phase::Empty | Phase::Ongoing | Phase::CompleteCommit | Phase::CompleteAbort => return,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        if record.previous.is_some_and(|previous| previous.timed_out) {
            self.timed_out.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn refresh(&self, transactions: &Transactions) {
        let count = |phase| transactions.count_in(phase) as u64;
        self.ids.store(transactions.id_count() as u64, Ordering::Relaxed);
        self.open.store(count(Phase::Ongoing), Ordering::Relaxed);
        self.ending.store(count(Phase::PrepareCommit) + count(Phase::PrepareAbort), Ordering::Relaxed);
    }
}

/// Counts durations by upper bound.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    pub fn record(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| *bound < us);
        if let Some(count) = self.buckets.get(bucket) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Upper bound in microseconds, inclusive (`None`: no bound), and how many lie in that bucket alone.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<u64>, u64)> {
        let bounds = BOUNDS_US.iter().copied().map(Some).chain([None]);
        bounds.zip(self.buckets.iter().map(|count| count.load(Ordering::Relaxed)))
    }

    pub fn sum_us(&self) -> u64 {
        self.sum_us.load(Ordering::Relaxed)
    }
}

const BOUNDS_US: [u64; 13] =
    [100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 5_000_000];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_falls_into_the_bucket_whose_bound_it_reaches() {
        let histogram = Histogram::default();
        for us in [100, 101, 9_000_000] {
            histogram.record(Duration::from_micros(us));
        }
        let counted: Vec<_> = histogram.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [(Some(100), 1), (Some(250), 1), (None, 1)]);
        assert_eq!(histogram.sum_us(), 9_000_201);
    }
}
