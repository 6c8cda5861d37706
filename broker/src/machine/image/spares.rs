//! Changes a partition of a wide topic without copying the topic's other partitions.
//!
//! Readers hold the present version of a topic, so the builder cannot change it. They have usually released the version before
//! it. The builder keeps that version as a *spare*, copies only the partitions that it lacks, and makes it the next version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{PartitionIndex, TopicId};

use super::{PartitionImage, TopicImage};

#[derive(Debug, Default)]
pub(super) struct Spares {
    by_topic: BTreeMap<TopicId, Spare>,
    partition_count: usize,
}

#[derive(Debug)]
struct Spare {
    topic: Arc<TopicImage>,
    /// The partitions in which it differs from the present version.
    outdated: BTreeSet<PartitionIndex>,
}

impl Spares {
    /// Every change to a partition of the builder's image must go through here.
    pub(super) fn set_partition(
        &mut self,
        topic: &mut Arc<TopicImage>,
        index: PartitionIndex,
        partition: PartitionImage,
    ) {
        if Arc::get_mut(topic).is_none() && topic.partitions.len() >= TOPIC_PARTITIONS_MIN {
            let next = self.take(topic.id).and_then(|spare| spare.updated(topic));
            let next = next.unwrap_or_else(|| Arc::new(TopicImage::clone(topic)));
            self.keep(std::mem::replace(topic, next));
        }
        Arc::make_mut(topic).partitions.insert(index, partition);
        if let Some(spare) = self.by_topic.get_mut(&topic.id) {
            spare.outdated.insert(index);
        }
    }

    pub(super) fn forget(&mut self, id: TopicId) {
        self.take(id);
    }

    fn take(&mut self, id: TopicId) -> Option<Spare> {
        let spare = self.by_topic.remove(&id)?;
        self.partition_count -= spare.topic.partitions.len();
        Some(spare)
    }

    fn keep(&mut self, topic: Arc<TopicImage>) {
        if self.partition_count + topic.partitions.len() > PARTITIONS_MAX {
            *self = Spares::default();
        }
        self.partition_count += topic.partitions.len();
        self.by_topic.insert(topic.id, Spare { topic, outdated: BTreeSet::new() });
    }
}

impl Spare {
    /// A version equal to `present`. `None` if a reader still holds the spare.
    fn updated(mut self, present: &TopicImage) -> Option<Arc<TopicImage>> {
        let TopicImage { name: _, id: _, internal, partitions } = Arc::get_mut(&mut self.topic)?;
        *internal = present.internal;
        let outdated = self.outdated.iter().filter_map(|index| present.partitions.get_key_value(index));
        partitions.extend(outdated.map(|(index, partition)| (*index, partition.clone())));
        Some(self.topic)
    }
}

/// A smaller topic is copied in a few microseconds.
const TOPIC_PARTITIONS_MIN: usize = 64;
/// Of all spares, unless one topic has more: about 30 MB.
const PARTITIONS_MAX: usize = 100_000;
