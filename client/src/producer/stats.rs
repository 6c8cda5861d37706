//! A producer's counters.

/// What a producer has done since it was created. Each accepted record ends as acknowledged, unacknowledged or failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerStats {
    /// Records for which `send` returned a delivery.
    pub accepted_count: u64,
    /// Records that a broker confirmed.
    pub acknowledged_count: u64,
    /// Records that were written to a socket under [`Acks::None`](super::Acks::None).
    pub unacknowledged_count: u64,
    /// Records whose delivery ended with an error, including those with an unknown outcome.
    pub failed_count: u64,
    /// Attempts to send a Produce request.
    pub request_count: u64,
    /// Attempts to send a batch, including retries.
    pub batch_count: u64,
    /// Attempts to send a batch after its first.
    pub retry_count: u64,
    /// The size of the batches that were sent, after compression and including retries.
    pub sent_bytes: u64,
    /// The part of `buffer_bytes` that is in use now.
    pub buffered_bytes: usize,
}
