//! Which restorable topics make room when there are too many.
//!
//! Empty ones go first. Then those of the client that has deleted the most, so a test suite displaces its own. It may share
//! its user and host with an operator, so short-lived topics go before the others, and in each class the oldest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use thalweg_model::TopicId;
use thalweg_proto::v1::RestorableTopic;

pub(super) fn displaced<'a>(topics: impl Iterator<Item = (TopicId, &'a RestorableTopic)>) -> BTreeSet<TopicId> {
    let mut topics = Vec::from_iter(topics);
    let (mut count, mut bytes) = (topics.len(), topics.iter().map(|(_, topic)| topic.kept_bytes).sum::<u64>());
    let mut displaced = BTreeSet::new();
    if count <= COUNT_MAX && bytes <= KEPT_BYTES_MAX {
        return displaced;
    }

    topics.sort_by_key(|(id, topic)| Reverse((topic.lifetime_ms >= SHORT_LIFETIME_MS, topic.index, *id)));
    let mut queues = BTreeMap::<_, Vec<_>>::new();
    for (id, topic) in topics {
        let deleter = topic.deleter.as_ref().filter(|_| !topic.is_empty).map(|one| (&one.principal, &one.host));
        queues.entry((topic.is_empty, deleter)).or_default().push((Reverse(topic.index), id, topic.kept_bytes));
    }
    // The next to go is the last of its queue.
    let ranked = |is_empty: bool, queue: Vec<_>| (is_empty, queue.len(), queue.last().copied(), queue);
    let mut queues = BinaryHeap::from_iter(queues.into_iter().map(|((is_empty, _), queue)| ranked(is_empty, queue)));

    while (count > COUNT_MAX || bytes > KEPT_BYTES_MAX)
        && let Some((is_empty, _, _, mut queue)) = queues.pop()
    {
        let Some((_, id, kept_bytes)) = queue.pop() else { continue };
        (count, bytes) = (count - 1, bytes - kept_bytes);
        displaced.insert(id);
        queues.push(ranked(is_empty, queue));
    }
    displaced
}

// `apply` decides by these, so changing one needs a new feature level.
const COUNT_MAX: usize = 1_000;
const KEPT_BYTES_MAX: u64 = 256 << 20;
const SHORT_LIFETIME_MS: i64 = 3_600_000;
