//! The logs of deleted topics that may still be restored. Everything here that changes a directory blocks on disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_model::{Offset, PartitionIndex, TopicId, TopicPartition};
use thalweg_storage::{KeptLog, LogCopy, LogDir, OpenError, PartitionLog, Removal};
use tracing::{error, info, warn};

use super::LogDirs;
use super::removal::{READERS_LEFT, lock};

#[derive(Clone, Debug)]
pub(crate) struct Kept {
    /// The log directory.
    pub dir: PathBuf,
    pub path: PathBuf,
    pub log: KeptLog,
    pub size_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct KeptLogs {
    /// Held while listed logs are renamed, and taken before `listed`.
    renaming: Mutex<()>,
    listed: Mutex<Listed>,
    /// The logs that are closed and still have their partition's name, by that name and their log directory.
    closed: Mutex<BTreeMap<(TopicPartition, PathBuf), KeptLog>>,
}

#[derive(Debug, Default)]
struct Listed {
    logs: BTreeMap<(TopicId, PartitionIndex, PathBuf), Kept>,
    bytes_by_dir: BTreeMap<PathBuf, u64>,
}

/// An open log that is to be kept.
pub(crate) struct Leaving {
    pub dir: PathBuf,
    pub log: PartitionLog,
    pub high_watermark: Offset,
    /// See [`KeptLog::is_whole`].
    pub is_whole: bool,
}

impl LogDirs {
    /// Those that have their files, in log directories that work. From memory.
    pub(crate) fn kept(&self) -> Vec<Kept> {
        self.kept_where(|kept| !kept.log.is_gone)
    }

    /// Also those that were given up.
    pub(crate) fn kept_where(&self, mut is_wanted: impl FnMut(&Kept) -> bool) -> Vec<Kept> {
        let listed = lock(&self.kept.listed);
        listed.logs.values().filter(|kept| is_wanted(kept) && self.works(kept)).cloned().collect()
    }

    pub(crate) fn kept_bytes(&self, dir: &Path) -> u64 {
        lock(&self.kept.listed).bytes_by_dir.get(dir).copied().unwrap_or(0)
    }

    /// Lists what earlier runs have kept.
    pub(super) fn find_kept(&self) {
        for dir in &self.dirs {
            match dir.kept_logs() {
                Ok(logs) => logs.into_iter().for_each(|(path, log)| self.list_kept(dir, path, log)),
                Err(error) => error!(%error, "the logs of deleted topics cannot be listed"),
            }
        }
    }

    /// Syncs and closes logs, on several threads if there are many. [`LogDirs::delete_all`] then keeps them.
    pub(crate) fn close_to_keep(&self, logs: Vec<Leaving>) {
        let thread_count = logs.iter().filter(|one| one.log.log_end_offset() > Offset::ZERO).count().min(THREADS_MAX);
        let logs = Mutex::new(logs);
        let close_all = || {
            while let Some(Leaving { dir, log, high_watermark, is_whole }) = pop(&logs) {
                let tp = log.topic_partition().clone();
                let closed = KeptLog::close(log, high_watermark, is_whole);
                lock(&self.kept.closed).insert((tp, dir), closed);
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..thread_count {
                // Without further threads, this one does it all.
                let _ = std::thread::Builder::new().spawn_scoped(scope, close_all);
            }
            close_all();
        });
    }

    /// Keeps those of `partitions` that were closed for that, and returns the others.
    pub(super) fn keep_closed(
        &self,
        dir: &LogDir,
        partitions: &[TopicPartition],
    ) -> (Vec<TopicPartition>, Result<(), OpenError>) {
        let (mut logs, mut others) = (BTreeMap::new(), Vec::new());
        for tp in partitions {
            match lock(&self.kept.closed).remove(&(tp.clone(), dir.path().to_owned())) {
                Some(log) => drop(logs.insert(tp.clone(), log)),
                None if logs.contains_key(tp) => {}
                None => others.push(tp.clone()),
            }
        }
        if logs.is_empty() {
            return (others, Ok(()));
        }
        // What a shortage leaves in place is deleted by the next attempt, which ends the shortage.
        let Removal { renamed, result } = dir.keep_partitions(&Vec::from_iter(logs.clone()));
        for (tp, path) in renamed {
            info!(%tp, "partition deleted; its log is kept for an undeletion");
            self.list_kept(dir, path, logs[&tp]);
        }
        (others, result)
    }

    /// Gives the furthest kept log of this partition the name `tp`, unless it is gone. Returns it with its log directory.
    ///
    /// # Errors
    /// A shortage, or the directory has failed.
    pub(crate) fn restore_kept(
        &self,
        topic_id: TopicId,
        tp: &TopicPartition,
    ) -> Result<Option<(Arc<LogDir>, KeptLog)>, OpenError> {
        let furthest = || {
            let listed = lock(&self.kept.listed);
            let from = listed.logs.range((topic_id, tp.partition, PathBuf::new())..).map(|(_, kept)| kept);
            let copies = from.take_while(|kept| (kept.log.topic_id, kept.log.partition) == (topic_id, tp.partition));
            let reach = |kept: &&Kept| (kept.log.leader_epoch, kept.log.log_end_offset, !kept.log.is_gone);
            copies.filter(|kept| self.works(kept)).max_by_key(reach).cloned()
        };
        // New partitions do not wait for the lock.
        let _renaming = furthest().map(|_| lock(&self.kept.renaming));
        let Some((kept, dir)) = furthest().and_then(|kept| self.at(&kept.dir).map(|dir| (kept, Arc::clone(dir))))
        else {
            return Ok(None);
        };
        if !kept.log.is_gone {
            dir.restore_kept(&kept.path, &kept.log, tp)?;
            lock(&self.kept.listed).remove(&kept);
            info!(%tp, %topic_id, log_end_offset = %kept.log.log_end_offset, "the log of a deleted topic is restored");
        }
        Ok(Some((dir, kept.log)))
    }

    pub(crate) fn is_kept(&self, kept: &Kept) -> bool {
        lock(&self.kept.listed).logs.contains_key(&key(kept))
    }

    /// Puts a complete copy in `target` in the place of a kept log, unless that was renamed meanwhile.
    pub(crate) fn replace_kept(&self, kept: &Kept, target: &LogDir, copy: &LogCopy) -> Result<(), OpenError> {
        let _renaming = lock(&self.kept.renaming);
        let Some(source) = self.at(&kept.dir).filter(|_| self.is_kept(kept)) else { return Ok(()) };
        let path = target.finish_kept_copy(copy, &kept.path)?;
        if !self.is_kept(&Kept { path: path.clone(), ..kept.clone() }) {
            self.list_kept(target, path, kept.log);
        }
        let mut paths = [kept.path.clone()];
        let released = source.release_kept(&mut paths, true);
        if paths[0] != kept.path {
            lock(&self.kept.listed).remove(kept);
            self.remove_retired(paths.into(), Duration::ZERO);
        }
        released
    }

    /// Deletes the files of a topic's kept logs in one log directory at once. Returns their bytes.
    pub(crate) fn give_up_kept(&self, dir: &Path, topic_id: TopicId) -> u64 {
        let _renaming = lock(&self.kept.renaming);
        let logs = self.kept_where(|kept| kept.log.topic_id == topic_id && kept.dir == dir && !kept.log.is_gone);
        let Some(dir) = self.at(dir).filter(|_| !logs.is_empty()) else { return 0 };
        let mut paths = Vec::from_iter(logs.iter().map(|kept| kept.path.clone()));
        if let Err(error) = dir.give_up_kept(&mut paths) {
            warn!(%error, %topic_id, "the logs of a deleted topic cannot all be given up");
        }
        let renamed = logs.iter().zip(paths).filter(|(kept, path)| kept.path != *path);
        let freed = renamed.map(|(kept, path)| {
            self.list_kept(dir, path, KeptLog { is_gone: true, ..kept.log });
            lock(&self.kept.listed).remove(kept);
            kept.size_bytes
        });
        freed.sum()
    }

    /// Deletes the kept logs of these topics, in the background.
    pub(crate) fn delete_kept(&self, is_wanted: impl Fn(TopicId) -> bool) {
        self.release_kept(&self.kept_where(|kept| is_wanted(kept.log.topic_id)), true);
    }

    /// Deletes kept logs in the background, or makes them strays. Those that were renamed meanwhile stay.
    pub(crate) fn release_kept(&self, logs: &[Kept], is_deleted: bool) {
        let _renaming = lock(&self.kept.renaming);
        for dir in &self.dirs {
            let is_here =
                |kept: &&Kept| kept.dir == dir.path() && lock(&self.kept.listed).logs.contains_key(&key(kept));
            let logs = Vec::from_iter(logs.iter().filter(is_here));
            let mut paths = Vec::from_iter(logs.iter().map(|kept| kept.path.clone()));
            if !paths.is_empty()
                && let Err(error) = dir.release_kept(&mut paths, is_deleted)
                && error.shortage().is_none()
            {
                error!(%error, dir = %dir.path().display(), "the logs of deleted topics cannot be removed");
            }
            for (kept, path) in logs.into_iter().zip(paths).filter(|(kept, path)| kept.path != *path) {
                lock(&self.kept.listed).remove(kept);
                if is_deleted {
                    self.deleter.remove(path, READERS_LEFT);
                } else {
                    warn!(path = %path.display(), "the metadata no longer knows this deleted topic; its log is a stray");
                }
            }
        }
    }

    /// Deletes the segments that had left the log already, and all files of one that is gone.
    fn list_kept(&self, dir: &LogDir, path: PathBuf, log: KeptLog) {
        let mut size_bytes = 0;
        for file in self.disk.list(&path).unwrap_or_default() {
            if log.is_gone || file.name.ends_with(".deleted") {
                self.deleter.remove(path.join(&file.name), Duration::ZERO);
            } else {
                size_bytes += file.len;
            }
        }
        let (kept, mut listed) = (Kept { dir: dir.path().to_owned(), path, log, size_bytes }, lock(&self.kept.listed));
        *listed.bytes_by_dir.entry(kept.dir.clone()).or_default() += size_bytes;
        listed.logs.insert(key(&kept), kept);
    }

    fn works(&self, kept: &Kept) -> bool {
        self.at(&kept.dir).is_some_and(|dir| !dir.is_offline())
    }
}

impl Listed {
    fn remove(&mut self, kept: &Kept) {
        if let Some(removed) = self.logs.remove(&key(kept)) {
            *self.bytes_by_dir.entry(removed.dir).or_default() -= removed.size_bytes;
        }
    }
}

fn key(kept: &Kept) -> (TopicId, PartitionIndex, PathBuf) {
    (kept.log.topic_id, kept.log.partition, kept.path.clone())
}

/// Releases the lock before the caller uses the item.
fn pop<T>(items: &Mutex<Vec<T>>) -> Option<T> {
    lock(items).pop()
}

const THREADS_MAX: usize = 16;
