//! A member's side of a group that the coordinator assigns, without I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, MonoTime, PartitionIndex, TopicId, TopicName, TopicPartition};

use super::handover::{Assignment, ChangeKind, Generation, Handover};
use super::subscription::Subscription;
use crate::error::ClientError;
use crate::metadata::Metadata;

/// Partitions as heartbeats name them.
pub(crate) type PartitionIds = BTreeSet<(TopicId, i32)>;

/// ```text
/// epoch 0 --response--> epoch > 0 --removed, refused, or the application is overdue--> epoch 0
/// ```
/// A lost member sends no heartbeat until the application has dropped its partitions: a join claims to own none.
///
/// Source: KIP-848, KIP-932.
#[derive(Debug)]
pub(super) struct ServerAssigned {
    pub(super) generation: Generation,
    /// The coordinator's last assignment.
    target: PartitionIds,
    names: BTreeMap<TopicId, TopicName>,
    /// `None` if the coordinator may have missed it, or the member its response.
    reported: Option<Report>,
    pub(super) heartbeat_at: MonoTime,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) topics: Vec<String>,
    /// Empty for none.
    pub(super) pattern: String,
    pub(super) owned: PartitionIds,
}

#[derive(Debug)]
pub(super) struct Heartbeat {
    pub(super) generation: Generation,
    /// `None` if nothing changed.
    pub(super) report: Option<Report>,
}

#[derive(Debug)]
pub(super) struct Response {
    pub(super) epoch: i32,
    pub(super) interval: Duration,
    pub(super) assignment: Option<PartitionIds>,
}

impl ServerAssigned {
    pub(super) fn new(member_id: String) -> ServerAssigned {
        ServerAssigned {
            generation: Generation { member_id, generation_id: 0 },
            target: PartitionIds::new(),
            names: BTreeMap::new(),
            reported: None,
            heartbeat_at: MonoTime::ZERO,
        }
    }

    pub(super) fn is_member(&self) -> bool {
        self.generation.generation_id > 0
    }

    pub(super) fn is_stable(&self, handover: &Handover) -> bool {
        self.is_member() && self.named_target() == *handover.offered()
    }

    pub(super) fn lacks_names(&self) -> bool {
        self.target.iter().any(|(id, _)| !self.names.contains_key(id))
    }

    pub(super) fn on_metadata(&mut self, metadata: &Metadata) {
        let used: BTreeSet<TopicId> = self.target.iter().map(|(id, _)| *id).collect_tree();
        let topics = metadata.topics.values().filter(|topic| used.contains(&topic.id));
        self.names.extend(topics.filter_map(|topic| Some((topic.id, TopicName::new(&topic.name).ok()?))));
        self.names.retain(|id, _| used.contains(id));
    }

    pub(super) fn reconcile(&self, handover: &mut Handover) {
        if handover.waiting().is_none() && self.is_member() && !self.is_stable(handover) {
            handover.offer(ChangeKind::Assign(self.named_target(), self.generation.clone()));
        }
    }

    pub(super) fn next_heartbeat(
        &mut self,
        subscription: &Subscription,
        handover: &Handover,
        now: MonoTime,
    ) -> Option<Heartbeat> {
        if handover.lost_by.is_some() {
            return None;
        }
        let held = handover.owned.iter().chain(handover.offered()).map(|(tp, id)| (*id, tp.partition.0));
        let report = Report {
            topics: subscription.topics.iter().cloned().collect(),
            pattern: subscription.pattern.as_ref().map(|pattern| pattern.text.clone()).unwrap_or_default(),
            // The application may take up the target while this heartbeat is in flight.
            owned: held.chain(self.target.iter().copied()).collect(),
        };
        let report = (self.reported.as_ref() != Some(&report)).then(|| self.reported.insert(report).clone());
        (report.is_some() || self.heartbeat_at <= now)
            .then(|| Heartbeat { generation: self.generation.clone(), report })
    }

    pub(super) fn on_response(&mut self, response: Response, now: MonoTime) {
        (self.generation.generation_id, self.heartbeat_at) = (response.epoch, now.plus(response.interval));
        if let Some(assignment) = response.assignment {
            self.target = assignment;
        }
    }

    pub(super) fn on_error(&mut self, error: ClientError, handover: &mut Handover) {
        self.reported = None;
        match error.code() {
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => self.lose(None, handover),
            // In response to a join, this means that the id belongs to another kind of group.
            Some(ErrorCode::GroupIdNotFound) if self.is_member() => self.lose(None, handover),
            _ if error.is_retriable() => {}
            _ => self.lose(Some(error), handover),
        }
    }

    pub(super) fn lose(&mut self, failure: Option<ClientError>, handover: &mut Handover) {
        *self = ServerAssigned::new(std::mem::take(&mut self.generation.member_id));
        handover.lose(ErrorCode::FencedMemberEpoch, failure);
    }

    /// Leaves out topics whose name is not known yet.
    fn named_target(&self) -> Assignment {
        let named = |&(id, index): &(TopicId, i32)| {
            Some((TopicPartition::new(self.names.get(&id)?.clone(), PartitionIndex(index)), id))
        };
        self.target.iter().filter_map(named).collect()
    }
}

pub(crate) fn by_topic<K: Ord, T>(items: impl IntoIterator<Item = (K, T)>) -> impl Iterator<Item = (K, Vec<T>)> {
    let mut topics: BTreeMap<K, Vec<T>> = BTreeMap::new();
    for (topic, item) in items {
        topics.entry(topic).or_default().push(item);
    }
    topics.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: TopicId = TopicId([1; 16]);

    fn assign(member: &mut ServerAssigned, handover: &mut Handover, indexes: &[i32]) {
        let assignment = Some(indexes.iter().map(|index| (ID, *index)).collect());
        member.on_response(Response { epoch: 3, interval: Duration::from_secs(1), assignment }, MonoTime::ZERO);
        member.reconcile(handover);
    }

    fn reported(member: &mut ServerAssigned, handover: &Handover) -> Option<Vec<i32>> {
        let report = member.next_heartbeat(&Subscription::default(), handover, MonoTime::ZERO)?.report?;
        Some(report.owned.into_iter().map(|(_, index)| index).collect())
    }

    fn offered_two() -> (ServerAssigned, Handover) {
        let (mut member, mut handover) = (ServerAssigned::new("m".to_owned()), Handover::default());
        member.names.insert(ID, TopicName::new("t").unwrap());
        assign(&mut member, &mut handover, &[0, 1]);
        assert_eq!(reported(&mut member, &handover), Some(vec![0, 1]));
        (member, handover)
    }

    #[test]
    fn a_partition_is_reported_as_owned_from_its_offer_until_the_application_gives_it_up() {
        let (mut member, mut handover) = offered_two();
        assign(&mut member, &mut handover, &[0]);
        for _ in 0..2 {
            assert_eq!(reported(&mut member, &handover), None);
            handover.accept();
            member.reconcile(&mut handover);
        }
        assert_eq!(reported(&mut member, &handover), Some(vec![0]));
    }

    #[test]
    fn a_removed_member_joins_only_after_the_loss_itself_is_confirmed() {
        for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound] {
            let (mut member, mut handover) = offered_two();
            member.on_error(ClientError::from_code(code.code(), "g", None), &mut handover);
            handover.confirm(1);
            assert_eq!(reported(&mut member, &handover), None);
            assert_eq!(handover.accept(), ChangeKind::Lose(None));
            assert_eq!((reported(&mut member, &handover), member.is_member()), (Some(vec![]), false));
        }
    }
}
