//! A broker as the coordinators see it, without logs or clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use thalweg_broker::CoordinatorClient;
use thalweg_proto::v1;
use thalweg_proto::v1::lags_client::LagsClient;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::registry_client::RegistryClient;
use tokio::task::JoinHandle;

/// Its tasks end with the runtime.
pub(super) struct StandIn {
    client: Arc<CoordinatorClient>,
    id: i32,
    epoch: i64,
    /// Ends when the broker is fenced.
    heartbeats: JoinHandle<()>,
}

impl StandIn {
    /// Returns once the broker may lead.
    pub(super) async fn join(coordinators: Vec<String>, id: i32, address: SocketAddr) -> Result<StandIn> {
        let client = Arc::new(CoordinatorClient::new(coordinators));
        let (listener, host, port) = ("PLAINTEXT".to_owned(), address.ip().to_string(), address.port().into());
        let request = &v1::RegisterBrokerRequest {
            broker_id: id,
            incarnation: 1,
            log_dirs: vec![v1::LogDir { dir_id: id.to_be_bytes().repeat(4).into(), ..Default::default() }],
            endpoints: vec![v1::Endpoint { listener, host, port, ..Default::default() }],
            levels: Some(v1::Levels::ours()),
            ..Default::default()
        };
        let call = |channel| async move { RegistryClient::new(channel).register_broker(request.clone()).await };
        let registered = client.call(PATIENCE, call).await?;
        check(registered.error.as_ref())?;
        let heartbeat = v1::BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: registered.broker_epoch,
            metadata_index: registered.index,
            levels: Some(v1::Levels::ours()),
            synced: true,
            ..Default::default()
        };
        is_fenced(&client, &heartbeat).await?;
        let own = Arc::clone(&client);
        let heartbeats = tokio::spawn(async move {
            while !is_fenced(&own, &heartbeat).await.unwrap_or(false) {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            }
        });
        Ok(StandIn { client, id, epoch: registered.broker_epoch, heartbeats })
    }

    pub(super) fn has_kept_lease(&self) -> bool {
        !self.heartbeats.is_finished()
    }

    /// Reads the image, and then the feed in the background. Returns the number of partitions in the image.
    pub(super) async fn follow_feed(&self) -> Result<usize> {
        let request = &v1::FeedRequest { broker_id: self.id, broker_epoch: self.epoch, ..Default::default() };
        let call = |channel| async move { RegistryClient::new(channel).feed(request.clone()).await };
        let (mut feed, mut count) = (self.client.call(PATIENCE, call).await?, 0);
        loop {
            let item = feed.message().await?.context("the feed ended within the image")?;
            count += item.records.iter().filter(|record| matches!(record.kind, Some(Kind::Partition(_)))).count();
            if item.image_complete {
                tokio::spawn(async move { while let Ok(Some(_)) = feed.message().await {} });
                return Ok(count);
            }
        }
    }

    /// Asks what a scrape of `/metrics/topic` asks. Returns the number of offsets.
    pub(super) async fn scrape(&self) -> Result<usize> {
        let request = v1::PositionsRequest { broker_id: self.id };
        let call = |channel| async move { LagsClient::new(channel).fetch_positions(request).await };
        let (mut pages, mut count) = (self.client.call(PATIENCE, call).await?, 0);
        while let Some(page) = pages.message().await? {
            count += page.groups.iter().map(|group| group.offsets.len()).sum::<usize>();
        }
        Ok(count)
    }
}

/// Sends one heartbeat.
async fn is_fenced(client: &CoordinatorClient, heartbeat: &v1::BrokerHeartbeatRequest) -> Result<bool> {
    let call = |channel| async move { RegistryClient::new(channel).broker_heartbeat(heartbeat.clone()).await };
    Ok(client.call(PATIENCE, call).await?.fenced)
}

pub(super) fn check(error: Option<&v1::KafkaError>) -> Result<()> {
    match error {
        Some(error) if error.code != 0 => bail!("error {}: {}", error.code, error.message),
        Some(_) | None => Ok(()),
    }
}

pub(super) const PATIENCE: Duration = Duration::from_secs(120);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
