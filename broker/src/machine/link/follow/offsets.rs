//! Follows the offsets of the source's groups.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use prost::Message;
use thalweg_inspect::link::{LinkedGroupStatus, RepeatedJobs};
use thalweg_model::MonoTime;
use thalweg_model::collect::CollectTree;
use thalweg_proto::{OffsetSet, v1};

use super::findings::Findings;
use super::subscriptions::Subscription;
use super::{Ends, Local, RETRY_PAUSE, batches, warning};

/// A group as one poll saw it.
#[derive(Clone, Debug)]
pub(crate) struct SourceGroup {
    pub id: String,
    pub is_share: bool,
    /// In lower case; empty if the source does not report it.
    pub group_type: String,
    /// Also true if the source does not report the members.
    pub has_members: bool,
    /// It has had members. Readers that assign themselves partitions never join.
    pub has_subscribed: bool,
    pub offsets: Result<Vec<SourceOffset>, Unread>,
    /// As of the same moment as the offsets. `None` unless the source has reported it.
    pub subscription: Option<v1::SubscribedTopics>,
}

#[derive(Clone, Debug)]
pub(crate) struct SourceOffset {
    pub topic: String,
    pub partition: i32,
    /// `None` while a transaction holds it.
    pub offset: Option<i64>,
    pub metadata: String,
    /// A share group's unfinished records, if the source reports them.
    pub lag: Option<i64>,
    pub failures: Failures,
}

/// The failed records of a share group in one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Failures {
    listed: OffsetSet,
    unlisted: Option<v1::UnlistedFailures>,
}

impl Failures {
    /// Invalid bytes, and more than any leader stores, count as none.
    pub(crate) fn decode(bytes: &[u8]) -> Failures {
        let state = Some(bytes).filter(|bytes| bytes.len() <= FAILURES_BYTES_MAX);
        let state = state.and_then(|bytes| v1::ShareState::decode(bytes).ok()).unwrap_or_default();
        Failures { listed: OffsetSet::decode(&state.failed), unlisted: state.unlisted_failures }
    }

    /// In the stored form. The group gets the records from its start offset on again in any case.
    fn below(&self, start_offset: i64) -> (Vec<u64>, Option<v1::UnlistedFailures>) {
        (self.listed.within(0..start_offset).encode(), self.unlisted.and_then(|unlisted| unlisted.below(start_offset)))
    }
}

/// Why a poll did not get something from the source.
#[derive(Clone, Debug)]
pub(crate) enum Unread {
    /// A later poll may get it, so a promotion waits.
    Failed(String),
    /// The source refuses it. It is missing then, and the rest goes on.
    Denied(String),
}

/// What the coordinators did with a group's offsets.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Written,
    /// The group has joined or committed here.
    Local,
    /// Likewise, and it has got further at the source. With an example.
    LocalAndBehind(String),
    Refused(String),
}

/// How a topic relates to the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Copied,
    Promoted,
    /// The link would copy a topic of this name, and has none.
    Selected,
    Outside,
}

#[derive(Debug, Default)]
pub(crate) struct Offsets {
    groups: BTreeMap<String, Group>,
    /// Why the last list of groups may be incomplete.
    listing: Option<Unread>,
    has_polled: bool,
}

#[derive(Debug, Default)]
struct Group {
    is_share: bool,
    group_type: String,
    has_members: bool,
    has_subscribed: bool,
    is_local: bool,
    listed_at: Option<MonoTime>,
    is_listed: bool,
    unread: Option<Unread>,
    /// Of a local group: where it is behind the source.
    refusal: Option<(String, MonoTime)>,
    /// Only the topics that the link copies.
    topics: BTreeMap<String, BTreeMap<i32, Entry>>,
    outside_topics: BTreeSet<String>,
    has_promoted_topics: bool,
    subscription: Subscription,
}

#[derive(Debug)]
struct Entry {
    /// The last stable offset of the group and its metadata.
    source: Option<(i64, String)>,
    lag: Option<i64>,
    failures: Failures,
    is_stable: bool,
    changed_at: MonoTime,
    /// Of a local group: the coordinators have found that it is at least here.
    written: Option<v1::SourceOffset>,
}

impl Entry {
    /// What to write while the local high watermark is `end`.
    fn wanted(&self, topic_id: &[u8], partition: i32, end: i64) -> Option<v1::SourceOffset> {
        let (offset, metadata) = self.source.as_ref()?;
        // Metadata such as Streams' stream time describes its own offset, and no lower one.
        let metadata = if *offset <= end { metadata.clone() } else { String::new() };
        let (topic_id, offset) = (topic_id.to_vec().into(), end.min(*offset));
        let (failed, unlisted_failures) = self.failures.below(offset);
        Some(v1::SourceOffset { topic_id, partition, offset, metadata, failed, unlisted_failures })
    }

    fn is_equal(&self, topic_id: &[u8]) -> bool {
        match (&self.source, &self.written) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some((offset, metadata)), Some(written)) => {
                let (failed, unlisted) = self.failures.below(*offset);
                written.offset == *offset
                    && (&written.failed, written.unlisted_failures) == (&failed, unlisted)
                    && written.metadata == *metadata
                    && written.topic_id[..] == *topic_id
            }
        }
    }
}

impl Offsets {
    /// Takes one poll. `listing` says why `groups` may be incomplete.
    pub(crate) fn observe(
        &mut self,
        now: MonoTime,
        groups: Vec<SourceGroup>,
        listing: Option<Unread>,
        scope_of: impl Fn(&str) -> Scope,
    ) {
        self.has_polled = true;
        self.groups.values_mut().for_each(|group| group.is_listed = false);
        for source in groups {
            let group = self.groups.entry(source.id).or_default();
            (group.is_share, group.has_members) = (source.is_share, source.has_members);
            (group.group_type, group.has_subscribed) = (source.group_type, source.has_subscribed);
            (group.is_listed, group.listed_at) = (true, Some(now));
            group.unread = source.offsets.map(|offsets| group.take_offsets(now, offsets, &scope_of)).err();
            let Group { subscription, topics, .. } = group;
            let are_written = |name: &str| Some(topics.get(name)?.values().all(|entry| entry.written.is_some()));
            subscription.observe(source.subscription, !topics.is_empty(), are_written, &scope_of);
        }
        // A group is also missing from the lists while its coordinator changes.
        let is_recent = |group: &Group| group.listed_at.is_some_and(|listed_at| now.since(listed_at) < SETTLING);
        self.groups.retain(|_, group| matches!(listing, Some(Unread::Failed(_))) || is_recent(group));
        self.listing = listing;
    }

    /// Makes the next [`Offsets::changes`] include every offset. An earlier supervisor may have written late.
    pub(crate) fn forget_written(&mut self) {
        for group in self.groups.values_mut() {
            (group.refusal, group.subscription.written) = (None, None);
            group.topics.values_mut().flat_map(BTreeMap::values_mut).for_each(|entry| entry.written = None);
        }
    }

    /// The coordinators delete a group with its last offset, and its subscription with it.
    pub(crate) fn deleted(&mut self, id: &str) {
        if let Some(group) = self.groups.get_mut(id) {
            group.subscription.written = None;
        }
    }

    /// The topics whose local high watermarks [`Offsets::changes`] needs.
    pub(crate) fn differing_topics<'a>(&self, local: &'a Local) -> BTreeSet<&'a str> {
        let topics = self.groups.values().flat_map(|group| &group.topics);
        let differing = topics.filter_map(|(name, entries)| {
            let (name, topic) = local.topics.get_key_value(name)?;
            entries.values().any(|entry| !entry.is_equal(&topic.record.topic_id)).then_some(name.as_str())
        });
        differing.collect_tree()
    }

    /// The subscriptions and offsets to write, none above the local high watermark. A large group comes in several parts.
    pub(crate) fn changes(&self, now: MonoTime, local: &Local, high_watermarks: &Ends) -> Vec<v1::SourceGroup> {
        let mut changes = Vec::new();
        for (id, group) in &self.groups {
            if group.refusal.as_ref().is_some_and(|(_, at)| now.since(*at) < RETRY_PAUSE) {
                continue;
            }
            let mut offsets = Vec::new();
            for (name, entries) in &group.topics {
                let topic = local.topics.get(name).filter(|topic| topic.is_copied() && topic.record.failure.is_empty());
                let (Some(topic), Some(ends)) = (topic, high_watermarks.get(name)) else { continue };
                offsets.extend(entries.iter().filter_map(|(partition, entry)| {
                    let wanted = entry.wanted(&topic.record.topic_id, *partition, *ends.get(partition)?)?;
                    (entry.written.as_ref() != Some(&wanted)).then_some(wanted)
                }));
            }
            let has_subscribed = group.has_subscribed
                && !group.subscription.has_patterns
                && local.image.level() >= thalweg_proto::LEVEL_OF_STARTS;
            let (mut subscription, mut parts) = (group.subscription.change(), batches(offsets, Message::encoded_len));
            if parts.is_empty() && subscription.is_some() {
                parts.push(Vec::new());
            }
            let part = |offsets| v1::SourceGroup {
                group_id: id.clone(),
                is_share_group: group.is_share,
                offsets,
                has_subscribed,
                subscription: subscription.take(),
            };
            changes.extend(parts.into_iter().map(part));
        }
        changes
    }

    pub(crate) fn answered(&mut self, now: MonoTime, local: &Local, change: v1::SourceGroup, outcome: Outcome) {
        let Some(group) = self.groups.get_mut(&change.group_id) else { return };
        group.is_local = matches!(outcome, Outcome::Local | Outcome::LocalAndBehind(_));
        // A recent refusal is that of another part of the group.
        group.refusal.take_if(|(_, at)| now.since(*at) >= RETRY_PAUSE);
        match outcome {
            Outcome::Refused(refusal) | Outcome::LocalAndBehind(refusal) => group.refusal = Some((refusal, now)),
            Outcome::Written | Outcome::Local => {
                group.subscription.written = change.subscription.or(group.subscription.written.take());
                let topics = group.topics.iter_mut();
                let mut by_id: BTreeMap<&[u8], _> = topics
                    .filter_map(|(name, entries)| Some((&local.topics.get(name)?.record.topic_id[..], entries)))
                    .collect_tree();
                for offset in change.offsets {
                    let entries = by_id.get_mut(&offset.topic_id[..]);
                    if let Some(entry) = entries.and_then(|entries| entries.get_mut(&offset.partition)) {
                        entry.written = Some(offset);
                    }
                }
            }
        }
    }

    /// For those topics of `ends` whose offsets are not final here, the reason. `ends` are the source's.
    pub(crate) fn waits(&self, now: MonoTime, local: &Local, ends: &Ends) -> BTreeMap<String, String> {
        let for_all = |reason: String| ends.keys().map(|name| (name.clone(), reason.clone())).collect();
        if let Some(Unread::Failed(cause)) = &self.listing {
            return for_all(format!("the source does not list all groups: {cause}"));
        }
        let mut waits = BTreeMap::new();
        for (id, group) in self.groups.iter().filter(|(_, group)| !group.is_local) {
            match &group.unread {
                Some(Unread::Failed(cause)) if group.is_listed => {
                    return for_all(format!("the offsets of group {id} could not be read: {cause}"));
                }
                Some(Unread::Denied(_)) => continue,
                Some(Unread::Failed(_)) | None => {}
            }
            for (name, entries) in &group.topics {
                let (Some(topic), Some(ends)) = (local.topics.get(name), ends.get(name)) else { continue };
                if let Some(reason) = group.wait(now, &topic.record.topic_id, entries, ends) {
                    waits.entry(name.clone()).or_insert_with(|| format!("group {id} {reason}"));
                }
            }
        }
        waits
    }

    /// The groups that have offsets in the link's topics.
    pub(crate) fn group_ids(&self) -> impl Iterator<Item = &str> {
        self.linked_groups().map(|(id, _)| id.as_str())
    }

    /// False only if the source has shown that the group has no offsets in the link's topics, also in promoted ones.
    pub(crate) fn may_be_linked(&self, id: &str) -> bool {
        match self.groups.get(id) {
            Some(group) => group.unread.is_some() || group.has_promoted_topics || !group.topics.is_empty(),
            None => !self.has_polled || self.listing.is_some(),
        }
    }

    /// Whether the source has shown that the group has no offsets at all.
    pub(crate) fn is_unused(&self, id: &str) -> bool {
        !self.may_be_linked(id) && self.groups.get(id).is_none_or(|group| group.outside_topics.is_empty())
    }

    pub(crate) fn is_local(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|group| group.is_local)
    }

    /// Whether the link holds the group, as far as the coordinators have answered.
    pub(super) fn is_written(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|group| {
            !group.is_local && group.topics.values().flat_map(BTreeMap::values).any(|entry| entry.written.is_some())
        })
    }

    pub(crate) fn type_of(&self, id: &str) -> &str {
        self.groups.get(id).map_or("", |group| &group.group_type)
    }

    /// The copied topics in which the group has offsets.
    pub(crate) fn topics_of(&self, id: &str) -> impl Iterator<Item = &str> {
        self.groups.get(id).into_iter().flat_map(|group| group.topics.keys().map(String::as_str))
    }

    /// The copied topics that share groups read at the source.
    pub(crate) fn queue_topics(&self) -> impl Iterator<Item = &str> {
        self.groups.values().filter(|group| group.is_share).flat_map(|group| group.topics.keys().map(String::as_str))
    }

    /// What share groups have finished between their start offsets and the source's `ends`. Without a lag, that may be everything.
    pub(crate) fn repeats(&self, ends: &Ends) -> Vec<RepeatedJobs> {
        let mut repeats = Vec::new();
        for (id, group) in self.groups.iter().filter(|(_, group)| group.is_share && !group.is_local) {
            for (name, entries) in &group.topics {
                let finished = entries.iter().filter_map(|(partition, entry)| {
                    let span = ends.get(name)?.get(partition)?.saturating_sub(entry.source.as_ref()?.0);
                    Some(span.saturating_sub(entry.lag.unwrap_or(0)).max(0))
                });
                let count_max = finished.fold(0, i64::saturating_add);
                if count_max > 0 {
                    repeats.push(RepeatedJobs { group: id.clone(), topic: name.clone(), count_max });
                }
            }
        }
        repeats
    }

    fn linked_groups(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter().filter(|(_, group)| !group.topics.is_empty())
    }

    /// The groups that are behind or local.
    pub(crate) fn statuses(&self, local: &Local) -> impl Iterator<Item = LinkedGroupStatus> {
        self.linked_groups().filter_map(|(id, group)| {
            let mut status = LinkedGroupStatus { group: id.clone(), is_local: group.is_local, ..Default::default() };
            for (name, entries) in group.topics.iter().filter(|_| !group.is_local) {
                let Some(topic) = local.topics.get(name) else { continue };
                let mut behind = entries.values().filter(|entry| !entry.is_equal(&topic.record.topic_id)).peekable();
                status.topics.extend(behind.peek().map(|_| name.clone()));
                for entry in behind {
                    let source = entry.source.as_ref().map_or(0, |(offset, _)| *offset);
                    let written = entry.written.as_ref().map_or(0, |written| written.offset);
                    status.behind_count = status.behind_count.saturating_add(source.saturating_sub(written).max(0));
                }
            }
            (status.is_local || !status.topics.is_empty()).then_some(status)
        })
    }

    pub(crate) fn findings(&self, local: &Local) -> Findings {
        let mut findings = Findings::default();
        report_unread(&mut findings, "", self.listing.as_ref());
        for (id, group) in &self.groups {
            report_unread(&mut findings, id, group.unread.as_ref().filter(|_| group.is_listed));
            group.report_differences(id, local, &mut findings);
            if group.is_local || group.topics.is_empty() {
                continue;
            }
            let mut warn = |text: String| findings.warnings.push(warning("group", id, text));
            if let Some(first) = group.outside_topics.first() {
                let more = group.outside_topics.len() - 1;
                let more = if more == 0 { String::new() } else { format!(" and {more} more topics") };
                warn(format!("it also has offsets in {first}{more}, which the link does not copy"));
            }
            if group.is_share {
                warn("only its start offsets are copied, so it gets later acknowledged records again".to_owned());
            }
        }
        findings
    }
}

/// An empty `id` stands for the list of groups. The topics of an unread group are unknown, so it concerns all.
fn report_unread(findings: &mut Findings, id: &str, unread: Option<&Unread>) {
    match unread {
        Some(Unread::Denied(cause)) => {
            let text = format!(
                "they are not copied; allow Describe on the group at the source, or leave it out of --groups ({cause})"
            );
            findings.miss("", warning("offsets", id, text));
        }
        Some(Unread::Failed(cause)) => {
            let text = format!("they could not be read: {cause}");
            findings.warnings.push(warning("offsets", id, &text));
            for kind in ["offsets", super::group_settings::KIND] {
                findings.doubt("", warning(kind, id, &text));
            }
        }
        None => {}
    }
}

impl Group {
    fn report_differences(&self, id: &str, local: &Local, findings: &mut Findings) {
        for (name, entries) in &self.topics {
            let Some(topic) = local.topics.get(name) else { continue };
            let mut entries = entries.range(0..topic.partition_count).map(|(_, entry)| entry);
            let differs = entries.clone().any(|entry| !entry.is_equal(&topic.record.topic_id));
            if let Some((cause, _)) = self.refusal.as_ref().filter(|_| differs) {
                let text = if self.is_local {
                    format!(
                        "the group is in use here, so they are not copied, but {cause}. Stop the group at the source, and let \
                         it catch up here or move it with `thalweg group seek`"
                    )
                } else {
                    format!("this cluster refuses them: {cause}")
                };
                findings.miss(name, warning("offsets", id, text));
            } else if entries.any(|entry| entry.written.is_none() || !entry.is_stable) {
                findings
                    .doubt(name, warning("offsets", id, "they are in a transaction, or have not been compared yet"));
            }
        }
    }

    fn take_offsets(&mut self, now: MonoTime, offsets: Vec<SourceOffset>, scope_of: &impl Fn(&str) -> Scope) {
        let mut last = take(&mut self.topics);
        self.outside_topics.clear();
        self.has_promoted_topics = false;
        for SourceOffset { topic, partition, offset, metadata, lag, failures } in offsets {
            match scope_of(&topic) {
                Scope::Copied => {
                    let known = last.get_mut(&topic).and_then(|entries| entries.remove(&partition));
                    let mut entry = known.unwrap_or(Entry {
                        source: None,
                        lag,
                        failures: Failures::default(),
                        is_stable: false,
                        changed_at: now,
                        written: None,
                    });
                    entry.is_stable = offset.is_some();
                    if let Some(offset) = offset {
                        if entry.source.as_ref().is_none_or(|(known, _)| *known != offset) {
                            entry.changed_at = now;
                        }
                        (entry.source, entry.lag, entry.failures) = (Some((offset, metadata)), lag, failures);
                    }
                    self.topics.entry(topic).or_default().insert(partition, entry);
                }
                Scope::Selected | Scope::Outside => {
                    self.outside_topics.insert(topic);
                }
                Scope::Promoted => self.has_promoted_topics = true,
            }
        }
    }

    /// The rest of a sentence about the group, if its offsets in one topic are not final here.
    fn wait(
        &self,
        now: MonoTime,
        topic_id: &[u8],
        entries: &BTreeMap<i32, Entry>,
        ends: &BTreeMap<i32, i64>,
    ) -> Option<String> {
        if !self.is_listed {
            return Some("has just disappeared from the source's list".to_owned());
        }
        entries.iter().find_map(|(partition, entry)| {
            let end = *ends.get(partition)?;
            let has_more = entry.source.as_ref().is_some_and(|(offset, _)| *offset < end);
            if !entry.is_stable {
                Some("has offsets in a transaction that is open at the source".to_owned())
            } else if entry.wanted(topic_id, *partition, end) != entry.written && self.refusal.is_none() {
                Some("does not have its last offsets here yet".to_owned())
            } else if self.has_members && has_more && now.since(entry.changed_at) < SETTLING {
                Some("is still consuming at the source; stop it there".to_owned())
            } else {
                None
            }
        })
    }
}

const FAILURES_BYTES_MAX: usize = 16 << 10;
/// Twice the clients' default of `auto.commit.interval.ms`.
const SETTLING: Duration = Duration::from_secs(10);
