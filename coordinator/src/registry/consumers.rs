//! Stored consumer groups (KIP-848). The leader's session decides each change; the registries order them and fence commits.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    ChangeConsumerGroup, CommitOffset, ConsumerGroupRecord, ConsumerMember, ConsumerMemberRecord, ConsumerSubscription,
    ConsumerSubscriptionRecord, FetchGroupOffsets, GroupCommit, GroupRecord, KafkaError, PartitionSet, Record,
};

use super::context::Context;
use super::error;
use super::groups::record_of_group;
use super::outcome::Outcome;
use super::persistent::{Map, upsert};
use super::state::State;
use super::streams::check_not_streams;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConsumerGroups(Map<String, StoredGroup>);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StoredGroup {
    pub header: ConsumerGroupRecord,
    pub members: BTreeMap<String, Box<ConsumerMember>>,
    pub subscriptions: BTreeMap<u32, ConsumerSubscription>,
}

impl ConsumerGroups {
    pub(crate) fn get(&self, id: &str) -> Option<&StoredGroup> {
        self.0.get(id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(crate) fn has_members(&self, id: &str) -> bool {
        self.get(id).is_some_and(|group| !group.members.is_empty())
    }

    /// 0 if the id is not a consumer group's.
    pub(crate) fn version(&self, id: &str) -> u64 {
        self.get(id).map_or(0, |group| group.header.version)
    }

    pub(super) fn replay_group(&mut self, record: &ConsumerGroupRecord) {
        if record.removed {
            self.0.remove_mut(&record.group_id);
        } else {
            upsert(&mut self.0, &record.group_id, |group| group.header = record.clone());
        }
    }

    pub(super) fn replay_member(&mut self, record: &ConsumerMemberRecord) {
        upsert(&mut self.0, &record.group_id, |group| match &record.member {
            Some(member) => group.members.insert(record.member_id.clone(), member.clone()),
            None => group.members.remove(&record.member_id),
        });
    }

    pub(super) fn replay_subscription(&mut self, record: &ConsumerSubscriptionRecord) {
        upsert(&mut self.0, &record.group_id, |group| match &record.subscription {
            Some(subscription) => group.subscriptions.insert(record.id, subscription.clone()),
            None => group.subscriptions.remove(&record.id),
        });
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        self.0.values().flat_map(|group| group.records(true))
    }

    /// The records that remove a consumer group's members in `epoch`. The caller stores that epoch.
    pub(super) fn without_members(&self, id: &str, epoch: i32) -> impl Iterator<Item = Record> {
        let kinds = self.get(id).into_iter().flat_map(|group| group.records(false)).map(move |kind| match kind {
            Kind::ConsumerGroup(header) => Kind::ConsumerGroup(ConsumerGroupRecord {
                removed: false,
                version: header.version + 1,
                assignment_epoch: epoch,
                ..header
            }),
            removal => removal,
        });
        kinds.map(|kind| Record { kind: Some(kind) })
    }

    /// The records that remove a consumer group, apart from its `GroupRecord` and offsets.
    pub(super) fn removals(&self, id: &str) -> impl Iterator<Item = Record> {
        self.get(id).into_iter().flat_map(|group| group.records(false)).map(|kind| Record { kind: Some(kind) })
    }
}

impl StoredGroup {
    /// The header comes last, so that its removal leaves no entry behind.
    fn records(&self, exists: bool) -> impl Iterator<Item = Kind> {
        let members = self.members.iter().map(move |(id, member)| {
            Kind::ConsumerMember(ConsumerMemberRecord {
                group_id: self.header.group_id.clone(),
                member_id: id.clone(),
                member: exists.then(|| member.clone()),
            })
        });
        let subscriptions = self.subscriptions.iter().map(move |(id, subscription)| {
            Kind::ConsumerSubscription(ConsumerSubscriptionRecord {
                group_id: self.header.group_id.clone(),
                id: *id,
                subscription: exists.then(|| subscription.clone()),
            })
        });
        let header = ConsumerGroupRecord { removed: !exists, ..self.header.clone() };
        members.chain(subscriptions).chain([Kind::ConsumerGroup(header)])
    }

    pub(super) fn check_commit(&self, state: &State, commit: &GroupCommit) -> Result<(), KafkaError> {
        if commit.generation_id < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.member(&commit.member_id)?;
        if self.is_current(member, commit.generation_id) { Ok(()) } else { check_other_epoch(state, member, commit) }
    }

    fn member(&self, id: &str) -> Result<&ConsumerMember, KafkaError> {
        self.members.get(id).map(Box::as_ref).ok_or_else(|| unknown_member(&self.header.group_id, id))
    }

    /// The member has had the same partitions in all of these epochs.
    fn is_current(&self, member: &ConsumerMember, epoch: i32) -> bool {
        member.epoch > 0 && (member.epoch..=self.header.assignment_epoch).contains(&epoch)
    }
}

pub(super) fn change(state: &State, context: &Context, command: &ChangeConsumerGroup) -> (Outcome, Vec<Record>) {
    let refuse = |refused| (Outcome::Refused(refused), Vec::new());
    let Some(header) = command.group.as_ref().filter(|header| !header.removed) else {
        return refuse(error(ErrorCode::InvalidRequest, "no group"));
    };
    let id = &header.group_id;
    if let Err(refused) = check_not_share(state, id).and_then(|()| check_not_streams(state, id)) {
        return refuse(refused);
    }
    let follows = state.consumers.version(id).checked_add(1) == Some(header.version)
        && state.last_generation(id) == command.previous_epoch;
    if !follows && !mutant!("assign-version") {
        return refuse(error(ErrorCode::CoordinatorNotAvailable, format!("group '{id}' changed meanwhile; retry")));
    }
    let base = GroupRecord {
        group_id: id.clone(),
        protocol_type: PROTOCOL_TYPE.to_owned(),
        generation_id: command.epoch,
        assigned: true,
        changed_at_ms: context.time.0,
        ..command.classic.as_deref().cloned().unwrap_or_default()
    };
    if command.classic.is_some() {
        return (Outcome::Done, state.consumers.removals(id).chain([record_of_group(base)]).collect());
    }
    // The last member's departure raises the epoch, so `changed_at_ms` starts the retention of an empty group.
    let base = (header.version == 1 || command.epoch != command.previous_epoch).then_some(Kind::Group(base));
    let members = command.members.iter().map(|one| ConsumerMemberRecord { group_id: id.clone(), ..one.clone() });
    let subscriptions =
        command.subscriptions.iter().map(|one| ConsumerSubscriptionRecord { group_id: id.clone(), ..one.clone() });
    let kinds = base
        .into_iter()
        .chain([Kind::ConsumerGroup(header.clone())])
        .chain(subscriptions.map(Kind::ConsumerSubscription))
        .chain(members.map(Kind::ConsumerMember));
    (Outcome::Done, kinds.map(|kind| Record { kind: Some(kind) }).collect())
}

/// Whether the command stores fields of level 16.
pub(super) fn assigns_classic(command: &ChangeConsumerGroup) -> bool {
    command.group.iter().any(|header| header.is_classic || header.settings.is_some_and(|own| own.assigns_classic))
}

/// An earlier epoch may commit the partitions that the member has owned since then (KIP-1251).
pub(crate) fn check_other_epoch(
    state: &State,
    member: &ConsumerMember,
    commit: &GroupCommit,
) -> Result<(), KafkaError> {
    let is_kept = |offset: &CommitOffset| {
        let sets = owned_in(state, member, &offset.topic);
        sets.filter_map(|set| set.epochs.get(set.partitions.binary_search(&offset.partition).ok()?))
            .any(|since| *since <= commit.generation_id || mutant!("assign-partition-epoch"))
    };
    if (commit.generation_id < member.epoch && commit.offsets.iter().all(is_kept)) || mutant!("assign-commit-epoch") {
        return Ok(());
    }
    Err(stale_epoch(member, commit.generation_id))
}

/// The member's assigned and revoked partitions of one topic. Both of its lists are sorted by topic id.
pub(super) fn owned_in<'a>(
    state: &State,
    member: &'a ConsumerMember,
    name: &str,
) -> impl Iterator<Item = &'a PartitionSet> + use<'a> {
    let topic = state.topic(name).map(|topic| topic.id);
    let lists = [&member.assigned, &member.revoking].into_iter();
    lists.filter_map(move |sets| sets.get(sets.binary_search_by_key(&topic?, PartitionSet::topic_id).ok()?))
}

pub(crate) fn check_fetch(state: &State, request: &FetchGroupOffsets) -> Result<(), KafkaError> {
    if let Some(group) = state.streams.get(&request.group_id) {
        return group.check_fetch(request);
    }
    let Some(group) = state.consumers.get(&request.group_id) else { return Ok(()) };
    // A classic group checks neither field, and some classic clients send their id with the epoch -1.
    if group.header.is_classic || (request.member_id().is_empty() && request.member_epoch <= 0) {
        return Ok(());
    }
    let member = group.member(request.member_id())?;
    if is_classic(member) || group.is_current(member, request.member_epoch) {
        return Ok(());
    }
    Err(stale_epoch(member, request.member_epoch))
}

pub(crate) fn check_not_share(state: &State, id: &str) -> Result<(), KafkaError> {
    if state.has_share_group(id) {
        return Err(error(ErrorCode::GroupIdNotFound, format!("group '{id}' is a share group; use another group.id")));
    }
    Ok(())
}

/// Long ids are cut, because a response may repeat the message for each element of its request.
pub(crate) fn unknown_member(group_id: &str, member_id: &str) -> KafkaError {
    error(
        ErrorCode::UnknownMemberId,
        format!("group '{group_id:.255}' has no member '{member_id:.255}'; join it again"),
    )
}

fn stale_epoch(member: &ConsumerMember, epoch: i32) -> KafkaError {
    error(stale_code(member), format!("the member's epoch is {}, not {epoch}", member.epoch))
}

pub(super) fn stale_code(member: &ConsumerMember) -> ErrorCode {
    if is_classic(member) { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}

fn is_classic(member: &ConsumerMember) -> bool {
    member.profile.as_ref().is_some_and(|profile| profile.classic.is_some())
}

/// The protocol type of consumers, and the group type of KIP-848.
pub(crate) const PROTOCOL_TYPE: &str = "consumer";
