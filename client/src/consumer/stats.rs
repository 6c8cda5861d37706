//! A consumer's counters.

use super::Consumer;

/// Totals since the consumer was created, except for `buffered_bytes` and `lag`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerStats {
    /// Fetch requests that have ended.
    pub fetch_count: u64,
    /// Of record batches, as the brokers sent them.
    pub fetched_bytes: u64,
    /// Records in the batches that were buffered, including aborted ones and those fetched twice.
    pub fetched_record_count: u64,
    /// The part of the byte budget that buffered responses and fetches in flight use now.
    pub buffered_bytes: u64,
    /// The sum of the distances from each position to its last known high watermark.
    pub lag: u64,
    /// Commit requests that succeeded.
    pub commit_count: u64,
    /// Commit requests that failed for at least one partition, including those that were retried.
    pub failed_commit_count: u64,
    /// Assignments received from the group.
    pub rebalance_count: u64,
    /// Positions given up because they were out of range, or because their topic was created again.
    pub reset_count: u64,
    /// Times that a log had lost records below the position.
    pub truncation_count: u64,
}

impl Consumer {
    /// The current counters. Sends no request.
    pub fn stats(&self) -> ConsumerStats {
        let lag_of = |tp| u64::try_from(self.high_watermark(tp)?.since(self.position(tp)?)).ok();
        let mut stats = ConsumerStats {
            buffered_bytes: self.fetcher.budget.used_bytes() as u64,
            lag: self.positions.partitions().keys().filter_map(lag_of).sum(),
            ..self.positions.context.stats
        };
        if let Some(status) = self.group.as_ref().map(|group| group.member.status()) {
            (stats.commit_count, stats.failed_commit_count) = (status.commit_count, status.failed_commit_count);
        }
        stats
    }
}
