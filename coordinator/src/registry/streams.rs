//! Stored streams groups (KIP-1071). The leader's session decides each change; the registries order them and fence commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::streams_record::Part;
use thalweg_proto::v1::{
    ChangeStreamsGroup, CommitOffset, FetchGroupOffsets, GroupCommit, GroupRecord, KafkaError, Record, StreamsHeader,
    StreamsMember, StreamsMemberChange, StreamsRecord, StreamsSubtopology, StreamsTopology,
};

use super::consumers::{check_not_share, unknown_member};
use super::context::Context;
use super::error;
use super::outcome::Outcome;
use super::persistent::{Map, upsert};
use super::state::{ReplayError, State};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StreamsGroups(Map<String, StoredGroup>);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StoredGroup {
    pub header: StreamsHeader,
    pub topology: Arc<StreamsTopology>,
    pub members: BTreeMap<String, Arc<StreamsMember>>,
}

impl StreamsGroups {
    pub(crate) fn get(&self, id: &str) -> Option<&StoredGroup> {
        self.0.get(id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(crate) fn has_members(&self, id: &str) -> bool {
        self.get(id).is_some_and(|group| !group.members.is_empty())
    }

    /// 0 if the id is not a streams group's.
    pub(crate) fn version(&self, id: &str) -> u64 {
        self.get(id).map_or(0, |group| group.header.version)
    }

    pub(super) fn replay(&mut self, record: StreamsRecord) -> Result<(), ReplayError> {
        let id = &record.group_id;
        match record.part.ok_or(ReplayError::UnknownKind)? {
            Part::Header(header) => upsert(&mut self.0, id, |group| group.header = header),
            Part::Topology(topology) => upsert(&mut self.0, id, |group| group.topology = Arc::new(topology)),
            Part::Member(change) => upsert(&mut self.0, id, |group| match change.member {
                Some(member) => drop(group.members.insert(change.member_id, Arc::new(*member))),
                None => drop(group.members.remove(&change.member_id)),
            }),
            Part::Removed(_) => drop(self.0.remove_mut(id)),
        }
        Ok(())
    }

    /// The records that remove a streams group's members in `epoch`. The caller stores that epoch.
    pub(super) fn without_members(&self, id: &str, epoch: i32) -> Vec<Record> {
        let Some(group) = self.get(id) else { return Vec::new() };
        let version = group.header.version + 1;
        let header =
            StreamsHeader { version, assignment_epoch: epoch, shutdown_member_id: None, ..group.header.clone() };
        let members = group.members.keys().map(|id| StreamsMemberChange { member_id: id.clone(), member: None });
        let parts = members.map(Part::Member).chain([Part::Header(header)]);
        parts.map(|part| Record { kind: Some(kind(id, part)) }).collect()
    }

    /// The record that removes a streams group, apart from its `GroupRecord` and offsets.
    pub(super) fn removal(&self, id: &str) -> Option<Record> {
        self.get(id).map(|_| Record { kind: Some(kind(id, Part::Removed(true))) })
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        self.0.iter().flat_map(|(id, group)| {
            let members = group.members.iter().map(|(id, member)| {
                let member = Some(Box::new(StreamsMember::clone(member)));
                Part::Member(StreamsMemberChange { member_id: id.clone(), member })
            });
            let first = [Part::Header(group.header.clone()), Part::Topology(StreamsTopology::clone(&group.topology))];
            first.into_iter().chain(members).map(|part| kind(id, part))
        })
    }
}

impl StoredGroup {
    /// An earlier epoch may commit the input partitions of the active tasks that the member has owned since then (REPLICATION Q7).
    pub(super) fn check_commit(&self, commit: &GroupCommit) -> Result<(), KafkaError> {
        let epoch = commit.generation_id;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.member(&commit.group_id, &commit.member_id)?;
        if self.is_current(member, epoch) {
            return Ok(());
        }
        let mut owned_since: BTreeMap<(&str, i32), i32> = BTreeMap::new();
        for set in member.assigned.iter().chain(&member.revoking).flat_map(|tasks| &tasks.active) {
            let tasks = set.partitions.iter().map(|partition| (set.subtopology.as_str(), *partition));
            owned_since.extend(tasks.zip(set.epochs.iter().copied()));
        }
        let subtopologies = self.topology.subtopologies.iter();
        let readers: BTreeMap<&str, &str> =
            subtopologies.flat_map(|one| inputs_of(one).map(move |topic| (topic, one.id.as_str()))).collect_tree();
        let is_kept = |offset: &CommitOffset| {
            let since = readers.get(offset.topic.as_str()).and_then(|id| owned_since.get(&(*id, offset.partition)));
            since.is_some_and(|since| *since <= epoch || mutant!("streams-task-epoch"))
        };
        if epoch < member.epoch && commit.offsets.iter().all(is_kept) {
            Ok(())
        } else {
            Err(stale_epoch(member, epoch))
        }
    }

    pub(super) fn check_fetch(&self, request: &FetchGroupOffsets) -> Result<(), KafkaError> {
        let epoch = request.member_epoch;
        if request.member_id().is_empty() && epoch <= 0 {
            return Ok(());
        }
        let member = self.member(&request.group_id, request.member_id())?;
        if self.is_current(member, epoch) { Ok(()) } else { Err(stale_epoch(member, epoch)) }
    }

    fn member(&self, group_id: &str, id: &str) -> Result<&StreamsMember, KafkaError> {
        self.members.get(id).map(Arc::as_ref).ok_or_else(|| unknown_member(group_id, id))
    }

    /// The member has had the same tasks in all of these epochs.
    fn is_current(&self, member: &StreamsMember, epoch: i32) -> bool {
        member.epoch > 0 && (member.epoch..=self.header.assignment_epoch).contains(&epoch)
    }
}

pub(super) fn change(state: &State, context: &Context, command: ChangeStreamsGroup) -> (Outcome, Vec<Record>) {
    let refuse = |refused| (Outcome::Refused(refused), Vec::new());
    let id = &command.group_id;
    let Some(header) = command.header else { return refuse(error(ErrorCode::InvalidRequest, "no group")) };
    if let Err(refused) = check_convertible(state, id, false) {
        return refuse(refused);
    }
    if state.streams.version(id).checked_add(1) != Some(header.version)
        || state.last_generation(id) != command.previous_epoch
        || (header.version == 1 && command.topology.is_none())
    {
        return refuse(error(ErrorCode::CoordinatorNotAvailable, format!("group '{id}' changed meanwhile; retry")));
    }
    // The last member's departure raises the epoch, so `changed_at_ms` starts the retention of an empty group.
    let base = (header.version == 1 || command.epoch != command.previous_epoch).then(|| {
        Kind::Group(GroupRecord {
            group_id: id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            generation_id: command.epoch,
            assigned: true,
            changed_at_ms: context.time.0,
            ..GroupRecord::default()
        })
    });
    let parts = [Part::Header(header)]
        .into_iter()
        .chain(command.topology.map(Part::Topology))
        .chain(command.members.into_iter().map(Part::Member));
    let kinds = base.into_iter().chain(parts.map(|part| kind(id, part)));
    (Outcome::Done, kinds.map(|kind| Record { kind: Some(kind) }).collect())
}

/// Of the other types, only a classic group without members becomes a streams group. Members are stored only with their
/// first generation, so the session reports earlier ones.
pub(crate) fn check_convertible(state: &State, id: &str, has_new_members: bool) -> Result<(), KafkaError> {
    check_not_share(state, id)?;
    let message = if state.consumers.get(id).is_some() {
        format!("group '{id}' is a consumer group; use another application.id")
    } else if has_new_members || state.group(id).is_some_and(|group| !group.members.is_empty()) {
        format!("classic group '{id}' has members; stop them all before a start with group.protocol=streams")
    } else if state.pauses.get(id).is_some() {
        format!("group '{id}' is paused, which a streams group cannot be; run: thalweg group resume")
    } else {
        return Ok(());
    };
    Err(error(ErrorCode::GroupIdNotFound, message))
}

/// For a consumer group, which an empty streams group does not become either.
pub(crate) fn check_not_streams(state: &State, id: &str) -> Result<(), KafkaError> {
    if state.streams.get(id).is_some() {
        return Err(error(
            ErrorCode::GroupIdNotFound,
            format!("group '{id}' is a streams group; use another group.id"),
        ));
    }
    Ok(())
}

/// The topics whose partitions the subtopology's tasks read.
pub(crate) fn inputs_of(subtopology: &StreamsSubtopology) -> impl Iterator<Item = &str> {
    let repartitions = subtopology.repartition_sources.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartitions).map(String::as_str)
}

/// What remains of a record after a recovery. Members join again, and an old shutdown request must not stop them.
pub(super) fn recovered(record: StreamsRecord, epoch_floor: i32) -> Option<Kind> {
    let part = match record.part? {
        Part::Header(header) => Part::Header(StreamsHeader {
            assignment_epoch: epoch_floor,
            endpoint_epoch: epoch_floor,
            shutdown_member_id: None,
            ..header
        }),
        Part::Member(_) => return None,
        kept @ (Part::Topology(_) | Part::Removed(_)) => kept,
    };
    Some(kind(&record.group_id, part))
}

fn stale_epoch(member: &StreamsMember, epoch: i32) -> KafkaError {
    error(ErrorCode::StaleMemberEpoch, format!("the member's epoch is {}, not {epoch}", member.epoch))
}

fn kind(id: &str, part: Part) -> Kind {
    Kind::Streams(StreamsRecord { group_id: id.to_owned(), part: Some(part) })
}

/// The protocol type and the group type.
pub(crate) const PROTOCOL_TYPE: &str = "streams";
