//! A fetch that waits for enough records (Kafka's delayed fetch).
//!
//! ```text
//! Waiting --enough bytes, or a partition that cannot be read--> Ready
//!         --max_wait passed--> answered as it is; the caller keeps the time
//! ```

/// Counts the bytes that are available to a waiting fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delayed {
    min_bytes: u64,
    /// By the partition's index in the fetch.
    available: Vec<u64>,
    total: u64,
}

impl Delayed {
    /// `available` holds each partition's bytes at the time that the fetch was parked.
    pub(crate) fn new(min_bytes: u64, available: Vec<u64>) -> Delayed {
        let total = available.iter().sum();
        Delayed { min_bytes, available, total }
    }

    /// Updates one partition's bytes. `None` means that it cannot be read, which the client must learn at once.
    /// Returns whether to respond now.
    pub(crate) fn looked(&mut self, index: usize, bytes: Option<u64>) -> bool {
        let Some(bytes) = bytes else { return true };
        if let Some(available) = self.available.get_mut(index) {
            self.total = self.total - *available + bytes;
            *available = bytes;
        }
        self.is_ready()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.total >= self.min_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_all_partitions_count_together() {
        let mut delayed = Delayed::new(100, vec![0, 30]);
        assert!(!delayed.looked(0, Some(60)));
        assert!(!delayed.looked(0, Some(69)), "a second look replaces the first");
        assert!(delayed.looked(0, Some(70)));
    }

    #[test]
    fn a_partition_that_cannot_be_read_ends_the_wait() {
        assert!(Delayed::new(100, vec![0]).looked(0, None));
    }
}
