//! When a checkpoint begins, and how fast it syncs.
//!
//! A checkpoint costs one sync per segment, so it waits longer the more segments there are, and spreads the syncs over time to
//! leave the disk to the journal.

use std::time::Duration;

/// Of the file that takes frames.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub bytes: u64,
    pub bytes_max: u64,
    pub segment_count: usize,
    /// A frame did not fit.
    pub is_full: bool,
    /// The files are larger than an empty journal's.
    pub can_shrink: bool,
}

/// `age`: since the last checkpoint began.
pub(super) fn is_due(usage: Usage, age: Duration) -> bool {
    match usage.segment_count {
        0 => usage.can_shrink && age >= AGE_MAX,
        count => usage.is_full || age >= AGE_MAX || usage.bytes >= target(usage, count),
    }
}

/// How many of a running checkpoint's segments may stay unsynced for now.
pub(super) fn left(usage: Usage, segment_count: usize, age: Duration) -> usize {
    if usage.is_full {
        return 0;
    }
    let count = segment_count as u64;
    let spread_ms = (count * STEP_PERIOD.as_millis() as u64).clamp(1, SPREAD_MS_MAX);
    let by_time = count.saturating_mul(age.as_millis() as u64) / spread_ms;
    let by_bytes = count.saturating_mul(usage.bytes) / target(usage, segment_count);
    count.saturating_sub(by_time.max(by_bytes)) as usize
}

/// The interval between two checks of whether a checkpoint is due.
pub(super) fn period(usage: Usage) -> Duration {
    if usage.segment_count == 0 { IDLE_PERIOD } else { BUSY_PERIOD }
}

fn target(usage: Usage, segment_count: usize) -> u64 {
    (segment_count as u64 * BYTES_PER_SEGMENT).max(BYTES_MIN).min(usage.bytes_max / 4 * 3).max(1)
}

pub(super) const IDLE_PERIOD: Duration = Duration::from_millis(500);
pub(super) const STEP_PERIOD: Duration = Duration::from_millis(10);
const BUSY_PERIOD: Duration = Duration::from_millis(50);
/// With [`SPREAD_MS_MAX`] below the 30 s after which Linux writes all dirty files in one burst.
const AGE_MAX: Duration = Duration::from_secs(15);
const SPREAD_MS_MAX: u64 = 12_000;
const BYTES_PER_SEGMENT: u64 = 512 << 10;
const BYTES_MIN: u64 = 8 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(bytes: u64, segment_count: usize) -> Usage {
        Usage { bytes, bytes_max: 512 << 20, segment_count, ..Usage::default() }
    }

    #[test]
    fn more_segments_wait_for_more_bytes() {
        assert!(is_due(usage(8 << 20, 12), Duration::ZERO));
        assert!(!is_due(usage(300 << 20, 1000), Duration::ZERO));
        assert!(is_due(usage(384 << 20, 100_000), Duration::ZERO));
        assert!(is_due(usage(8192, 1000), AGE_MAX));
    }

    #[test]
    fn an_empty_journal_writes_only_to_shrink() {
        assert!(!is_due(Usage { is_full: true, ..usage(4096, 0) }, AGE_MAX));
        assert!(is_due(Usage { can_shrink: true, ..usage(4096, 0) }, AGE_MAX));
    }

    #[test]
    fn syncs_are_spread_and_end_before_the_other_file_is_full() {
        assert_eq!(left(usage(0, 0), 1000, Duration::from_secs(1)), 900);
        assert_eq!(left(usage(192 << 20, 1), 1000, Duration::ZERO), 500);
        assert_eq!(left(usage(384 << 20, 1), 1000, Duration::ZERO), 0);
        assert_eq!(left(usage(0, 0), 100_000, Duration::from_secs(12)), 0);
        assert_eq!(left(Usage { is_full: true, ..usage(0, 0) }, 1000, Duration::ZERO), 0);
    }
}
