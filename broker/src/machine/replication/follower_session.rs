//! The fetch session of one follower, for the partitions that this broker leads (KIP-227).
//!
//! A session lasts as long as its connection. A partition's position stays valid until the follower names the partition
//! again or forgets it. Unlike a consumer's fetch, a request does not examine every partition, but only those that were
//! named or have changed since.
//!
//! ```text
//! idle --changed or named--> to examine --nothing new, or only marks--> idle
//!                                |
//!                                +--records, an error or a diverging epoch--> answered --named again--> to examine
//! ```
//! A partition that was answered is not examined until it is named again, because its position is outdated.
//!
//! The partition that was answered longest ago comes first. One that finds no room in a response keeps its turn, so no other
//! partition takes that room twice.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, Offset, PartitionIndex, TopicId};

use super::follower::FetchPosition;
use super::leader::FollowerId;

/// One follower's fetch session: its position in each partition.
#[derive(Debug, Default)]
pub(crate) struct FollowerSession {
    /// `None` before the first request.
    follower: Option<FollowerId>,
    /// The session epoch that the next request must carry; 0 before the first request.
    epoch: i32,
    slots: BTreeMap<Slot, Asked>,
    slot_of: BTreeMap<(TopicId, PartitionIndex), Slot>,
    look: BTreeSet<Slot>,
    next_slot: usize,
    /// The highest turn that a partition has got.
    last_turn: u64,
}

/// Names a partition within a session; never used again in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub usize);

/// One partition of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub position: FetchPosition,
    pub bytes_max: i32,
    is_answered: bool,
    /// The lowest comes first in a response.
    turn: u64,
}

/// One request.
#[derive(Clone, Debug)]
pub(crate) struct FollowerRequest {
    pub follower: FollowerId,
    /// 0 starts a new session.
    pub session_epoch: i32,
    pub asked: Vec<(TopicId, PartitionIndex, FetchPosition, i32)>,
    pub forgotten: Vec<(TopicId, PartitionIndex)>,
}

/// The slots that a request has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Begun {
    /// The slots whose writers must check and record the position, in the order of the request.
    pub named: Vec<Slot>,
    /// Removed from the session.
    pub gone: Vec<Slot>,
}

/// The result of checking a partition for the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Looked {
    /// The response leaves the partition out.
    Quiet,
    /// No records, but a higher high watermark or log start offset.
    Marks { high_watermark: Offset, log_start_offset: Offset },
    /// Anything else.
    Answered,
}

impl FollowerSession {
    /// Merges a request into the session.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`: there is no session, or it belongs to another follower or broker epoch.
    /// `INVALID_FETCH_SESSION_EPOCH`: the session epoch is wrong. After either, the follower starts a new session.
    pub(crate) fn begin(&mut self, request: FollowerRequest) -> Result<Begun, ErrorCode> {
        let mut begun = Begun::default();
        if request.session_epoch == 0 {
            begun.gone.extend(std::mem::take(&mut self.slots).into_keys());
            self.slot_of.clear();
            self.look.clear();
            self.follower = Some(request.follower);
        } else if self.follower != Some(request.follower) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        } else if request.session_epoch != self.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        self.epoch = request.session_epoch.checked_add(1).unwrap_or(1);

        for key in request.forgotten {
            if let Some(slot) = self.slot_of.remove(&key) {
                self.slots.remove(&slot);
                self.look.remove(&slot);
                begun.gone.push(slot);
            }
        }

        for (topic_id, partition, position, bytes_max) in request.asked {
            let slot = *self.slot_of.entry((topic_id, partition)).or_insert_with(|| {
                self.next_slot += 1;
                Slot(self.next_slot)
            });
            // A new partition goes last, because a paced move leaves the session and returns all the time.
            let turn = self.slots.get(&slot).map_or(self.last_turn, |asked| asked.turn);
            self.slots.insert(slot, Asked { topic_id, partition, position, bytes_max, is_answered: false, turn });
            self.look.insert(slot);
            begun.named.push(slot);
        }
        Ok(begun)
    }

    /// Drops a partition that is answered with an error. Like any answered one, it waits to be named again, so the session
    /// need not keep partitions that the leader does not have.
    pub(crate) fn failed(&mut self, slot: Slot) {
        self.looked(slot, Looked::Answered);
        if let Some(asked) = self.slots.remove(&slot) {
            self.slot_of.remove(&(asked.topic_id, asked.partition));
        }
    }

    /// The follower that owns the session.
    pub(crate) fn follower(&self) -> Option<FollowerId> {
        self.follower
    }

    pub(crate) fn asked(&self, slot: Slot) -> Option<&Asked> {
        self.slots.get(&slot)
    }

    /// Marks a changed partition for the next check.
    pub(crate) fn mark_changed(&mut self, slot: Slot) {
        if self.slots.get(&slot).is_some_and(|asked| !asked.is_answered) {
            self.look.insert(slot);
        }
    }

    /// The slots to check, in the order of the response.
    pub(crate) fn to_look_at(&self) -> Vec<Slot> {
        let mut slots = Vec::from_iter(self.look.iter().copied());
        slots.sort_by_cached_key(|slot| self.slots.get(slot).map(|asked| asked.turn));
        slots
    }

    /// Records the result of a check. Unchecked slots stay on the list.
    pub(crate) fn looked(&mut self, slot: Slot, outcome: Looked) {
        self.look.remove(&slot);
        let Some(asked) = self.slots.get_mut(&slot) else { return };
        match outcome {
            Looked::Quiet => {}
            Looked::Marks { high_watermark, log_start_offset } => {
                asked.position.high_watermark = high_watermark;
                asked.position.log_start_offset = log_start_offset;
            }
            Looked::Answered => {
                asked.is_answered = true;
                self.last_turn += 1;
                asked.turn = self.last_turn;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::{BrokerEpoch, LeaderEpoch, NodeId};

    use super::*;

    const FOLLOWER: FollowerId = FollowerId { id: NodeId(2), broker_epoch: BrokerEpoch(7) };

    fn position(offset: i64) -> FetchPosition {
        FetchPosition {
            leader_epoch: LeaderEpoch(1),
            fetch_offset: Offset(offset),
            last_fetched_epoch: LeaderEpoch(1),
            counted: Offset(offset),
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
        }
    }

    fn key(partition: i32) -> (TopicId, PartitionIndex) {
        (TopicId([1; 16]), PartitionIndex(partition))
    }

    fn request(session_epoch: i32, asked: &[(i32, i64)], forgotten: &[i32]) -> FollowerRequest {
        let asked =
            asked.iter().map(|(partition, offset)| (key(*partition).0, key(*partition).1, position(*offset), 100));
        let forgotten = forgotten.iter().map(|partition| key(*partition)).collect();
        FollowerRequest { follower: FOLLOWER, session_epoch, asked: asked.collect(), forgotten }
    }

    fn partitions(session: &FollowerSession) -> Vec<i32> {
        session.to_look_at().into_iter().map(|slot| session.asked(slot).unwrap().partition.0).collect()
    }

    #[test]
    fn only_named_or_changed_partitions_are_examined() {
        let mut session = FollowerSession::default();
        let begun = session.begin(request(0, &[(0, 5), (1, 5), (2, 5)], &[])).unwrap();
        for slot in &begun.named {
            session.looked(*slot, Looked::Quiet);
        }
        session.begin(request(1, &[(1, 6)], &[])).unwrap();
        assert_eq!(partitions(&session), [1]);
        session.mark_changed(begun.named[2]);
        assert_eq!(partitions(&session), [1, 2]);
    }

    #[test]
    fn an_answered_partition_waits_to_be_named_again() {
        let mut session = FollowerSession::default();
        let slot = session.begin(request(0, &[(0, 5)], &[])).unwrap().named[0];
        session.looked(slot, Looked::Answered);
        session.mark_changed(slot);
        assert_eq!(partitions(&session), [0; 0]);
        session.begin(request(1, &[(0, 9)], &[])).unwrap();
        assert_eq!(partitions(&session), [0]);
        assert_eq!(session.asked(slot).unwrap().position.fetch_offset, Offset(9));
    }

    #[test]
    fn marks_alone_leave_the_position_standing() {
        let mut session = FollowerSession::default();
        let slot = session.begin(request(0, &[(0, 5)], &[])).unwrap().named[0];
        session.looked(slot, Looked::Marks { high_watermark: Offset(4), log_start_offset: Offset(2) });
        session.mark_changed(slot);
        assert_eq!(partitions(&session), [0]);
        let position = session.asked(slot).unwrap().position;
        assert_eq!((position.high_watermark, position.log_start_offset), (Offset(4), Offset(2)));
    }

    #[test]
    fn a_hot_partition_goes_behind_the_others() {
        let mut session = FollowerSession::default();
        let named = session.begin(request(0, &[(0, 5), (1, 5), (2, 5)], &[])).unwrap().named;
        session.looked(named[0], Looked::Answered);
        session.begin(request(1, &[(0, 6)], &[])).unwrap();
        assert_eq!(partitions(&session), [1, 2, 0]);
    }

    #[test]
    fn a_partition_that_found_no_room_comes_before_answered_and_new_ones() {
        let mut session = FollowerSession::default();
        let named = session.begin(request(0, &[(0, 5), (1, 5), (2, 5)], &[])).unwrap().named;
        session.looked(named[0], Looked::Answered);
        session.looked(named[2], Looked::Answered);
        session.begin(request(1, &[(3, 5), (0, 6), (1, 5), (2, 6)], &[])).unwrap();
        assert_eq!(partitions(&session), [1, 0, 2, 3]);
    }

    #[test]
    fn another_broker_epoch_or_a_wrong_session_epoch_starts_over() {
        let mut session = FollowerSession::default();
        assert_eq!(session.begin(request(1, &[(0, 5)], &[])), Err(ErrorCode::FetchSessionIdNotFound));
        let first = session.begin(request(0, &[(0, 5)], &[])).unwrap();
        assert_eq!(session.begin(request(2, &[(0, 6)], &[])), Err(ErrorCode::InvalidFetchSessionEpoch));
        let other = FollowerId { broker_epoch: BrokerEpoch(8), ..FOLLOWER };
        let foreign = FollowerRequest { follower: other, ..request(1, &[(0, 6)], &[]) };
        assert_eq!(session.begin(foreign), Err(ErrorCode::FetchSessionIdNotFound));
        let again = session.begin(request(0, &[(1, 5)], &[])).unwrap();
        assert_eq!((again.gone, partitions(&session)), (first.named, vec![1]));
    }

    #[test]
    fn a_failed_partition_is_not_kept_and_may_be_named_again() {
        let mut session = FollowerSession::default();
        let slot = session.begin(request(0, &[(0, 5)], &[])).unwrap().named[0];
        session.failed(slot);
        session.mark_changed(slot);
        assert!(session.slots.is_empty() && session.slot_of.is_empty() && session.look.is_empty());
        assert_eq!(session.begin(request(1, &[], &[0])).unwrap(), Begun::default());
        session.begin(request(2, &[(0, 5)], &[])).unwrap();
        assert_eq!(partitions(&session), [0]);
    }

    #[test]
    fn a_forgotten_partition_is_gone() {
        let mut session = FollowerSession::default();
        let named = session.begin(request(0, &[(0, 5), (1, 5)], &[])).unwrap().named;
        assert_eq!(session.begin(request(1, &[], &[0])).unwrap().gone, [named[0]]);
        session.mark_changed(named[0]);
        assert_eq!(partitions(&session), [1]);
    }
}
