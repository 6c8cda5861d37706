//! Finds how much of the backlog the journal should take on this disk.
//!
//! A flush costs fewer bytes in its segment, so segments should take all that the disk has operations for. If they are given more, the
//! disk writes fewer bytes than it could. The balance therefore measures the disk's bandwidth with the journal alone, and then lowers the
//! journal's share for as long as the disk stays near that bandwidth.

use std::time::Duration;

use thalweg_model::MonoTime;

#[derive(Debug)]
pub(super) struct Balance {
    /// Each four levels double the journal's share. At [`LEVEL_MAX`] it has everything.
    level: u32,
    bandwidth: Option<Bandwidth>,
    /// The last measurement, if it was too low.
    low_rate: Option<f64>,
    /// The highest rate of syncs in the last seconds.
    sync_rate_peak: f64,
}

/// The shares of segments and the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Split {
    pub sync_count_max: usize,
    /// What one commit takes from the backlog. A disk serves its requests in turn, so larger commits crowd out the syncs.
    pub commit_bytes: usize,
}

/// What the disk did under one split.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    pub split: Split,
    /// All bytes a second, including those of checkpoints.
    pub written_rate: f64,
    /// Syncs of segments a second.
    pub sync_rate: f64,
    /// The part of the flushed bytes that bypassed the journal, from 0 to 1.
    pub direct_share: f64,
    /// The part of the journal's bytes that compression saved, from 0 to 1.
    pub saved_share: f64,
    /// How long the backlog at its end would take to serve.
    pub backlog_seconds: f64,
    /// Flushes queued throughout.
    pub was_queueing: bool,
}

/// In bytes a second.
#[derive(Debug)]
struct Bandwidth {
    peak: f64,
    /// A moving average of all measurements.
    recent: f64,
    measured_at: MonoTime,
}

impl Balance {
    pub(super) fn new() -> Balance {
        Balance { level: FIRST_LEVEL, bandwidth: None, low_rate: None, sync_rate_peak: 0.0 }
    }

    /// The split while flushes queue.
    pub(super) fn split(&self, now: MonoTime) -> Split {
        if self.current_bandwidth(now).is_none() || self.level == LEVEL_MAX {
            return Split::JOURNAL_ONLY;
        }
        // Beyond the largest commit, the syncs become fewer instead.
        let level = self.level.min(LEVEL_OF_LARGEST_COMMIT);
        let commit_bytes = (COMMIT_BYTES_MIN << (level / 4)) * (4 + level as usize % 4) / 4;
        Split { sync_count_max: SYNC_COUNT_MAX >> (self.level - level).div_ceil(4), commit_bytes }
    }

    /// Whether the disk is slower than compression. Not while its bandwidth is measured, which compressed commits might not fill.
    pub(super) fn gains_by_compression(&self, now: MonoTime) -> bool {
        self.current_bandwidth(now).is_some_and(|known| known.peak < COMPRESSION_RATE)
    }

    fn current_bandwidth(&self, now: MonoTime) -> Option<&Bandwidth> {
        self.bandwidth.as_ref().filter(|known| now.since(known.measured_at) < BANDWIDTH_AGE_MAX)
    }

    /// What the disk writes in `time`; 0 if that is not known.
    pub(super) fn bytes_in(&self, time: Duration) -> usize {
        self.bandwidth.as_ref().map_or(0, |known| (known.peak * time.as_secs_f64()) as usize)
    }

    pub(super) fn measured(&mut self, now: MonoTime, found: Measurement) {
        let rate = found.written_rate;
        if found.split == Split::JOURNAL_ONLY {
            match &mut self.bandwidth {
                _ if found.saved_share > 0.0 => {}
                _ if found.was_queueing => {
                    self.bandwidth = Some(Bandwidth { peak: rate, recent: rate, measured_at: now })
                }
                Some(known) => known.measured_at = now,
                None => {}
            }
            (self.level, self.low_rate) = (self.level.min(LEVEL_MAX - 1), None);
            return;
        }

        let Some(known) = &mut self.bandwidth else { return };
        known.recent += (rate - known.recent) / 4.0;
        known.peak = known.peak.max(known.recent);
        self.sync_rate_peak = found.sync_rate.max(self.sync_rate_peak * PEAK_DECAY);
        // Without compression, the segments save half of their share. A smaller loss than that leaves the rate above the journal's.
        let saving = found.direct_share * (1.0 - found.saved_share) / (2.0 - found.saved_share);
        if rate >= known.peak * (1.0 - LOSS_MAX.min(saving)) {
            let step = if rate >= known.peak * FULL_RATIO { 2 } else { 1 };
            (self.level, self.low_rate) = (self.level.saturating_sub(step), None);
            return;
        }

        // The load may be too low to fill the disk. The journal then gets more only slowly, because its second write comes late.
        if found.backlog_seconds < SHORT_BACKLOG_SECONDS {
            (self.level, self.low_rate) = ((self.level + 1).min(LEVEL_MAX), None);
            return;
        }

        // The disk had operations to spare, so it was busy with writes that we do not count, such as the kernel's writeback of
        // journaled bytes. More for the journal would cause more of those.
        if found.sync_rate < self.sync_rate_peak / 2.0 {
            return;
        }

        let is_near = rate >= known.peak * NEAR_RATIO;
        // More for the journal brought no more bytes, so the peak included a burst.
        if is_near && self.low_rate.is_some_and(|before| rate < before * 1.05) {
            known.peak = known.peak.midpoint(rate);
        }
        (self.level, self.low_rate) = ((self.level + if is_near { 2 } else { 4 }).min(LEVEL_MAX), Some(rate));
    }
}

impl Split {
    pub(super) const JOURNAL_ONLY: Split = Split { sync_count_max: 0, commit_bytes: usize::MAX };
}

const COMMIT_BYTES_MIN: usize = 32 << 10;
const SYNC_COUNT_MAX: usize = 32;
/// 128 KiB a commit.
const FIRST_LEVEL: u32 = 8;
/// 4 MiB, which is one frame.
const LEVEL_OF_LARGEST_COMMIT: u32 = 28;
/// The level below it has one sync at a time.
const LEVEL_MAX: u32 = LEVEL_OF_LARGEST_COMMIT + 4 * SYNC_COUNT_MAX.ilog2() + 1;
/// Above the noise of a measurement.
const LOSS_MAX: f64 = 0.12;
const SHORT_BACKLOG_SECONDS: f64 = 0.1;
const FULL_RATIO: f64 = 0.95;
const NEAR_RATIO: f64 = 0.75;
/// For each measurement. A disk that has lost its operations is noticed within seconds.
const PEAK_DECAY: f64 = 0.95;
/// In bytes a second: about what one thread compresses. A faster disk would wait for it.
const COMPRESSION_RATE: f64 = 400e6;
/// Volumes change their bandwidth, for example when a burst allowance ends.
const BANDWIDTH_AGE_MAX: Duration = Duration::from_secs(60);
