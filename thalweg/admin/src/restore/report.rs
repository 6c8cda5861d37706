//! What a restore from the bucket brings back.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;
use thalweg_coordinator::shell::restore::bucket::{Merged, Position};
use thalweg_proto::v1::BucketHead;

use super::Survey;
use super::holes::Lost;
use super::transactions::{self, Decided, Torn};

#[derive(Debug, PartialEq, Serialize)]
pub struct Report {
    pub cluster_id: String,
    /// Later metadata is lost.
    pub backup_time_ms: Option<i64>,
    pub brokers: Vec<i32>,
    pub topics: Vec<Topic>,
    /// Whether all records were read. Otherwise an object of the right size counts as intact.
    pub records_verified: bool,
    /// Of the oldest backup that offsets are taken from.
    pub offsets_time_ms: Option<i64>,
    /// Whether the bucket has everything that was committed to tiered topics before that backup.
    pub offsets_precede_loss: bool,
    pub groups: Vec<GroupPartition>,
    pub torn_transactions: Vec<Torn>,
    /// They had read beyond a restored end.
    pub lowered_groups: Vec<String>,
    /// Not restored, because a newer topic has the name.
    pub displaced_topics: Vec<Displaced>,
    /// From the old brokers' own configuration. They are now set for the whole cluster.
    pub added_defaults: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq, Serialize)]
pub struct Topic {
    pub name: String,
    pub newer_than_backup: bool,
    pub partitions: Vec<Partition>,
}

#[derive(Debug, PartialEq, Serialize)]
pub struct Partition {
    pub partition: i32,
    pub start_offset: i64,
    /// Records from here on are lost, and their offsets are used again.
    pub end_offset: i64,
    /// The offsets of missing and corrupt objects. Consumers skip them.
    pub missing: Vec<Range<i64>>,
    pub bytes: u64,
    /// The largest timestamp that was uploaded.
    pub newest_record_ms: Option<i64>,
}

/// What one group reads of one partition. A share group also gets its unfinished records below `resume_offset`.
#[derive(Debug, PartialEq, Serialize)]
pub struct GroupPartition {
    pub group: String,
    pub is_share_group: bool,
    pub topic: String,
    pub partition: i32,
    pub resume_offset: i64,
    /// The newest backup has these as read.
    pub read_again: Range<i64>,
    /// The rest of the restored log, which the group may have read after that backup.
    pub maybe_read_again: Range<i64>,
    /// The group would resume here, but the records were deleted.
    pub skipped: Range<i64>,
    /// The group had read these, and they are not restored.
    pub read_and_lost: Range<i64>,
    /// Whether all that the group wrote to tiered topics for records below `skipped` and `resume_offset` is restored.
    pub earlier_output_restored: bool,
}

#[derive(Debug, PartialEq, Serialize)]
pub struct Displaced {
    pub name: String,
    pub folder: String,
}

impl Report {
    /// The transactions in `whole` are entirely in the bucket.
    pub fn new(survey: &Survey, merged: &Merged, whole: &Decided) -> Report {
        let (backup, state) = (&survey.backup, &merged.state);
        let holes = &survey.holes.partitions;
        let is_whole = !holes.keys().any(|key| merged.heads.contains_key(key));
        let topics = state.topics().map(|(name, topic)| Topic {
            name: name.to_owned(),
            newer_than_backup: merged.adopted.contains(&topic.id),
            partitions: Vec::from_iter(state.partitions_of(topic.id).map(|(index, _)| {
                partition(index, merged.heads.get(&(topic.id, index)), holes.get(&(topic.id, index)))
            })),
        });
        let displaced = merged
            .displaced
            .iter()
            .map(|(id, name)| Displaced { name: name.clone(), folder: thalweg_bucket::layout::topic_folder(*id) });
        Report {
            cluster_id: state.cluster_id().unwrap_or_default().to_owned(),
            backup_time_ms: backup.time().map(|time| time.0),
            brokers: state.brokers().map(|(id, _)| id.0).collect(),
            topics: topics.collect(),
            records_verified: survey.holes.are_records_verified,
            offsets_time_ms: merged.groups.backup_time_ms,
            offsets_precede_loss: merged.groups.is_backup_safe && is_whole,
            groups: merged
                .groups
                .positions
                .iter()
                .map(|(key, position)| {
                    GroupPartition::new(
                        key.clone(),
                        &Position { is_safe: position.is_safe && is_whole, ..position.clone() },
                    )
                })
                .collect(),
            torn_transactions: transactions::torn(merged, &survey.writers, whole, &transactions::decided(backup)),
            lowered_groups: merged.lowered_groups().into_iter().map(str::to_owned).collect(),
            displaced_topics: displaced.collect(),
            added_defaults: merged.added_defaults.clone(),
        }
    }
}

impl GroupPartition {
    fn new((group, topic, partition): (String, String, i32), position: &Position) -> GroupPartition {
        let Position { is_share_group, committed, earliest, ref log, is_safe } = *position;
        let resume_offset = position.resume_offset();
        let read_end = committed.max(resume_offset).min(log.end);
        GroupPartition {
            group,
            is_share_group,
            topic,
            partition,
            resume_offset,
            read_again: resume_offset..read_end,
            maybe_read_again: read_end..log.end,
            skipped: earliest.min(resume_offset)..resume_offset,
            read_and_lost: log.end..committed.max(log.end),
            earlier_output_restored: is_safe,
        }
    }

    pub fn is_affected(&self) -> bool {
        let ranges = [&self.read_again, &self.maybe_read_again, &self.skipped, &self.read_and_lost];
        !self.earlier_output_restored || ranges.iter().any(|range| !range.is_empty())
    }
}

impl Partition {
    pub fn has_records(&self) -> bool {
        self.offset_count() > 0
    }

    /// Without the missing ones.
    pub fn offset_count(&self) -> u64 {
        let missing = self.missing.iter().map(|hole| hole.end.abs_diff(hole.start));
        missing.fold(self.end_offset.abs_diff(self.start_offset), u64::saturating_sub)
    }
}

fn partition(partition: i32, head: Option<&BucketHead>, lost: Option<&Lost>) -> Partition {
    let uploaded_bytes = head.map_or(0, |head| head.uploaded_bytes.saturating_sub(head.trimmed_bytes));
    Partition {
        partition,
        start_offset: head.map_or(0, |head| head.log_start_offset),
        end_offset: head.map_or(0, |head| head.end_offset),
        missing: lost.map(|lost| lost.offsets.clone()).unwrap_or_default(),
        bytes: lost.map_or(uploaded_bytes, |lost| lost.remaining_bytes),
        newest_record_ms: head
            .filter(|head| head.newest.is_some())
            .map(|head| head.max_timestamp)
            .filter(|ms| *ms >= 0),
    }
}
