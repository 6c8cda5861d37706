//! The positions of groups and queues in a deleted topic, and their return (REPLICATION U6).

use std::collections::BTreeSet;

use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{GroupRecord, OffsetRecord, Record, ShareGroupRecord, SharePartitionRecord};

use crate::registry::context::Context;
use crate::registry::state::State;
use crate::registry::{groups, shares, starts};

/// Each position follows its group, which may expire while the topic is deleted.
pub(super) fn kept<'a>(state: &'a State, name: &'a str, id: TopicId) -> impl Iterator<Item = Kind> + use<'a> {
    let offsets = state.offsets_in(name).flat_map(move |(group_id, offsets)| {
        let group = state.group(group_id).map(|stored| GroupRecord {
            group_id: group_id.to_owned(),
            protocol_type: stored.protocol_type.clone(),
            generation_id: stored.generation_id,
            ..GroupRecord::default()
        });
        let offsets = offsets.iter().map(move |(index, one)| Kind::Offset(one.to_record(group_id, name, *index)));
        group.map(Kind::Group).into_iter().chain(offsets)
    });
    let queues = state.shares.groups_in(id).flat_map(move |(group_id, queue)| {
        let partitions = queue.partitions_of(id).cloned().map(Kind::SharePartition);
        [Kind::ShareGroup(queue.record(group_id))].into_iter().chain(partitions)
    });
    offsets.chain(queues)
}

/// A kept record as it returns to the topic `name`, with its group's id. `None` if it concerns no group, or the id now belongs to
/// a group of the other kind.
pub(super) fn restored(state: &State, context: &Context, name: &str, kind: Kind) -> Option<(String, Kind)> {
    match kind {
        Kind::Group(group) if state.group(&group.group_id).is_none() && !state.has_share_group(&group.group_id) => {
            let generation_id = group.generation_id.max(state.last_generation(&group.group_id));
            let group = GroupRecord { generation_id, assigned: true, changed_at_ms: context.time.0, ..group };
            Some((group.group_id.clone(), Kind::Group(group)))
        }
        Kind::Offset(offset) if state.group(&offset.group_id).is_some() => {
            Some((offset.group_id.clone(), Kind::Offset(OffsetRecord { topic: name.to_owned(), ..offset })))
        }
        // Members get their assignments with a new epoch.
        Kind::ShareGroup(queue) if state.group(&queue.group_id).is_none() => {
            let id = queue.group_id.clone();
            let created = Kind::ShareGroup(ShareGroupRecord { empty_since_ms: 0, is_overdue: false, ..queue });
            let kind = shares::next_epoch(state, &id).and_then(|record| record.kind).unwrap_or(created);
            Some((id, kind))
        }
        Kind::SharePartition(stored) => {
            let id = stored.key.as_ref().map(|key| key.group_id.clone()).filter(|id| state.has_share_group(id))?;
            Some((id, Kind::SharePartition(SharePartitionRecord { claim: 0, ..stored })))
        }
        _ => None,
    }
}

/// The groups and queues that have read the topic.
pub(super) fn readers(state: &State, name: &str, id: TopicId) -> BTreeSet<String> {
    let groups = state.offsets_in(name).filter(|(_, offsets)| starts::has_commit(offsets)).map(|(group, _)| group);
    let has_read = |one: &SharePartitionRecord| one.state.as_ref().is_some_and(|progress| progress.end_offset > 0);
    let queues = state.shares.groups_in(id).filter(|(_, queue)| queue.partitions_of(id).any(has_read));
    groups.chain(queues.map(|(group, _)| group)).map(str::to_owned).collect()
}

/// Removes the members of the groups that subscribe to `name`. They join again, and then ask for their positions.
///
/// Else: 1. a member has read another topic of this name up to offset 50; 2. the old topic returns, in which the group stood at
/// 20; 3. the member fetches from 50, or commits 50 as its partition is revoked; 4. the group never reads 20 to 49. A member that has
/// asked for its position while the topic was deleted would likewise start at the end.
pub(super) fn fence_subscribers(state: &State, context: &Context, name: &str) -> (Vec<String>, Vec<Record>) {
    let ids = state.subscribers_of(name).chain(state.offsets_in(name).map(|(id, _)| id));
    let ids = BTreeSet::from_iter(ids.filter(|id| groups::member_count(state, id) > 0));
    let mut records = Vec::new();
    for (id, stored) in ids.iter().filter_map(|id| Some((*id, state.group(id)?))) {
        let generation_id = state.last_generation(id).saturating_add(1);
        records.extend(state.consumers.without_members(id, generation_id));
        records.extend(state.streams.without_members(id, generation_id));
        records.push(groups::record_of_group(GroupRecord {
            group_id: id.to_owned(),
            protocol_type: stored.protocol_type.clone(),
            generation_id,
            assigned: true,
            changed_at_ms: context.time.0,
            ..GroupRecord::default()
        }));
    }
    (ids.into_iter().map(str::to_owned).collect(), records)
}
