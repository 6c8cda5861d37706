//! Which partitions were added after a member subscribed to their topic, without I/O.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::TopicPartition;

use crate::metadata::Metadata;

/// All records of such a partition are newer than the subscription, so a reset to its end would skip them.
#[derive(Debug, Default)]
pub(super) struct AddedPartitions {
    /// The least partition count that was seen of each topic; `None` before the first.
    first_counts: BTreeMap<String, Option<i32>>,
    /// Without this, a member that never commits would read these again after each rebalance.
    read: BTreeSet<TopicPartition>,
}

impl AddedPartitions {
    /// Forgets all other topics.
    pub(super) fn set_topics(&mut self, topics: &BTreeSet<String>) {
        let first_count = |name| self.first_counts.get(name).copied().flatten();
        self.first_counts = topics.iter().map(|name| (name.clone(), first_count(name))).collect();
        self.read.retain(|tp| topics.contains(tp.topic.as_str()));
    }

    pub(super) fn on_metadata(&mut self, metadata: &Metadata) {
        for (name, first_count) in &mut self.first_counts {
            let Some(topic) = metadata.topic(name) else { continue };
            if topic.error.is_none() || (topic.is_missing() && first_count.is_none()) {
                *first_count = Some(topic.partition_count().min(first_count.unwrap_or(i32::MAX)));
            }
        }
    }

    /// A pattern can bring a topic that the subscription did not name.
    pub(super) fn on_assigned(&mut self, tp: &TopicPartition) {
        self.first_counts.entry(tp.topic.to_string()).or_default();
    }

    pub(super) fn on_read(&mut self, tp: &TopicPartition) {
        if self.is_unread(tp) {
            self.read.insert(tp.clone());
        }
    }

    /// Whether the partition was added, and this consumer has not read from it.
    pub(super) fn is_unread(&self, tp: &TopicPartition) -> bool {
        let first_count = self.first_counts.get(tp.topic.as_str()).copied().flatten();
        first_count.is_some_and(|count| tp.partition.0 >= count) && !self.read.contains(tp)
    }
}
