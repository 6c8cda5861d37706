//! Creates the topics of `KAFKA_CREATE_TOPICS`.

use std::sync::Arc;
use std::time::Duration;

use thalweg_broker::{Broker, Services};
use thalweg_client::NewTopic;
use thalweg_model::{ErrorCode, Refusal};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info};

/// Returns when the topics exist, or after a few seconds; a topic that needs more brokers is then created in the background.
pub(super) async fn create(broker: Option<&Broker>, topics: &[NewTopic]) {
    let Some(broker) = broker.filter(|_| !topics.is_empty()) else { return };
    let (services, topics) = (Arc::clone(broker.services()), topics.to_vec());
    // Ends with the runtime.
    let creation = tokio::spawn(async move {
        let deadline = Instant::now() + PATIENCE;
        for topic in &topics {
            match create_one(&services, topic, deadline).await {
                Ok(()) => info!(topic = topic.name, "created a topic of KAFKA_CREATE_TOPICS"),
                Err(Refusal { code: ErrorCode::TopicAlreadyExists, .. }) => {}
                Err(Refusal { message: error, .. }) => {
                    error!(topic = topic.name, %error, "cannot create a topic of KAFKA_CREATE_TOPICS")
                }
            }
        }
    });
    let _ = timeout(START_DELAY_MAX, creation).await;
}

async fn create_one(services: &Services, topic: &NewTopic, deadline: Instant) -> Result<(), Refusal> {
    loop {
        let NewTopic { name, partition_count, replication_factor, configs, .. } = topic;
        match services.create_configured_topic(name, *partition_count, *replication_factor, configs).await {
            Err(Refusal { code, .. })
                if (code == ErrorCode::InvalidReplicationFactor || code.is_retriable())
                    && Instant::now() < deadline =>
            {
                sleep(thalweg_model::jittered(RETRY_INTERVAL, rand::random())).await;
            }
            result => return result,
        }
    }
}

const START_DELAY_MAX: Duration = Duration::from_secs(3);
/// How long the other brokers may take to register.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
