//! Starts the node's roles on a disk that may be full: first with the reserved space, then by waiting for more.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use thalweg_broker::{Broker, BrokerConfig};
use thalweg_coordinator::store::{KvStore, ReopeningStore, shortage_of};
use thalweg_model::TopicId;
use thalweg_node_tls::NodeTls;
use thalweg_world::disk::RealDisk;
use thalweg_world::lasting::Lasting;
use thalweg_world::{Clock, Shortage};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::node::config::NodeConfig;
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::data_dir::reserve;
use crate::node::identity;
use crate::node::recovery::rebuild;

/// As [`identity::start`].
pub(super) async fn load_identity(config: &mut NodeConfig) -> Result<()> {
    reserve::release_if_needed(&config.data_dir);
    wait_for_space(async || identity::start(config)).await
}

/// As [`rebuild::open_store`]. Until `stop`, the store also outlasts later shortages.
pub(super) async fn open_store(config: &mut NodeConfig, stop: CancellationToken) -> Result<ReopeningStore> {
    let data_dir = config.data_dir.clone();
    reserve::release_if_needed(&data_dir);
    let store = wait_for_space(async || rebuild::open_store(config).await).await?;
    let memory_bytes = config.store_memory_bytes()?;
    let open = move || {
        reserve::release_if_needed(&data_dir);
        Ok(Arc::new(CoordinatorDir::new(&data_dir).open(memory_bytes)?) as Arc<dyn KvStore>)
    };
    Ok(ReopeningStore::new(Arc::new(store), open, stop))
}

/// As [`Broker::start`].
pub(super) async fn start_broker(
    config: BrokerConfig,
    clock: Clock,
    tls: Option<Arc<NodeTls>>,
    cluster_id: watch::Receiver<Option<TopicId>>,
) -> Result<Broker> {
    config.log_dirs.iter().for_each(|dir| reserve::release_if_needed(dir));
    wait_for_space(async || {
        Ok(Broker::start(config.clone(), Arc::new(RealDisk), clock.clone(), tls.clone(), cluster_id.clone())?)
    })
    .await
}

/// Too few descriptors at the start are a mistake in the configuration, and stay an error.
async fn wait_for_space<T>(mut step: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let shortage = Lasting::new();
    loop {
        let error = match step().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if error.chain().find_map(|cause| shortage_of(cause.downcast_ref()?)) != Some(Shortage::Space) {
            return Err(error);
        }
        if let Some(lasted_seconds) = shortage.failed() {
            warn!(
                cause = format!("{error:#}"),
                lasted_seconds, "the disk is full; the node starts once some space is freed"
            );
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
