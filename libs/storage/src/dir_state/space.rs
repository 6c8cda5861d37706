//! Tracks the free space and file descriptors that a log directory has for writing (REPLICATION G8).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_world::Shortage;
use thalweg_world::disk::{Disk, OpenMode};

use crate::error::AppendError;

#[derive(Debug)]
pub(crate) struct FreeSpace {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    reserve_bytes: u64,
    /// Bytes that may be written before the free space is checked again.
    allowance: AtomicI64,
    /// Free bytes beyond the reserve at which the present shortage of space ends; 0 without one.
    wanted_bytes: AtomicU64,
    /// The kernel refused a write. A quota or a lack of inodes does not show in the free space, so only a probe clears this.
    needs_probe: AtomicBool,
    /// The cause of the last refusal since [`FreeSpace::poll`].
    refused: Mutex<Option<Shortage>>,
}

impl FreeSpace {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf, reserve_bytes: u64) -> FreeSpace {
        let (allowance, wanted_bytes, needs_probe, refused) = Default::default();
        FreeSpace { disk, path, reserve_bytes, allowance, wanted_bytes, needs_probe, refused }
    }

    /// Reserves space for `bytes`; checks the disk only now and then.
    pub(crate) fn take(&self, bytes: usize) -> io::Result<()> {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        if self.allowance.fetch_sub(bytes, Ordering::Relaxed) >= bytes {
            return Ok(());
        }
        self.allowance.store(0, Ordering::Relaxed);
        let spare = i64::try_from(self.require(bytes.unsigned_abs())?).unwrap_or(i64::MAX);
        if self.needs_probe.load(Ordering::Relaxed) {
            self.probe()?;
        }
        // Others write to the same disk, and several logs may check at once: stay well inside the reserve.
        self.allowance.store((spare - bytes).min(ALLOWANCE_MAX) / 2, Ordering::Relaxed);
        Ok(())
    }

    /// The free bytes beyond the reserve.
    pub(crate) fn spare_bytes(&self) -> io::Result<u64> {
        Ok(self.disk.free_bytes(&self.path)?.saturating_sub(self.reserve_bytes))
    }

    /// See [`crate::LogDir::room_in`].
    pub(crate) fn room_in(&self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.reserve_bytes).saturating_sub(self.reserve_bytes / 4)
    }

    /// [`FreeSpace::spare_bytes`], if they are at least `bytes`.
    fn require(&self, bytes: u64) -> io::Result<u64> {
        let spare = self.spare_bytes()?;
        if spare < bytes {
            // The margin keeps leaderships from moving back and forth at the edge of the reserve.
            self.wanted_bytes.fetch_max(bytes.max(self.reserve_bytes / 8), Ordering::Relaxed);
            return Err(Shortage::Space.into());
        }
        Ok(spare)
    }

    /// The free bytes that the cleaner must leave. It stays clear of the reserve, so that it causes no refused append. If the disk
    /// is nearly full already it may use half of the reserve, because cleaning is how a compacted log frees space.
    pub(crate) fn cleaner_floor(&self) -> io::Result<u64> {
        let reserve = self.reserve_bytes;
        let is_nearly_full = self.disk.free_bytes(&self.path)? < reserve.saturating_add(reserve / 4);
        Ok(if is_nearly_full { reserve / 2 } else { reserve.saturating_add(reserve / 8) })
    }

    /// Markers may use most of the reserve: an open transaction holds back readers, its producer and the cleaner.
    pub(crate) fn admits_marker(&self) -> bool {
        self.disk.free_bytes(&self.path).is_ok_and(|free_bytes| free_bytes > self.reserve_bytes / 4)
    }

    /// Notes that an operation was refused.
    pub(crate) fn note(&self, shortage: Shortage) {
        *self.refused.lock() = Some(shortage);
        if shortage == Shortage::Space {
            self.needs_probe.store(true, Ordering::Relaxed);
            self.allowance.store(0, Ordering::Relaxed);
        }
    }

    /// The shortage that exists now, or that refused an operation since the last call.
    pub(crate) fn poll(&self) -> Option<Shortage> {
        let refused = self.refused.lock().take();
        let checked = self.require(self.wanted_bytes.load(Ordering::Relaxed).max(1)).and_then(|_| {
            self.wanted_bytes.store(0, Ordering::Relaxed);
            if self.needs_probe.load(Ordering::Relaxed) { self.probe() } else { Ok(()) }
        });
        if checked.is_err() {
            self.allowance.store(0, Ordering::Relaxed);
        }
        checked.err().as_ref().and_then(Shortage::of).or(refused)
    }

    /// Checks that a new file can be written and a few more opened.
    pub(crate) fn probe(&self) -> io::Result<()> {
        let path = self.path.join(PROBE);
        let open = |_| self.disk.open(&path, OpenMode::CreateOrWrite);
        let files: io::Result<Vec<_>> = (0..PROBE_DESCRIPTOR_COUNT).map(open).collect();
        let written = files.and_then(|files| files[0].write_at(&vec![0xA5; PROBE_BYTES], 0));
        // Another thread's probe may have removed it.
        let _ = self.disk.remove_file(&path);
        written.inspect(|()| self.needs_probe.store(false, Ordering::Relaxed))
    }

    pub(crate) fn refusal(&self) -> AppendError {
        let free_bytes = self.disk.free_bytes(&self.path).unwrap_or(0);
        AppendError::DiskFull { free_bytes, reserve_bytes: self.reserve_bytes }
    }
}

const ALLOWANCE_MAX: i64 = 16 << 20;
const PROBE: &str = "thalweg.probe.tmp";
const PROBE_BYTES: usize = 256 << 10;
const PROBE_DESCRIPTOR_COUNT: usize = 6;
