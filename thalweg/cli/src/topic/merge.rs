//! Chooses the partition whose next record has the earliest timestamp, for `thalweg topic consume --merge`.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};

use thalweg_model::{Timestamp, TopicPartition};

use super::selection::Selection;

pub(super) struct Merge {
    /// Sorted by partition. Invariant: each selection has a line, except between `earliest` and `reorder`.
    queues: Vec<(TopicPartition, VecDeque<Selection>)>,
    /// The time of the next line and the index, for each queue that has one.
    heads: BinaryHeap<Reverse<(Timestamp, usize)>>,
    /// The empty queues that may still get a line.
    awaited: BTreeSet<usize>,
}

impl Merge {
    pub(super) fn new(partitions: &BTreeSet<TopicPartition>) -> Merge {
        let queues = partitions.iter().map(|tp| (tp.clone(), VecDeque::new())).collect();
        Merge { queues, heads: BinaryHeap::new(), awaited: (0..partitions.len()).collect() }
    }

    /// `selection` must have a line.
    pub(super) fn push(&mut self, selection: Selection) {
        let index = self.index(&selection.tp);
        self.queues[index].1.push_back(selection);
        if self.awaited.remove(&index) {
            self.enter(index);
        }
    }

    /// Whether to read more of the partition now.
    pub(super) fn has_room(&self, tp: &TopicPartition) -> bool {
        self.queues[self.index(tp)].1.len() < QUEUED_MAX
    }

    /// `None` while a partition without a line is not finished. Take one line, and then call [`Merge::reorder`].
    pub(super) fn earliest(&mut self, is_finished: impl Fn(&TopicPartition) -> bool) -> Option<&mut Selection> {
        while self.awaited.last().is_some_and(|index| is_finished(&self.queues[*index].0)) {
            self.awaited.pop_last();
        }
        let Reverse((_, index)) = self.heads.peek().filter(|_| self.awaited.is_empty())?;
        self.queues[*index].1.front_mut()
    }

    pub(super) fn reorder(&mut self) {
        let Some(Reverse((_, index))) = self.heads.pop() else { return };
        let queue = &mut self.queues[index].1;
        if queue.front().is_some_and(|selection| selection.peek().is_none()) {
            queue.pop_front();
        }
        self.enter(index);
    }

    fn enter(&mut self, index: usize) {
        match self.queues[index].1.front().and_then(Selection::peek) {
            Some(line) => self.heads.push(Reverse((line.timestamp, index))),
            None => drop(self.awaited.insert(index)),
        }
    }

    fn index(&self, tp: &TopicPartition) -> usize {
        self.queues.binary_search_by_key(&tp, |(tp, _)| tp).expect("a command with an end adds no partitions")
    }
}

/// How much to fetch of one partition at a time. A merge holds records of all of them.
pub(super) fn fetch_bytes(partition_count: usize) -> i32 {
    (FETCH_BYTES_OF_ALL / partition_count.max(1)).clamp(64 << 10, 1 << 20) as i32
}

/// One selection is printed while the next is read.
const QUEUED_MAX: usize = 2;
const FETCH_BYTES_OF_ALL: usize = 8 << 20;
