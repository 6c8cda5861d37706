//! The Inspect documents about the integrity of one broker's replicas. Fields are only ever added.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The subject of `Question::Replicas`. It gains no variants: a new question is a variant of `Question`.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub enum ReplicaRequest {
    /// Returns a list of [`ReplicaProblem`].
    Problems,
    /// Returns a [`ReplicaExtent`]. With `survey`, a damaged log is read to find the lost offsets.
    Extent { topic: String, partition: i32, survey: bool },
    /// Verifies the batches of `from..to`, up to a size that the broker chooses. Returns a [`ReplicaChecksum`].
    Verify { topic: String, partition: i32, from: i64, to: i64 },
    /// Elects this replica, whatever it lacks.
    Elect { topic: String, partition: i32 },
    /// Sets this replica aside and copies the leader's.
    Rebuild { topic: String, partition: i32 },
    /// Returns the [`ReplicaProducers`] with ids above `after`, up to a number that the broker chooses.
    Producers { topic: String, partition: i32, after: i64 },
    /// Returns a list of [`AutomaticPlan`], oldest first.
    AutomaticPlans,
}

/// A plan that `rebalance.auto` started.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AutomaticPlan {
    pub id: u64,
    pub started_at_ms: i64,
    pub cause: String,
    pub moves: u64,
    pub bytes: u64,
}

/// A replica that is damaged, or that refuses to follow its leader.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ReplicaProblem {
    pub topic: String,
    pub partition: i32,
    pub reason: String,
    /// The replica is intact and has committed records that its leader lacks.
    pub is_ahead: bool,
    pub has_leader: bool,
}

/// The offsets that a replica holds.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ReplicaExtent {
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    /// The leader epoch of the last record, if that is known.
    pub last_epoch: Option<i32>,
    pub damage: Option<String>,
    /// The unreadable offsets of a damaged replica: start and exclusive end.
    pub lost: Vec<(i64, i64)>,
    /// The survey is running; the offsets are not known yet.
    pub is_pending: bool,
}

/// One step of a verification.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ReplicaChecksum {
    /// Above the requested offset if the log start has moved.
    pub from: i64,
    pub next_offset: i64,
    pub bytes: u64,
    pub checksum: u32,
    /// If set, the broker has begun the repair and the other fields mean nothing.
    pub damage: Option<String>,
}

/// The producer state of a replica, or one page of it.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReplicaProducers {
    /// Ascending by id.
    pub producers: Vec<ReplicaProducer>,
    /// The replica knows every producer that wrote at or after this offset. `None`: it may have forgotten or missed any.
    pub complete_from: Option<i64>,
    pub has_more: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReplicaProducer {
    pub id: i64,
    pub epoch: i16,
    /// Of its last batch or marker.
    pub last_offset: i64,
    /// -1 without a batch in this epoch. `None` if the replica may have missed later batches.
    pub last_sequence: Option<i32>,
    /// It has a transaction without a marker.
    pub is_open: bool,
}

impl ReplicaProducers {
    /// Adds the next page, which the replica made later.
    pub fn append(&mut self, page: ReplicaProducers) {
        self.producers.extend(page.producers);
        self.complete_from = self.complete_from.zip(page.complete_from).map(|(old, new)| old.max(new));
        self.has_more = page.has_more;
    }

    /// The first of these producers on which `other` disagrees, although it must know it. Replicas forget idle producers at different
    /// times, which is no disagreement.
    ///
    /// `offsets`: both replicas held them, committed, before their states were read.
    pub fn contradicted_by(&self, other: &ReplicaProducers, offsets: &Range<i64>) -> Option<&ReplicaProducer> {
        self.producers.iter().filter(|ours| offsets.contains(&ours.last_offset)).find(|ours| {
            let index = other.producers.binary_search_by_key(&ours.id, |theirs| theirs.id);
            match index.ok().map(|index| &other.producers[index]) {
                Some(theirs) if theirs.last_offset > ours.last_offset => false,
                Some(theirs) if theirs.last_offset == ours.last_offset => {
                    (theirs.epoch, theirs.is_open) != (ours.epoch, ours.is_open)
                        || theirs.last_sequence.zip(ours.last_sequence).is_some_and(|(a, b)| a != b)
                }
                Some(theirs) if theirs.last_sequence.is_some() => true,
                Some(_) | None => ours.is_open || other.complete_from.is_some_and(|from| ours.last_offset >= from),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_difference_that_expiry_gaps_and_new_writes_cannot_explain_is_a_contradiction() {
        let ours = ReplicaProducer { id: 1, epoch: 0, last_offset: 50, last_sequence: Some(9), is_open: false };
        let open = ReplicaProducer { is_open: true, ..ours };
        let state = |producer: Option<ReplicaProducer>, complete_from| ReplicaProducers {
            producers: producer.into_iter().collect(),
            complete_from,
            has_more: false,
        };
        for (ours, theirs, complete_from, is_contradicted) in [
            (ours, Some(ours), Some(0), false),
            (ours, Some(ReplicaProducer { last_sequence: Some(8), ..ours }), None, true),
            (ours, Some(ReplicaProducer { last_sequence: None, ..ours }), None, false),
            (ours, Some(ReplicaProducer { epoch: 1, ..ours }), None, true),
            (ours, Some(open), None, true),
            (ours, Some(ReplicaProducer { last_offset: 120, ..open }), Some(0), false),
            (ours, Some(ReplicaProducer { last_offset: 40, ..ours }), None, true),
            (ours, Some(ReplicaProducer { last_offset: 40, last_sequence: None, ..ours }), Some(60), false),
            (ours, None, Some(60), false),
            (ours, None, Some(40), true),
            (open, None, None, true),
            (ReplicaProducer { last_offset: 5, ..open }, None, Some(0), false),
        ] {
            let (mine, other) = (state(Some(ours), None), state(theirs, complete_from));
            assert_eq!(mine.contradicted_by(&other, &(10..100)).is_some(), is_contradicted, "{ours:?} {other:?}");
        }
    }
}
