//! Deletes logs or sets them aside, in one batch for each log directory. Everything here that changes a directory blocks on disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use thalweg_model::{TopicId, TopicPartition};
use thalweg_storage::{Disposal, LogDir, OpenError};
use tracing::{error, info, warn};

use super::{FoundLog, LogDirs};

impl FoundLog {
    /// Renames a log's directory as a stray, and keeps its files.
    pub fn set_aside(self) {
        FoundLog::set_aside_all(vec![self]);
    }

    pub(crate) fn set_aside_all(found: Vec<FoundLog>) {
        let mut by_dir: BTreeMap<PathBuf, (Arc<LogDir>, BTreeMap<TopicPartition, TopicId>)> = BTreeMap::new();
        for FoundLog { dir, log } in found {
            let (_, ids) = by_dir.entry(dir.path().to_owned()).or_insert_with(|| (dir, BTreeMap::new()));
            ids.insert(log.topic_partition().clone(), log.topic_id());
        }
        for (dir, ids) in by_dir.into_values() {
            let removal = dir.remove_partitions(&Vec::from_iter(ids.keys().cloned()), Disposal::Stray);
            for (tp, path) in &removal.renamed {
                let name = path.file_name().unwrap_or_default().display();
                warn!(%tp, topic_id = %ids[tp], %name, "nobody claims this log; it is set aside");
            }
            if let Err(error) = removal.result {
                let (dir, left_count) = (dir.path().display(), ids.len() - removal.renamed.len());
                error!(%dir, left_count, %error, "logs that no topic claims cannot be set aside");
            }
        }
    }
}

impl LogDirs {
    /// Deletes a partition's files; its log must be closed.
    pub fn delete(&self, path: &Path, tp: &TopicPartition) {
        self.discount(path);
        self.delete_all(vec![(path.to_owned(), tp.clone())]);
    }

    /// Deletes closed logs, each given with its log directory, apart from those of [`LogDirs::close_to_keep`]. What a shortage refuses
    /// joins [`LogDirs::undeleted`].
    pub(crate) fn delete_all(&self, gone: Vec<(PathBuf, TopicPartition)>) {
        let mut by_dir: BTreeMap<PathBuf, Vec<TopicPartition>> = BTreeMap::new();
        gone.into_iter().for_each(|(path, tp)| by_dir.entry(path).or_default().push(tp));
        for (path, partitions) in by_dir {
            let Some(dir) = self.at(&path) else { continue };
            let (others, kept) = self.keep_closed(dir, &partitions);
            let result =
                kept.and(if others.is_empty() { Ok(()) } else { self.dispose(dir, &others, Disposal::Delete) });
            let is_refused = result.as_ref().is_err_and(|error| error.shortage().is_some());
            if let (Err(error), false) = (result, is_refused) {
                error!(dir = %path.display(), count = partitions.len(), %error, "partitions cannot be deleted");
            }
            let mut undeleted = lock(&self.undeleted);
            for key in partitions.into_iter().map(|tp| (tp, path.clone())) {
                if is_refused {
                    undeleted.insert(key)
                } else {
                    undeleted.remove(&key)
                };
            }
        }
    }

    /// Takes closed logs out of `dir`, and frees the space of deleted ones in the background.
    pub(crate) fn dispose(
        &self,
        dir: &LogDir,
        partitions: &[TopicPartition],
        disposal: Disposal,
    ) -> Result<(), OpenError> {
        let removal = dir.remove_partitions(partitions, disposal);
        if disposal == Disposal::Delete {
            for (tp, path) in removal.renamed {
                info!(%tp, "partition deleted");
                self.deleter.remove(path, READERS_LEFT);
            }
        }
        removal.result
    }

    /// The deletions that a shortage has refused.
    pub(crate) fn undeleted(&self) -> Vec<(PathBuf, TopicPartition)> {
        lock(&self.undeleted).iter().map(|(tp, path)| (path.clone(), tp.clone())).collect()
    }

    pub(crate) fn is_undeleted(&self, tp: &TopicPartition) -> bool {
        lock(&self.undeleted).range((tp.clone(), PathBuf::new())..).next().is_some_and(|(first, _)| first == tp)
    }

    /// The logs that could not be opened at the start, with the topic ids in their directories.
    pub(crate) fn take_unreadable(&self) -> Vec<(Arc<LogDir>, TopicPartition, TopicId)> {
        std::mem::take(&mut lock(&self.unreadable))
    }

    /// Frees the space of deleted partitions, in the background.
    pub fn remove_deleted(&self) {
        for dir in self.dirs.iter().filter(|dir| !dir.is_offline()) {
            match dir.deleted() {
                Ok(deleted) => self.remove_retired(deleted, READERS_LEFT),
                Err(error) => warn!(%error, "deleted partitions still take space"),
            }
        }
    }

    /// The same for the folder that a log has left.
    pub(crate) fn remove_after_readers(&self, folder: PathBuf) {
        self.deleter.remove(folder, READERS_LEFT);
    }

    /// Frees the space of a log's deleted segments, in the background and after some time.
    pub fn remove_retired(&self, retired: Vec<PathBuf>, after: Duration) {
        retired.into_iter().for_each(|path| self.deleter.remove(path, after));
    }

    /// Ends that wait for all deleted segments in a log directory.
    pub(crate) fn remove_retired_now(&self, dir: PathBuf) {
        self.deleter.hurry(dir);
    }

    /// Returns when the files of all deleted segments and partitions in a log directory are gone.
    pub(crate) async fn finish_removals(&self, dir: PathBuf) {
        self.deleter.drain(dir).await;
    }

    /// Files that have been due for this long are removed at the disk's full speed.
    pub(crate) fn limit_removal_lag(&self, lag_max: Duration) {
        self.deleter.limit_lag(lag_max);
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while it holds this lock")
}

/// The time that responses get to finish sending a deleted partition's records.
pub(super) const READERS_LEFT: Duration = Duration::from_secs(10);
