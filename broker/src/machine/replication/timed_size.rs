//! Sizes a transfer by how long the last ones took, so that whatever queues behind it waits for a bounded time.

use std::time::Duration;

/// A limit in bytes that starts at `MIN`, and never falls below it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedSize<const MIN: usize> {
    bytes: usize,
}

impl<const MIN: usize> Default for TimedSize<MIN> {
    fn default() -> Self {
        TimedSize { bytes: MIN }
    }
}

impl<const MIN: usize> TimedSize<MIN> {
    pub(crate) fn bytes(self) -> usize {
        self.bytes
    }

    /// Moves the limit towards what would have taken `target`.
    pub(crate) fn observe(&mut self, bytes: usize, took: Duration, target: Duration) {
        let fitting = || (bytes as f64 * target.div_duration_f64(took)) as usize;
        if took > target {
            // One stall must not undo everything that was measured before.
            self.bytes = fitting().clamp(self.bytes / 2, self.bytes).max(MIN);
        } else if bytes > self.bytes / 2 {
            // Buffers make a small transfer look faster than a large one would be.
            self.bytes = fitting().clamp(self.bytes, bytes.saturating_mul(2));
        }
    }
}

/// The bytes that a follower requests from one leader at a time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResponseSize {
    size: TimedSize<RESPONSE_BYTES_MIN>,
    /// The shortest time from a request to the first byte of its response.
    round_trip: Option<Duration>,
    /// By how much the recent transfers outweigh the waits between them; at most twice [`SATURATED_AFTER`].
    busy: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseTimes {
    /// From the request to the first byte. It includes the leader's wait for records.
    pub wait: Duration,
    /// From the first byte to the last.
    pub transfer: Duration,
}

impl ResponseSize {
    pub(crate) fn bytes(self) -> usize {
        self.size.bytes()
    }

    /// Returns whether the link was the bottleneck: the response was full, and most of its time went into the transfer.
    pub(crate) fn observe(&mut self, bytes: usize, ResponseTimes { wait, transfer }: ResponseTimes) -> bool {
        let round_trip = self.round_trip.map_or(wait, |least| least.min(wait));
        self.round_trip = Some(round_trip);
        let target = TRANSFER_TIME.max(round_trip * ROUND_TRIPS_PER_TRANSFER);

        let is_bottleneck = bytes > self.bytes() / 2 && transfer > target / 2 && transfer > wait * 4;
        self.size.observe(bytes, transfer, target);
        self.busy = (self.busy + transfer).saturating_sub(wait * 4).min(SATURATED_AFTER * 2);
        is_bottleneck
    }

    /// Whether the link has hardly been idle for a while. A single burst does not saturate it.
    pub(crate) fn is_saturated(self) -> bool {
        self.busy >= SATURATED_AFTER
    }
}

const RESPONSE_BYTES_MIN: usize = 64 << 10;
const TRANSFER_TIME: Duration = Duration::from_millis(25);
const SATURATED_AFTER: Duration = Duration::from_millis(500);
/// The link is idle for one round trip between two responses.
const ROUND_TRIPS_PER_TRANSFER: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    /// Full responses of at most 10 MB. Returns the size in kB, and whether the link was the bottleneck of the last.
    fn settle(size: &mut ResponseSize, megabytes_per_second: u64, round_trip_ms: u64) -> (usize, bool) {
        let mut is_bottleneck = false;
        for _ in 0..12 {
            let bytes = size.bytes().min(10_000_000);
            let transfer = Duration::from_nanos(bytes as u64 * 1_000 / megabytes_per_second);
            is_bottleneck = size.observe(bytes, ResponseTimes { wait: Duration::from_millis(round_trip_ms), transfer });
        }
        ((size.bytes() + 500) / 1_000, is_bottleneck)
    }

    #[test]
    fn responses_follow_the_speed_of_the_link() {
        let mut size = ResponseSize::default();
        assert_eq!(settle(&mut size, 1_000, 1), (20_000, false));
        assert_eq!(settle(&mut size, 10, 1), (250, true));
        assert_eq!(settle(&mut size, 1, 1), (66, true));
        assert_eq!(settle(&mut size, 100, 1), (2_500, true));
    }

    #[test]
    fn a_distant_leader_sends_enough_to_keep_the_link_busy() {
        assert_eq!(settle(&mut ResponseSize::default(), 10, 50), (5_000, true));
    }

    #[test]
    fn a_link_is_saturated_until_the_leader_waits_for_records() {
        let mut size = ResponseSize::default();
        settle(&mut size, 1, 1);
        assert!(size.is_saturated());
        size.observe(0, ResponseTimes { wait: Duration::from_millis(200), transfer: Duration::ZERO });
        assert!(!size.is_saturated());
    }

    #[test]
    fn small_quick_transfers_change_nothing() {
        let mut size = TimedSize::<1_000>::default();
        for bytes in [0, 1, 500] {
            size.observe(bytes, Duration::ZERO, TRANSFER_TIME);
        }
        assert_eq!(size.bytes(), 1_000);
    }
}
