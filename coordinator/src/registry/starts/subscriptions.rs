//! What each classic and consumer group subscribes to, kept while it has no members. A streams group keeps its topology instead.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{TopicName, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    ChangeConsumerGroup, ConsumerSubscription, GroupSubscription, GroupSubscriptionRecord, OffsetRecord, Record,
    TopicWait, command,
};

use super::{
    DISCOVERY_MS, are_served, first_record, has_level, is_being_copied, is_discovered, stored_offset, subscribes,
};
use crate::registry::consumers::PROTOCOL_TYPE;
use crate::registry::context::Context;
use crate::registry::groups;
use crate::registry::persistent::{Map, Set};
use crate::registry::state::{State, subscribers};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Subscriptions {
    by_group: Map<String, GroupSubscription>,
    /// The groups that have a wait, each after the time of its renewal.
    waits: Set<(i64, String)>,
}

/// What a group's members subscribe to.
#[derive(Default)]
struct Wanted<'a> {
    topics: BTreeSet<&'a str>,
    /// With their matches.
    patterns: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl Subscriptions {
    pub(crate) fn get(&self, id: &str) -> Option<&GroupSubscription> {
        self.by_group.get(id)
    }

    pub(in crate::registry) fn replay(&mut self, record: &GroupSubscriptionRecord) {
        let id = &record.group_id;
        let wait = |one: Option<&GroupSubscription>| Some((one?.wait?.renewed_at_ms, id.clone()));
        if let Some(before) = wait(self.by_group.get(id)) {
            self.waits.remove_mut(&before);
        }
        if let Some(after) = wait(record.subscription.as_ref()) {
            self.waits.insert_mut(after);
        }
        match &record.subscription {
            Some(subscription) => self.by_group.insert_mut(id.clone(), subscription.clone()),
            None => drop(self.by_group.remove_mut(id)),
        }
    }

    pub(in crate::registry) fn records(&self) -> impl Iterator<Item = Kind> {
        self.by_group.iter().filter_map(|(id, subscription)| record(id, Some(subscription.clone())).kind)
    }
}

/// Adds what follows from a command's `records`: a changed subscription with the starts in its new topics, or the end of
/// `never_commits`.
pub(in crate::registry) fn add_consequences(
    state: &State,
    context: &Context,
    kind: &command::Kind,
    records: &mut Vec<Record>,
) {
    if records.is_empty() || !has_level(state) {
        return;
    }
    let added = match kind {
        command::Kind::SaveGeneration(_) | command::Kind::ReplaceMember(_) => of_classic(state, context, records),
        command::Kind::ChangeConsumerGroup(change) if change.classic.is_some() => of_classic(state, context, records),
        command::Kind::ChangeConsumerGroup(change) => of_consumers(state, context, change),
        // The topology takes its place.
        command::Kind::ChangeStreamsGroup(change) if change.topology.is_some() => {
            group_removals(state, &change.group_id)
        }
        _ => after_commits(state, records),
    };
    records.extend(added);
}

pub(in crate::registry) fn group_removals(state: &State, id: &str) -> Vec<Record> {
    Vec::from_iter(state.subscriptions.get(id).map(|_| record(id, None)))
}

/// Stores these names and patterns for a group without members. `index` dates the patterns that it does not have yet.
pub(super) fn replaced<'a>(
    state: &State,
    id: &str,
    topics: BTreeSet<&'a str>,
    patterns: impl Iterator<Item = &'a str>,
    index: u64,
) -> Option<Record> {
    let stored = state.subscriptions.get(id);
    let wanted = Wanted { topics, patterns: patterns.map(|pattern| (pattern, BTreeSet::new())).collect_tree() };
    let GroupSubscription { topics, patterns, .. } = wanted.to_subscription(stored, index);
    let before = stored.cloned().unwrap_or_default();
    let after = GroupSubscription { topics, patterns, ..before };
    (after != before).then(|| record(id, Some(after)))
}

/// Marks a group that has members.
pub(super) fn without_commits(state: &State, context: &Context, id: &str) -> Record {
    record(id, Some(GroupSubscription { never_commits: true, ..current(state, context, id) }))
}

/// Begins or renews the wait of a group's client for topics, and removes some waits that have ended.
pub(super) fn with_wait(state: &State, context: &Context, id: &str, index: u64) -> Vec<Record> {
    let waits = &state.subscriptions.waits;
    // A topic that was created at the end of a wait can be discovered for as long again.
    let ended = waits.iter().take_while(|(at_ms, _)| context.time.0.saturating_sub(*at_ms) > 2 * DISCOVERY_MS);
    let mut records = Vec::from_iter(ended.filter(|(_, other)| other != id).take(ENDED_MAX).map(|(_, other)| {
        let stored = state.subscriptions.get(other).filter(|_| state.group(other).is_some());
        record(other, stored.map(|stored| GroupSubscription { wait: None, ..stored.clone() }))
    }));

    // Whoever may describe a group can cause a wait.
    let has_wait = state.subscriptions.get(id).is_some_and(|stored| stored.wait.is_some());
    if has_wait || (waits.size() < WAITS_MAX && id.len() <= WAITING_ID_BYTES_MAX) {
        let before = current(state, context, id);
        let running = before.wait.filter(|wait| lasts_until(wait, context.time.0));
        let since_index = running.map_or(index, |wait| wait.since_index);
        let wait = Some(TopicWait { since_index, renewed_at_ms: context.time.0 });
        records.push(record(id, Some(GroupSubscription { wait, ..before })));
    }
    records
}

fn lasts_until(wait: &TopicWait, time_ms: i64) -> bool {
    time_ms.saturating_sub(wait.renewed_at_ms) <= DISCOVERY_MS
}

fn current(state: &State, context: &Context, id: &str) -> GroupSubscription {
    let stored = state.subscriptions.get(id).cloned().or_else(|| of_older_members(state, id));
    stored.unwrap_or_else(|| GroupSubscription { joined_index: context.index, ..GroupSubscription::default() })
}

/// Members that are older than the level have no stored subscription, and precede every topic that has its index.
fn of_older_members(state: &State, id: &str) -> Option<GroupSubscription> {
    (groups::member_count(state, id) > 0).then(|| Wanted::stored(state, id).to_subscription(None, 0))
}

fn after_commits(state: &State, records: &[Record]) -> Vec<Record> {
    let (mut last, mut changes) = (None, Vec::new());
    for one in records {
        if let Some(Kind::Offset(OffsetRecord { group_id, is_start: false, .. })) = &one.kind
            && last.replace(group_id) != Some(group_id)
            && let Some(stored) = state.subscriptions.get(group_id).filter(|stored| stored.never_commits)
        {
            changes.push(record(group_id, Some(GroupSubscription { never_commits: false, ..stored.clone() })));
        }
    }
    changes
}

fn of_classic(state: &State, context: &Context, records: &[Record]) -> Vec<Record> {
    let Some(Kind::Group(group)) = records.last().and_then(|last| last.kind.as_ref()) else { return Vec::new() };
    if group.protocol_type != PROTOCOL_TYPE {
        return Vec::new();
    }
    let wanted = Wanted { topics: subscribers::of_classic(Some(group)).into_iter().collect(), ..Wanted::default() };
    changed(state, context, &group.group_id, &wanted)
}

fn of_consumers(state: &State, context: &Context, change: &ChangeConsumerGroup) -> Vec<Record> {
    let is_first_join = |id: &str| !change.members.is_empty() && groups::member_count(state, id) == 0;
    let header = change.group.as_ref().filter(|one| !change.subscriptions.is_empty() || is_first_join(&one.group_id));
    let Some(header) = header else { return Vec::new() };
    let stored = state.consumers.get(&header.group_id).into_iter().flat_map(|group| &group.subscriptions);
    let mut all: BTreeMap<_, _> = stored.map(|(id, subscription)| (*id, Some(subscription))).collect_tree();
    all.extend(change.subscriptions.iter().map(|one| (one.id, one.subscription.as_ref())));
    changed(state, context, &header.group_id, &Wanted::of(all.into_values().flatten()))
}

fn changed(state: &State, context: &Context, id: &str, wanted: &Wanted<'_>) -> Vec<Record> {
    let stored = state.subscriptions.get(id);
    let older = stored.is_none().then(|| of_older_members(state, id)).flatten();
    let before = stored.or(older.as_ref());
    let was_empty = groups::member_count(state, id) == 0;

    let mut after = if wanted.topics.is_empty() && wanted.patterns.is_empty() {
        // The last member has left, or a client's own pattern matches nothing yet.
        before.cloned().unwrap_or_default()
    } else {
        wanted.to_subscription(before, context.index)
    };
    after.joined_index = before.filter(|_| !was_empty).map_or(context.index, |before| before.joined_index);

    let mut records = if are_served(state, id) { in_gained_topics(state, context, id, wanted, &after) } else { vec![] };
    records.extend((stored != Some(&after)).then(|| record(id, Some(after))));
    records
}

/// A pattern adds a topic only after its creation. A classic member does not reveal its pattern, so there the topic must be young.
fn in_gained_topics(
    state: &State,
    context: &Context,
    id: &str,
    wanted: &Wanted<'_>,
    subscription: &GroupSubscription,
) -> Vec<Record> {
    let mut records = Vec::new();
    for name in wanted.topics.iter().filter(|name| !subscribes(state, id, name)) {
        let Some(topic) = state.topic(name) else { continue };
        // The age of a link's copy shows nothing. A group that the link holds has the source's patterns and matches.
        let is_copy = is_being_copied(state, name, topic.id);
        if is_copy && !state.links.holds_group(id) {
            continue;
        }
        let is_older = |pattern: &str| subscription.patterns.get(pattern).is_some_and(|at| *at < topic.created_index);
        let wait = subscription.wait.filter(|wait| lasts_until(wait, topic.created_at_ms));
        let since_index = wait.map_or(u64::MAX, |wait| wait.since_index).min(subscription.joined_index);
        let is_new = (!is_copy && is_discovered(topic, since_index, context.time))
            || wanted.patterns.iter().any(|(pattern, matches)| matches.contains(name) && is_older(pattern));
        if is_new && !mutant!("start-in-matched-topic") {
            let indexes = state.partitions_of(topic.id).map(|(index, _)| index);
            records.extend(indexes.filter(|index| stored_offset(state, id, name, *index).is_none()).map(|partition| {
                super::record(OffsetRecord { partition, ..first_record(id, name, topic.id, context.time) })
            }));
        }
    }
    records
}

impl<'a> Wanted<'a> {
    fn of(subscriptions: impl Iterator<Item = &'a ConsumerSubscription>) -> Wanted<'a> {
        let mut wanted = Wanted::default();
        for one in subscriptions {
            let matches = one.matches.iter().map(String::as_str);
            wanted.topics.extend(one.topics.iter().map(String::as_str).chain(matches.clone()));
            if !one.pattern.is_empty() {
                wanted.patterns.entry(&one.pattern).or_default().extend(matches);
            }
        }
        wanted
    }

    fn stored(state: &'a State, id: &str) -> Wanted<'a> {
        let mut wanted = Wanted::of(state.consumers.get(id).into_iter().flat_map(|group| group.subscriptions.values()));
        wanted.topics.extend(subscribers::of_classic(state.group(id)));
        wanted
    }

    /// `index` dates the patterns that `before` lacks. Beyond [`BYTES_MAX`], only its positions show what a stopped group reads.
    fn to_subscription(&self, before: Option<&GroupSubscription>, index: u64) -> GroupSubscription {
        let mut bytes = 0;
        let mut fits = |text: &&&str| {
            bytes += text.len() + TEXT_BYTES;
            bytes <= BYTES_MAX
        };
        let since = |pattern: &str| before.and_then(|before| before.patterns.get(pattern)).map_or(index, |at| *at);
        let patterns = self.patterns.keys().take_while(&mut fits).map(|one| ((*one).to_owned(), since(one)));
        let patterns = patterns.collect_tree();
        let topics = self.topics.iter().filter(|name| TopicName::new(name).is_ok()).take_while(&mut fits);
        GroupSubscription {
            topics: topics.map(|name| (*name).to_owned()).collect(),
            patterns,
            joined_index: index,
            never_commits: before.is_some_and(|before| before.never_commits),
            wait: before.and_then(|before| before.wait),
        }
    }
}

fn record(id: &str, subscription: Option<GroupSubscription>) -> Record {
    Record { kind: Some(Kind::GroupSubscription(GroupSubscriptionRecord { group_id: id.to_owned(), subscription })) }
}

/// Of one group's names and patterns.
const BYTES_MAX: usize = 128 << 10;
/// Counted for each of them, which bounds their number too.
const TEXT_BYTES: usize = 32;
const WAITS_MAX: usize = 20_000;
const WAITING_ID_BYTES_MAX: usize = 1_024;
/// For each wait that is stored.
const ENDED_MAX: usize = 100;
