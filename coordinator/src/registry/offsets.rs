//! Committed offsets (REPLICATION Q1, Q4).

use std::collections::BTreeSet;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, TopicId, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    DeleteOffsets, DeleteOffsetsResponse, DeletedOffset, ExpireOffsets, ExpireUnsubscribed, GroupCommit,
    GroupCommitResult, GroupRecord, KafkaError, OffsetRecord, OffsetRemoved, Record,
};

use super::context::Context;
use super::groups::{find_member, group_removal, record_of_group};
use super::outcome::Outcome;
use super::retention_groups::keeps_offsets;
use super::state::{CommittedOffset, State, id_bytes};
use super::{consumers, error, ok, pauses, resets};

/// Commits offsets of one group. The member and its generation must be the stored ones; without a member, the group must
/// be empty or new, or the partitions paused.
pub(crate) fn commit_offsets(state: &State, context: &Context, commit: &GroupCommit) -> (Outcome, Vec<Record>) {
    if let Err(refused) = check_committer(state, commit)
        && !pauses::is_seek(state, commit)
    {
        let errors = commit.offsets.iter().map(|_| refused.clone()).collect();
        return (Outcome::Committed(GroupCommitResult { errors, reset: Vec::new() }), Vec::new());
    }

    let (result, mut records) = commit_records(state, context, commit);
    let (reset, remembered) = resets::of_commit(state, context, commit, &records);
    records.extend(remembered);
    records.extend(pauses::after_commit(state, &commit.group_id, !super::transactions::names_member(commit), &records));
    // A transaction that commits later must not replace this offset with one that it staged earlier.
    let named = commit.offsets.iter().filter(|offset| pauses::fence(state, commit, offset).is_none());
    let named = named.map(|offset| (offset.topic.as_str(), offset.partition));
    records.extend(staged_removals(state, &commit.group_id, named));
    (Outcome::Committed(GroupCommitResult { reset, ..result }), records)
}

/// The offsets of existing partitions, preceded by the group if it is new.
pub(super) fn commit_records(
    state: &State,
    context: &Context,
    commit: &GroupCommit,
) -> (GroupCommitResult, Vec<Record>) {
    let mut records = Vec::with_capacity(commit.offsets.len());
    let mut errors = Vec::with_capacity(commit.offsets.len());
    for offset in &commit.offsets {
        let topic = state.topic(&offset.topic);
        let Some(topic) = topic.filter(|topic| state.partition(topic.id, offset.partition).is_some()) else {
            let message = format!("there is no partition {}-{}", offset.topic, offset.partition);
            errors.push(error(ErrorCode::UnknownTopicOrPartition, message));
            continue;
        };
        if let Some(refused) = pauses::fence(state, commit, offset) {
            errors.push(refused);
            continue;
        }

        errors.push(ok());
        records.push(Record {
            kind: Some(Kind::Offset(OffsetRecord {
                group_id: commit.group_id.clone(),
                topic: offset.topic.clone(),
                topic_id: id_bytes(topic.id),
                partition: offset.partition,
                offset: offset.offset,
                leader_epoch: offset.leader_epoch,
                metadata: offset.metadata.clone(),
                committed_at_ms: context.time.0,
                is_start: false,
                loss_epoch: 0,
            })),
        });
    }

    if state.group(&commit.group_id).is_none() && !records.is_empty() {
        records.insert(0, new_group(context, &commit.group_id));
    }
    (GroupCommitResult { errors, reset: Vec::new() }, records)
}

/// A group that has had no members.
pub(super) fn new_group(context: &Context, id: &str) -> Record {
    let (group_id, changed_at_ms) = (id.to_owned(), context.time.0);
    record_of_group(GroupRecord { group_id, assigned: true, changed_at_ms, ..GroupRecord::default() })
}

/// Deletes single offsets of a group.
pub(crate) fn delete_offsets(state: &State, command: &DeleteOffsets) -> (Outcome, Vec<Record>) {
    if state.group(&command.group_id).is_none() {
        let refused = error(ErrorCode::GroupIdNotFound, format!("there is no group '{}'", command.group_id));
        return (
            Outcome::DeletedOffsets(DeleteOffsetsResponse { error: Some(refused), offsets: Vec::new() }),
            Vec::new(),
        );
    }

    let mut records = Vec::new();
    let mut offsets = Vec::new();
    for (topic, partition) in
        command.topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.topic, *partition)))
    {
        let exists = state.topic(topic).is_some_and(|stored| state.partition(stored.id, partition).is_some());
        let outcome = if exists {
            ok()
        } else {
            error(ErrorCode::UnknownTopicOrPartition, format!("there is no partition {topic}-{partition}"))
        };
        if state.offset(&command.group_id, topic, partition).is_some() {
            records.push(removal(&command.group_id, topic, partition));
        }
        offsets.push(DeletedOffset { topic: topic.clone(), partition, error: Some(outcome) });
    }

    let named = offsets.iter().map(|offset| (offset.topic.as_str(), offset.partition));
    records.extend(staged_removals(state, &command.group_id, named));
    (Outcome::DeletedOffsets(DeleteOffsetsResponse { error: Some(ok()), offsets }), records)
}

/// Removes the offsets that empty groups have kept for longer than `retention_ms`, and then the groups without offsets
/// (KIP-211). In a group that never had members, each offset's retention starts at its commit.
pub(crate) fn expire_offsets(state: &State, context: &Context, command: &ExpireOffsets) -> (Outcome, Vec<Record>) {
    let mut records = Vec::new();
    let staged = state.transactions().staged();
    let has_members = |id: &str| state.consumers.has_members(id) || state.streams.has_members(id);
    let is_kept = |id: &str| has_members(id) || state.links.holds_group(id) || state.pauses.get(id).is_some();
    for group_id in command.group_ids.iter().filter(|id| !is_kept(id)) {
        let Some(group) = state.group(group_id).filter(|group| group.members.is_empty()) else { continue };
        let since = |committed: &CommittedOffset| match group.protocol_type.is_empty() {
            true => committed.committed_at_ms,
            false => committed.committed_at_ms.max(group.changed_at_ms),
        };
        let is_old = |from: i64| context.time.0.saturating_sub(from) >= command.retention_ms;
        // Retention starts no earlier than the departure of the last member.
        if !group.protocol_type.is_empty() && !is_old(group.changed_at_ms) {
            continue;
        }

        let mut kept = 0;
        for (topic, partitions) in state.offsets_of(group_id).into_iter().flatten() {
            let is_named = keeps_offsets(state, topic, group_id);
            for (partition, committed) in partitions {
                if !is_named && is_old(since(committed)) && !is_unstable(state, group_id, topic, *partition) {
                    records.push(removal(group_id, topic, *partition));
                } else {
                    kept += 1;
                }
            }
        }

        if kept == 0 && is_old(group.changed_at_ms) && !staged.has_group(group_id) {
            records.extend(state.consumers.removals(group_id));
            records.extend(state.streams.removal(group_id));
            records.push(group_removal(group_id));
        }
    }
    (Outcome::Done, records)
}

/// Removes a live group's old offsets of topics that it no longer subscribes to (KIP-496).
pub(super) fn expire_unsubscribed(
    state: &State,
    context: &Context,
    command: &ExpireUnsubscribed,
) -> (Outcome, Vec<Record>) {
    let id = &command.group_id;
    // A later generation may subscribe to the topics again.
    let offsets = state.offsets_of(id).filter(|_| state.last_generation(id) == command.generation_id);
    let offsets = offsets.filter(|_| state.pauses.get(id).is_none());
    let mut records = Vec::new();
    for topic in command.topics.iter().filter(|topic| !keeps_offsets(state, topic, id)) {
        for (partition, committed) in offsets.and_then(|offsets| offsets.get(topic)).into_iter().flatten() {
            let age_ms = context.time.0.saturating_sub(committed.committed_at_ms);
            if age_ms >= command.retention_ms && !is_unstable(state, id, topic, *partition) {
                records.push(removal(id, topic, *partition));
            }
        }
    }
    (Outcome::Done, records)
}

/// Whether an open transaction may still change this offset (KIP-447).
pub fn is_unstable(state: &State, group_id: &str, topic: &str, partition: i32) -> bool {
    state.transactions().staged().at(group_id, topic, partition).any(|(_, staged)| has_topic(state, &staged.offset))
}

/// False if the offset's topic was deleted, even if a new one has its name.
pub(super) fn has_topic(state: &State, offset: &OffsetRecord) -> bool {
    state.topic(&offset.topic).is_some_and(|topic| topic.id.0[..] == offset.topic_id)
}

/// The removal of every offset of a group.
pub(crate) fn offset_removals(state: &State, group_id: &str) -> Vec<Record> {
    let topics = state.offsets_of(group_id).into_iter().flatten();
    topics
        .flat_map(|(topic, partitions)| partitions.keys().map(|partition| removal(group_id, topic, *partition)))
        .collect()
}

/// The removal of every offset in a topic.
pub(super) fn topic_removals(state: &State, topic: &str, _: TopicId) -> Vec<Record> {
    let groups = state.offsets_in(topic);
    groups.flat_map(|(group, offsets)| offsets.keys().map(move |partition| removal(group, topic, *partition))).collect()
}

/// [`check_member`] for a group of any type.
pub(crate) fn check_committer(state: &State, commit: &GroupCommit) -> Result<(), KafkaError> {
    consumers::check_not_share(state, &commit.group_id)?;
    if let Some(group) = state.streams.get(&commit.group_id) {
        return group.check_commit(commit);
    }
    match state.consumers.get(&commit.group_id) {
        Some(group) => group.check_commit(state, commit),
        None => check_member(state.group(&commit.group_id), commit),
    }
}

/// Whether the registries know this member at this generation, or no member is needed.
///
/// # Errors
/// ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID.
pub fn check_member(stored: Option<&GroupRecord>, commit: &GroupCommit) -> Result<(), KafkaError> {
    let id = &commit.group_id;
    let Some(group) = stored else {
        if commit.generation_id < 0 {
            return Ok(());
        }
        return Err(error(ErrorCode::IllegalGeneration, format!("there is no group '{id}' with generations")));
    };

    if commit.generation_id < 0 && group.members.is_empty() {
        return Ok(());
    }
    if commit.member_id.is_empty() || find_member(group, &commit.member_id).is_none() {
        let message = format!("group '{id:.255}' has members, and '{:.255}' is none of them", commit.member_id);
        return Err(error(ErrorCode::UnknownMemberId, message));
    }
    if commit.generation_id != group.generation_id && !mutant!("commit-generation") {
        let message = format!("group '{id}' is at generation {}, not {}", group.generation_id, commit.generation_id);
        return Err(error(ErrorCode::IllegalGeneration, message));
    }
    Ok(())
}

/// One for each staged offset, however often its partition is named.
fn staged_removals<'a>(state: &State, group_id: &str, named: impl Iterator<Item = (&'a str, i32)>) -> Vec<Record> {
    let staged = state.transactions().staged();
    if staged.count() == 0 {
        return Vec::new();
    }
    let distinct: BTreeSet<_> = named.collect_tree();
    distinct.into_iter().flat_map(|(topic, partition)| staged.removals(group_id, topic, partition, u64::MAX)).collect()
}

pub(super) fn removal(group_id: &str, topic: &str, partition: i32) -> Record {
    let removed = OffsetRemoved { group_id: group_id.to_owned(), topic: topic.to_owned(), partition };
    Record { kind: Some(Kind::OffsetRemoved(removed)) }
}
