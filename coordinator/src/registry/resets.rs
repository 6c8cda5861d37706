//! Resets of offsets. From level 16, each group keeps the offsets from before its last one.
//!
//! A reset is `group seek`, a client's change of a share group's start offsets, or a client's commit without a member in a group
//! that has had members. Only such commands name a user: those of members, transactions and links do not.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use thalweg_model::TopicId;
use thalweg_model::collect::CollectTree;
use thalweg_model::limits::prefix;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    GroupCommit, GroupReset, GroupResetRecord, Record, ResetPartition, ResetTopic, ShareReset, ShareResult, ShareState,
};
use thalweg_proto::{LEVEL_OF_RESETS, LEVEL_OF_SAFE_DEFAULTS};

use super::context::Context;
use super::lifecycle::RewoundTopic;
use super::persistent::{Map, Set, shrink, upsert};
use super::state::{State, id_bytes, topic_id};
use super::{features, shares, starts};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Resets {
    by_group: Map<String, GroupReset>,
    /// By name, each topic with the groups whose reset has it. Invariant: no set is empty.
    groups_by_topic: Map<String, Set<String>>,
}

/// By topic and partition.
type Moves<'a> = BTreeMap<&'a str, BTreeMap<i32, Move<'a>>>;

#[derive(Default)]
struct Move<'a> {
    /// -1 for none.
    former_offset: i64,
    former_metadata: &'a str,
    offset: i64,
    /// As in [`ResetPartition`].
    former_state: Option<&'a ShareState>,
    restored_end_offset: Option<i64>,
    /// A share group gets other records, even if its start offset stays.
    changes_records: bool,
}

impl Resets {
    pub(super) fn replay(&mut self, record: &GroupResetRecord) {
        let id = &record.group_id;
        for topic in self.by_group.get(id).into_iter().flat_map(|before| &before.topics) {
            shrink(&mut self.groups_by_topic, &topic.name, |groups| groups.remove_mut(id) && groups.is_empty());
        }
        for topic in record.reset.iter().flat_map(|after| &after.topics) {
            upsert(&mut self.groups_by_topic, &topic.name, |groups| groups.insert_mut(id.clone()));
        }
        match &record.reset {
            Some(reset) => self.by_group.insert_mut(id.clone(), detached(reset)),
            None => drop(self.by_group.remove_mut(id)),
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        self.by_group.iter().map(|(id, reset)| kind(id, Some(reset.clone())))
    }
}

/// The group's last reset, without the topics that were deleted since.
pub(crate) fn last(state: &State, group_id: &str) -> Option<GroupReset> {
    let mut reset = state.resets.by_group.get(group_id)?.clone();
    reset.topics.retain(|one| exists(state, one));
    for one in reset.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        (one.former_state, one.restored_end_offset) = (None, None);
    }
    Some(reset)
}

/// The time of the group's last reset, and one of its partitions.
pub(super) fn partition<'a>(state: &'a State, id: &str, topic: &str, index: i32) -> Option<(i64, &'a ResetPartition)> {
    let GroupReset { reset_at_ms, topics, .. } = state.resets.by_group.get(id)?;
    let topic = &topics[topics.binary_search_by(|one| one.name.as_str().cmp(topic)).ok()?];
    let at = topic.partitions.binary_search_by_key(&index, |one| one.partition).ok()?;
    exists(state, topic).then_some((*reset_at_ms, &topic.partitions[at]))
}

/// Forgets the topics whose state a share group has deleted. An undo would take what a later start skips for finished.
pub(super) fn without_topics(state: &State, id: &str, deleted: &BTreeSet<TopicId>) -> Option<Kind> {
    let stored = state.resets.by_group.get(id).filter(|_| keeps_states(state))?;
    let mut reset = stored.clone();
    reset.topics.retain(|topic| !topic_id(&topic.topic_id).is_ok_and(|topic| deleted.contains(&topic)));
    (reset.topics.len() < stored.topics.len()).then(|| kind(id, Some(reset).filter(|reset| !reset.topics.is_empty())))
}

fn keeps_states(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_SAFE_DEFAULTS
}

/// What a commit has reset, for the audit log, and the record that keeps it. `stored` are the commit's records.
pub(super) fn of_commit(
    state: &State,
    context: &Context,
    commit: &GroupCommit,
    stored: &[Record],
) -> (Vec<ResetTopic>, Option<Record>) {
    let id = &commit.group_id;
    let had_members = || state.group(id).is_some_and(|group| !group.protocol_type.is_empty());
    let Some(user) = commit.user.as_ref().filter(|_| commit.is_seek || had_members()) else { return (vec![], None) };

    let mut moves = Moves::new();
    for record in stored {
        let Some(Kind::Offset(new)) = &record.kind else { continue };
        let former = starts::position(state, id, &new.topic, new.partition);
        let (former_offset, former_metadata) = former.map_or((-1, ""), |one| (one.offset, one.metadata.as_str()));
        let step = Move { former_offset, former_metadata, offset: new.offset, ..Move::default() };
        moves.entry(&new.topic).or_default().insert(new.partition, step);
    }
    let record = remembered(state, context, id, user, &moves).map(|kind| Record { kind: Some(kind) });
    (topics(state, &moves, false), record)
}

/// `results` are those of the command's offsets, and `stored` its records.
pub(super) fn of_share_group(
    state: &State,
    context: &Context,
    command: &ShareReset,
    results: &[ShareResult],
    stored: &[Kind],
) -> Option<Kind> {
    let (id, user) = (&command.group_id, command.user.as_ref()?);
    let states = stored.iter().filter_map(|kind| {
        let Kind::SharePartition(one) = kind else { return None };
        let key = one.key.as_ref()?;
        Some(((state.topic_name(topic_id(&key.topic_id).ok()?)?, key.partition), one.state.as_ref()))
    });
    let states: BTreeMap<(&str, i32), Option<&ShareState>> = states.collect_tree();

    let mut moves = Moves::new();
    for (new, _) in command.offsets.iter().zip(results).filter(|(_, result)| result.error.is_none()) {
        let former = state.topic(&new.topic).zip(state.shares.group(id));
        let former = former.and_then(|(topic, group)| group.partitions.get(&(topic.id, new.partition)));
        let former_offset = former.and_then(shares::start_offset).unwrap_or(-1);
        let mut step = Move { former_offset, offset: new.start_offset, ..Move::default() };
        if keeps_states(state) {
            let before = former.and_then(|one| one.state.as_ref());
            let after = states.get(&(new.topic.as_str(), new.partition)).copied().flatten();
            step.former_state = before.filter(|before| Some(*before) != shares::starting_at(former_offset).as_ref());
            step.restored_end_offset = command.undone_reset_at_ms.and(after).map(|after| after.end_offset);
            step.changes_records =
                before.map(ShareState::unfinished_offsets) != after.map(ShareState::unfinished_offsets);
        }
        moves.entry(&new.topic).or_default().insert(new.partition, step);
    }
    remembered(state, context, id, user, &moves)
}

pub(super) fn group_removals(state: &State, id: &str) -> Vec<Record> {
    Vec::from_iter(state.resets.by_group.contains_key(id).then(|| Record { kind: Some(kind(id, None)) }))
}

/// An undo would return to offsets from before the failover, which may now be those of other records.
pub(super) fn rewound(state: &State, _: &Context, topic: &RewoundTopic<'_>) -> Vec<Kind> {
    if state.feature_level(features::VERSION) < LEVEL_OF_SAFE_DEFAULTS {
        return Vec::new();
    }
    state.resets.groups_by_topic.get(topic.name).into_iter().flatten().map(|id| kind(id, None)).collect()
}

fn remembered(state: &State, context: &Context, id: &str, user: &str, moves: &Moves<'_>) -> Option<Kind> {
    if moves.is_empty() || state.feature_level(features::VERSION) < LEVEL_OF_RESETS || is_repeated(state, id, moves) {
        return None;
    }
    let steps = || moves.values().flat_map(BTreeMap::values);
    let count = steps().count();
    let metadata_bytes: usize = steps().map(|step| step.former_metadata.len()).sum();
    let state_bytes: usize = steps().filter_map(|step| step.former_state).map(Message::encoded_len).sum();
    let lacks_metadata = metadata_bytes > METADATA_BYTES_MAX.min(count.saturating_mul(METADATA_BYTES_PER_PARTITION))
        || state_bytes > STATE_BYTES_MAX;
    // It still replaces the earlier reset, which would otherwise be undone in its place.
    let is_too_large = count > PARTITIONS_MAX;
    let reset = GroupReset {
        user: prefix(user, USER_BYTES_MAX).to_owned(),
        reset_at_ms: context.time.0,
        topics: if is_too_large { Vec::new() } else { topics(state, moves, !lacks_metadata) },
        is_too_large,
        lacks_metadata,
    };
    Some(kind(id, Some(reset)))
}

/// Whether the command only repeats the stored reset, as a client does after a timeout. Storing it would lose the former offsets.
fn is_repeated(state: &State, id: &str, moves: &Moves<'_>) -> bool {
    let Some(stored) = state.resets.by_group.get(id) else { return false };
    moves.iter().all(|(name, steps)| {
        let found = stored.topics.binary_search_by(|one| one.name.as_str().cmp(name)).map(|at| &stored.topics[at]);
        let Some(topic) = found.ok().filter(|topic| exists(state, topic)) else { return false };
        steps.iter().all(|(index, step)| {
            let found = topic.partitions.binary_search_by_key(index, |one| one.partition);
            let is_unchanged =
                !step.changes_records && (step.former_offset == step.offset || step.restored_end_offset.is_some());
            is_unchanged && found.is_ok_and(|at| topic.partitions[at].offset == step.offset)
        })
    })
}

fn topics(state: &State, moves: &Moves<'_>, has_metadata: bool) -> Vec<ResetTopic> {
    let partition = |(index, step): (&i32, &Move<'_>)| ResetPartition {
        partition: *index,
        former_offset: step.former_offset,
        offset: step.offset,
        former_metadata: if has_metadata { step.former_metadata.to_owned() } else { String::new() },
        former_state: step.former_state.filter(|_| has_metadata).cloned().map(Box::new),
        restored_end_offset: step.restored_end_offset,
    };
    let topics = moves.iter().filter_map(|(name, steps)| {
        let (topic_id, partitions) = (id_bytes(state.topic(name)?.id), steps.iter().map(partition).collect());
        Some(ResetTopic { name: (*name).to_owned(), topic_id, partitions })
    });
    topics.collect()
}

fn exists(state: &State, reset: &ResetTopic) -> bool {
    state.topic(&reset.name).is_some_and(|topic| topic.id.0[..] == reset.topic_id)
}

/// Decoded bytes would keep the whole buffer of their snapshot in memory.
fn detached(reset: &GroupReset) -> GroupReset {
    let mut reset = reset.clone();
    for topic in &mut reset.topics {
        topic.topic_id = topic.topic_id.to_vec().into();
        for former in topic.partitions.iter_mut().filter_map(|one| one.former_state.as_mut()) {
            former.undelivered = former.undelivered.to_vec().into();
        }
    }
    reset
}

fn kind(group_id: &str, reset: Option<GroupReset>) -> Kind {
    Kind::GroupReset(GroupResetRecord { group_id: group_id.to_owned(), reset })
}

const PARTITIONS_MAX: usize = 100_000;
const METADATA_BYTES_MAX: usize = 1 << 20;
/// On average. It keeps a reset about as small as the group's offsets, whose metadata counts against the cluster's limit.
const METADATA_BYTES_PER_PARTITION: usize = 512;
/// Of the former states of a share group.
const STATE_BYTES_MAX: usize = 2 << 20;
const USER_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_lists_the_groups_whose_last_reset_has_it() {
        let mut resets = Resets::default();
        let mut replay = |id: &str, names: Option<&[&str]>| {
            let topic = |name: &&str| ResetTopic { name: (*name).to_owned(), ..ResetTopic::default() };
            let reset =
                names.map(|names| GroupReset { topics: names.iter().map(topic).collect(), ..GroupReset::default() });
            resets.replay(&GroupResetRecord { group_id: id.to_owned(), reset });
            let listed = resets
                .groups_by_topic
                .iter()
                .map(|(name, ids)| ids.iter().fold(format!("{name}:"), |all, id| all + id));
            Vec::from_iter(listed).join(" ")
        };
        assert_eq!(replay("g", Some(&["a", "b"])), "a:g b:g");
        assert_eq!(replay("h", Some(&["b"])), "a:g b:gh");
        assert_eq!(replay("g", Some(&["b", "c"])), "b:gh c:g");
        assert_eq!(replay("g", None), "b:h");
    }
}
