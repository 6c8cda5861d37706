//! Unlinks deleted files on a background thread, one large file at a time.
//!
//! Unlinking a large file keeps the file system busy and delays other syncs, so the thread rests after each step for several times
//! as long as the step took. It does not rest while it is behind, or producers could fill the disk faster than it frees space.
//!
//! Files are never truncated here. sendfile(2) lends page cache pages to the socket, and truncation zeroes the rest of the page at
//! the new end, so a slow consumer would receive zeroes. Truncation would also empty every other hard link to the file.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use thalweg_model::collect::CollectTree;
use thalweg_world::Shortage;
use thalweg_world::disk::Disk;
use tokio::sync::oneshot;
use tracing::{error, warn};

/// Files that remain when it is dropped are deleted at the next start.
#[derive(Debug)]
pub(crate) struct FileDeleter(Sender<Request>);

enum Request {
    Remove(Deletion),
    /// Ends the delay of the segment files below this directory.
    Hurry(PathBuf),
    /// Removes all that waits below this directory, without delays or rests, and then answers.
    Drain(PathBuf, oneshot::Sender<()>),
    /// Sets how long rests may delay a deletion.
    LimitLag(Duration),
}

/// A file or directory, and when to delete it.
type Deletion = (Instant, PathBuf);

impl FileDeleter {
    pub(crate) fn start(disk: Arc<dyn Disk>) -> FileDeleter {
        let (sender, deletions) = channel();
        let spawned = std::thread::Builder::new()
            .name("sweeper".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || run(&*disk, &deletions));
        if let Err(error) = spawned {
            error!(%error, "what is deleted takes space until the next start: no thread can be started for it");
        }
        FileDeleter(sender)
    }

    /// Deletes a file, or a directory with its contents. Naming a path twice does no harm.
    pub(crate) fn remove(&self, path: PathBuf, after: Duration) {
        // Fails only if the thread could not start, which was logged.
        let _ = self.0.send(Request::Remove((Instant::now() + after, path)));
    }

    pub(in crate::partition) fn hurry(&self, dir: PathBuf) {
        let _ = self.0.send(Request::Hurry(dir));
    }

    pub(in crate::partition) async fn drain(&self, dir: PathBuf) {
        let (done, drained) = oneshot::channel();
        let _ = self.0.send(Request::Drain(dir, done));
        let _ = drained.await;
    }

    pub(in crate::partition) fn limit_lag(&self, lag_max: Duration) {
        let _ = self.0.send(Request::LimitLag(lag_max));
    }
}

fn run(disk: &dyn Disk, deletions: &Receiver<Request>) {
    let mut waiting: BTreeSet<Deletion> = BTreeSet::new();
    let (mut rested, mut lag_max) = (Instant::now(), Duration::MAX);
    loop {
        let received = match waiting.first() {
            None => deletions.recv().map_err(|_| RecvTimeoutError::Disconnected),
            Some((at, _)) => {
                deletions.recv_timeout(next_step(*at, rested, lag_max).saturating_duration_since(Instant::now()))
            }
        };
        match received {
            Ok(Request::Hurry(dir)) => waiting = hurried(waiting, &dir, Instant::now()),
            Ok(Request::Drain(dir, done)) => {
                let (mut below, others): (BTreeSet<Deletion>, BTreeSet<Deletion>) =
                    waiting.into_iter().partition(|(_, path)| path.starts_with(&dir));
                waiting = others;
                while !below.is_empty() {
                    sweep_first(disk, &mut below);
                }
                let _ = done.send(());
            }
            Ok(Request::LimitLag(limit)) => lag_max = limit,
            Ok(Request::Remove(one)) => {
                waiting.insert(one);
            }
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {
                let began = Instant::now();
                sweep_first(disk, &mut waiting);
                rested = Instant::now() + began.elapsed() * RESTS;
            }
        }
    }
}

/// When to take the step that is `due`.
fn next_step(due: Instant, rested: Instant, lag_max: Duration) -> Instant {
    due + rested.saturating_duration_since(due).min(lag_max)
}

fn hurried(waiting: BTreeSet<Deletion>, dir: &Path, now: Instant) -> BTreeSet<Deletion> {
    let is_hurried = |path: &Path| path.starts_with(dir) && path.extension().is_some_and(|suffix| suffix == "deleted");
    waiting.into_iter().map(|(at, path)| (if is_hurried(&path) { at.min(now) } else { at }, path)).collect_tree()
}

/// Takes one step on the path that is due first.
fn sweep_first(disk: &dyn Disk, waiting: &mut BTreeSet<Deletion>) {
    let Some((at, path)) = waiting.pop_first() else { return };
    match remove_some(disk, &path) {
        Ok(Left::Nothing) => {}
        Ok(Left::Files(files)) => {
            waiting.extend(files.into_iter().map(|file| (at, file)));
            // The directory itself is deleted after its files.
            waiting.insert((at + Duration::from_nanos(1), path));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) if Shortage::of(&error).is_some() => {
            std::thread::sleep(SHORTAGE_PAUSE);
            waiting.insert((at, path));
        }
        Err(error) => {
            warn!(%error, path = %path.display(), "what was deleted still takes space");
            // Also drops its parent directories, which would list it again for ever.
            waiting.retain(|(_, other)| !path.starts_with(other));
        }
    }
}

/// What remains of a file or directory after one step.
#[derive(Debug, PartialEq, Eq)]
enum Left {
    Nothing,
    /// The files of a directory that is too large for one step.
    Files(Vec<PathBuf>),
}

/// Unlinks a file or a small directory. The files of a larger directory are returned instead.
fn remove_some(disk: &dyn Disk, path: &Path) -> io::Result<Left> {
    let entries = match disk.list(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return disk.remove_file(path).map(|()| Left::Nothing);
        }
        other => other?,
    };
    if entries.iter().map(|entry| entry.len).sum::<u64>() <= SMALL_BYTES {
        return disk.remove_dir_all(path).map(|()| Left::Nothing);
    }
    Ok(Left::Files(entries.iter().map(|entry| path.join(&entry.name)).collect()))
}

/// A rest lasts this multiple of the time that the removal took.
const RESTS: u32 = 4;
const SHORTAGE_PAUSE: Duration = Duration::from_secs(1);
const SMALL_BYTES: u64 = 256 << 10;
const STACK_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use thalweg_world::disk::{Fault, OpenMode, Operation, SimDisk};

    use super::*;

    /// Removes `dir` step by step. Returns how much it held after each step.
    fn sweep(disk: &SimDisk, dir: &Path) -> Vec<u64> {
        let (mut waiting, mut left) = (BTreeSet::from([(Instant::now(), dir.to_owned())]), Vec::new());
        while !waiting.is_empty() {
            sweep_first(disk, &mut waiting);
            left.push(disk.list(dir).unwrap_or_default().iter().map(|entry| entry.len).sum());
        }
        left
    }

    #[tokio::test]
    async fn a_drain_returns_when_the_segments_and_partitions_of_its_directory_are_gone() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        for file in ["/d/1.log.deleted", "/d/t-0.1-delete/1.log", "/e/1.log.deleted"].map(Path::new) {
            disk.create_dir_all(file.parent().unwrap()).unwrap();
            disk.open(file, OpenMode::CreateNew).unwrap().set_len(2 * SMALL_BYTES).unwrap();
        }
        let deleter = FileDeleter::start(Arc::clone(&disk));
        for path in ["/d/1.log.deleted", "/d/t-0.1-delete", "/e/1.log.deleted"] {
            deleter.remove(PathBuf::from(path), Duration::from_secs(10_000));
        }
        deleter.drain(PathBuf::from("/d")).await;
        assert_eq!(["/d", "/e"].map(|dir| disk.list(Path::new(dir)).unwrap().len()), [0, 1]);
    }

    /// Method: 100 files are due at once, and each takes a second.
    #[test]
    fn rests_delay_no_deletion_beyond_the_limit() {
        let (due, step) = (Instant::now(), Duration::from_secs(1));
        let seconds = |lag_max| {
            let end = (1..100).fold(due + step, |now, _| next_step(due, now + step * RESTS, lag_max).max(now) + step);
            (end - due).as_secs()
        };
        assert_eq!([Duration::MAX, step * 50, Duration::ZERO].map(seconds), [496, 140, 100]);
        assert_eq!(next_step(due + step, due, Duration::ZERO), due + step, "nothing goes before it is due");
    }

    #[test]
    fn a_removal_that_meets_a_shortage_is_retried() {
        use thalweg_world::disk::{Fault, Operation};
        let disk = thalweg_world::disk::SimDisk::new();
        disk.create_dir_all(Path::new("/gone")).unwrap();
        disk.inject(Fault { operation: Operation::Remove, skip: 0, error: io::ErrorKind::StorageFull, short: 0 });
        let mut waiting = BTreeSet::from([(Instant::now(), PathBuf::from("/gone"))]);
        sweep_first(&disk, &mut waiting);
        sweep_first(&disk, &mut waiting);
        assert!(disk.list(Path::new("/")).unwrap().is_empty());
    }

    #[test]
    fn files_go_one_by_one_and_stay_whole_for_their_readers() {
        let (disk, dir) = (SimDisk::new(), Path::new("/d/t-0.1-delete"));
        disk.create_dir_all(dir).unwrap();
        for (name, len) in [("1.log", 2 * SMALL_BYTES + 1), ("2.index", 10), ("3.log", SMALL_BYTES)] {
            disk.open(&dir.join(name), OpenMode::CreateNew).unwrap().set_len(len).unwrap();
        }
        let reader = disk.open(&dir.join("1.log"), OpenMode::Read).unwrap();
        assert_eq!(sweep(&disk, dir), [3 * SMALL_BYTES + 11, SMALL_BYTES + 10, SMALL_BYTES, 0, 0]);
        assert_eq!(reader.len().unwrap(), 2 * SMALL_BYTES + 1);
        assert!(disk.list(Path::new("/d")).unwrap().is_empty());
        assert_eq!(remove_some(&disk, dir).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_file_that_cannot_be_removed_is_given_up_with_its_directory() {
        let (disk, dir) = (SimDisk::new(), Path::new("/d/t-0.1-delete"));
        disk.create_dir_all(dir).unwrap();
        disk.open(&dir.join("1.log"), OpenMode::CreateNew).unwrap().set_len(2 * SMALL_BYTES).unwrap();
        disk.inject(Fault { operation: Operation::Remove, skip: 0, error: io::ErrorKind::Other, short: 0 });
        assert_eq!(sweep(&disk, dir), [2 * SMALL_BYTES; 2]);
    }

    #[test]
    fn a_small_directory_and_a_small_file_go_at_once() {
        let (disk, dir, file) = (SimDisk::new(), Path::new("/d/t-0.1-delete"), Path::new("/d/1.log.deleted"));
        disk.create_dir_all(dir).unwrap();
        for path in [&dir.join("1.log"), &dir.join("1.index"), file] {
            disk.open(path, OpenMode::CreateNew).unwrap().set_len(SMALL_BYTES / 2).unwrap();
        }
        assert_eq!([dir, file].map(|path| remove_some(&disk, path).unwrap()), [Left::Nothing, Left::Nothing]);
        assert!(disk.list(Path::new("/d")).unwrap().is_empty());
    }
}
