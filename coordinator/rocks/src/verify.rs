//! Checks a database before it is opened for writing, which would discard everything after the first damaged record.

use std::io;
use std::path::Path;

use rocksdb::{DB, DBRecoveryMode, IteratorMode};
use thalweg_coordinator::store::{Batch, KvStore, MemStore, Space};
use thalweg_world::fs::{self, PinnedDir};

use crate::mark::Position;
use crate::{DAMAGE_NOTE, db_options, io_error, ordered, position, walk};

/// Changes no file. Fails with `InvalidData` if the store in `path` is damaged or has less than `mark`.
pub(crate) fn verify(path: &Path, db_dir: &PinnedDir, mark: Option<Position>) -> io::Result<()> {
    if let Ok(note) = fs::read(&path.join(DAMAGE_NOTE)) {
        return Err(damaged(format!("damage was found while it was in use: {}", String::from_utf8_lossy(&note))));
    }
    let dir = path.join("db");
    let (has_wal, has_tables) = (newest_file(&dir, "log")?.is_some(), newest_file(&dir, "sst")?.is_some());
    if !fs::exists(&dir.join("CURRENT"))? {
        let is_new = mark.is_none() && !has_wal && !has_tables;
        return if is_new { Ok(()) } else { Err(damaged("the database or its file CURRENT is missing")) };
    }
    // Without a mark, only an incomplete last record is known to be a torn tail.
    // The same holds for a stale mark, which a release without marks leaves. A power cut between opening and the new mark
    // leaves one too, but the new MANIFEST no longer needs the torn log.
    let mode = match mark.filter(|mark| !mark.manifest.is_superseded(&dir)) {
        Some(_) => DBRecoveryMode::PointInTime,
        None if has_tables && !has_wal => return Err(damaged("the write-ahead log is missing")),
        None => DBRecoveryMode::TolerateCorruptedTailRecords,
    };
    let db = open_read_only(db_dir.stable_path(), mode)?;
    if let Some(mark) = mark {
        let found = position(&db)?;
        if found.sequence < mark.sequence {
            return Err(damaged(format!(
                "{} writes were synced and only {} can be read: a file is damaged, shortened or missing, or the directory is \
                 an old copy",
                mark.sequence, found.sequence
            )));
        }
        check_manifest(&db, &dir, mark)?;
    }
    // Reading a block verifies its checksum.
    read_all(&db, |_, _, _| {})
}

/// Copies the store in `path` into memory, up to the first damaged record of its write-ahead log. Changes no file.
///
/// # Errors
/// `InvalidData`: a table or the MANIFEST is damaged or missing. Other kinds: the disk failed.
pub fn salvage(path: &Path, mark_path: &Path) -> io::Result<MemStore> {
    let dir = path.join("db");
    let db = fs::resolved(&dir, |dir| open_read_only(dir, DBRecoveryMode::PointInTime))?;
    if let Some(mark) = Position::read(mark_path)? {
        // An old copy of the whole directory is consistent. An old MANIFEST with a current log lacks the writes in between.
        let is_old_copy = newest_file(&dir, "log")?.is_some_and(|number| number < mark.oldest_wal);
        if !is_old_copy {
            check_manifest(&db, &dir, mark)?;
        }
    }
    let mut batch = Batch::default();
    read_all(&db, |space, key, value| batch.put(space, key, value))?;
    let store = MemStore::new();
    store.write(batch)?;
    Ok(store)
}

fn check_manifest(db: &DB, dir: &Path, mark: Position) -> io::Result<()> {
    if position(db)?.oldest_wal < mark.oldest_wal || !mark.manifest.is_intact(dir)? {
        return Err(damaged("the MANIFEST is damaged, shortened or an old copy"));
    }
    Ok(())
}

fn open_read_only(dir: &Path, mode: DBRecoveryMode) -> io::Result<DB> {
    let mut options = db_options();
    options.create_if_missing(false);
    options.set_wal_recovery_mode(mode);
    let opened = DB::list_cf(&options, dir).and_then(|names| DB::open_cf_for_read_only(&options, dir, names, false));
    opened.map_err(|cause| match cause.kind() {
        // A damaged table footer names an unknown format.
        rocksdb::ErrorKind::NotSupported | rocksdb::ErrorKind::InvalidArgument => {
            damaged(fs::with_given_paths(cause.as_ref()))
        }
        _ => io_error(&cause),
    })
}

fn read_all(db: &DB, mut visit: impl FnMut(Space, &[u8], &[u8])) -> io::Result<()> {
    for space in Space::ALL {
        let Some(family) = db.cf_handle(space.name()) else { continue };
        let mut options = ordered();
        options.fill_cache(false);
        walk(db.iterator_cf_opt(family, options, IteratorMode::Start), io_error, &mut |key, value| {
            visit(space, key, value);
            Ok(true)
        })?;
    }
    Ok(())
}

/// The highest file number with this extension.
fn newest_file(dir: &Path, extension: &str) -> io::Result<Option<u64>> {
    let mut newest = None;
    for name in fs::names(dir)? {
        let path = Path::new(&name);
        if path.extension().is_some_and(|found| found == extension) {
            newest = newest.max(path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok()));
        }
    }
    Ok(newest)
}

fn damaged(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}
