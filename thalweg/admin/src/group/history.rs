//! Tells an export's group from an application's, by the metadata that is committed with each offset.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client::consumer::CommittedOffset;
use thalweg_model::TopicPartition;

/// What a group's stored state shows about its users.
#[derive(Debug)]
pub struct GroupHistory<'a> {
    /// Consumers have joined it at some time. Consumers that assign partitions themselves never join.
    pub had_members: bool,
    pub offsets: &'a BTreeMap<TopicPartition, CommittedOffset>,
}

impl GroupHistory<'_> {
    /// Whether an export may move the offsets of `selected`. `has_files`: the folder holds exports of these partitions.
    ///
    /// Kafka's tools and the `group seek` of version 0.1.0 commit without metadata or leader epoch, and so do some
    /// consumers. Such an offset is accepted only with other evidence of an export.
    pub fn allows_export(&self, selected: &BTreeSet<TopicPartition>, has_files: bool) -> bool {
        let may_be_reset =
            |offset: &CommittedOffset| !self.had_members && offset.metadata.is_empty() && offset.leader_epoch.0 < 0;
        if self.offsets.values().any(is_exported) {
            let mut moved = selected.iter().filter_map(|tp| self.offsets.get(tp));
            return moved.all(|offset| is_marked(offset) || may_be_reset(offset));
        }
        !self.had_members && self.offsets.values().all(|offset| is_marked(offset) || has_files && may_be_reset(offset))
    }

    /// The metadata that `group seek` commits, so that a seek does not change whether an export accepts the group.
    pub fn metadata_after_seek(&self, tp: &TopicPartition) -> &'static str {
        match self.offsets.get(tp) {
            Some(offset) if is_exported(offset) => EXPORT_WITHOUT_RANGE,
            Some(offset) if offset.metadata == SEEK_ONLY => SEEK_ONLY,
            None if !self.had_members && self.offsets.values().all(is_marked) => SEEK_ONLY,
            Some(_) | None => "",
        }
    }
}

/// Whether an export committed this offset, or the one that a seek replaced with it.
pub fn is_exported(offset: &CommittedOffset) -> bool {
    serde_json::from_str::<serde_json::Value>(&offset.metadata).is_ok_and(|value| value.get(EXPORT_KEY).is_some())
}

fn is_marked(offset: &CommittedOffset) -> bool {
    offset.metadata == SEEK_ONLY || is_exported(offset)
}

/// An export commits its range as JSON under this key.
pub const EXPORT_KEY: &str = "thalweg-export";
const EXPORT_WITHOUT_RANGE: &str = r#"{"thalweg-export":null}"#;
/// Only `group seek` has committed an offset for the partition.
const SEEK_ONLY: &str = "thalweg-seek";
