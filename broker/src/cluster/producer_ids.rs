//! Producer ids out of blocks that the coordinator gives to this broker; no id is ever given twice (REPLICATION P1).

use std::ops::Range;
use std::time::Duration;

use thalweg_model::{ErrorCode, ProducerId};
use thalweg_proto::v1;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::sync::Mutex;
use tracing::{info, warn};

use super::context::ClusterContext;
use super::rpc::kafka_code;

/// The unused ids of the current block. Those that remain when the broker stops are never used.
#[derive(Debug, Default)]
pub struct ProducerIds {
    left: Mutex<Range<i64>>,
}

impl ProducerIds {
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE`: no block is available now, and the client retries.
    pub async fn next(&self, cluster: &ClusterContext) -> Result<ProducerId, ErrorCode> {
        // The lock is held across the call on purpose: every request that arrives meanwhile needs its result.
        let mut left = self.left.lock().await;
        if left.is_empty() {
            *left = allocate(cluster).await?;
        }
        left.next().map(ProducerId).ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// Replaces the block before it is used up, so that producers can start while the coordinators are away (REPLICATION B10).
    /// A lone broker does not serve then. Never returns.
    pub(crate) async fn keep_reserve(&self, cluster: &ClusterContext) {
        loop {
            tokio::time::sleep(RESERVE_INTERVAL).await;
            let left = self.left.lock().await.clone();
            let is_wanted =
                left.end - left.start < RESERVE_COUNT && cluster.may_lead() && cluster.image().brokers.len() > 1;
            if is_wanted && let Ok(block) = allocate(cluster).await {
                *self.left.lock().await = block;
            }
        }
    }
}

async fn allocate(cluster: &ClusterContext) -> Result<Range<i64>, ErrorCode> {
    let image = cluster.image();
    let broker_epoch = image.brokers.get(&cluster.node_id()).map_or(-1, |broker| broker.epoch.0);
    let request = v1::AllocateProducerIdsRequest { broker_id: cluster.node_id().0, broker_epoch };
    drop(image);
    let call = cluster
        .coordinators
        .call(PATIENCE, |channel| async move { RegistryClient::new(channel).allocate_producer_ids(request).await });
    let block = tokio::time::timeout(PATIENCE, call).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    static FAILURES: Lasting = Lasting::new();
    let log = |error: &dyn std::fmt::Display| {
        if let Some(lasted_seconds) = FAILURES.failed_for(LEADER_CHANGE) {
            warn!(%error, lasted_seconds, "no block of producer ids");
        }
    };
    let block = block.inspect_err(|error| log(error)).map_err(|error| error.group_code())?;
    match kafka_code(block.error.as_ref()) {
        ErrorCode::None => {
            if let Some(lasted_seconds) = FAILURES.ended() {
                info!(lasted_seconds, "producer ids are available again");
            }
            Ok(block.first..block.first.saturating_add(i64::from(block.count)))
        }
        code => {
            log(&code);
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }
}

/// Half a block.
const RESERVE_COUNT: i64 = 500;
const RESERVE_INTERVAL: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(5);
