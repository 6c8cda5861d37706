//! What brokers learn of a pause from level 17: the pause itself, and the tombstones that the group has not read.
//!
//! A hold outlasts its pause. Otherwise the cleaner would remove the expired tombstones before the members had read them.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::TopicId;
use thalweg_model::collect::CollectTree;
use thalweg_proto::LEVEL_OF_SAFE_DEFAULTS;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{GroupPause, GroupPauseRecord, Record, TombstoneHold};

use super::{record, topics_with_offsets};
use crate::registry::context::Context;
use crate::registry::state::{State, id_bytes, topic_id};
use crate::registry::{features, groups, shares};

/// The positions that a command stores for one group, by topic and partition.
type Positions = BTreeMap<TopicId, BTreeMap<i32, i64>>;

/// Adds the holds to a command's records of pauses, and extends those of a paused group that gets an earlier position.
pub(in crate::registry) fn complete(state: &State, context: &Context, records: &mut Vec<Record>) {
    if state.feature_level(features::VERSION) < LEVEL_OF_SAFE_DEFAULTS {
        return;
    }
    let changed = records.iter().filter_map(|record| match &record.kind {
        Some(Kind::GroupPause(pause)) => Some(pause.group_id.clone()),
        _ => None,
    });
    let changed: BTreeSet<String> = changed.collect_tree();
    let mut written: BTreeMap<String, Positions> = BTreeMap::new();
    for (id, topic, index, offset) in records.iter().filter_map(position) {
        if (changed.contains(id) || state.pauses.get(id).is_some())
            && let Ok(topic) = topic_id(topic)
        {
            written.entry(id.to_owned()).or_default().entry(topic).or_default().insert(index, offset);
        }
    }
    if changed.is_empty() && written.is_empty() {
        return;
    }

    let removed: BTreeSet<String> = groups::removed_ids(records).cloned().collect_tree();
    for (id, positions) in written.iter().filter(|(id, _)| !changed.contains(*id)) {
        let stored = state.pauses.record(id).filter(|stored| is_short(state, stored, positions));
        records.extend(stored.cloned().map(record));
    }
    for one in records {
        let Some(Kind::GroupPause(pause)) = &mut one.kind else { continue };
        let positions = written.get(&pause.group_id);
        pause.holds =
            if removed.contains(&pause.group_id) { Vec::new() } else { holds(state, context, pause, positions) };
        pause.is_fed = true;
    }
}

/// The pauses of a cluster that is raised to level 17.
pub(in crate::registry) fn of_raise(state: &State, context: &Context) -> Vec<Record> {
    let paused = state.pauses.iter().filter_map(|(id, _)| state.pauses.record(id));
    let fed = |stored: &GroupPauseRecord| GroupPauseRecord {
        holds: holds(state, context, stored, None),
        is_fed: true,
        ..stored.clone()
    };
    paused.map(fed).map(record).collect()
}

/// The group, topic id, partition and offset that a record stores.
fn position(record: &Record) -> Option<(&str, &[u8], i32, i64)> {
    match record.kind.as_ref()? {
        Kind::Offset(one) => Some((&one.group_id, &one.topic_id[..], one.partition, one.offset.max(0))),
        Kind::SharePartition(one) if !one.removed => {
            let key = one.key.as_ref()?;
            Some((&key.group_id, &key.topic_id[..], key.partition, shares::start_offset(one).unwrap_or(0)))
        }
        _ => None,
    }
}

/// Whether the holds miss tombstones from one of these positions on.
fn is_short(state: &State, stored: &GroupPauseRecord, written: &Positions) -> bool {
    let Some(pause) = &stored.pause else { return false };
    written.iter().filter(|(topic, _)| is_paused(state, pause, **topic)).any(|(topic, offsets)| {
        let Ok(at) = stored.holds.binary_search_by(|hold| hold.topic_id[..].cmp(&topic.0)) else { return true };
        let hold = &stored.holds[at];
        offsets.iter().any(|(index, offset)| hold.offsets.get(*index as usize).is_some_and(|held| offset < held))
    })
}

fn is_paused(state: &State, pause: &GroupPause, topic: TopicId) -> bool {
    let is_named = |name: &str| pause.topics.binary_search_by(|one| one.name.as_str().cmp(name)).is_ok();
    pause.topics.is_empty() || state.topic_name(topic).is_some_and(is_named)
}

/// Sorted by topic id.
fn holds(state: &State, context: &Context, new: &GroupPauseRecord, written: Option<&Positions>) -> Vec<TombstoneHold> {
    let id = &new.group_id;
    let earlier = state.pauses.record(id).into_iter().flat_map(|stored| &stored.holds).filter_map(|hold| {
        let topic = topic_id(&hold.topic_id).ok().filter(|topic| state.topic_name(*topic).is_some())?;
        Some((topic, TombstoneHold { resumed_at_ms: hold.resumed_at_ms.or(Some(context.time.0)), ..hold.clone() }))
    });
    let mut holds: BTreeMap<TopicId, TombstoneHold> = earlier.collect_tree();

    let id_of = |name: &str| state.topic(name).map(|topic| topic.id);
    let paused = match &new.pause {
        None => Vec::new(),
        Some(pause) if pause.topics.is_empty() => {
            let written = written.into_iter().flat_map(BTreeMap::keys).copied();
            topics_with_offsets(state, id).filter_map(id_of).chain(written).collect()
        }
        Some(pause) => pause.topics.iter().filter_map(|one| id_of(&one.name)).collect(),
    };
    for topic in paused {
        let offsets = state.partitions_of(topic).map(|(index, _)| {
            let new = written.and_then(|written| written.get(&topic)?.get(&index).copied());
            stored_offset(state, id, topic, index).into_iter().chain(new).min().unwrap_or(0).max(0)
        });
        holds.insert(
            topic,
            TombstoneHold { topic_id: id_bytes(topic), offsets: offsets.collect(), resumed_at_ms: None },
        );
    }
    holds.into_values().collect()
}

fn stored_offset(state: &State, id: &str, topic: TopicId, index: i32) -> Option<i64> {
    match state.shares.group(id) {
        Some(queue) => shares::start_offset(queue.partitions.get(&(topic, index))?),
        None => Some(state.offset(id, state.topic_name(topic)?, index)?.offset),
    }
}
