//! The topics that a producer writes, as the latest snapshot describes them. No I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{MonoTime, PartitionIndex, TopicId, TopicName, TopicPartition};

use super::partitioner::{Partitioner, StickyPartitioner};
use super::record::ProducerRecord;
use crate::error::ClientError;
use crate::metadata::Metadata;

#[derive(Debug, Default)]
pub(super) struct Topics {
    pub(super) partitioner: Partitioner,
    metadata: Arc<Metadata>,
    used: BTreeMap<String, UsedTopic>,
}

#[derive(Debug)]
struct UsedTopic {
    name: TopicName,
    id: Option<TopicId>,
    /// Invariant: derived from the current snapshot; sorted.
    sendable: Vec<i32>,
    sticky: StickyPartitioner,
    /// The topic's error, if it is missing or forbidden, and when it is given up.
    unusable: Option<(ClientError, MonoTime)>,
}

/// What the snapshot lacks to place a record.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lacking {
    Topic,
    Partition(i32),
}

impl Topics {
    pub(super) fn metadata(&self) -> &Arc<Metadata> {
        &self.metadata
    }

    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        self.used.keys().cloned()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.used.contains_key(name)
    }

    /// [`Topics::on_snapshot`] must follow.
    pub(super) fn add(&mut self, name: TopicName) {
        let sticky = StickyPartitioner::default();
        self.used.entry(name.to_string()).or_insert(UsedTopic {
            name,
            id: None,
            sendable: Vec::new(),
            sticky,
            unusable: None,
        });
    }

    /// Returns the topics that have a new id. A missing topic is kept for `missing_max`, because the broker may lag or
    /// the topic may be about to return.
    pub(super) fn on_snapshot(
        &mut self,
        metadata: Arc<Metadata>,
        now: MonoTime,
        missing_max: Duration,
    ) -> Vec<TopicName> {
        let mut recreated = Vec::new();
        for (name, used) in &mut self.used {
            let Some(topic) = metadata.topic(name) else { continue };
            used.sendable = topic.sendable();
            if metadata.topic_id(name).is_some_and(|id| used.id.replace(id).is_some_and(|old| old != id)) {
                recreated.push(used.name.clone());
            }

            used.unusable = topic.error.filter(|_| topic.is_unusable()).map(|code| match used.unusable.take() {
                _ if !topic.is_missing() => (ClientError::from_code(code, format!("topic {name}"), None), now),
                Some(earlier) => earlier,
                None => (ClientError::UnknownTopic { topic: name.clone() }, now.plus(missing_max)),
            });
        }
        self.metadata = metadata;
        recreated
    }

    /// When the next topic is given up.
    pub(super) fn expires_at(&self) -> Option<MonoTime> {
        self.used.values().filter_map(|used| Some(used.unusable.as_ref()?.1)).min()
    }

    /// The topics that are given up, with their errors.
    pub(super) fn expired(&self, now: MonoTime) -> Vec<(String, ClientError)> {
        let unusable = self.used.iter().filter_map(|(name, used)| Some((name, used.unusable.as_ref()?)));
        unusable.filter(|(_, (_, at))| *at <= now).map(|(name, (error, _))| (name.clone(), error.clone())).collect()
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.used.remove(name);
    }

    /// Chooses the partition of a record.
    pub(super) fn place(
        &mut self,
        record: &ProducerRecord,
        batch_bytes: usize,
        random: impl FnOnce() -> u32,
    ) -> Result<TopicPartition, Lacking> {
        let topic = self.metadata.topic(&record.topic).filter(|topic| topic.error.is_none());
        let (topic, used) = topic.zip(self.used.get_mut(&record.topic)).ok_or(Lacking::Topic)?;
        let partition = match record.partition.or_else(|| self.partitioner.partition(record, topic)) {
            Some(chosen) => topic.partition(chosen).ok_or(Lacking::Partition(chosen))?.index,
            None => used.sticky.pick(&used.sendable, record.bytes_max(), batch_bytes, random).ok_or(Lacking::Topic)?,
        };
        Ok(TopicPartition::new(used.name.clone(), PartitionIndex(partition)))
    }
}
