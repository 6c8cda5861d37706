//! Running out of space or file descriptors refuses an operation and damages nothing.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::{AppendError, AppendOrigin, LogConfig, LogDir, LogDirConfig, LogError, OpenError};
use thalweg_world::Shortage;
use thalweg_world::disk::{DirEntry, Disk, DiskFile, DiskLock, Fault, OpenMode, Operation, SimDisk, Survival};

use crate::support::*;

/// Counts the retries of one workload.
#[derive(Default)]
struct Retries(u32);

impl Retries {
    fn until_ok<T, E: Into<LogError>>(&mut self, mut step: impl FnMut() -> Result<T, E>) -> T {
        loop {
            match step().map_err(Into::into) {
                Ok(value) => return value,
                Err(error) => assert!(error.shortage().is_some() && self.0 < 20, "{error}"),
            }
            self.0 += 1;
        }
    }
}

/// Creates a log, appends over several segments and epochs, flushes, checkpoints and deletes old segments, retrying each step as a
/// broker and its producer do. Then checks the log, also after a power cut. Returns whether a shortage was noticed.
fn workload(disk: &SimDisk, dir: &LogDir) -> bool {
    let config = LogConfig { retention_ms: -1, ..small_config() };
    let mut retries = Retries::default();
    let mut log = retries.until_ok(|| open_log(dir, config.clone()));
    let mut stored = Vec::new();
    for first in (0..36).step_by(2) {
        let epoch = LeaderEpoch(first / 12);
        let (one, two) = (idempotent(7, 0, first * 2, 2), idempotent(7, 0, first * 2 + 2, 2));
        let offsets = [first * 2, first * 2, first * 2 + 2].map(|offset| Offset(offset.into()));
        retries.until_ok(|| {
            let results = log.append_batches(&[&one, &one, &two], Timestamp(1000), epoch, AppendOrigin::Client);
            for (result, offset) in results.iter().zip(offsets) {
                match result {
                    Ok(info) => assert!(info.base_offset == offset && info.last_offset < log.view().log_end_offset()),
                    Err(error) => assert!(matches!(error, AppendError::DiskFull { .. }), "{error}"),
                }
            }
            let refused = OpenError::Io { path: dir_path().into(), source: Shortage::Space.into() };
            if results.iter().all(Result::is_ok) { Ok(()) } else { Err(refused) }
        });
        stored.extend([stamped(&one, offsets[0], epoch), stamped(&two, offsets[2], epoch)]);
        assert_eq!(retries.until_ok(|| log.sync()), log.log_end_offset());
    }
    log.advance_log_start(Offset(50)).unwrap();
    retries.until_ok(|| log.apply_retention(Timestamp(1000), Offset(72), Offset::MAX..));
    retries.until_ok(|| log.prepare_checkpoint());
    retries.until_ok(|| dir.write_checkpoints());
    assert!(log.view().first_base_offset() > Offset(30) && !dir.is_offline());
    for survival in [Survival::Kept, Survival::Lost] {
        let dir = open_dir(&disk.crash(&mut |_| survival)).unwrap();
        let log = open_log(&dir, config.clone()).unwrap();
        assert!(!dir.is_doubtful());
        assert_eq!(contents(&log.view()), stored[25..].concat());
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(2)));
    }
    dir.poll_shortage().is_some() || retries.0 > 0
}

/// Goal: no place takes a full disk for a failed one. Method: fail each operation in turn, once and three times in a row.
#[test]
fn every_operation_can_be_retried_after_it_ran_out_of_space() {
    for operation in [Operation::Create, Operation::Write, Operation::SetLen, Operation::Rename, Operation::Remove] {
        for (error, count) in [(ErrorKind::StorageFull, 1), (ErrorKind::QuotaExceeded, 3)] {
            let is_hit = |skip: &u32| {
                let disk = SimDisk::new();
                let dir = open_dir(&disk).unwrap();
                (0..count).for_each(|more| disk.inject(Fault { operation, skip: skip + more, error, short: 170 }));
                workload(&disk, &dir)
            };
            assert!((0..100).filter(is_hit).count() >= 3, "{operation:?}");
        }
    }
}

#[test]
fn every_operation_can_be_retried_after_it_ran_out_of_descriptors() {
    let is_hit = |skip: &i64| {
        let disk = Arc::new(FewDescriptors { disk: SimDisk::new(), calls_left: AtomicI64::new(i64::MAX) });
        let dir = LogDir::open(disk.clone(), dir_path(), &identity(), LogDirConfig::default()).unwrap();
        disk.calls_left.store(*skip, Ordering::Relaxed);
        workload(&disk.disk, &dir)
    };
    assert!((0..150).filter(is_hit).count() > 40);
}

#[test]
fn a_sync_that_reports_no_space_is_still_never_retried() {
    for operation in [Operation::SyncData, Operation::SyncDir] {
        let (disk, dir, mut log) = new_log(small_config());
        append(&mut log, batch(0, 1)).unwrap();
        // A second epoch needs a sync of the directory.
        log.begin_epoch(LeaderEpoch(1)).unwrap();
        disk.inject(Fault { operation, skip: 0, error: ErrorKind::StorageFull, short: 0 });
        assert!(matches!(log.sync(), Err(LogError::LogDirOffline)) && dir.is_offline());
    }
}

/// Fails two calls in a row with `EMFILE`, of those that need a descriptor.
#[derive(Debug)]
struct FewDescriptors {
    disk: SimDisk,
    calls_left: AtomicI64,
}

impl FewDescriptors {
    fn with_descriptor(&self) -> io::Result<&SimDisk> {
        match self.calls_left.fetch_sub(1, Ordering::Relaxed) {
            -1..=0 => Err(Shortage::Descriptors.into()),
            _ => Ok(&self.disk),
        }
    }
}

impl Disk for FewDescriptors {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.with_descriptor()?.open(path, mode)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.with_descriptor()?.sync_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.with_descriptor()?.list(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_bytes(path)
    }
    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.total_bytes(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }
}
