//! The stored partitions. Their indexes spare heartbeats, timers and small commands a walk over all of them.

use std::collections::BTreeSet;

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{AcceptedLossRecord, PartitionRecord};

use super::State;
use crate::registry::election::Partition;
use crate::registry::persistent::{Map, Set, shrink, upsert};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PartitionTable {
    by_topic: Map<TopicId, Map<i32, Partition>>,
    accepted_losses: Map<TopicId, Map<i32, AcceptedLossRecord>>,
    index: Index,
}

/// Invariant: no set is empty and no count is 0, so equal partitions have equal indexes whatever their history.
#[derive(Clone, Debug, Default, PartialEq)]
struct Index {
    count: usize,
    leaderless_count: usize,
    hosted: Map<(NodeId, TopicId), BTreeSet<i32>>,
    replica_counts: Map<NodeId, usize>,
    /// The partitions that their first replica does not lead.
    unpreferred: Map<TopicId, BTreeSet<i32>>,
    growing_topics: Set<TopicId>,
    /// By number of replicas: how many partitions of those topics have it and are not moving.
    growing_counts: Map<usize, usize>,
}

impl State {
    /// A topic's partitions in order.
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = (i32, &Partition)> {
        self.partitions.by_topic.get(&topic).into_iter().flatten().map(|(index, partition)| (*index, partition))
    }

    /// Without a walk over the partitions.
    pub(crate) fn partition_count_of(&self, topic: TopicId) -> usize {
        self.partitions.by_topic.get(&topic).map_or(0, Map::size)
    }

    pub fn partitions(&self) -> impl Iterator<Item = (TopicId, i32, &Partition)> {
        self.partitions.iter()
    }

    pub fn partition(&self, topic: TopicId, index: i32) -> Option<&Partition> {
        self.partitions.by_topic.get(&topic)?.get(&index)
    }

    /// The partitions with a replica on this broker, in the order of [`State::partitions`].
    pub(crate) fn partitions_on(&self, broker: NodeId) -> impl Iterator<Item = (TopicId, i32, &Partition)> {
        let topics = self.partitions.index.hosted.range((broker, TopicId([0; 16]))..=(broker, TopicId([u8::MAX; 16])));
        topics.flat_map(|((_, topic), indexes)| self.partitions.select(*topic, indexes))
    }

    /// The partitions that their first replica does not lead, in the order of [`State::partitions`].
    pub(crate) fn unpreferred_partitions(&self) -> impl Iterator<Item = (TopicId, i32, &Partition)> {
        self.partitions.index.unpreferred.iter().flat_map(|(topic, indexes)| self.partitions.select(*topic, indexes))
    }

    /// How many replicas a broker hosts.
    pub(crate) fn replica_count(&self, broker: NodeId) -> usize {
        self.partitions.index.replica_counts.get(&broker).copied().unwrap_or(0)
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partitions.index.count
    }

    pub(crate) fn leaderless_count(&self) -> usize {
        self.partitions.index.leaderless_count
    }

    /// Whether a topic that gains replicas has a partition that is not moving and has fewer than `factor`.
    pub(crate) fn can_grow_to(&self, factor: usize) -> bool {
        self.partitions.index.growing_counts.first().is_some_and(|(fewest, _)| *fewest < factor)
    }

    /// The leader epoch that began with the partition's last accepted loss.
    pub(crate) fn loss_epoch(&self, topic: TopicId, index: i32) -> Option<i32> {
        self.partitions.accepted_losses.get(&topic)?.get(&index).map(|loss| loss.leader_epoch)
    }
}

impl PartitionTable {
    pub(super) fn insert(&mut self, topic: TopicId, index: i32, partition: Partition) {
        upsert(&mut self.by_topic, &topic, |partitions| {
            if let Some(old) = partitions.get(&index) {
                self.index.update(topic, index, old, false);
            }
            self.index.update(topic, index, &partition, true);
            partitions.insert_mut(index, partition);
        });
    }

    pub(super) fn accept_loss(&mut self, topic: TopicId, loss: &AcceptedLossRecord) {
        upsert(&mut self.accepted_losses, &topic, |losses| losses.insert_mut(loss.partition, loss.clone()));
    }

    pub(super) fn set_growing(&mut self, topic: TopicId, grows: bool) {
        if self.index.growing_topics.contains(&topic) == grows {
            return;
        }
        if grows {
            self.index.growing_topics.insert_mut(topic);
        } else {
            self.index.growing_topics.remove_mut(&topic);
        }
        for (_, partition) in self.by_topic.get(&topic).into_iter().flatten() {
            self.index.count_growing(partition, grows);
        }
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId) {
        self.set_growing(topic, false);
        for (index, partition) in self.by_topic.get(&topic).into_iter().flatten() {
            self.index.update(topic, *index, partition, false);
        }
        self.by_topic.remove_mut(&topic);
        self.accepted_losses.remove_mut(&topic);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        let partitions = self.iter().map(|(topic, index, one)| {
            let successor = one.successor.map(|id| id.0);
            Kind::Partition(PartitionRecord { successor, ..one.to_record(&topic.0, index) })
        });
        partitions.chain(self.accepted_losses.values().flat_map(Map::values).cloned().map(Kind::AcceptedLoss))
    }

    fn iter(&self) -> impl Iterator<Item = (TopicId, i32, &Partition)> {
        self.by_topic.iter().flat_map(|(topic, all)| all.iter().map(|(index, one)| (*topic, *index, one)))
    }

    fn select<'a>(
        &'a self,
        topic: TopicId,
        indexes: &'a BTreeSet<i32>,
    ) -> impl Iterator<Item = (TopicId, i32, &'a Partition)> {
        let partitions = self.by_topic.get(&topic);
        indexes.iter().filter_map(move |index| Some((topic, *index, partitions?.get(index)?)))
    }
}

impl Index {
    fn update(&mut self, topic: TopicId, index: i32, partition: &Partition, is_added: bool) {
        step(&mut self.count, is_added);
        if partition.leader.is_none() {
            step(&mut self.leaderless_count, is_added);
        }
        for broker in &partition.replicas {
            list(&mut self.hosted, (*broker, topic), index, is_added);
            count(&mut self.replica_counts, *broker, is_added);
        }
        if partition.leader.is_none_or(|leader| partition.replicas.first() != Some(&leader)) {
            list(&mut self.unpreferred, topic, index, is_added);
        }
        if self.growing_topics.contains(&topic) {
            self.count_growing(partition, is_added);
        }
    }

    fn count_growing(&mut self, partition: &Partition, is_added: bool) {
        if !partition.is_moving() && !partition.replicas.is_empty() {
            count(&mut self.growing_counts, partition.replicas.len(), is_added);
        }
    }
}

fn list<K: Ord + Clone>(sets: &mut Map<K, BTreeSet<i32>>, key: K, index: i32, is_added: bool) {
    if is_added {
        upsert(sets, &key, |set| set.insert(index));
    } else {
        shrink(sets, &key, |set| set.remove(&index) && set.is_empty());
    }
}

fn count<K: Ord + Clone>(counts: &mut Map<K, usize>, key: K, is_added: bool) {
    if upsert(counts, &key, |count| step(count, is_added)) == 0 {
        counts.remove_mut(&key);
    }
}

/// Returns the new count.
fn step(count: &mut usize, is_added: bool) -> usize {
    *count = if is_added { *count + 1 } else { *count - 1 };
    *count
}
