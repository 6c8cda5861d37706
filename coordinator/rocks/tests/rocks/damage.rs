//! A store that opens has every synced write, whatever happened to its files.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use thalweg_coordinator::store::{Batch, KvStore, Space, View};
use thalweg_coordinator_rocks::{RocksStore, salvage};

/// Three runs of ten synced writes: the first two are in tables, the last is in the write-ahead log.
fn filled() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for run in 0..3 {
        let store = crate::open_store(dir.path()).unwrap();
        (0..10).for_each(|number| put(&store, run * 10 + number));
        store.sync().unwrap();
    }
    dir
}

fn put(store: &RocksStore, key: u8) {
    let mut batch = Batch::default();
    batch.put(Space::Log, [key], [key; 50]);
    store.write(batch).unwrap();
}

fn is_complete(store: &impl View) -> bool {
    (0..30).all(|key| store.value(Space::Log, &[key]).is_ok_and(|value| value == Some(vec![key; 50])))
}

fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir.join("db")).unwrap().map(|entry| entry.unwrap().path()).chain([dir.join("synced")]);
    paths.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

fn wal(dir: &Path) -> (PathBuf, Vec<u8>) {
    files(dir).into_iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "log")).max().unwrap()
}

fn flipped(bytes: &[u8], position: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[position] ^= 1;
    bytes
}

#[test]
fn a_removed_shortened_or_flipped_file_is_refused_or_costs_nothing() {
    let dir = filled();
    let intact = files(dir.path());
    for (path, bytes) in &intact {
        let name = path.file_name().unwrap().to_string_lossy();
        let samples = if name.starts_with("MANIFEST") {
            40
        } else if name.starts_with(['0', 'C']) {
            6
        } else {
            1
        };
        let positions = (0..bytes.len()).rev().step_by(bytes.len() / samples + 1);
        let variants = positions.flat_map(|at| [Some(bytes[..at].to_vec()), Some(flipped(bytes, at))]);
        for (number, variant) in variants.chain([None]).enumerate() {
            files(dir.path()).iter().for_each(|(path, _)| fs::remove_file(path).unwrap());
            intact.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
            variant.map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes)).unwrap();
            let before = files(dir.path());
            match crate::open_store(dir.path()) {
                Ok(store) => assert!(is_complete(&store), "{name}, variant {number}"),
                Err(cause) => {
                    assert_eq!(cause.kind(), ErrorKind::InvalidData, "{name}, variant {number}: {cause}");
                    assert!(files(dir.path()) == before, "{name}, variant {number}: a refusal changes no file");
                }
            }
        }
    }
}

#[test]
fn damage_after_the_last_sync_is_a_torn_tail_even_with_intact_records_behind_it() {
    let dir = filled();
    let store = crate::open_store(dir.path()).unwrap();
    (30..40).for_each(|key| put(&store, key));
    drop(store);
    let (path, bytes) = wal(dir.path());
    fs::write(path, flipped(&bytes, bytes.len() / 2)).unwrap();
    assert!(is_complete(&crate::open_store(dir.path()).unwrap()));
}

#[test]
fn without_a_mark_only_an_incomplete_last_record_is_a_torn_tail() {
    let dir = filled();
    fs::remove_file(dir.path().join("synced")).unwrap();
    let (path, bytes) = wal(dir.path());
    fs::write(&path, flipped(&bytes, bytes.len() / 2 + 20)).unwrap();
    assert_eq!(crate::open_store(dir.path()).err().map(|cause| cause.kind()), Some(ErrorKind::InvalidData));
    fs::write(&path, [&bytes[..], &bytes[..20]].concat()).unwrap();
    assert!(is_complete(&crate::open_store(dir.path()).unwrap()));
}

#[test]
fn salvage_refuses_a_shortened_manifest() {
    let dir = filled();
    let mark = dir.path().join("synced");
    assert!(is_complete(&salvage(dir.path(), &mark).unwrap()));
    let path = dir.path().join("db").join(fs::read_to_string(dir.path().join("db/CURRENT")).unwrap().trim_end());
    let bytes = fs::read(&path).unwrap();
    for length in (0..bytes.len()).rev().step_by(bytes.len() / 20) {
        fs::write(&path, &bytes[..length]).unwrap();
        assert_eq!(
            salvage(dir.path(), &mark).err().map(|cause| cause.kind()),
            Some(ErrorKind::InvalidData),
            "{length}"
        );
    }
}

#[test]
fn salvage_accepts_an_old_copy_of_the_whole_store() {
    let (old, new) = (filled(), filled());
    drop(crate::open_store(new.path()).unwrap());
    assert!(is_complete(&salvage(old.path(), &new.path().join("synced")).unwrap()));
}

#[test]
fn a_stale_mark_does_not_excuse_damage_in_a_later_log() {
    let dir = filled();
    let stale = fs::read(dir.path().join("synced")).unwrap();
    let store = crate::open_store(dir.path()).unwrap();
    (30..40).for_each(|key| put(&store, key));
    store.sync().unwrap();
    drop(store);
    fs::write(dir.path().join("synced"), stale).unwrap();
    let (path, bytes) = wal(dir.path());
    fs::write(path, flipped(&bytes, bytes.len() / 2 + 20)).unwrap();
    assert_eq!(crate::open_store(dir.path()).err().map(|cause| cause.kind()), Some(ErrorKind::InvalidData));
}

/// Method: open a store with a torn log, then put back that log and the mark from before the opening.
#[test]
fn a_second_power_cut_before_the_new_mark_is_no_damage() {
    let dir = filled();
    let store = crate::open_store(dir.path()).unwrap();
    (30..40).for_each(|key| put(&store, key));
    drop(store);
    let stale = fs::read(dir.path().join("synced")).unwrap();
    let (path, bytes) = wal(dir.path());
    for _ in 0..2 {
        fs::write(&path, flipped(&bytes, bytes.len() / 2 + 20)).unwrap();
        fs::write(dir.path().join("synced"), &stale).unwrap();
        assert!(is_complete(&crate::open_store(dir.path()).unwrap()));
    }
}
