//! Where the records of a tiered topic lie.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::TopicInfo;
use thalweg_client::admin::Admin;
use thalweg_inspect::tiering::{PartitionTier, UploadState};
use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;
use tokio::time::timeout;

use crate::Notes;

/// By partition. Empty for a topic that is not tiered.
pub struct Tiers(pub BTreeMap<i32, PartitionTier>);

impl Tiers {
    /// Leaves out the partitions whose leader does not respond.
    pub async fn fetch(admin: &Admin, topic: &TopicInfo, notes: &mut Notes) -> Tiers {
        let leaders: BTreeSet<NodeId> = topic.partitions.iter().filter_map(|partition| partition.leader).collect_tree();
        let calls = leaders.iter().map(|node| timeout(RESPONSE_TIMEOUT, admin.partition_tiers(*node, &topic.name)));
        let (mut tiers, mut failures) = (BTreeMap::new(), Vec::new());
        for (node, response) in leaders.iter().zip(join_all(calls).await) {
            match response {
                Ok(Ok(found)) => tiers.extend(found.into_iter().map(|tier| (tier.partition, tier))),
                Ok(Err(error)) => failures.push(format!("the uploads of broker {node} are not shown: {error}")),
                Err(_) => failures.push(format!("the uploads of broker {node} are not shown: it does not respond")),
            }
        }
        // An answer without partitions shows that the topic is not tiered.
        if !tiers.is_empty() || failures.len() == leaders.len() {
            notes.extend(failures);
        }
        Tiers(tiers)
    }

    /// Whether the partition's leader refuses clients until its log agrees with the bucket.
    pub fn is_opening(&self, partition: i32) -> bool {
        self.0.get(&partition).is_some_and(|tier| tier.state == UploadState::Opening)
    }
}

pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
