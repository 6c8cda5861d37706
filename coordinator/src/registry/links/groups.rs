//! A link writes a group's offsets and subscription until the group is used here. Until then they do not expire.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::share_command::Action;
use thalweg_proto::v1::{
    CommitOffset, GroupCommit, GroupRecord, KafkaError, LinkRecord, LinkedGroupRecord, LinkedItemRecord, OffsetRecord,
    Record, ShareCommand, ShareGroupRecord, ShareKey, ShareOffset, ShareReset, ShareState, SourceGroup, SourceOffset,
    command,
};

use super::table::LinkId;
use super::{Change, Checked, invalid, is_finished, record};
use crate::registry::context::Context;
use crate::registry::groups::{member_count, record_of_group};
use crate::registry::outcome::Outcome;
use crate::registry::starts::linked::{self, Source};
use crate::registry::state::{State, id_bytes, topic_id};
use crate::registry::{consumers, error, offsets, shares, starts};

impl<'a> Change<'a> {
    pub(super) fn follow_offsets(&mut self, groups: &[SourceGroup]) -> Vec<Checked> {
        let mut seen = BTreeSet::new();
        let has_subscriptions = groups.iter().any(|group| group.subscription.is_some());
        let first_index = has_subscriptions.then(|| self.index_before_topics()).flatten();
        let results = groups.iter().map(|group| match seen.insert(&group.group_id) {
            true => self.follow_group(group, first_index),
            false => Err(invalid(format!("group '{}' is named more than once", group.group_id))),
        });
        results.collect()
    }

    /// A Raft index before the creation of the link's topics. `None` if the link may not store subscriptions.
    fn index_before_topics(&self) -> Option<u64> {
        let state = self.state;
        let topics = state.links.topics_of(self.id).filter_map(|linked| state.topic(&linked.name));
        let indexes = topics.filter_map(|topic| topic.created_index.checked_sub(1));
        (starts::has_level(state) && !is_finished(state, self.id)).then(|| indexes.fold(self.context.index, u64::min))
    }

    /// For the removal of the link. The retention of the groups that it held starts now.
    pub(super) fn release_groups(&mut self) {
        let (state, link) = (self.state, self.id);
        for id in state.links.groups_of(link) {
            if state.links.holds_group(id) {
                self.records.extend(restarted_retention(state, self.context, id));
                if state.offsets_of(id).is_none() && state.subscriptions.get(id).is_some() {
                    let restarted =
                        |group: &GroupRecord| GroupRecord { changed_at_ms: self.context.time.0, ..group.clone() };
                    self.records.extend(state.group(id).map(restarted).map(record_of_group));
                }
            }
            self.records.push(group_record(link, id, Mark::Removed));
        }
    }

    /// `first_index` is from [`Change::index_before_topics`].
    fn follow_group(&mut self, group: &SourceGroup, first_index: Option<u64>) -> Checked {
        let (state, id) = (self.state, &group.group_id);
        let is_marked = state.links.links_of_group(id).any(|link| link == self.id);
        let reported = group.subscription.as_ref().filter(|_| first_index.is_some() && !group.is_share_group);
        // `link reverse` holds only the groups that have positions at the source. Others may get their first ones later.
        let is_taken_over = reported.is_some() && self.link.is_standby && has_no_progress(state, id);
        if is_in_use(state, id) && !is_taken_over {
            // The mark outlasts the group's expiry.
            let needs_mark = !is_marked && (group.subscription.is_none() || !group.offsets.is_empty());
            self.records.extend(needs_mark.then(|| group_record(self.id, id, Mark::Local)));
            return Err(match self.first_lower_offset(group) {
                Some(difference) => error(ErrorCode::OffsetOutOfRange, difference),
                None => error(ErrorCode::NonEmptyGroup, format!("group '{id}' is in use here")),
            });
        }
        let offsets = group.offsets.iter().filter_map(|offset| Some((self.copied_topic_of(offset)?, offset)));
        let mut records =
            if group.is_share_group { self.start_offsets(id, offsets)? } else { self.committed_offsets(id, offsets)? };
        let subscribes = reported.is_some_and(|one| !one.names.is_empty() || !one.patterns.is_empty());
        if subscribes && records.is_empty() && state.group(id).is_none() {
            records.push(offsets::new_group(self.context, id));
        }
        if !is_marked && !subscribes && records.is_empty() {
            return Ok(());
        }

        self.records.extend((!is_marked).then(|| group_record(self.id, id, Mark::Held)));
        let mut source = Source { positioned: BTreeSet::new(), reported, index: first_index.unwrap_or(0) };
        if group.has_subscribed && !group.is_share_group {
            source.positioned.extend(group.offsets.iter().filter_map(|offset| self.copied_topic_of(offset)));
        }
        // Another link may bring the group's other topics from another source.
        let is_shared = state.links.links_of_group(id).any(|link| link != self.id);
        let store = if is_shared { linked::extended } else { linked::followed };
        self.records.extend(store(state, id, source));
        self.records.extend(records);
        Ok(())
    }

    /// Describes a partition in which the group has got further at the source than here.
    fn first_lower_offset(&self, group: &SourceGroup) -> Option<String> {
        group.offsets.iter().find_map(|source| {
            let (topic, SourceOffset { partition, offset, .. }) = (self.copied_topic_of(source)?, source);
            let stored = if group.is_share_group {
                let key = ShareKey {
                    group_id: group.group_id.clone(),
                    topic_id: source.topic_id.clone(),
                    partition: *partition,
                };
                self.state.shares.partition(&key).and_then(shares::start_offset)
            } else {
                self.state.offset(&group.group_id, topic, *partition).map(|stored| stored.offset)
            };
            let here = match stored {
                Some(stored) if stored >= *offset => return None,
                Some(stored) => stored.to_string(),
                None => "none".to_owned(),
            };
            Some(format!("in {topic}-{partition} it has offset {offset} at the source, and {here} here"))
        })
    }

    pub(super) fn copied_topic_of(&self, offset: &SourceOffset) -> Option<&'a str> {
        let topic = self.topic_by_id(topic_id(&offset.topic_id).ok()?)?;
        (topic.follows_source() && !topic.needs_rewind && offset.offset >= 0).then_some(&topic.name)
    }

    fn committed_offsets<'b>(
        &self,
        id: &str,
        offsets: impl Iterator<Item = (&'b str, &'b SourceOffset)>,
    ) -> Result<Vec<Record>, KafkaError> {
        consumers::check_not_share(self.state, id)?;
        let changed = offsets.filter(|(topic, new)| {
            let stored = self.state.offset(id, topic, new.partition);
            stored.is_none_or(|stored| stored.offset != new.offset || stored.metadata != new.metadata)
        });
        // A consumer that finds an epoch of the source waits for this cluster to reach it.
        let offsets = changed.map(|(topic, new)| CommitOffset {
            topic: topic.to_owned(),
            partition: new.partition,
            offset: new.offset,
            leader_epoch: -1,
            metadata: new.metadata.clone(),
        });
        let commit = GroupCommit { group_id: id.to_owned(), offsets: offsets.collect(), ..Default::default() };
        Ok(offsets::commit_records(self.state, self.context, &commit).1)
    }

    fn start_offsets<'b>(
        &self,
        id: &str,
        offsets: impl Iterator<Item = (&'b str, &'b SourceOffset)>,
    ) -> Result<Vec<Record>, KafkaError> {
        let wanted = |new: &SourceOffset| {
            let (failed, unlisted_failures) = (new.failed.clone(), new.unlisted_failures);
            Some(ShareState { failed, unlisted_failures, ..shares::starting_at(new.offset)? })
        };
        let changed = offsets.filter(|(_, new)| {
            let key = ShareKey { group_id: id.to_owned(), topic_id: new.topic_id.clone(), partition: new.partition };
            self.state.shares.partition(&key).is_none_or(|stored| stored.state != wanted(new))
        });
        let changed = Vec::from_iter(changed);
        let offset = |(topic, new): (&str, &SourceOffset)| ShareOffset {
            topic: topic.to_owned(),
            partition: new.partition,
            start_offset: new.offset,
        };
        let reset = ShareReset {
            group_id: id.to_owned(),
            offsets: changed.iter().copied().map(offset).collect(),
            ..Default::default()
        };
        if reset.offsets.is_empty() {
            return Ok(Vec::new());
        }
        match shares::decide(self.state, self.context, &ShareCommand { action: Some(Action::Reset(reset)) }) {
            (Outcome::Refused(refused), _) => Err(refused),
            (_, mut records) => {
                // The failed records are the source's too.
                let sources = changed.iter().map(|(_, new)| ((&new.topic_id[..], new.partition), *new));
                let sources: BTreeMap<_, _> = sources.collect_tree();
                for record in &mut records {
                    if let Some(Kind::SharePartition(one)) = &mut record.kind
                        && let Some(key) = &one.key
                        && let Some(new) = sources.get(&(&key.topic_id[..], key.partition))
                        && one.state.as_ref().is_some_and(|state| state.end_offset == new.offset)
                    {
                        one.state = wanted(new);
                    }
                }
                Ok(records)
            }
        }
    }
}

/// Whether the group has joined, committed or been reset here.
pub(super) fn is_in_use(state: &State, id: &str) -> bool {
    let is_known = (state.group(id).is_some() && !has_only_subscription(state, id))
        || state.has_share_group(id)
        || state.links.links_of_group(id).next().is_some();
    is_known && !state.links.holds_group(id)
}

/// Whether a group has nothing but the subscription that a link brought, and the starts that follow from it. A link brings every
/// pattern, also those of groups that move with a later link.
fn has_only_subscription(state: &State, id: &str) -> bool {
    let mut offsets = state.offsets_of(id).into_iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values);
    state.group(id).is_some_and(|group| group.protocol_type.is_empty())
        && state.subscriptions.get(id).is_some_and(|one| !one.topics.is_empty() || !one.patterns.is_empty())
        && offsets.all(|stored| stored.is_start)
        && !state.transactions().staged().has_group(id)
}

/// Whether a group has stopped here before its first commit, and no link has found it in use.
fn has_no_progress(state: &State, id: &str) -> bool {
    state.group(id).is_some()
        && member_count(state, id) == 0
        && !starts::has_committed(state, id)
        && !state.transactions().staged().has_group(id)
        && state.links.links_of_group(id).next().is_none()
}

/// The topics and partitions in which a group of any type has an offset.
pub(super) fn partitions_of<'a>(state: &'a State, id: &str) -> Vec<(&'a str, i32)> {
    let committed = state.offsets_of(id).into_iter().flatten();
    let committed = committed.flat_map(|(topic, offsets)| offsets.keys().map(move |index| (topic.as_str(), *index)));
    let shared = state.shares.group(id).into_iter().flat_map(|group| group.partitions.iter());
    let started = shared.filter(|(_, stored)| stored.state.is_some());
    committed.chain(started.filter_map(|((topic, index), _)| Some((state.topic_name(*topic)?, *index)))).collect()
}

/// A join, a commit or a reset makes a group local. Deleting a group lets the links write it again.
pub(super) fn consequences(state: &State, context: &Context, kind: &command::Kind, records: &[Record]) -> Vec<Record> {
    let marks =
        |id: &str, mark| state.links.links_of_group(id).map(|link| group_record(link, id, mark)).collect::<Vec<_>>();
    let reset = match kind {
        _ if records.is_empty() => return Vec::new(),
        // The offsets of added partitions or of a restored topic are no sign that a group is used here.
        command::Kind::CreatePartitions(_) | command::Kind::ChangeRestorable(_) => return Vec::new(),
        command::Kind::DeleteGroup(deletion) => {
            let id = &deletion.group_id;
            return [marks(id, Mark::Removed), counted_deletion(state, id), noted_deletion(state, id)].concat();
        }
        command::Kind::DeleteOffsets(deletion) if state.links.holds_group(&deletion.group_id) => {
            return counted_deletion(state, &deletion.group_id);
        }
        command::Kind::Share(ShareCommand { action: Some(Action::Reset(reset)) }) => Some(reset.group_id.as_str()),
        _ => None,
    };
    let used = records.iter().filter_map(|record| match record.kind.as_ref()? {
        Kind::Group(group) => Some(group.group_id.as_str()),
        Kind::Offset(offset) if !offset.is_start => Some(offset.group_id.as_str()),
        Kind::StagedOffset(staged) => Some(staged.offset.as_ref()?.group_id.as_str()),
        Kind::ShareMember(member) => Some(member.group_id.as_str()),
        _ => None,
    });
    let taken: BTreeSet<&str> = used.chain(reset).filter(|id| state.links.holds_group(id)).collect_tree();
    taken
        .into_iter()
        .flat_map(|id| [restarted_retention(state, context, id), marks(id, Mark::Local)])
        .flatten()
        .collect()
}

/// Brokers are not fed the groups. A changed link gets a new supervisor task, which writes all offsets again.
fn counted_deletion(state: &State, group_id: &str) -> Vec<Record> {
    let links = state.links.links_of_group(group_id).filter_map(|id| state.links.link(id));
    let counted = links.map(|link| LinkRecord { deletion_count: link.deletion_count.wrapping_add(1), ..link.clone() });
    counted.map(Kind::Link).map(record).collect()
}

/// A failback cannot otherwise tell a group that the acting primary has deleted from one that it never had.
fn noted_deletion(state: &State, group_id: &str) -> Vec<Record> {
    let is_primary = |id: &LinkId| state.links.link(*id).is_some_and(|link| link.is_standby) && is_finished(state, *id);
    let item = |id: LinkId| LinkedItemRecord {
        link_id: id_bytes(id),
        ..LinkedItemRecord::from(Item::DeletedGroup(group_id.to_owned()))
    };
    state.links.links_of_group(group_id).filter(is_primary).map(item).map(Kind::LinkedItem).map(record).collect()
}

/// The link wrote the offsets of an idle group long ago, so they would otherwise expire at the next check.
pub(in crate::registry) fn restarted_retention(state: &State, context: &Context, id: &str) -> Vec<Record> {
    let offsets = state.offsets_of(id).into_iter().flatten().flat_map(|(topic, partitions)| {
        partitions.iter().map(move |(partition, stored)| {
            Kind::Offset(OffsetRecord {
                group_id: id.to_owned(),
                topic: topic.clone(),
                topic_id: stored.topic_id.clone(),
                partition: *partition,
                offset: stored.offset,
                leader_epoch: stored.leader_epoch,
                metadata: stored.metadata.clone(),
                committed_at_ms: context.time.0,
                is_start: stored.is_start,
                loss_epoch: stored.loss_epoch,
            })
        })
    });
    let share_group =
        state.shares.group(id).map(|group| ShareGroupRecord { empty_since_ms: context.time.0, ..group.record(id) });
    offsets.chain(share_group.map(Kind::ShareGroup)).map(|kind| Record { kind: Some(kind) }).collect()
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mark {
    Held,
    Local,
    Removed,
}

pub(super) fn group_record(link: LinkId, id: &str, mark: Mark) -> Record {
    let (is_local, removed) = (mark == Mark::Local, mark == Mark::Removed);
    record(Kind::LinkedGroup(LinkedGroupRecord { link_id: id_bytes(link), group_id: id.to_owned(), is_local, removed }))
}
