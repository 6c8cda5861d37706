//! The broker functions that the console's route for records over HTTP uses within the process.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::clients::INGEST_CLIENT_ID;
use thalweg_inspect::obstacles::RefusalCause;
use thalweg_model::quota::QuotaKey;
use thalweg_model::{TopicName, TopicPartition};

use super::caller::Caller;
use super::services::Services;
use super::tally::identity;
use crate::config::keys;
use crate::machine::api::quota::QuotaTable;

#[derive(Default)]
pub struct QuotaWatch(Option<Arc<QuotaTable>>);

#[derive(Default)]
pub struct LeaderWatch {
    /// Of the image that `leaderless` is from.
    index: u64,
    leaderless: Vec<TopicPartition>,
}

impl QuotaWatch {
    /// Whether any quota has changed since the last call.
    pub fn has_changed(&mut self, services: &Services) -> bool {
        let earlier = std::mem::replace(&mut self.0, services.next_image().quotas.clone());
        earlier.as_ref().map(Arc::as_ptr) != self.0.as_ref().map(Arc::as_ptr)
    }
}

impl LeaderWatch {
    /// The cluster's partitions that have no leader.
    pub fn leaderless(&mut self, services: &Services) -> &[TopicPartition] {
        let image = services.next_image();
        if std::mem::replace(&mut self.index, image.index) != image.index {
            let leaderless = image.topics.values().flat_map(|topic| {
                let partitions = topic.partitions.iter().filter(|(_, partition)| partition.leader.is_none());
                partitions.map(|(index, _)| TopicPartition::new(topic.name.clone(), *index))
            });
            self.leaderless = leaderless.collect();
        }
        &self.leaderless
    }
}

impl Services {
    /// The time that `bytes` take at a producer's quota, and the most time that it can save up. `None` without a quota.
    pub fn produce_cost(&self, user: &str, client_id: &str, bytes: usize) -> Option<(Duration, Duration)> {
        let limit = self.next_image().quotas.as_ref()?.limit(QuotaKey::ProducerByteRate, user, client_id)?;
        let window = Duration::from_secs(self.config.properties.read(keys::QUOTA_WINDOW_SIZE_SECONDS));
        Some((limit.time_for(bytes as f64), window))
    }

    /// The topic's `max.message.bytes`.
    pub fn batch_bytes_max(&self, topic: &str) -> usize {
        usize::try_from(self.topic_config(&self.image(), topic).max_message_bytes).unwrap_or(0)
    }

    /// Adds a sender to the record of clients. `stored` is the topic and the bytes, if any record was stored.
    pub fn note_sender(&self, peer: SocketAddr, user: &str, user_agent: &str, stored: Option<(TopicName, u64)>) {
        self.activity.note_http(&identity(user, INGEST_CLIENT_ID, peer, user_agent), stored);
    }

    /// Counts a response, and reports any status but 200 to the log and `doctor`. `topic` may be empty.
    pub fn note_ingest(&self, peer: SocketAddr, user: Option<&str>, topic: &str, status: u16, error: &str) {
        self.metrics.count_ingest_response(status);
        let cause = match status {
            200 => return,
            408 | 429 | 500.. => RefusalCause::PostToRetry,
            _ => RefusalCause::Post,
        };
        let client = Caller::new(user, false).client_name("an HTTP sender", peer);
        self.note_refusal(cause, topic, &client, &format!("status {status}: {error}"));
    }
}
