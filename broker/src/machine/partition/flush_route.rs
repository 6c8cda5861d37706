//! Chooses between the journal and a sync of the segment for a flush (REPLICATION J1).
//!
//! The journal writes the bytes twice and saves a sync. A sync is about three disk operations, in whose time a disk writes about
//! 128 KiB. While few logs are flushing, their syncs run in parallel and none waits, so only small flushes gain from the journal.

/// A flush of up to this size always goes through the journal.
pub(crate) const SMALL_BYTES: usize = 32 << 10;
const LARGE_BYTES: usize = 128 << 10;

/// The largest flush for the journal, while `flush_count` flushes of a directory are under way and `thread_count` threads sync
/// its segments. It rises with the number of syncs that each thread would have to do in turn.
pub(crate) fn journal_bytes_max(flush_count: usize, thread_count: usize) -> usize {
    SMALL_BYTES.saturating_mul(flush_count / thread_count.max(1)).clamp(SMALL_BYTES, LARGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_rises_once_syncs_would_queue() {
        let limits = [1, 16, 31, 32, 48, 64, 100_000].map(|count| journal_bytes_max(count, 16) >> 10);
        assert_eq!(limits, [32, 32, 32, 64, 96, 128, 128]);
    }
}
