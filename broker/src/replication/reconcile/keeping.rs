//! Keeps the logs of a deleted topic while it is restorable, and lets them go afterwards (REPLICATION U2).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_model::{Offset, TopicId, TopicPartition};
use thalweg_storage::{LogDir, PartitionLog};

use super::Reconciler;
use crate::partition::disk::log_dirs::{Kept, Leaving, boot_id};

impl Reconciler {
    /// Whether the topic may be restored, or has been restored with a replica here.
    pub(super) fn may_return(&self, topic_id: TopicId, tp: &TopicPartition) -> bool {
        self.image.restorable.contains_key(&topic_id) || self.is_assigned(topic_id, tp.partition)
    }

    /// Whether a log that was found at the start has missed a deletion that is, or was, open to an undeletion. Under another name, or
    /// in a directory that has seen the deletion, it is an operator's copy.
    pub(super) fn was_left_restorable(&self, dir: &LogDir, tp: &TopicPartition, topic_id: TopicId) -> bool {
        let restorable = self.image.restorable.get(&topic_id).map(|topic| (topic.name.as_str(), topic.index));
        let deleted = || self.image.deleted_topics.get(&topic_id).map(|(name, index)| (name.as_str(), *index));
        let deletion = restorable.or_else(deleted).zip(dir.last_registration());
        self.may_return(topic_id, tp)
            && deletion.is_some_and(|((name, index), last)| name == tp.topic.as_str() && index > last.metadata_index)
    }

    pub(super) fn keep(&mut self, dir: PathBuf, log: PartitionLog, high_watermark: Offset) {
        let (tp, topic_id) = (log.topic_partition().clone(), log.topic_id());
        let is_whole = self.has_begun || self.is_as_acknowledged(&dir, topic_id);
        self.files.being_kept.insert((topic_id, tp.partition), tp.topic.clone());
        self.files.leaving.push(Leaving { dir: dir.clone(), log, high_watermark, is_whole });
        self.delete(dir, tp, None);
    }

    /// Whether a log of an earlier run still has what its replica acknowledged. The registration decides that for live topics (B3).
    fn is_as_acknowledged(&self, dir: &Path, topic_id: TopicId) -> bool {
        let Some((topic, dir)) = self.image.restorable.get(&topic_id).zip(self.dirs.at(dir)) else { return false };
        topic.holders.iter().find(|holder| holder.broker_id == self.manager.node_id().0).is_some_and(|holder| {
            let is_current = dir.last_registration().is_some_and(|last| last.broker_epoch >= holder.served_epoch);
            let is_same_boot = || !holder.boot_id.is_empty() && holder.boot_id == boot_id();
            is_current && !dir.is_doubtful() && (topic.is_flushed || dir.clean_stop().is_some() || is_same_boot())
        })
    }

    /// A job that lets go of the kept logs that no undeletion will ask for. `None` if there are none.
    ///
    /// A log is deleted only on evidence. After a restore of the metadata, its topic may merely be unknown.
    pub(super) fn release_kept(&self) -> Option<impl FnOnce() + Send + use<>> {
        let image = &self.image;
        let is_awaited = |kept: &Kept| {
            let (id, index) = (kept.log.topic_id, kept.log.partition);
            let is_open =
                |name: &str| self.manager.partitions.partition(name, index).is_some_and(|one| one.topic_id == id);
            image.restorable.contains_key(&id)
                || (self.is_assigned(id, index) && !image.names.get(&id).is_some_and(|name| is_open(name.as_str())))
        };
        let is_known = |id: &TopicId| image.names.contains_key(id) || image.deleted_topics.contains_key(id);
        // An image from before this run's registration may not know the deletion yet.
        let released = self.dirs.kept_where(|kept| self.has_begun && !is_awaited(kept));
        let (deleted, strays): (Vec<_>, Vec<_>) =
            released.into_iter().partition(|kept| kept.log.is_gone || is_known(&kept.log.topic_id));

        let dirs = Arc::clone(&self.dirs);
        (!deleted.is_empty() || !strays.is_empty()).then_some(move || {
            dirs.release_kept(&deleted, true);
            dirs.release_kept(&strays, false);
        })
    }
}
