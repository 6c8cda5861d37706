//! Notices that compaction may have removed a tombstone before the export read it, so that a deleted key looks alive.
//!
//! An export stores a *checked offset* for each partition. Tombstones below it need no warning: they delete no exported
//! record, or an earlier warning has covered them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::{Client, ClientError};
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_model::{ErrorCode, NodeId, Offset, TopicName};

use crate::shared::output::note;

/// What the replicas of a topic have just reported. It covers all of them, because the export may read from any.
pub(super) struct Compaction {
    topic: TopicName,
    partitions: BTreeMap<i32, Cleaned>,
    /// The partitions and offsets for the warning.
    missed: Vec<String>,
}

#[derive(Clone, Copy, Default)]
struct Cleaned {
    /// Below it, no replica has two records of one key.
    cleaned_offset: Offset,
    /// Some replica may lack tombstones below it (REPLICATION C2).
    removed_offset: Offset,
}

impl Compaction {
    pub(super) async fn ask(client: &Client, topic: &TopicName) -> Compaction {
        Compaction::ask_each(client, &[topic]).await.remove(0)
    }

    /// In the order of the topics, which share their requests. Brokers that do not know the question report nothing.
    pub(super) async fn ask_each(client: &Client, topics: &[&TopicName]) -> Vec<Compaction> {
        let (metadata, mut held) = (client.metadata(), BTreeMap::<NodeId, Vec<&str>>::new());
        for topic in topics {
            let partitions = metadata.topic(topic.as_str()).into_iter().flat_map(|found| &found.partitions);
            let nodes = BTreeSet::from_iter(partitions.flat_map(|partition| &partition.replicas));
            for node in nodes.into_iter().filter(|node| metadata.brokers.contains_key(*node)) {
                held.entry(*node).or_default().push(topic.as_str());
            }
        }
        let calls = Vec::from_iter(held.iter().map(|(node, names)| ask_broker(client, *node, names)));
        let (answers, mut by_topic) = (join_all(calls).await, BTreeMap::<&str, Vec<Answer>>::new());
        for (name, answer) in held.values().flatten().zip(answers.into_iter().flatten()) {
            by_topic.entry(*name).or_default().push(answer);
        }

        let of_topic = |topic: &&TopicName| {
            let answers = by_topic.remove(topic.as_str()).unwrap_or_default();
            let reports = Vec::from_iter(answers.iter().flatten().flatten().cloned());
            // An answer without replicas shows that the topic is not compacted.
            let is_unknown = !reports.is_empty() || answers.iter().all(Result::is_err);
            if let Some(error) = answers.iter().find_map(|answer| answer.as_ref().err()).filter(|_| is_unknown) {
                note(&format!(
                    "{topic}: a broker does not tell whether compaction has removed unread tombstones: {error}"
                ));
            }
            Compaction::of(topic, &reports)
        };
        topics.iter().map(of_topic).collect()
    }

    fn of(topic: &TopicName, reports: &[ReplicaCompaction]) -> Compaction {
        let mut partitions = BTreeMap::new();
        for report in reports {
            let (cleaned_offset, removed_offset) = (Offset(report.cleaned_offset), Offset(report.removed_offset));
            let all = partitions.entry(report.partition).or_insert(Cleaned { cleaned_offset, removed_offset });
            all.cleaned_offset = all.cleaned_offset.min(cleaned_offset);
            all.removed_offset = all.removed_offset.max(removed_offset);
        }
        Compaction { topic: topic.clone(), partitions, missed: Vec::new() }
    }

    pub(super) fn is_compacted(&self) -> bool {
        !self.partitions.is_empty()
    }

    /// The checked offset of an export that reads its first record of the partition after this report.
    pub(super) fn first_checked(&self, partition: i32) -> Offset {
        let Cleaned { cleaned_offset, removed_offset } = self.partitions.get(&partition).copied().unwrap_or_default();
        cleaned_offset.max(removed_offset)
    }

    /// `from` is the checked offset, or where the reading began if that is later. Returns the next checked offset.
    pub(super) fn check(&mut self, partition: i32, from: Offset) -> Offset {
        let end = self.partitions.get(&partition).map_or(Offset::ZERO, |found| found.removed_offset);
        if end > from {
            self.missed.push(format!("offsets {from} to {} of partition {partition}", end.plus(-1)));
        }
        end.max(from)
    }

    /// About all checks so far.
    pub(super) fn warning(&self) -> Option<String> {
        let (named, others) = self.missed.split_at(self.missed.len().min(NAMED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more partition(s)", others.len()) };
        (!named.is_empty()).then(|| {
            format!(
                "{}: compaction may have removed tombstones at {}{more} before they were exported, so deleted keys can look \
                 alive; for an exact state, export the topic anew, and then export more often or raise delete.retention.ms",
                self.topic,
                named.join(", ")
            )
        })
    }
}

type Answer = Result<Vec<ReplicaCompaction>, String>;

/// An answer for each topic.
async fn ask_broker(client: &Client, node: NodeId, topics: &[&str]) -> Vec<Answer> {
    let Ok(results) = tokio::time::timeout(TIMEOUT, client.admin().compaction_statuses(node, topics)).await else {
        return vec![Err(format!("broker {node} does not answer")); topics.len()];
    };
    let answers = results.into_iter().map(|result| match result {
        Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::InvalidRequest, .. }) => {
            Ok(Vec::new())
        }
        answer => answer.map_err(|error| error.to_string()),
    });
    answers.collect()
}

const TIMEOUT: Duration = Duration::from_secs(10);
const NAMED_MAX: usize = 5;
