//! The deleted topics that can still be restored, and the brokers that keep their logs.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::Client;
use thalweg_client::admin::Admin;
use thalweg_common::text::last_argument;
use thalweg_common::time;
use thalweg_inspect::undeletion::{DeletedTopic, KeptLog, KeptLogs};
use thalweg_model::{NodeId, Timestamp};

use super::losses::some_of;
use crate::Notes;
use crate::failure::Failure;
use crate::figures::from_each;

pub struct Deleted {
    /// Oldest first.
    topics: Vec<DeletedTopic>,
    /// Of the brokers that have answered.
    kept: BTreeMap<NodeId, KeptLogs>,
}

#[derive(Clone, Debug, Serialize)]
pub struct DeletedTopicView {
    pub topic: String,
    pub id: String,
    pub deleted_at_ms: i64,
    pub expires_at_ms: i64,
    pub deleted_by: String,
    pub deleted_from: String,
    pub partitions: u32,
    /// Those of which a broker that has answered keeps a log.
    pub kept_partitions: usize,
    pub replicas: u32,
    /// Of the largest copy of each partition.
    pub size_bytes: u64,
    pub bucket_bytes: u64,
    /// Every partition is known to have no records.
    #[serde(skip)]
    pub is_empty: bool,
}

impl Deleted {
    /// # Errors
    /// No broker responds, or the cluster keeps no deleted topics.
    pub async fn fetch(client: &Client, notes: &mut Notes) -> Result<Deleted, Failure> {
        let admin = client.admin();
        let unsupported = || Failure::failed("the cluster is not Thalweg, or too old to keep deleted topics");
        let topics = thalweg_calls::deleted_topics(&admin).await?.ok_or_else(unsupported)?;
        if topics.is_empty() {
            return Ok(Deleted { topics, kept: BTreeMap::new() });
        }
        let cluster = client.fetch_brokers().await?;
        let kept = from_each(&cluster, notes, |node| thalweg_calls::kept_logs(&admin, node)).await?;
        Ok(Deleted { topics, kept })
    }

    /// The latest deletion first.
    pub fn views(&self) -> Vec<DeletedTopicView> {
        self.topics.iter().rev().map(|topic| self.view(topic)).collect()
    }

    fn view(&self, topic: &DeletedTopic) -> DeletedTopicView {
        let mut sizes = BTreeMap::<i32, u64>::new();
        for (_, log) in self.logs_of(topic) {
            let size_bytes = sizes.entry(log.partition).or_default();
            *size_bytes = log.size_bytes.max(*size_bytes);
        }
        let is_empty = sizes.len() == topic.partition_count as usize
            && topic.bucket_bytes == 0
            && self.logs_of(topic).all(|(_, log)| log.log_start_offset == log.log_end_offset);
        DeletedTopicView {
            is_empty,
            topic: topic.name.clone(),
            id: topic.topic_id.clone(),
            deleted_at_ms: topic.deleted_at_ms,
            expires_at_ms: topic.expires_at_ms,
            deleted_by: topic.deleted_by.clone(),
            deleted_from: topic.deleted_from.clone(),
            partitions: topic.partition_count,
            kept_partitions: sizes.len(),
            replicas: topic.replication_factor,
            size_bytes: sizes.into_values().fold(0, u64::saturating_add),
            bucket_bytes: topic.bucket_bytes,
        }
    }

    fn logs_of<'a>(&'a self, topic: &'a DeletedTopic) -> impl Iterator<Item = (i32, &'a KeptLog)> {
        let by_broker = self.kept.iter().filter_map(|(node, kept)| Some((node.0, kept.topics.get(&topic.topic_id)?)));
        by_broker.flat_map(|(id, logs)| logs.iter().map(move |log| (id, log)))
    }

    /// Whether only these brokers have, or may have, some of the topic's records.
    fn depends_on(&self, topic: &DeletedTopic, ids: &[i32]) -> bool {
        let (leaving, staying): (Vec<_>, Vec<_>) = self.logs_of(topic).partition(|(id, _)| ids.contains(id));
        let mut ends = BTreeMap::<i32, i64>::new();
        for (_, log) in staying {
            let end = ends.entry(log.partition).or_default();
            *end = log.log_end_offset.max(*end);
        }
        let is_silent = |id: &i32| topic.brokers.contains(id) && !self.kept.contains_key(&NodeId(*id));
        let is_last = |log: &KeptLog| ends.get(&log.partition).is_none_or(|end| *end < log.high_watermark);
        leaving.iter().any(|(_, log)| is_last(log))
            || (ids.iter().any(is_silent) && ends.len() < topic.partition_count as usize)
    }
}

/// For the preview of a removal of brokers: names the deleted topics that could no longer be restored whole.
pub async fn last_copies(client: &Client, ids: &[i32]) -> Option<String> {
    let deleted = Deleted::fetch(client, &mut Notes::new()).await.ok()?;
    let names = deleted.topics.iter().filter(|topic| deleted.depends_on(topic, ids)).map(|topic| topic.name.clone());
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    (!names.is_empty()).then(|| {
        format!(
            "No other broker that is up has all records of the deleted topic(s) {}. To keep them, first undelete them; see \
             `thalweg topic list --deleted`.",
            some_of(&names)
        )
    })
}

/// After a deletion of the topics with these ids: says how to undo it, as far as that is possible.
pub async fn ways_back(admin: &Admin, ids: &BTreeSet<String>) -> Notes {
    let all = if ids.is_empty() { None } else { thalweg_calls::deleted_topics(admin).await.ok().flatten() };
    let Some(all) = all else { return Notes::new() };
    let own = Vec::from_iter(all.iter().filter(|topic| ids.contains(&topic.topic_id)));
    let undo = |topic: &&DeletedTopic| {
        let is_ambiguous = all.iter().any(|other| other.name == topic.name && other.topic_id != topic.topic_id);
        let command = undelete_command(&topic.name, is_ambiguous.then_some(topic.topic_id.as_str()));
        let span = time::span(topic.expires_at_ms.saturating_sub(topic.deleted_at_ms));
        format!("to undo within {span}, unless a disk is low on space: {command}")
    };

    let mut notes = Vec::from_iter(own.iter().take(COMMANDS_MAX).map(undo));
    if own.len() > COMMANDS_MAX {
        notes.push(format!("{} more can be restored; see `thalweg topic list --deleted`", own.len() - COMMANDS_MAX));
    }
    notes
}

/// Replaces the `failure` of a command on a topic that does not exist, if the topic can be restored.
pub async fn with_way_back(admin: &Admin, name: &str, failure: Failure) -> Failure {
    let all = thalweg_calls::deleted_topics(admin).await.ok().flatten().unwrap_or_default();
    let Some(topic) = all.iter().rfind(|topic| topic.name == name) else { return failure };
    let (at, command) = (time::format(Timestamp(topic.deleted_at_ms)), undelete_command(name, None));
    Failure::not_found(format!("topic {name} does not exist; it was deleted at {at}, and {command} restores it"))
}

/// In backticks.
pub(super) fn undelete_command(name: &str, id: Option<&str>) -> String {
    let id = id.map(|id| format!("--id={id} ")).unwrap_or_default();
    format!("`thalweg topic undelete {id}{}`", last_argument(name))
}

const COMMANDS_MAX: usize = 5;
