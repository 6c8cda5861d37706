//! Orders the opening of logs, which runs in the background while the broker applies later metadata.
//!
//! A partition's name has one operation at a time, and an opening waits only for the deletion of a log of the same name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use thalweg_model::{PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::machine::image::Unopened;

#[derive(Debug, Default)]
pub(crate) struct LogQueue {
    requests: BTreeMap<TopicPartition, Request>,
    /// The order in which to start. May name a partition twice, or one that has no request any more.
    order: VecDeque<TopicPartition>,
    running_count: usize,
    /// The requests that the feed has caused, by its index.
    by_index: BTreeSet<(u64, TopicPartition)>,
    unopened: Unopened,
    /// How many logs of each name are being deleted.
    deleting: BTreeMap<TopicPartition, usize>,
    is_deletion_awaited: bool,
}

#[derive(Debug, Default)]
struct Request {
    index: Option<u64>,
    created_in: Option<TopicId>,
    is_running: bool,
    /// It was asked for again while it ran.
    is_renewed: bool,
}

/// The details of the feed item that asks for a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Assignment {
    pub index: u64,
    pub is_topic_new: bool,
    /// The id of the topic, if the item has created the partition.
    pub created_in: Option<TopicId>,
    pub is_leader: bool,
}

impl LogQueue {
    /// Asks for a log. Without an `assignment` it is a new attempt after a shortage or a repair, which holds back no feed index.
    pub(crate) fn request(&mut self, tp: TopicPartition, assignment: Option<Assignment>) {
        let is_known = self.requests.contains_key(&tp);
        let request = self.requests.entry(tp.clone()).or_default();
        request.is_renewed = request.is_running;
        if let Some(assignment) = assignment {
            request.created_in = assignment.created_in.or(request.created_in);
            self.by_index.insert((*request.index.get_or_insert(assignment.index), tp.clone()));
            self.unopened.partitions.insert_mut(tp.clone());
            if assignment.is_topic_new {
                self.unopened.topics.insert_mut(tp.topic.clone());
            }
        }
        if !is_known {
            self.order.push_back(tp);
        } else if assignment.is_some_and(|assignment| assignment.is_leader) {
            // Elected while it waits.
            self.order.push_front(tp);
        }
    }

    /// The next log to open, with its [`Assignment::created_in`]. The caller must follow with [`LogQueue::end`] or
    /// [`LogQueue::repeat`].
    pub(crate) fn start(&mut self) -> Option<(TopicPartition, Option<TopicId>)> {
        while self.running_count < RUNNING_MAX {
            let tp = self.order.pop_front()?;
            let Some(request) = self.requests.get_mut(&tp).filter(|request| !request.is_running) else { continue };
            if self.deleting.contains_key(&tp) {
                self.is_deletion_awaited = true;
                continue;
            }
            (request.is_running, request.is_renewed) = (true, false);
            self.running_count += 1;
            return Some((tp, request.created_in));
        }
        None
    }

    /// A request that was made again meanwhile starts again, in case this attempt has failed.
    pub(crate) fn end(&mut self, tp: &TopicPartition) {
        if self.requests.get(tp).is_some_and(|request| request.is_renewed) {
            return self.repeat(tp.clone());
        }
        let Some(request) = self.requests.remove(tp) else { return };
        self.running_count -= usize::from(request.is_running);
        let Some(index) = request.index else { return };
        self.by_index.remove(&(index, tp.clone()));
        self.unopened.partitions.remove_mut(tp);
        if !self.has_assigned(&tp.topic) {
            self.unopened.topics.remove_mut(&tp.topic);
        }
    }

    /// The metadata has changed while the log was being opened, so the request starts again.
    pub(crate) fn repeat(&mut self, tp: TopicPartition) {
        let Some(request) = self.requests.get_mut(&tp) else { return };
        self.running_count -= usize::from(std::mem::take(&mut request.is_running));
        self.order.push_back(tp);
    }

    pub(crate) fn begin_deletion(&mut self, tp: TopicPartition) {
        *self.deleting.entry(tp).or_default() += 1;
    }

    pub(crate) fn end_deletion(&mut self, tp: TopicPartition) {
        let Some(count) = self.deleting.get_mut(&tp) else { return };
        *count -= 1;
        if *count == 0 {
            self.deleting.remove(&tp);
            self.order.extend(self.requests.contains_key(&tp).then_some(tp));
        }
    }

    /// Whether an opening has begun to wait for a deletion since the last call.
    pub(crate) fn take_deletion_awaited(&mut self) -> bool {
        std::mem::take(&mut self.is_deletion_awaited)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// The highest index, at most `applied`, up to which the feed's requests have ended.
    pub(crate) fn settled_index(&self, applied: u64) -> u64 {
        self.by_index.first().map_or(applied, |(index, _)| index.saturating_sub(1).min(applied))
    }

    pub(crate) fn unopened(&self) -> Unopened {
        self.unopened.clone()
    }

    fn has_assigned(&self, topic: &TopicName) -> bool {
        let first = TopicPartition::new(topic.clone(), PartitionIndex(0));
        self.unopened.partitions.range(first..).next().is_some_and(|tp| tp.topic == *topic)
    }
}

/// Enough that the disk syncs for many logs at once. Each has a thread meanwhile.
pub(crate) const RUNNING_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn tp(topic: &str, index: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic).unwrap(), PartitionIndex(index))
    }

    fn at(index: u64) -> Assignment {
        Assignment { index, is_topic_new: true, created_in: None, is_leader: false }
    }

    fn started(queue: &mut LogQueue) -> Vec<TopicPartition> {
        std::iter::from_fn(|| queue.start()).map(|(tp, _)| tp).collect()
    }

    #[test]
    fn an_opening_waits_only_for_the_deletions_of_its_own_name() {
        let mut queue = LogQueue::default();
        [tp("a", 0), tp("a", 0), tp("c", 0)].into_iter().for_each(|tp| queue.begin_deletion(tp));
        queue.request(tp("b", 0), Some(at(5)));
        assert_eq!((started(&mut queue), queue.take_deletion_awaited()), (vec![tp("b", 0)], false));
        queue.request(tp("a", 0), Some(at(6)));
        assert_eq!((started(&mut queue), queue.take_deletion_awaited()), (vec![], true));
        queue.end_deletion(tp("a", 0));
        assert_eq!(started(&mut queue), []);
        queue.end_deletion(tp("a", 0));
        assert_eq!(started(&mut queue), [tp("a", 0)]);
    }

    #[test]
    fn openings_are_bounded_and_an_elected_replica_goes_first() {
        let mut queue = LogQueue::default();
        (0..1_000).for_each(|index| queue.request(tp("a", index), Some(at(5))));
        assert_eq!(started(&mut queue).len(), RUNNING_MAX);
        for index in [900, 0] {
            queue.request(tp("a", index), Some(Assignment { is_leader: true, ..at(6) }));
        }
        queue.end(&tp("a", 1));
        assert_eq!(started(&mut queue), [tp("a", 900)]);
    }

    #[test]
    fn a_request_during_an_attempt_is_not_lost() {
        let mut queue = LogQueue::default();
        for _ in 0..2 {
            queue.request(tp("a", 0), None);
            started(&mut queue);
        }
        queue.end(&tp("a", 0));
        assert_eq!(started(&mut queue), [tp("a", 0)]);
        queue.end(&tp("a", 0));
        assert!(queue.is_empty());
    }

    #[test]
    fn an_index_settles_and_a_new_topic_appears_when_its_logs_are_open() {
        let mut queue = LogQueue::default();
        let id = TopicId([1; 16]);
        queue.request(tp("a", 0), Some(Assignment { created_in: Some(id), ..at(5) }));
        queue.request(tp("a", 1), Some(at(5)));
        queue.request(tp("a", 2), None);
        queue.request(tp("b", 0), Some(at(7)));
        queue.request(tp("a", 0), Some(at(8)));
        assert_eq!(started(&mut queue).len(), 4);
        queue.repeat(tp("a", 0));
        assert_eq!(queue.start(), Some((tp("a", 0), Some(id))));
        let mut end = |tp| {
            queue.end(&tp);
            (queue.settled_index(9), queue.unopened().topics.size())
        };
        assert_eq!([tp("a", 0), tp("a", 1), tp("b", 0)].map(&mut end), [(4, 2), (6, 1), (9, 0)]);
    }
}
