//! Ends a node that the cluster has removed. That is a success, so no supervisor may start it again.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use futures_util::future::BoxFuture;
use thalweg_broker::Broker;
use thalweg_broker::topic_metrics::MetricsDetail;
use thalweg_proto::dismissal::Dismissal;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{RoleFailure, runtime};
use crate::node::config::NodeConfig;
use crate::node::config::environment::{image_root, variables};
use crate::node::http;
use crate::node::process::parent::StopWith;
use crate::node::process::shutdown::Shutdown;

pub(super) fn is_removal(error: &anyhow::Error) -> bool {
    let failure = error.downcast_ref::<RoleFailure>();
    failure.is_some_and(|failure| failure.dismissal.is_some() && Dismissal::is_removal(&failure.message))
}

/// Warns if the node stops although its broker is still needed, as when a voter was removed while it was down.
pub(super) fn warn_of_replicas(error: &anyhow::Error, broker: &Broker) {
    let dismissal = error.downcast_ref::<RoleFailure>().and_then(|failure| failure.dismissal);
    let services = broker.services();
    let Some(id) = services.registered_id() else { return };
    let is_active = services.image().brokers.get(&id).is_some_and(|own| !own.draining);
    if matches!(dismissal, Some(Dismissal::CoordinatorRemoved(_))) && is_active && !services.partitions.all().is_empty()
    {
        warn!(
            "this node's coordinator was removed, but its broker has replicas; start it with --roles broker and --coordinators"
        );
    }
}

/// Returns at once, except in the image. The restart policies that bring a container back after a reboot also do so after a
/// success, so there the node waits for its stop.
///
/// # Errors
/// The threads or the HTTP port cannot be started.
pub(super) fn finish(config: &NodeConfig, reason: &anyhow::Error, has_served: bool, stop_with: StopWith) -> Result<()> {
    if has_served {
        info!(%reason, "this node was removed from the cluster");
    } else {
        warn!(%reason, "this node was removed from the cluster, and does not start with its data");
    }
    if image_root(&variables()).is_none() {
        return Ok(());
    }

    let (shutdown, net) = (Shutdown::new(STOP_TIMEOUT)?, runtime("net", Some(1))?);
    shutdown.listen(&net)?;
    net.block_on(async {
        tokio::select! {
            biased;
            () = shutdown.signalled() => Ok(()),
            () = stop_with.happened() => Ok(()),
            failed = stay_out(config, "this node was removed, and waits to be stopped") => failed,
        }
    })
}

/// Stays live and never ready.
pub(super) async fn stay_out(config: &NodeConfig, reason: &'static str) -> Result<()> {
    http::start(config.http.listen, Arc::new(Removed(reason)), Router::new(), CancellationToken::new(), None, false)
        .await?;
    info!("{reason}");
    std::future::pending().await
}

struct Removed(&'static str);

impl http::Status for Removed {
    fn metrics(&self, _: MetricsDetail) -> BoxFuture<'_, String> {
        Box::pin(async { "# EOF\n".to_owned() })
    }

    fn ready(&self) -> Result<(), String> {
        Err(self.0.to_owned())
    }
}

const STOP_TIMEOUT: Duration = Duration::from_secs(15);
