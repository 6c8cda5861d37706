//! The store under a real lack of file descriptors. The limit belongs to the process, so the test has one of its own.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use thalweg_coordinator::store::{Batch, KvStore, ReopeningStore, Space, View, shortage_of};

#[test]
fn a_lack_of_descriptors_loses_no_acknowledged_write() {
    if std::env::var_os(IS_ALONE).is_none() {
        return run_alone("shortage::a_lack_of_descriptors_loses_no_acknowledged_write");
    }
    writes_wait_for_descriptors_and_none_is_lost();
    a_store_that_reopens_without_its_writes_fails_for_good();
}

fn a_store_that_reopens_without_its_writes_fails_for_good() {
    let dir = tempfile::tempdir().unwrap();
    let (empty, limit) = (dir.path().join("empty"), getrlimit(Resource::Nofile));
    let open = move || {
        setrlimit(Resource::Nofile, limit).unwrap();
        Ok(Arc::new(crate::open_store(&empty)?) as Arc<dyn KvStore>)
    };
    let store = ReopeningStore::new(Arc::new(crate::open_store(dir.path()).unwrap()), open, Default::default());
    setrlimit(Resource::Nofile, Rlimit { current: Some(3), ..limit }).unwrap();
    let written = (0..12).try_for_each(|key| {
        let mut batch = Batch::default();
        batch.put(Space::Log, [key], vec![key; 1 << 20]);
        store.write(batch)
    });
    assert!(written.unwrap_err().to_string().contains("lost unsynced writes"));
    assert!(store.sync().is_err());
}

/// Goal: no write is lost or fails. Method: write more than a memtable holds while no file can be opened; the limit returns once
/// reopening has failed, too.
fn writes_wait_for_descriptors_and_none_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (path, limit) = (dir.path().to_owned(), getrlimit(Resource::Nofile));
    let open_count = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&open_count);
    let open = move || {
        if counter.fetch_add(1, Ordering::Relaxed) == 2 {
            setrlimit(Resource::Nofile, limit).unwrap();
        }
        Ok(Arc::new(crate::open_store(&path)?) as Arc<dyn KvStore>)
    };
    let store = ReopeningStore::new(open().unwrap(), open, Default::default());
    let unfinished = store.snapshots().create().unwrap();
    setrlimit(Resource::Nofile, Rlimit { current: Some(3), ..limit }).unwrap();
    for key in 0..12 {
        let mut batch = Batch::default();
        batch.put(Space::Log, [key], vec![key; 1 << 20]);
        store.write(batch).unwrap();
    }
    store.sync().unwrap();
    assert_eq!(open_count.load(Ordering::Relaxed), 3);
    store.snapshots().publish(unfinished).unwrap();
    drop(store);
    let store = crate::open_store(dir.path()).unwrap();
    assert!((0..12).all(|key| store.value(Space::Log, &[key]).unwrap() == Some(vec![key; 1 << 20])));

    let full = |action| std::io::Error::other(format!("IO error: While {action}: 4.log: No space left on device"));
    assert!(shortage_of(&full("appending to file")).is_some() && shortage_of(&full("fdatasync")).is_none());
}

/// Runs the test `name` in a child process that runs no other.
fn run_alone(name: &str) {
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(IS_ALONE, "1").output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    // A name that matches no test succeeds, too.
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}{stderr}");
}

const IS_ALONE: &str = "THALWEG_TEST_IS_ALONE";
