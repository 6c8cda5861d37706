//! A member's side of a group that the coordinator assigns, without I/O.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, TopicId};

/// Partitions as heartbeats name them.
pub(crate) type PartitionIds = BTreeSet<(TopicId, i32)>;

/// ```text
/// epoch 0 --response--> epoch > 0 --error 25, 69, 110, or a late poll--> lost --rejoin--> epoch 0
/// ```
/// A lost member sends no heartbeat until the application has dropped its partitions: a join claims to own none.
///
/// Source: KIP-848, KIP-932.
#[derive(Debug, Default)]
pub(crate) struct MemberState {
    pub(crate) epoch: i32,
    pub(crate) is_lost: bool,
    /// The coordinator's last assignment.
    pub(crate) target: PartitionIds,
    /// The partitions that the application may be reading.
    pub(crate) owned: PartitionIds,
    /// How often partitions were given up. A commit may be repeated with a newer epoch only while this is unchanged.
    pub(crate) revocation_count: u64,
    subscription: Option<Subscription>,
    /// Whether the coordinator has the current subscription and `owned`, and the member has the current assignment.
    is_in_sync: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) topics: Vec<String>,
    /// Empty for none.
    pub(crate) pattern: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub(crate) epoch: i32,
    /// The subscription and the owned partitions; `None` if nothing changed.
    pub(crate) full: Option<(Subscription, PartitionIds)>,
}

impl MemberState {
    pub(crate) fn subscription(&self) -> Option<&Subscription> {
        self.subscription.as_ref()
    }

    pub(crate) fn subscribe(&mut self, subscription: Subscription) {
        self.subscription = Some(subscription);
        self.is_in_sync = false;
    }

    pub(crate) fn next_heartbeat(&mut self) -> Option<Heartbeat> {
        let subscription = self.subscription.as_ref().filter(|_| !self.is_lost)?;
        // A poll may take up the target while this heartbeat is in flight.
        let full = (!self.is_in_sync).then(|| (subscription.clone(), &self.owned | &self.target));
        self.is_in_sync = true;
        Some(Heartbeat { epoch: self.epoch, full })
    }

    pub(crate) fn on_response(&mut self, epoch: i32, assignment: Option<PartitionIds>) {
        self.epoch = epoch;
        if let Some(assignment) = assignment {
            // The coordinator waits for a report even if the application never took the partition up.
            self.is_in_sync &= self.target.difference(&assignment).all(|partition| self.owned.contains(partition));
            self.target = assignment;
        }
    }

    /// Returns whether the coordinator has removed the member. `code` is `None` if no response came.
    pub(crate) fn on_error(&mut self, code: Option<ErrorCode>) -> bool {
        self.is_in_sync = false;
        let is_removed = match code {
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => true,
            // In response to a join, this means that the id belongs to another kind of group.
            Some(ErrorCode::GroupIdNotFound) => self.epoch > 0,
            _ => false,
        };
        if is_removed {
            self.lose();
        }
        is_removed
    }

    pub(crate) fn lose(&mut self) {
        self.is_lost = true;
        self.revocation_count += 1;
    }

    pub(crate) fn rejoin(&mut self) {
        let (subscription, revocation_count) = (self.subscription.take(), self.revocation_count + 1);
        *self = MemberState { subscription, revocation_count, ..MemberState::default() };
    }

    pub(crate) fn set_owned(&mut self, owned: PartitionIds) {
        self.revocation_count += u64::from(!self.owned.is_subset(&owned));
        self.owned = owned;
        self.is_in_sync = false;
    }
}

pub(crate) fn by_topic<T>(items: impl IntoIterator<Item = (TopicId, T)>) -> impl Iterator<Item = (TopicId, Vec<T>)> {
    let mut topics: BTreeMap<TopicId, Vec<T>> = BTreeMap::new();
    for (topic_id, item) in items {
        topics.entry(topic_id).or_default().push(item);
    }
    topics.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(indexes: &[i32]) -> PartitionIds {
        indexes.iter().map(|index| (TopicId([1; 16]), *index)).collect()
    }

    fn full(epoch: i32, owned: &[i32]) -> Option<Heartbeat> {
        Some(Heartbeat { epoch, full: Some((Subscription::default(), ids(owned))) })
    }

    fn owner_of_two() -> MemberState {
        let mut member = MemberState::default();
        member.subscribe(Subscription::default());
        assert_eq!(member.next_heartbeat(), full(0, &[]));
        member.on_response(3, Some(ids(&[0, 1])));
        member.set_owned(ids(&[0, 1]));
        assert_eq!(member.next_heartbeat(), full(3, &[0, 1]));
        member
    }

    #[test]
    fn a_partition_is_reported_as_owned_until_the_application_gives_it_up() {
        let mut member = owner_of_two();
        member.on_response(3, Some(ids(&[0])));
        assert_eq!(member.next_heartbeat(), Some(Heartbeat { epoch: 3, full: None }));
        assert!(!member.on_error(None));
        assert_eq!((member.next_heartbeat(), member.revocation_count), (full(3, &[0, 1]), 0));
        member.set_owned(ids(&[0]));
        assert_eq!((member.next_heartbeat(), member.revocation_count), (full(3, &[0]), 1));
    }

    #[test]
    fn a_partition_that_comes_and_goes_between_two_polls_is_claimed_and_then_released() {
        let mut member = owner_of_two();
        member.on_response(4, Some(ids(&[0, 1, 2])));
        member.on_error(None);
        assert_eq!(member.next_heartbeat(), full(4, &[0, 1, 2]));
        member.on_response(4, Some(ids(&[0, 1])));
        assert_eq!(member.next_heartbeat(), full(4, &[0, 1]));
    }

    #[test]
    fn a_removed_member_joins_only_after_it_has_dropped_its_partitions() {
        for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound] {
            let mut member = owner_of_two();
            assert!(member.on_error(Some(code)));
            assert_eq!(member.next_heartbeat(), None);
            member.rejoin();
            assert_eq!(member.next_heartbeat(), full(0, &[]));
            assert!(!member.on_error(Some(ErrorCode::GroupIdNotFound)));
        }
    }
}
