//! Tells which bytes of a file were appended so recently that they are still in memory.

use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(super) struct RecentWrites {
    /// ZFS has its own cache and no `RWF_NOWAIT`, so the kernel calls all of its bytes cold. Without this, readers at the end of a
    /// log would queue with those that wait for the disk.
    cached: Window<5>,
    /// Short, because the kernel does not tell whether a page was evicted and read again.
    just_written: Window<1>,
}

/// The time and position of the first write in each of the last two periods, oldest first.
#[derive(Debug, Default)]
struct Window<const PERIOD_SECONDS: u64>([Option<(Instant, u64)>; 2]);

impl RecentWrites {
    pub(super) fn note(&mut self, position: u64, now: Instant) {
        self.cached.note(position, now);
        self.just_written.note(position, now);
    }

    /// A read at `position` would have waited for the disk.
    pub(super) fn note_miss(&mut self, position: u64, now: Instant) {
        if self.is_just_written(position, now) {
            self.just_written = Window::default();
        }
    }

    /// A guess for file systems that cannot tell.
    pub(super) fn is_cached(&self, position: u64, now: Instant) -> bool {
        self.cached.contains(position, now)
    }

    /// See [`super::DiskFile::is_just_written`].
    pub(super) fn is_just_written(&self, position: u64, now: Instant) -> bool {
        self.just_written.contains(position, now)
    }
}

impl<const PERIOD_SECONDS: u64> Window<PERIOD_SECONDS> {
    const PERIOD: Duration = Duration::from_secs(PERIOD_SECONDS);

    fn note(&mut self, position: u64, now: Instant) {
        if self.0[1].is_none_or(|(began, _)| now.duration_since(began) >= Self::PERIOD) {
            self.0 = [self.0[1], Some((now, position))];
        }
    }

    /// True for at least one period after the append, and for at most two.
    fn contains(&self, position: u64, now: Instant) -> bool {
        let mut newest_first = self.0.iter().rev().flatten();
        newest_first.any(|(began, first)| position >= *first && now.duration_since(*began) < 2 * Self::PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Method: one byte is appended each second.
    #[test]
    fn only_the_appends_of_the_last_seconds_count() {
        let (mut writes, start) = (RecentWrites::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        assert!(!writes.is_cached(0, start));
        for second in 0..=12 {
            writes.note(second, at(second));
        }
        let first = |second| (0..=12).find(|position| writes.is_cached(*position, at(second)));
        assert_eq!([12, 15, 20].map(first), [Some(5), Some(10), None]);
        let first = |second| (0..=12).find(|position| writes.is_just_written(*position, at(second)));
        assert_eq!([12, 13, 14].map(first), [Some(11), Some(12), None]);
    }

    #[test]
    fn only_a_miss_of_the_latest_appends_ends_the_trust_in_them() {
        let (mut writes, now) = (RecentWrites::default(), Instant::now());
        writes.note(100, now);
        writes.note_miss(99, now);
        assert!(writes.is_just_written(100, now));
        writes.note_miss(150, now);
        assert!(!writes.is_just_written(100, now));
        writes.note(200, now);
        assert_eq!([199, 200].map(|position| writes.is_just_written(position, now)), [false, true]);
    }
}
