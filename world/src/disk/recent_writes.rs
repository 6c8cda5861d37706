//! Tells which bytes of a file were appended so recently that they are still in memory.
//!
//! ZFS has its own cache and no `RWF_NOWAIT`, so the kernel calls all of its bytes cold. Without this, readers at the end of a log
//! would queue with those that wait for the disk.

use std::time::{Duration, Instant};

/// The time and position of the first write in each of the last two periods, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentWrites([Option<(Instant, u64)>; 2]);

impl RecentWrites {
    pub fn note(&mut self, position: u64, now: Instant) {
        if self.0[1].is_none_or(|(began, _)| now.duration_since(began) >= PERIOD) {
            self.0 = [self.0[1], Some((now, position))];
        }
    }

    /// True for at least one period after the append, and for at most two.
    pub fn contains(&self, position: u64, now: Instant) -> bool {
        self.0.iter().flatten().any(|(began, first)| position >= *first && now.duration_since(*began) < 2 * PERIOD)
    }
}

const PERIOD: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    /// Method: one byte is appended each second.
    #[test]
    fn only_the_appends_of_the_last_seconds_count() {
        let (mut writes, start) = (RecentWrites::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        assert!(!writes.contains(0, start));
        for second in 0..=12 {
            writes.note(second, at(second));
        }
        let first = |second| (0..=12).find(|position| writes.contains(*position, at(second)));
        assert_eq!([12, 15, 20].map(first), [Some(5), Some(10), None]);
    }
}
