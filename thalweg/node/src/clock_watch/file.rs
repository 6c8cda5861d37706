//! The file `thalweg.clock`: the node's last estimate of the time, so that a start can check the wall clock (REPLICATION W1).
//!
//! One line: the format version, the boot, the estimate, the wall clock, the uptime, the time held, whether the machine has rebooted,
//! and a checksum.

use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use thalweg_model::Timestamp;
use thalweg_model::clock::{ClockGuard, Reading, SavedClock, TOLERANCE_MS};
use thalweg_storage::checkpoint;
use thalweg_world::disk::RealDisk;
use tracing::{debug, warn};

pub struct ClockFile {
    path: PathBuf,
    /// Identifies this boot of this machine; 0 if the kernel does not tell.
    machine: u64,
    /// The file's content, with the `machine` that wrote it.
    stored: Option<(u64, SavedClock)>,
}

impl ClockFile {
    /// A damaged file counts as missing.
    pub fn read(data_dir: &Path) -> ClockFile {
        let path = data_dir.join(FILE_NAME);
        let stored = checkpoint::read_small(&RealDisk, &path).transpose().and_then(|bytes| {
            let stored = bytes.ok().and_then(|bytes| decode(&bytes));
            if stored.is_none() {
                warn!(path = %path.display(), "the file cannot be read; the clock is checked as on a new node");
            }
            stored
        });
        let boot_id = thalweg_broker::boot_id();
        ClockFile { path, machine: if boot_id.is_empty() { 0 } else { digest(&boot_id) }, stored }
    }

    pub fn machine(&self) -> u64 {
        self.machine
    }

    pub fn guard(&self, now: Reading) -> ClockGuard {
        match self.stored {
            Some((machine, saved)) => ClockGuard::restored(saved, machine != 0 && machine == self.machine, now),
            None => ClockGuard::new(now),
        }
    }

    /// Writes `saved` if the estimate has moved or the file is old. A failed write is tried again at the next call.
    pub async fn keep(&mut self, saved: Option<SavedClock>) {
        let Some(saved) = saved.filter(|saved| !self.is_current(*saved)) else { return };
        let (path, line) = (self.path.clone(), encode(self.machine, saved));
        match tokio::task::spawn_blocking(move || checkpoint::replace(&RealDisk, &path, line.as_bytes())).await {
            Ok(Ok(())) => self.stored = Some((self.machine, saved)),
            failure => debug!(path = %self.path.display(), ?failure, "the estimate of the time cannot be stored"),
        }
    }

    fn is_current(&self, now: SavedClock) -> bool {
        let Some((_, stored)) = self.stored.filter(|(machine, _)| *machine == self.machine) else { return false };
        let elapsed_ms = now.reading.uptime_ms.saturating_sub(stored.reading.uptime_ms);
        let moved_ms = now.estimate.ms_since(stored.estimate).saturating_sub(elapsed_ms);
        (0..REWRITE_MS).contains(&elapsed_ms)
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

fn digest(text: &str) -> u64 {
    Sha256::digest(text).iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

const FILE_NAME: &str = "thalweg.clock";
const REWRITE_MS: i64 = 600_000;

#[cfg(test)]
mod tests {
    use super::*;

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
