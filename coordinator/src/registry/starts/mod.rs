//! Starts: the positions of a group in the partitions in which it has not committed yet (REPLICATION Q13).
//!
//! Without a position, `auto.offset.reset=latest` skips what is written while no member reads a partition. A start is stored among
//! the offsets, so everything that copies or measures those has it too. The group's first commit in the partition replaces it.

pub(crate) mod linked;
pub(super) mod new_partitions;
pub(super) mod subscriptions;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::group::{KAFKA_POLICY, POLICY_KEY, POLICY_PROPERTY};
use thalweg_model::{Offset, Timestamp, TopicId};
use thalweg_proto::LEVEL_OF_STARTS;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{OffsetRecord, Record, StoreStarts, TopicStarts};

use super::consumers::PROTOCOL_TYPE;
use super::context::Context;
use super::outcome::Outcome;
use super::state::{CommittedOffset, GroupOffsets, State, Topic, id_bytes};
use super::{features, groups, offsets};

/// Whether the group gets every record that is written after it has subscribed. If not, it has Kafka's behaviour.
pub(crate) fn keeps_place(state: &State, id: &str) -> bool {
    let policy = || {
        let own = state.config(Resource::Group, id).and_then(|set| set.get(POLICY_KEY));
        own.or_else(|| state.config(Resource::Broker, "")?.get(POLICY_PROPERTY))
    };
    has_level(state) && policy().is_none_or(|policy| policy != KAFKA_POLICY)
}

/// Whether the group's starts count as positions. Those of a cache, which never commits, would make each restart read everything
/// since its first.
pub(crate) fn are_served(state: &State, id: &str) -> bool {
    keeps_place(state, id) && !never_commits(state, id)
}

/// Whether the group has owned records for minutes, and has not committed since it was created.
pub(crate) fn never_commits(state: &State, id: &str) -> bool {
    state.subscriptions.get(id).is_some_and(|subscription| subscription.never_commits)
}

/// The offset or start that the group's members are given.
pub(crate) fn position<'a>(state: &'a State, id: &str, topic: &str, index: i32) -> Option<&'a CommittedOffset> {
    state.offset(id, topic, index).filter(|stored| is_served(state, id, stored))
}

/// The group's offset or start, whether it is served or not. A negative one, as an undo leaves it, stands for none.
pub(crate) fn stored_offset(state: &State, id: &str, topic: &str, index: i32) -> Option<Offset> {
    state.offset(id, topic, index).map(|stored| Offset(stored.offset)).filter(|offset| *offset >= Offset::ZERO)
}

/// Whether this offset or start of the group counts as a position.
pub(crate) fn is_served(state: &State, id: &str, stored: &CommittedOffset) -> bool {
    !stored.is_start || are_served(state, id)
}

pub(crate) fn has_committed(state: &State, id: &str) -> bool {
    state.offsets_of(id).is_some_and(|topics| topics.values().any(has_commit))
}

/// Whether a group's offsets in one topic are more than starts. Level 16 stored those of added partitions without a mark.
pub(crate) fn has_commit(offsets: &BTreeMap<i32, CommittedOffset>) -> bool {
    offsets.iter().any(|(index, one)| !one.is_start && (one.offset > 0 || (*index, one.offset) == (0, 0)))
}

/// Whether the group's members name the topic, or its last ones did.
pub(crate) fn subscribes(state: &State, id: &str, topic: &str) -> bool {
    state.is_subscriber(id, topic)
}

/// The topics that a group's stored subscription names. A stopped group of subscribers also reads those in which it has positions.
pub(crate) fn kept_topics<'a>(state: &'a State, id: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let had_members = state.group(id).is_some_and(|group| !group.protocol_type.is_empty())
        || state.links.links_of_group(id).next().is_some();
    let offsets = state.offsets_of(id).filter(|_| had_members && groups::member_count(state, id) == 0);
    let named = state.subscriptions.get(id).into_iter().flat_map(|one| &one.topics);
    named.chain(offsets.into_iter().flat_map(BTreeMap::keys)).map(String::as_str)
}

/// When a group of subscribers stopped, and its offsets, if only those show what it reads. It has not run at this level.
pub(crate) fn stopped_before_level<'a>(state: &'a State, id: &str) -> Option<(Timestamp, &'a GroupOffsets)> {
    let group = state.group(id).filter(|group| group.protocol_type == PROTOCOL_TYPE)?;
    let has_run = state.subscriptions.get(id).is_some() || state.streams.get(id).is_some();
    if has_run || groups::member_count(state, id) > 0 || state.links.holds_group(id) {
        return None;
    }
    Some((Timestamp(group.changed_at_ms), state.offsets_of(id)?))
}

/// Whether a client that was waiting for topics at `index` may only now have found this one. Its first records are then new to it.
fn is_discovered(topic: &Topic, index: u64, now: Timestamp) -> bool {
    topic.created_index > index && now.0.saturating_sub(topic.created_at_ms) <= DISCOVERY_MS
}

/// What a topic that is created at `index` stores of it.
pub(super) fn created_index(state: &State, index: u64) -> u64 {
    if has_level(state) { index } else { 0 }
}

/// Whether a link still fills the topic with older records, so that neither its age nor an empty log shows what is new.
pub(crate) fn is_being_copied(state: &State, name: &str, id: TopicId) -> bool {
    state.links.unpromoted(name, id).is_some()
}

pub(super) fn store(state: &State, context: &Context, command: &StoreStarts) -> (Outcome, Vec<Record>) {
    let (id, mut records) = (&command.group_id, Vec::new());
    if !are_served(state, id) {
        return (Outcome::Done, records);
    }

    let mut seen = BTreeSet::new();
    let stopped = stopped_before_level(state, id);
    let reads =
        |name: &str| subscribes(state, id, name) || stopped.is_some_and(|(_, topics)| topics.contains_key(name));
    // They must not make a stopped group look used.
    let time = stopped.map_or(context.time, |(stopped_at, _)| stopped_at);
    for wanted in command.topics.iter().filter(|one| reads(&one.name) && seen.insert(&one.name)) {
        if let Some(topic) = state.topic(&wanted.name) {
            records.extend(in_topic(state, time, id, topic.id, wanted));
        }
    }
    if command.never_commits && !has_committed(state, id) && !state.transactions().staged().has_group(id) {
        records.push(subscriptions::without_commits(state, context, id));
    } else if let Some(index) = command.awaited_index {
        records.extend(subscriptions::with_wait(state, context, id, index));
    }
    (Outcome::Done, records)
}

fn in_topic(state: &State, time: Timestamp, id: &str, topic: TopicId, wanted: &TopicStarts) -> Vec<Record> {
    let (name, is_same) = (wanted.name.as_str(), wanted.topic_id == topic.0[..]);
    let first_new = wanted.first_new_partition.filter(|_| !is_being_copied(state, name, topic));
    let first_new = first_new.map_or(i32::MAX, |first| if is_same { first.max(0) } else { 0 });
    let new = (first_new..i32::MAX).take_while(|index| state.partition(topic, *index).is_some());
    let given = wanted.offsets.iter().filter(|(index, offset)| {
        is_same && **index < first_new && **offset >= 0 && state.partition(topic, **index).is_some()
    });

    let starts = given.map(|(index, offset)| (*index, *offset)).chain(new.map(|index| (index, 0)));
    let starts = starts.filter(|(index, _)| stored_offset(state, id, name, *index).is_none());
    let starts = starts
        .map(|(partition, offset)| record(OffsetRecord { partition, offset, ..first_record(id, name, topic, time) }));
    let withdrawn = wanted.withdrawn.iter().filter(|(index, offset)| {
        is_same && state.offset(id, name, **index).is_some_and(|stored| stored.is_start && stored.offset == **offset)
    });
    starts.chain(withdrawn.map(|(index, _)| offsets::removal(id, name, *index))).collect()
}

/// A start at offset 0 of partition 0.
fn first_record(id: &str, name: &str, topic: TopicId, time: Timestamp) -> OffsetRecord {
    OffsetRecord {
        group_id: id.to_owned(),
        topic: name.to_owned(),
        topic_id: id_bytes(topic),
        leader_epoch: -1,
        committed_at_ms: time.0,
        is_start: true,
        loss_epoch: 0,
        ..OffsetRecord::default()
    }
}

fn record(start: OffsetRecord) -> Record {
    Record { kind: Some(Kind::Offset(start)) }
}

pub(crate) fn has_level(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_STARTS
}

/// Three times the interval at which clients look for new topics by default.
pub(crate) const DISCOVERY_MS: i64 = 900_000;
