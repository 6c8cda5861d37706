//! What a restore from the bucket brings back.

use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_coordinator::shell::backup::Registries;
use thalweg_coordinator::shell::restore::bucket::Merged;
use thalweg_proto::v1::BucketHead;

#[derive(Debug, PartialEq, Serialize)]
pub struct Report {
    pub cluster_id: String,
    /// Later offsets and metadata are lost.
    pub backup_time_ms: Option<i64>,
    pub brokers: Vec<i32>,
    pub topics: Vec<Topic>,
    /// They had read beyond a restored end, and continue there.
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
    pub bytes: u64,
    /// The largest timestamp that was uploaded.
    pub newest_record_ms: Option<i64>,
}

#[derive(Debug, PartialEq, Serialize)]
pub struct Displaced {
    pub name: String,
    pub folder: String,
}

impl Report {
    pub fn new(backup: &Registries, merged: &Merged) -> Report {
        let state = &merged.state;
        let topics = state.topics().map(|(name, topic)| Topic {
            name: name.to_owned(),
            newer_than_backup: merged.adopted.contains(&topic.id),
            partitions: Vec::from_iter(
                state.partitions_of(topic.id).map(|(index, _)| partition(index, merged.heads.get(&(topic.id, index)))),
            ),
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
            lowered_groups: merged.lowered_groups.iter().cloned().collect(),
            displaced_topics: displaced.collect(),
            added_defaults: merged.added_defaults.clone(),
        }
    }
}

impl Partition {
    pub fn has_records(&self) -> bool {
        self.end_offset > self.start_offset
    }
}

fn partition(partition: i32, head: Option<&BucketHead>) -> Partition {
    Partition {
        partition,
        start_offset: head.map_or(0, |head| head.log_start_offset),
        end_offset: head.map_or(0, |head| head.end_offset),
        bytes: head.map_or(0, |head| head.uploaded_bytes.saturating_sub(head.trimmed_bytes)),
        newest_record_ms: head
            .filter(|head| head.newest.is_some())
            .map(|head| head.max_timestamp)
            .filter(|ms| *ms >= 0),
    }
}
