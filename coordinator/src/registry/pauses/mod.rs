//! Pauses: the partitions that are withheld from a group's assignment, and the offsets that operators set meanwhile
//! (REPLICATION Q12). Level 16.
//!
//! The sessions withhold the partitions. The registries store the pause, and fence commits. From level 17, brokers know it too.

pub(super) mod holds;
pub(crate) mod table;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, mutant};
use thalweg_proto::LEVEL_OF_LINKED_PAUSES;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    ChangePause, CommitOffset, ConsumerMember, GroupCommit, GroupPause, GroupPauseRecord, KafkaError, Record,
    SelectedTopic,
};

use self::table::{Selection, covers, listed, names, selection, sorted};
use super::consumers::owned_in;
use super::consumers::{PROTOCOL_TYPE, stale_code};
use super::context::Context;
use super::lifecycle::RewoundTopic;
use super::outcome::Outcome;
use super::retention_groups::keeps_offsets;
use super::state::State;
use super::transactions::names_member;
use super::{error, features, groups, links, offsets, shares, starts};

pub(super) fn change(state: &State, context: &Context, command: &ChangePause) -> (Outcome, Vec<Record>) {
    if let Err(refused) = check(state, command) {
        return (Outcome::Refused(refused), Vec::new());
    }
    let id = &command.group_id;
    let before = state.pauses.get(id).map(|pause| &pause.topics[..]);
    let after = if command.is_resume { resumed(state, before, command) } else { Some(extended(before, command)) };
    let mut records = first_offsets(state, context, command);
    if after.as_deref() == before {
        return (Outcome::Done, records);
    }

    // The offsets of a group that a link holds do not expire, and new ones would make it local.
    let is_held = has_linked_pauses(state) && state.links.holds_group(id);
    if state.has_share_group(id) {
        records.extend(shares::next_epoch(state, id));
    } else if after.is_none() && !is_held && groups::member_count(state, id) == 0 {
        // The offsets of a long pause would otherwise expire at the next check.
        records.extend(links::restarted_retention(state, context, id));
    }
    let stored = state.pauses.record(id).cloned().unwrap_or_default();
    let pause = after.map(|topics| match stored.pause.clone().filter(|_| command.is_resume) {
        Some(earlier) => GroupPause { topics, ..earlier },
        None => GroupPause { topics, user: command.user.clone(), paused_at_ms: context.time.0 },
    });
    records.push(record(GroupPauseRecord { group_id: id.clone(), pause, version: context.index, ..stored }));
    (Outcome::Done, records)
}

/// The record that gives a group without members this pause, unless it has it.
pub(super) fn replaced(state: &State, context: &Context, id: &str, pause: Option<GroupPause>) -> Option<Record> {
    let pause = pause.map(|pause| GroupPause { topics: sorted(selection(&pause.topics)), ..pause });
    let stored = state.pauses.record(id).cloned().unwrap_or_default();
    // Without members there is nobody to fence.
    (stored.pause != pause || !stored.moved.is_empty()).then(|| {
        record(GroupPauseRecord { group_id: id.to_owned(), pause, version: context.index, ..Default::default() })
    })
}

/// The checks that need no knowledge of the members.
pub(crate) fn check(state: &State, command: &ChangePause) -> Result<(), KafkaError> {
    let id = &command.group_id;
    check_exists(state, id)?;
    if has_linked_pauses(state) && links::decides_pause(state, command) {
        let message = format!(
            "a link writes the offsets and the pause of group '{id:.255}'; pause or resume it in the source cluster, or \
             promote its topics"
        );
        return Err(error(ErrorCode::InvalidRequest, message));
    }
    if command.is_resume {
        return Ok(());
    }
    if let Some(obstacle) = obstacle(state, id) {
        return Err(cannot_pause(id, &obstacle));
    }
    if !has_linked_pauses(state) && state.is_linked_group(id) {
        return Err(cannot_pause(id, "a link writes its offsets; pause it in the source cluster"));
    }
    for SelectedTopic { name, partitions } in &command.topics {
        let unknown = |what: String| error(ErrorCode::UnknownTopicOrPartition, format!("there is no {what}"));
        let topic = state.topic(name).ok_or_else(|| unknown(format!("topic '{name:.255}'")))?;
        if let Some(index) = partitions.iter().find(|index| state.partition(topic.id, **index).is_none()) {
            return Err(unknown(format!("partition {name}-{index}")));
        }
    }
    Ok(())
}

fn has_linked_pauses(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_LINKED_PAUSES
}

pub(crate) fn check_exists(state: &State, id: &str) -> Result<(), KafkaError> {
    if state.group(id).is_some() || state.has_share_group(id) {
        return Ok(());
    }
    Err(error(ErrorCode::GroupIdNotFound, format!("there is no group '{id:.255}'")))
}

/// Why the coordinator cannot assign partitions to a group of this type.
pub(crate) fn obstacle(state: &State, id: &str) -> Option<String> {
    if state.streams.get(id).is_some() {
        return Some("it is a streams group, whose members get tasks and not partitions".to_owned());
    }
    protocol_obstacle(state.group(id).map(|group| group.protocol_type.as_str()).filter(|name| !name.is_empty())?)
}

pub(crate) fn protocol_obstacle(protocol_type: &str) -> Option<String> {
    (protocol_type != PROTOCOL_TYPE)
        .then(|| format!("its members are not consumers: their protocol type is '{protocol_type:.255}'"))
}

pub(crate) fn cannot_pause(id: &str, obstacle: &str) -> KafkaError {
    error(ErrorCode::InvalidRequest, format!("group '{id:.255}' cannot be paused, because {obstacle}"))
}

fn extended(before: Option<&[SelectedTopic]>, command: &ChangePause) -> Vec<SelectedTopic> {
    if command.topics.is_empty() || before.is_some_and(<[_]>::is_empty) {
        return Vec::new();
    }
    sorted(selection(before.into_iter().flatten().chain(&command.topics)))
}

/// A whole group or topic that loses a part is replaced by a list of the rest. `None` if nothing stays paused.
fn resumed(state: &State, before: Option<&[SelectedTopic]>, command: &ChangePause) -> Option<Vec<SelectedTopic>> {
    let before = before.filter(|_| !command.topics.is_empty())?;
    let mut rest = selection(before);
    let parts = selection(&command.topics);
    if before.is_empty() {
        let subscribed = command.subscribed_topics.iter().map(String::as_str);
        rest = whole(subscribed.chain(topics_with_offsets(state, &command.group_id)));
        if !parts.keys().any(|name| rest.contains_key(name)) {
            return Some(Vec::new());
        }
    }
    for (name, partitions) in parts {
        let Some(paused) = rest.get_mut(&name) else { continue };
        if paused.is_empty() {
            let all: BTreeSet<i32> = indexes(state, &name).collect_tree();
            if !partitions.is_empty() && all.is_disjoint(&partitions) {
                continue;
            }
            *paused = all;
        }
        paused.retain(|index| !partitions.is_empty() && !partitions.contains(index));
        if paused.is_empty() {
            rest.remove(&name);
        }
    }
    (!rest.is_empty()).then(|| sorted(rest))
}

/// The partitions that the command pauses or resumes, and in which the group has no position.
pub(crate) fn unread<'a>(state: &'a State, command: &ChangePause) -> BTreeSet<(&'a str, i32)> {
    let id = &command.group_id;
    let paused = state.pauses.get(id).filter(|_| command.is_resume && command.topics.is_empty());
    let topics = paused.map_or(&command.topics, |pause| &pause.topics);
    let mut found = without_offset(state, id, topics, &command.subscribed_topics);
    found.retain(|(topic, index)| !command.is_resume || state.pauses.covers(id, topic, *index));
    found
}

/// The partitions of `topics` in which the group has no position. The whole group reads `subscribed`, or without members the
/// topics in which it has offsets.
pub(crate) fn without_offset<'a>(
    state: &'a State,
    id: &str,
    topics: &[SelectedTopic],
    subscribed: &[String],
) -> BTreeSet<(&'a str, i32)> {
    let selected = match (topics, subscribed) {
        ([], []) => whole(topics_with_offsets(state, id)),
        ([], _) => whole(subscribed.iter().map(String::as_str)),
        _ => selection(topics),
    };
    let mut found = BTreeSet::new();
    for (name, partitions) in selected {
        // A group of `retention.groups` starts at the first record.
        let topic = state.topic(&name).filter(|_| !keeps_offsets(state, &name, id));
        let Some(name) = topic.and_then(|topic| state.topic_name(topic.id)) else { continue };
        let named = indexes(state, name).filter(|index| partitions.is_empty() || partitions.contains(index));
        found.extend(named.filter(|index| !has_offset(state, id, name, *index)).map(|index| (name, index)));
    }
    found
}

fn has_offset(state: &State, id: &str, topic: &str, index: i32) -> bool {
    let Some(group) = state.shares.group(id) else {
        return starts::position(state, id, topic, index).is_some_and(|committed| committed.offset >= 0);
    };
    // A partition that was added to a topic of a share group starts at 0.
    state.topic(topic).is_some_and(|topic| match group.partitions.get(&(topic.id, index)) {
        Some(stored) => stored.state.is_some(),
        None => group.partitions_of(topic.id).next().is_some(),
    })
}

fn first_offsets(state: &State, context: &Context, command: &ChangePause) -> Vec<Record> {
    let id = &command.group_id;
    let missing = unread(state, command);
    let given = command.first_offsets.iter().filter(|one| one.offset >= 0);
    let given: BTreeMap<_, _> = given.map(|one| ((one.topic.as_str(), one.partition), one.offset)).collect_tree();
    let offsets = given.into_iter().filter(|(tp, _)| missing.contains(tp)).map(|((topic, partition), offset)| {
        CommitOffset { topic: topic.to_owned(), partition, offset, leader_epoch: -1, metadata: String::new() }
    });
    if state.has_share_group(id) {
        return shares::first_offsets(state, id, offsets);
    }
    let commit =
        GroupCommit { group_id: id.clone(), generation_id: -1, offsets: offsets.collect(), ..GroupCommit::default() };
    offsets::commit_records(state, context, &commit).1
}

fn topics_with_offsets<'a>(state: &'a State, id: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let committed = state.offsets_of(id).into_iter().flatten().map(|(name, _)| name.as_str());
    let queued = state.shares.group(id).into_iter().flat_map(|group| group.topics());
    committed.chain(queued.filter_map(|topic| state.topic_name(topic)))
}

fn whole<'a>(topics: impl Iterator<Item = &'a str>) -> Selection {
    topics.map(|name| (name.to_owned(), BTreeSet::new())).collect_tree()
}

fn indexes<'a>(state: &'a State, name: &str) -> impl Iterator<Item = i32> + use<'a> {
    state.topic(name).into_iter().flat_map(|topic| state.partitions_of(topic.id)).map(|(index, _)| index)
}

/// Whether the commit has no member, and sets only partitions that are paused and released.
pub(crate) fn is_seek(state: &State, commit: &GroupCommit) -> bool {
    let id = &commit.group_id;
    let Some(pause) = state.pauses.get(id).filter(|_| !names_member(commit)) else { return false };
    let members = state.consumers.get(id).into_iter().flat_map(|group| group.members.values());
    let sets = members.flat_map(|member| member.assigned.iter().chain(&member.revoking));
    let owned: BTreeSet<_> =
        sets.flat_map(|set| set.partitions.iter().map(|index| (set.topic_id(), *index))).collect_tree();
    let is_free = |one: &CommitOffset| {
        state.topic(&one.topic).is_none_or(|topic| !owned.contains(&(topic.id, one.partition)))
            || mutant!("pause-seek-released")
    };
    // The members of a group that is still classic may read any partition.
    state.group(id).is_some_and(|group| group.members.is_empty())
        && commit.offsets.iter().all(|one| covers(&pause.topics, &one.topic, one.partition) && is_free(one))
}

/// The refusal of a member's offset that would replace one that an operator has set.
pub(crate) fn fence(state: &State, commit: &GroupCommit, offset: &CommitOffset) -> Option<KafkaError> {
    let stored = state.pauses.record(&commit.group_id).filter(|_| names_member(commit) && !mutant!("pause-fence"))?;
    if !names(&stored.moved, &offset.topic, offset.partition) {
        return None;
    }
    // The return to the classic form starts a generation, which fences the earlier ones.
    let group = state.consumers.get(&commit.group_id);
    let member = group.and_then(|group| group.members.get(&commit.member_id));
    let may_commit = member.map_or(group.is_none() && stored.pause.is_none(), |member| owns(state, member, offset));
    (!may_commit).then(|| moved(member.map_or(ErrorCode::IllegalGeneration, |member| stale_code(member)), offset))
}

/// A transaction without a member cannot show that it owns a partition, so it is fenced while the partition is paused.
pub(super) fn check_staging(state: &State, commit: &GroupCommit) -> Result<(), KafkaError> {
    let id = &commit.group_id;
    let Some(stored) = state.pauses.record(id).filter(|_| !names_member(commit)) else { return Ok(()) };
    let is_fenced = |one: &&CommitOffset| {
        names(&stored.moved, &one.topic, one.partition) && state.pauses.covers(id, &one.topic, one.partition)
    };
    commit.offsets.iter().find(is_fenced).map_or(Ok(()), |offset| Err(moved(ErrorCode::IllegalGeneration, offset)))
}

fn moved(code: ErrorCode, offset: &CommitOffset) -> KafkaError {
    error(code, format!("an operator has set the offset of {}-{} during a pause", offset.topic, offset.partition))
}

fn owns(state: &State, member: &ConsumerMember, offset: &CommitOffset) -> bool {
    owned_in(state, member, &offset.topic).any(|set| set.partitions.binary_search(&offset.partition).is_ok())
}

/// The change of `moved` that follows from the offsets that a commit stores: a seek adds to it, and an owner's commit removes.
pub(super) fn after_commit(state: &State, id: &str, may_be_seek: bool, stored: &[Record]) -> Option<Record> {
    let before = state.pauses.record(id)?;
    let committed = stored.iter().filter_map(|record| {
        let Some(Kind::Offset(one)) = &record.kind else { return None };
        let (topic, index) = (one.topic.as_str(), one.partition);
        let is_moved = may_be_seek && state.pauses.covers(id, topic, index);
        (is_moved != names(&before.moved, topic, index)).then_some(((topic, index), is_moved))
    });
    let changes: BTreeMap<(&str, i32), bool> = committed.collect_tree();
    if changes.is_empty() {
        return None;
    }
    let known = before.moved.iter().flat_map(|one| one.partitions.iter().map(|index| (one.name.as_str(), *index)));
    let added = changes.iter().filter(|(_, is_moved)| **is_moved).map(|(tp, _)| *tp);
    let moved = listed(known.filter(|tp| !changes.contains_key(tp)).chain(added));
    Some(record(GroupPauseRecord { moved, ..before.clone() }))
}

pub(super) fn group_removals(state: &State, id: &str) -> Vec<Record> {
    let removal = |_| record(GroupPauseRecord { group_id: id.to_owned(), ..Default::default() });
    state.pauses.record(id).map(removal).into_iter().collect()
}

/// Ends the fences of offsets that were set during a pause, which would keep the link from writing the source's.
pub(super) fn rewound(state: &State, _: &Context, topic: &RewoundTopic<'_>) -> Vec<Kind> {
    if !has_linked_pauses(state) {
        return Vec::new();
    }
    let records = state.offsets_in(topic.name).filter_map(|(id, _)| state.pauses.record(id));
    let unfenced = records.filter_map(|stored| {
        let mut record = stored.clone();
        record.moved.retain(|moved| moved.name != topic.name);
        (record != *stored).then_some(Kind::GroupPause(record))
    });
    unfenced.collect()
}

fn record(record: GroupPauseRecord) -> Record {
    Record { kind: Some(Kind::GroupPause(record)) }
}
