//! The coordinator's store on RocksDB.
//!
//! One write-ahead log for all keyspaces, so batches become durable in the order in which they were written (R1, R2).

mod manifest;
mod mark;
mod verify;

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use rocksdb::{
    BlockBasedOptions, Cache, ChecksumType, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, Direction,
    IteratorMode, Options, ReadOptions, SnapshotWithThreadMode, WriteBatch,
};
use thalweg_coordinator::store::{Batch, FileFault, KvStore, Op, Snapshots, Space, View, Visit, create_dir_durable};
use thalweg_world::fs::{self, PinnedDir};

use mark::{Mark, Position};
pub use verify::salvage;

/// A directory with the database in `db` and snapshots in `snapshots`. One process at a time.
pub struct RocksStore {
    db: DB,
    snapshots: Snapshots,
    mark: Mark,
    path: PathBuf,
    memory_bytes: usize,
    _lock: DirLock,
    /// Of the database and the store. Dropped last, because closing the database deletes the files that it does not know.
    _pins: [PinnedDir; 2],
}

impl RocksStore {
    /// Opens the directory, or makes it. A sync mark outside `path` also reveals a directory that was removed or put back from an old
    /// copy. The write buffers and the cache take about `memory_bytes` together.
    ///
    /// # Errors
    /// Another process has it open, it is damaged (`InvalidData`), or the disk failed; the message says which.
    pub fn open(path: &Path, mark_path: &Path, memory_bytes: usize) -> io::Result<RocksStore> {
        let at = |cause: io::Error| io::Error::new(cause.kind(), format!("{}: {cause}", path.display()));
        // RocksDB syncs the files in its directory, but not the directory's own name. A coordinator that lost the
        // directory in a power cut would start empty, and could found a second cluster with others like it.
        create_dir_durable(&path.join("db")).map_err(at)?;
        let store_dir = PinnedDir::open(path).map_err(at)?;
        let db_dir = PinnedDir::open(&path.join("db")).map_err(at)?;
        let lock = DirLock::take(path).map_err(at)?;
        verify::verify(path, &db_dir, Position::read(mark_path).map_err(at)?).map_err(at)?;
        // One small cache for all: each keyspace would otherwise get one of 32 MiB, for registries that live in memory anyway.
        let cache = Cache::new_lru_cache(memory_bytes / 16);
        // Each keyspace has up to two. One of the two keyspaces of the state is idle, which leaves room for the cache.
        let buffer_bytes = memory_bytes / (2 * Space::ALL.len());
        let spaces =
            Space::ALL.map(|space| ColumnFamilyDescriptor::new(space.name(), space_options(&cache, buffer_bytes)));
        let db = DB::open_cf_descriptors(&db_options(), db_dir.stable_path(), spaces)
            .map_err(|cause| at(io_error(&cause)))?;
        let snapshots = Snapshots::in_dir(&path.join("snapshots")).map_err(at)?;
        // Opening has flushed the recovered writes to synced tables.
        let mark = Mark::create(mark_path, path.join("db"), position(&db)?).map_err(at)?;
        Ok(RocksStore {
            db,
            snapshots,
            mark,
            path: path.to_owned(),
            memory_bytes,
            _lock: lock,
            _pins: [db_dir, store_dir],
        })
    }

    /// Whether the store in `path` found damage while it was open.
    pub fn has_reported_damage(path: &Path) -> bool {
        fs::exists(&path.join(DAMAGE_NOTE)).unwrap_or(false)
    }

    /// Leaves a note of damage for the next start. A compaction reads blocks of deleted keys, which the check at start skips.
    fn failed(&self, cause: &rocksdb::Error) -> io::Error {
        let error = io_error(cause);
        if error.kind() == io::ErrorKind::InvalidData {
            // Without the note the damage is found again later.
            drop(fs::write(&self.path.join(DAMAGE_NOTE), error.to_string().as_bytes()));
        }
        error
    }

    fn space(&self, space: Space) -> io::Result<&ColumnFamily> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("keyspace {} is missing", space.name()));
        self.db.cf_handle(space.name()).ok_or_else(missing)
    }
}

impl View for RocksStore {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.db.get_cf(self.space(space)?, key).map_err(|cause| self.failed(&cause))
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let start = IteratorMode::From(from, Direction::Forward);
        walk(self.db.iterator_cf_opt(self.space(space)?, ordered(), start), |cause| self.failed(cause), visit)
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        last(self.db.iterator_cf_opt(self.space(space)?, ordered(), IteratorMode::End), |cause| self.failed(cause))
    }
}

impl KvStore for RocksStore {
    fn write(&self, batch: Batch) -> io::Result<()> {
        let mut ops = WriteBatch::default();
        for (space, op) in &batch.ops {
            let space = self.space(*space)?;
            match op {
                Op::Put { key, value } => ops.put_cf(space, key, value),
                Op::Delete { key } => ops.delete_cf(space, key),
                Op::DeleteRange { from, to } if from < to => ops.delete_range_cf(space, from, to),
                Op::DeleteRange { .. } => {}
            }
        }
        self.db.write(ops).map_err(|cause| self.failed(&cause))
    }

    fn sync(&self) -> io::Result<()> {
        let written = position(&self.db)?;
        self.db.flush_wal(true).map_err(|cause| self.failed(&cause))?;
        self.mark.advance(written);
        Ok(())
    }

    fn write_sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    fn memory_bytes(&self) -> Option<usize> {
        Some(self.memory_bytes)
    }

    fn view(&self) -> io::Result<Box<dyn View + '_>> {
        Ok(Box::new(Frozen { store: self, snapshot: self.db.snapshot() }))
    }

    fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }
}

/// The store as of one moment.
struct Frozen<'a> {
    store: &'a RocksStore,
    snapshot: SnapshotWithThreadMode<'a, DB>,
}

impl View for Frozen<'_> {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.snapshot.get_cf(self.store.space(space)?, key).map_err(|cause| self.store.failed(&cause))
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let start = IteratorMode::From(from, Direction::Forward);
        walk(
            self.snapshot.iterator_cf_opt(self.store.space(space)?, ordered(), start),
            |cause| self.store.failed(cause),
            visit,
        )
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        last(self.snapshot.iterator_cf_opt(self.store.space(space)?, ordered(), IteratorMode::End), |cause| {
            self.store.failed(cause)
        })
    }
}

/// Taken before the check at start, which would mistake another process's writes for damage.
struct DirLock(File);

impl DirLock {
    fn take(path: &Path) -> io::Result<DirLock> {
        let dir = fs::open(path)?;
        match dir.try_lock() {
            Ok(()) => Ok(DirLock(dir)),
            Err(TryLockError::WouldBlock) => Err(io::Error::new(io::ErrorKind::ResourceBusy, IN_USE)),
            Err(TryLockError::Error(cause)) => Err(cause),
        }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is just being started shares the descriptor.
        drop(self.0.unlock());
    }
}

fn position(db: &DB) -> io::Result<Position> {
    let oldest_wal =
        db.property_int_value(rocksdb::properties::MIN_LOG_NUMBER_TO_KEEP).map_err(|cause| io_error(&cause))?;
    Ok(Position { sequence: db.latest_sequence_number(), oldest_wal: oldest_wal.unwrap_or(0), ..Position::default() })
}

type Pair = Result<(Box<[u8]>, Box<[u8]>), rocksdb::Error>;

fn walk(
    pairs: impl Iterator<Item = Pair>,
    failed: impl Fn(&rocksdb::Error) -> io::Error,
    visit: Visit<'_>,
) -> io::Result<()> {
    for pair in pairs {
        let (key, value) = pair.map_err(|cause| failed(&cause))?;
        if !visit(&key, &value)? {
            break;
        }
    }
    Ok(())
}

fn last(
    mut pairs: impl Iterator<Item = Pair>,
    failed: impl Fn(&rocksdb::Error) -> io::Error,
) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
    let pair = pairs.next().transpose().map_err(|cause| failed(&cause))?;
    Ok(pair.map(|(key, value)| (key.into_vec(), value.into_vec())))
}

fn ordered() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options
}

fn db_options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_background_jobs(2);
    options.set_max_total_wal_size(64 << 20);
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    options.set_keep_log_file_num(2);
    options.set_max_open_files(256);
    options.set_track_and_verify_wals_in_manifest(true);
    // Stops at the first bad record. `verify` has made sure that nothing synced follows it.
    options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::PointInTime);
    options
}

fn space_options(cache: &Cache, write_buffer_bytes: usize) -> Options {
    let mut options = Options::default();
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // RocksDB's defaults change between its versions, and an earlier release must read these tables after a rollback.
    blocks.set_format_version(TABLE_FORMAT_VERSION);
    blocks.set_checksum_type(ChecksumType::XXH3);
    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(write_buffer_bytes);
    options.set_max_write_buffer_number(2);
    options
}

fn io_error(cause: &rocksdb::Error) -> io::Error {
    let text = fs::with_given_paths(cause.as_ref());
    let kind = match (FileFault::of(&text), cause.kind()) {
        (Some(FileFault::Locked), _) => return io::Error::new(io::ErrorKind::ResourceBusy, IN_USE),
        // RocksDB reports a table that it cannot open as corruption, whatever the reason.
        (Some(FileFault::Inaccessible), _) => io::ErrorKind::Other,
        (Some(FileFault::Missing), _) | (None, rocksdb::ErrorKind::Corruption) => io::ErrorKind::InvalidData,
        (None, rocksdb::ErrorKind::NotFound) => io::ErrorKind::NotFound,
        (None, rocksdb::ErrorKind::Busy) => io::ErrorKind::ResourceBusy,
        (None, _) => io::ErrorKind::Other,
    };
    io::Error::new(kind, text)
}

const TABLE_FORMAT_VERSION: i32 = 7;
/// RocksDB starts a new `LOG` file at this size, and keeps the previous one.
const INFO_LOG_BYTES_MAX: usize = 1 << 20;
const DAMAGE_NOTE: &str = "damaged";
const IN_USE: &str = "another process has the coordinator's store open; stop it, or give this one another directory";
