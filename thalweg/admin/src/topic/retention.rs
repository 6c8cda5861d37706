//! Why retention and compaction keep a topic's segments.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::TopicInfo;
use thalweg_client::admin::Admin;
use thalweg_client::admin::report::{PartitionReport, TopicReport};
use thalweg_client::consumer::topic_partition;
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_inspect::holds::GroupHold;
use thalweg_inspect::tiering::PartitionTier;
use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;

use super::holds;
use super::tiers::Tiers;
use crate::Notes;
use crate::failure::Failure;
use crate::gaps::Gaps;

pub struct Retention {
    pub report: TopicReport,
    pub replicas: Vec<ReplicaCompaction>,
    pub tiers: Tiers,
    pub holds: Vec<GroupHold>,
}

impl Retention {
    pub async fn fetch(admin: &Admin, topic: &str, notes: &mut Notes) -> Result<Retention, Failure> {
        let report = admin.retrying(|| admin.explain_topic(topic)).await?;
        let info = admin.topic(topic).await?;
        let (shown, mut gaps) =
            (BTreeSet::from_iter(report.partitions.iter().map(|one| one.partition)), Gaps::default());
        for partition in info.partitions.iter().filter(|one| !shown.contains(&one.index)) {
            gaps.add_leaderless(topic_partition(topic, partition.index)?);
        }
        notes.extend(gaps.check("are not shown").err().map(|failure| failure.message().to_owned()));

        let replicas = compaction(admin, &info, notes).await?;
        let leaders = info.partitions.iter().filter_map(|partition| partition.leader).collect();
        let holds = holds::fetch(admin, leaders, topic, notes).await;
        Ok(Retention { report, replicas, holds, tiers: Tiers::fetch(admin, &info, notes).await })
    }

    /// A note if the brokers have left segments out of the report.
    pub fn left_out(&self) -> Option<String> {
        let count = self.report.left_out_count;
        (count > 0).then(|| format!("{count} more segment(s) are not shown"))
    }

    /// One for each partition.
    pub fn views(&self) -> impl Iterator<Item = RetentionView<'_>> {
        self.report.partitions.iter().map(move |report| RetentionView {
            report,
            compaction: self.replicas.iter().filter(|replica| replica.partition == report.partition).collect(),
            tier: self.tiers.0.get(&report.partition),
            groups: self.holds.iter().filter(|hold| hold.partition == report.partition).collect(),
        })
    }
}

#[derive(Serialize)]
pub struct RetentionView<'a> {
    #[serde(flatten)]
    pub report: &'a PartitionReport,
    pub compaction: Vec<&'a ReplicaCompaction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<&'a PartitionTier>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<&'a GroupHold>,
}

/// The compacted replicas on the brokers that respond.
async fn compaction(admin: &Admin, info: &TopicInfo, notes: &mut Notes) -> Result<Vec<ReplicaCompaction>, Failure> {
    let (live, topic) = (admin.cluster().await?.brokers, info.name.as_str());
    let nodes: BTreeSet<NodeId> =
        info.partitions.iter().flat_map(|partition| &partition.replicas).copied().collect_tree();
    let calls = nodes.iter().filter(|node| live.contains_key(node)).map(|node| admin.compaction_status(*node, topic));
    let mut replicas = Vec::new();
    for response in join_all(calls).await {
        match response {
            Ok(found) => replicas.extend(found),
            Err(error) => notes.push(format!("a broker's cleaner is not shown: {error}")),
        }
    }
    replicas.sort_by_key(|replica| (replica.partition, replica.broker));
    Ok(replicas)
}
