//! Clears away the logs and checkpoint entries that the first image does not claim. The broker leads nothing yet.

use std::sync::Arc;

use thalweg_model::{TopicId, TopicPartition};
use thalweg_storage::{LogDir, is_damaged_topic_id};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::Reconciler;
use crate::partition::disk::log_dirs::FoundLog;

impl Reconciler {
    /// Deletes the logs that are known to have left while this broker was away, and sets the other unclaimed ones aside.
    pub(super) async fn clear_unclaimed(&mut self) {
        let mut strays = Vec::new();
        for found in std::mem::take(&mut self.found).into_values().flatten() {
            let (tp, topic_id) = (found.log.topic_partition().clone(), found.log.topic_id());
            if self.is_claimed(&tp, topic_id) {
                self.found.entry(tp).or_default().push(found);
            } else if self.was_left_restorable(&found.dir, &tp, topic_id) || self.has_left(&found.dir, &tp, topic_id) {
                let high_watermark = found.dir.high_watermark(&tp).unwrap_or_default();
                self.retire(found.dir.path().to_owned(), found.log, high_watermark, None);
            } else {
                strays.push(found);
            }
        }
        for (dir, tp, topic_id) in self.dirs.take_unreadable() {
            if self.was_deleted(&dir, &tp, topic_id) {
                self.delete(dir.path().to_owned(), tp, None);
            }
        }
        // Cancelled only at shutdown.
        let _ = spawn_blocking(move || FoundLog::set_aside_all(strays)).await;
    }

    fn is_claimed(&self, tp: &TopicPartition, topic_id: TopicId) -> bool {
        let missing = self.missing(&tp.topic, tp.partition);
        missing.is_some_and(|(id, _)| id == topic_id || is_damaged_topic_id(topic_id, id))
    }

    fn has_left(&self, dir: &LogDir, tp: &TopicPartition, topic_id: TopicId) -> bool {
        let topic = self.image.topic(tp.topic.as_str()).filter(|topic| topic.id == topic_id);
        let registered = topic.and_then(|topic| topic.partitions.get(&tp.partition));
        let is_elsewhere = registered.is_some_and(|registered| !registered.replicas.contains(&self.manager.node_id()));
        let was_moved = is_elsewhere && self.image.index >= self.registered_at;
        if was_moved {
            info!(%tp, "the replica was moved while this broker was away");
        }
        was_moved || self.was_deleted(dir, tp, topic_id)
    }

    /// Only a deletion that the directory has missed counts. A log that appears there later was put there by an operator.
    fn was_deleted(&self, dir: &LogDir, tp: &TopicPartition, topic_id: TopicId) -> bool {
        let indexes = self.image.deletion_index(&tp.topic, topic_id).zip(dir.last_registration());
        let was_deleted = indexes.is_some_and(|(deleted_at, last)| deleted_at > last.metadata_index);
        if was_deleted {
            info!(%tp, %topic_id, "the topic was deleted while this broker was away");
        }
        was_deleted
    }

    /// Drops the checkpoint entries of removed directories that no replica needs. They would pass for a loss when the name is used
    /// again.
    pub(super) async fn forget_missing(&self) {
        let (manager, dirs, image) = (Arc::clone(&self.manager), Arc::clone(&self.dirs), self.image.clone());
        let forgotten = spawn_blocking(move || {
            let is_awaited = |tp: &TopicPartition| {
                let registered = image.partition(tp.topic.as_str(), tp.partition);
                registered.is_some_and(|registered| registered.replicas.contains(&manager.node_id()))
                    && manager.partitions.partition(tp.topic.as_str(), tp.partition).is_none()
            };
            dirs.all().iter().filter(|dir| !dir.is_offline()).try_for_each(|dir| dir.forget_missing(is_awaited))
        });
        if let Ok(Err(error)) = forgotten.await {
            warn!(%error, "the checkpoints still name partitions that are gone");
        }
    }
}
