//! The file `thalweg.clock`: the node's last estimate of the time, so that a start can check the wall clock (REPLICATION W1).
//!
//! One line: the format version, the boot, the estimate, the wall clock, the uptime, the time held, whether the machine has rebooted,
//! and a checksum.
//!
//! `thalweg.clock-gaps` has the size and the time held of each gap, and a checksum that also covers that line. It is a file of its
//! own because earlier versions take a longer line for a damaged one. Without it, the gaps wait as one.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sha2::{Digest, Sha256};
use thalweg_model::Timestamp;
use thalweg_model::clock::{ClockGuard, Gap, Reading, SavedClock, TOLERANCE_MS};
use thalweg_storage::checkpoint;
use thalweg_world::disk::RealDisk;
use tokio::task::JoinHandle;
use tracing::{debug, warn};

pub(super) struct ClockFile {
    path: PathBuf,
    /// Identifies this boot of this machine; 0 if the kernel does not tell.
    machine: u64,
    /// The file's content, with the `machine` that wrote it.
    stored: Option<(u64, SavedClock)>,
    /// The gaps that belong to `stored`.
    gaps: Vec<Gap>,
    writing: Option<Writing>,
}

/// Ends with what it has stored.
type Writing = JoinHandle<io::Result<(SavedClock, Vec<Gap>)>>;

impl ClockFile {
    /// A damaged file counts as missing.
    pub(super) fn read(data_dir: &Path) -> ClockFile {
        let path = data_dir.join(FILE_NAME);
        let stored = checkpoint::read_small(&RealDisk, &path).transpose().and_then(|bytes| {
            let stored = bytes.ok().and_then(|bytes| decode(&bytes));
            if stored.is_none() {
                warn!(path = %path.display(), "the file cannot be read; the clock is checked as on a new node");
            }
            stored
        });
        let gaps = stored.and_then(|(machine, saved)| {
            let bytes = checkpoint::read_small(&RealDisk, &data_dir.join(GAPS_FILE_NAME)).ok()??;
            decode_gaps(&encode(machine, saved), &bytes)
        });
        let boot_id = thalweg_broker::boot_id();
        ClockFile {
            path,
            machine: if boot_id.is_empty() { 0 } else { digest(&boot_id) },
            stored,
            gaps: gaps.unwrap_or_default(),
            writing: None,
        }
    }

    pub(super) fn machine(&self) -> u64 {
        self.machine
    }

    pub(super) fn guard(&self, now: Reading) -> ClockGuard {
        let Some((machine, saved)) = self.stored else { return ClockGuard::new(now) };
        let is_same_boot = machine != 0 && machine == self.machine;
        match self.gaps.as_slice() {
            [] => ClockGuard::restored(saved, is_same_boot, now),
            gaps => ClockGuard::resumed(saved, gaps, is_same_boot, now),
        }
    }

    /// Writes the guard if it has changed or the file is old. A failed write is tried again at the next call.
    ///
    /// A write that outlasts `patience` goes on, and later calls wait for it instead of starting another.
    pub(super) async fn keep(&mut self, guard: &ClockGuard, patience: Duration) {
        let Some(mut writing) = self.writing.take().or_else(|| self.start_write(guard)) else { return };
        match tokio::time::timeout(patience, &mut writing).await {
            Ok(Ok(Ok((saved, gaps)))) => (self.stored, self.gaps) = (Some((self.machine, saved)), gaps),
            Ok(failure) => debug!(path = %self.path.display(), ?failure, "the estimate of the time cannot be stored"),
            Err(_) => self.writing = Some(writing),
        }
    }

    fn start_write(&self, guard: &ClockGuard) -> Option<Writing> {
        let saved = guard.saved().filter(|saved| !self.is_current(*saved, guard.gaps()))?;
        let (path, line, gaps) = (self.path.clone(), encode(self.machine, saved), guard.gaps().to_vec());
        Some(tokio::task::spawn_blocking(move || {
            checkpoint::replace(&RealDisk, &path, line.as_bytes())?;
            if !gaps.is_empty() {
                let gaps_line = encode_gaps(&line, &gaps);
                checkpoint::replace(&RealDisk, &path.with_file_name(GAPS_FILE_NAME), gaps_line.as_bytes())?;
            }
            Ok((saved, gaps))
        }))
    }

    fn is_current(&self, now: SavedClock, gaps: &[Gap]) -> bool {
        let Some((_, stored)) = self.stored.filter(|(machine, _)| *machine == self.machine) else { return false };
        let elapsed_ms = now.reading.uptime_ms.saturating_sub(stored.reading.uptime_ms);
        let moved_ms = now.estimate.ms_since(stored.estimate).saturating_sub(elapsed_ms);
        let rewrite_ms = if gaps.is_empty() { REWRITE_MS } else { REWRITE_WITH_GAPS_MS };
        let is_same = |(one, other): (&Gap, &Gap)| one.size_ms.abs_diff(other.size_ms) < TOLERANCE_MS.unsigned_abs();
        (0..rewrite_ms).contains(&elapsed_ms)
            && gaps.len() == self.gaps.len()
            && gaps.iter().zip(&self.gaps).all(is_same)
            && moved_ms.saturating_abs() < TOLERANCE_MS / 2
            && now.held_ms >= stored.held_ms
            && now.is_rebooted == stored.is_rebooted
    }
}

fn encode(machine: u64, saved: SavedClock) -> String {
    let SavedClock { estimate, reading: Reading { wall, uptime_ms, .. }, held_ms, is_rebooted, .. } = saved;
    let fields = format!("0 {machine} {estimate} {wall} {uptime_ms} {held_ms} {is_rebooted}");
    format!("{fields} {:016x}\n", digest(&fields))
}

fn decode(bytes: &[u8]) -> Option<(u64, SavedClock)> {
    let mut fields = str::from_utf8(bytes).ok()?.split(' ').skip(1);
    let machine = fields.next()?.parse().ok()?;
    let mut number = || fields.next()?.parse().ok();
    let (estimate, reading, held_ms) = (number()?, Reading::new(Timestamp(number()?), number()?), number()?);
    let saved = SavedClock::new(Timestamp(estimate), reading, held_ms, fields.next()?.parse().ok()?);
    (encode(machine, saved).as_bytes() == bytes).then_some((machine, saved))
}

fn encode_gaps(line: &str, gaps: &[Gap]) -> String {
    let fields = gaps.iter().map(|gap| format!("{}:{}", gap.size_ms, gap.held_ms)).collect::<Vec<_>>().join(" ");
    format!("{fields} {:016x}\n", digest(&[line, fields.as_str()].concat()))
}

fn decode_gaps(line: &str, bytes: &[u8]) -> Option<Vec<Gap>> {
    let pairs = str::from_utf8(bytes).ok()?.split(' ').filter_map(|field| field.split_once(':'));
    let gaps = pairs.map(|(size, held)| Some(Gap { size_ms: size.parse().ok()?, held_ms: held.parse().ok()? }));
    gaps.collect::<Option<Vec<Gap>>>().filter(|gaps| encode_gaps(line, gaps).as_bytes() == bytes)
}

fn digest(text: &str) -> u64 {
    Sha256::digest(text).iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

const FILE_NAME: &str = "thalweg.clock";
const GAPS_FILE_NAME: &str = "thalweg.clock-gaps";
const REWRITE_MS: i64 = 600_000;
/// A reboot loses the time held since the last write.
const REWRITE_WITH_GAPS_MS: i64 = 60_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn gaps_survive_a_restart_unless_an_earlier_version_has_run_since() {
        let dir = tempfile::tempdir().unwrap();
        let now = Reading::new(Timestamp(900_000), 5_000);
        let gaps = [Gap { size_ms: 500_000, held_ms: 80_000 }, Gap { size_ms: 400_000, held_ms: 7 }];
        let saved = SavedClock::new(Timestamp(0), now, 0, true);
        ClockFile::read(dir.path()).keep(&ClockGuard::resumed(saved, &gaps, true, now), Duration::MAX).await;
        assert_eq!(ClockFile::read(dir.path()).guard(now).gaps(), gaps);
        std::fs::write(dir.path().join(FILE_NAME), encode(99, saved)).unwrap();
        assert_eq!(ClockFile::read(dir.path()).guard(now).gaps(), [Gap { size_ms: 900_000, held_ms: 0 }]);
    }

    /// The write waits for the runtime's only blocking thread.
    #[test]
    fn a_write_that_hangs_is_not_waited_for_and_no_other_overtakes_it() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_time().build();
        let (runtime, dir) = (runtime.unwrap(), tempfile::tempdir().unwrap());
        let (release, released) = std::sync::mpsc::channel::<()>();
        let _holder = runtime.spawn_blocking(move || released.recv_timeout(Duration::from_secs(60)));
        let mut file = ClockFile::read(dir.path());
        let mut stored_after = |wall_ms, patience| {
            let now = Reading::new(Timestamp(wall_ms), 0);
            let mut guard = ClockGuard::new(now);
            guard.accept(now);
            runtime.block_on(file.keep(&guard, patience));
            ClockFile::read(dir.path()).stored.map(|(_, saved)| saved.estimate.0)
        };
        assert_eq!(stored_after(100_000, Duration::ZERO), None);
        drop(release);
        assert_eq!(stored_after(200_000, Duration::MAX), Some(100_000));
        assert_eq!(stored_after(200_000, Duration::MAX), Some(200_000));
    }

    #[test]
    fn every_changed_or_missing_byte_is_detected() {
        let saved = SavedClock::new(Timestamp(1_800_000_000_000), Reading::new(Timestamp(3), 5_000), 7, true);
        let good = encode(99, saved).into_bytes();
        assert_eq!(decode(&good), Some((99, saved)));
        for position in 0..good.len() {
            let mut changed = good.clone();
            changed[position] ^= 1;
            assert_eq!((decode(&changed), decode(&good[..position])), (None, None));
        }
    }
}
