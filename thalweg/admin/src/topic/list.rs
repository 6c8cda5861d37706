//! Lists topics with their partition counts.

use serde::Serialize;
use thalweg_client::TopicInfo;
use thalweg_client::admin::Admin;

use crate::failure::Failure;
use crate::health::without_arriving_replicas;

#[derive(Debug, Serialize)]
pub struct TopicSummary {
    pub topic: String,
    pub id: String,
    pub partitions: i32,
    pub replicas: usize,
    pub internal: bool,
    pub leaderless_partitions: usize,
    pub under_replicated_partitions: usize,
}

pub async fn list(admin: &Admin, with_internal: bool) -> Result<Vec<TopicSummary>, Failure> {
    let topics = without_arriving_replicas(admin, &admin.cluster().await?).await.topics;
    Ok(topics.values().filter(|topic| with_internal || !topic.is_internal).map(summarize).collect())
}

fn summarize(topic: &TopicInfo) -> TopicSummary {
    TopicSummary {
        topic: topic.name.clone(),
        id: topic.id.to_string(),
        partitions: topic.partition_count(),
        replicas: topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
        internal: topic.is_internal,
        leaderless_partitions: topic.partitions.iter().filter(|one| one.leader.is_none()).count(),
        under_replicated_partitions: topic.partitions.iter().filter(|one| one.isr.len() < one.replicas.len()).count(),
    }
}
