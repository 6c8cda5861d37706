//! The sync mark: a file outside the database that records how far the database was synced.
//!
//! RocksDB cannot tell damage in its logs from a torn tail. The mark can: it is written only after a sync, so a database that
//! recovers to less than its mark has lost synced writes.
//!
//! Slot 0 is overwritten after every sync and costs no fsync. Slots 1 and 2 are written and synced in turn, once a second, so
//! a power cut leaves at least one slot intact.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use thalweg_world::fs;
use thalweg_world::whole_file::{self, Access};
use tracing::warn;

use crate::manifest::ManifestPrefix;

/// A database's position. No field ever decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// RocksDB's sequence number of the last write.
    pub sequence: u64,
    /// The oldest write-ahead log that the MANIFEST needs. A shortened MANIFEST names an older one, which is deleted.
    pub oldest_wal: u64,
    /// Up to a second behind the other fields.
    pub manifest: ManifestPrefix,
}

impl Position {
    /// `None` if there is no mark or no intact slot.
    pub(crate) fn read(path: &Path) -> io::Result<Option<Position>> {
        let mut bytes = Vec::new();
        match fs::open(path) {
            Ok(file) => file.take(SLOT_COUNT * SLOT_BYTES).read_to_end(&mut bytes)?,
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(cause) => return Err(cause),
        };
        Ok(bytes.chunks(SLOT_BYTES as usize).filter_map(Position::decode).reduce(Position::furthest))
    }

    fn furthest(self, other: Position) -> Position {
        Position {
            sequence: self.sequence.max(other.sequence),
            oldest_wal: self.oldest_wal.max(other.oldest_wal),
            manifest: self.manifest.max(other.manifest),
        }
    }

    fn encode(self) -> Vec<u8> {
        let ManifestPrefix { number, length, crc } = self.manifest;
        let mut bytes = [self.sequence, self.oldest_wal, number, length, crc.into()].map(u64::to_be_bytes).concat();
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        bytes
    }

    fn decode(slot: &[u8]) -> Option<Position> {
        let [sequence, oldest_wal, number, length, crc] =
            slot.as_chunks().0.first_chunk::<5>()?.map(u64::from_be_bytes);
        let position =
            Position { sequence, oldest_wal, manifest: ManifestPrefix { number, length, crc: crc.try_into().ok()? } };
        slot.starts_with(&position.encode()).then_some(position)
    }
}

/// An open mark. Dropping it syncs the last position.
pub(crate) struct Mark {
    shared: Arc<Shared>,
    syncer: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

struct Shared {
    file: File,
    db_dir: PathBuf,
    position: Mutex<Position>,
}

impl Mark {
    /// Replaces the file atomically. The database must be durable up to `position`.
    pub(crate) fn create(path: &Path, db_dir: PathBuf, position: Position) -> io::Result<Mark> {
        let position = Position { manifest: position.manifest.extended(&db_dir)?, ..position };
        let mut slots = Vec::new();
        for slot in 0..SLOT_COUNT {
            slots.resize((slot * SLOT_BYTES) as usize, 0);
            slots.extend(position.encode());
        }
        whole_file::replace(path, &slots, Access::Everyone)?;

        let file = fs::open_with(path, File::options().write(true))?;
        let shared = Arc::new(Shared { file, db_dir, position: Mutex::new(position) });
        let (stop, stopped) = mpsc::channel();
        let syncing = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name("sync-mark".to_owned()).spawn(move || {
            if let Err(cause) = syncing.sync_until(&stopped, position) {
                warn!(%cause, "the coordinator's sync mark cannot be synced; after a power cut it may be out of date");
            }
        })?;
        Ok(Mark { shared, syncer: Some((stop, thread)) })
    }

    /// Records that the database is durable up to `synced`.
    pub(crate) fn advance(&self, synced: Position) {
        let mut position = self.shared.position.lock().unwrap_or_else(PoisonError::into_inner);
        *position = position.furthest(synced);
        // An older mark is still true, and the sync thread reports a file that cannot be written.
        drop(self.shared.file.write_all_at(&position.encode(), 0));
    }
}

impl Shared {
    fn sync_until(&self, stopped: &mpsc::Receiver<()>, mut durable: Position) -> io::Result<()> {
        let mut slot = 1;
        loop {
            let is_last = stopped.recv_timeout(SYNC_INTERVAL) != Err(RecvTimeoutError::Timeout);
            let position = *self.position.lock().unwrap_or_else(PoisonError::into_inner);
            // For example without a free descriptor. The next round tries again.
            let manifest = durable.manifest.extended(&self.db_dir).unwrap_or(durable.manifest);
            let position = Position { manifest, ..position };
            if position != durable {
                self.file.write_all_at(&position.encode(), slot * SLOT_BYTES)?;
                self.file.sync_data()?;
                (durable, slot) = (position, SLOT_COUNT - slot);
            }
            if is_last {
                return Ok(());
            }
        }
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.syncer.take() {
            drop(stop);
            // The thread logs its own failure.
            drop(thread.join());
        }
    }
}

const SLOT_COUNT: u64 = 3;
/// One page each, so that a torn write affects one slot.
const SLOT_BYTES: u64 = 4096;
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
