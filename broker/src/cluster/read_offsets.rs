//! Asks the coordinator how far the groups of `retention.groups` have read. One request serves all partitions that this broker leads.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_proto::v1::retention_groups_client::RetentionGroupsClient;
use thalweg_proto::v1::{PositionsRequest, TopicReadOffsets};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::context::ClusterContext;
use super::coordinator_client::Lane;
use super::group_client::ANSWER_BYTES_MAX;
use crate::machine::partition::hold::Answer;

/// The last answer, and the latest `since` that it serves.
#[derive(Default)]
pub(crate) struct ReadOffsets(Mutex<Option<(MonoTime, Arc<Answer>)>>);

impl ReadOffsets {
    /// The answer to a request from `since` or later. It is empty if no coordinator answers.
    pub(crate) async fn since(&self, cluster: &ClusterContext, since: MonoTime) -> Arc<Answer> {
        // Held during the request, so that waiting callers share its answer.
        let mut last = self.0.lock().await;
        if let Some((_, answer)) = last.as_ref().filter(|(at, _)| *at >= since) {
            return Arc::clone(answer);
        }
        let asked_at = cluster.clock.mono();
        let topics = timeout(TIMEOUT, Box::pin(fetch(cluster))).await.ok().flatten();
        // A failure counts from its end, so that the partitions of one check do not each wait for their own.
        let at = if topics.is_some() { asked_at } else { cluster.clock.mono() };
        let answer = Arc::new(Answer::new(asked_at, topics.unwrap_or_default()));
        *last = Some((at, Arc::clone(&answer)));
        answer
    }
}

async fn fetch(cluster: &ClusterContext) -> Option<Vec<TopicReadOffsets>> {
    let request = PositionsRequest { broker_id: cluster.node_id().0 };
    let call = |channel| async move {
        RetentionGroupsClient::new(channel)
            .max_decoding_message_size(ANSWER_BYTES_MAX)
            .fetch_read_offsets(request)
            .await
    };
    let mut pages = cluster.coordinators.call_on(Lane::Groups, TIMEOUT, call).await.ok()?;
    let mut topics = Vec::new();
    while let Some(page) = pages.message().await.ok()? {
        topics.extend(page.topics);
    }
    Some(topics)
}

const TIMEOUT: Duration = Duration::from_secs(2);
