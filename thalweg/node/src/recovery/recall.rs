//! Brings a founder that lost its disk back into its cluster (REPLICATION R9).
//!
//! Its command names no other node, so it learns of the cluster from the leader's calls. It trusts none of them until it has
//! called that leader back.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail};
use serde::{Deserialize, Serialize};
use thalweg_coordinator::{Coordinator, CoordinatorPeer, Recall};
use thalweg_model::TopicPartition;
use thalweg_proto::v1::DescribeCoordinatorsRequest;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_storage::checkpoint;
use thalweg_world::disk::RealDisk;
use thalweg_world::fs;
use tokio::time::{sleep, timeout};
use tonic::transport::Endpoint;
use tracing::{error, warn};

use super::rebuild::{self, Surveyed};
use crate::node::config::{NodeConfig, Role};
use crate::node::data_dir::coordinator::CoordinatorDir;

/// A cluster with a working majority expects this coordinator at this address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Recalled {
    cluster_id: String,
    /// `id@host:port`.
    coordinators: Vec<String>,
    /// Whether the cluster that this node has founded meanwhile has topics, and so may have acknowledged records.
    has_topics: bool,
}

/// Returns once a recall is confirmed. A node with other members, or one that joined, is never recalled.
pub(crate) async fn confirmed(config: &NodeConfig, coordinator: &Coordinator) -> Recalled {
    let mut recalls = coordinator.recalls();
    recalls.mark_changed();
    while recalls.changed().await.is_ok() {
        let Some(recall) = recalls.borrow_and_update().clone() else { continue };
        if let Some(recalled) = confirm(config, coordinator, &recall).await {
            return recalled;
        }
        sleep(CONFIRM_PAUSE).await;
    }
    std::future::pending().await
}

async fn confirm(config: &NodeConfig, coordinator: &Coordinator, recall: &Recall) -> Option<Recalled> {
    let is_alone = || config.joined.is_none() && coordinator.other_members().is_some_and(|others| others.is_empty());
    let has_founded = coordinator.cluster_id().borrow().is_some();
    if !(coordinator.is_waiting_to_found() || (has_founded && is_alone())) {
        return None;
    }
    let leader = CoordinatorPeer { id: recall.leader_id, address: recall.leader_address.clone() };
    let Surveyed { node, has_quorum } = query(config, leader.clone()).await?;
    if !has_quorum || node.cluster_id != recall.cluster_id.0[..] {
        return None;
    }
    if !coordinator.is_waiting_to_found() && !is_listed(config, coordinator, &leader).await? {
        return None;
    }
    let others = node.membership?.nodes.into_iter().filter(|member| member.id != recall.coordinator_id);
    let coordinators: Vec<String> =
        others.map(|member| CoordinatorPeer { id: member.id, address: member.address }.to_string()).collect();
    let recalled = Recalled { cluster_id: recall.cluster_id.to_base64(), coordinators, has_topics: false };
    Some(recalled).filter(|recalled| !recalled.peers().is_empty())
}

/// Whether the leader lists this node's id, at an address that leads to this node.
async fn is_listed(config: &NodeConfig, coordinator: &Coordinator, leader: &CoordinatorPeer) -> Option<bool> {
    let endpoint = Endpoint::from_shared(format!("http://{}", leader.address)).ok()?;
    let mut client = AdminClient::new(thalweg_node_tls::channel(endpoint, config.tls.as_ref()));
    let described = timeout(REQUEST_TIMEOUT, client.describe_coordinators(DescribeCoordinatorsRequest {})).await;
    let id = config.coordinator.number();
    let address = described.ok()?.ok()?.into_inner().nodes.into_iter().find(|node| node.id == id)?.address;
    if config.coordinator.advertised.as_ref() == Some(&address) {
        return Some(true);
    }
    let own = (*coordinator.cluster_id().borrow())?;
    Some(query(config, CoordinatorPeer { id, address }).await?.node.cluster_id == own.0[..])
}

async fn query(config: &NodeConfig, peer: CoordinatorPeer) -> Option<Surveyed> {
    rebuild::survey(&BTreeSet::from([peer]), config.tls.as_ref()).await.pop()?.ok()
}

impl fmt::Display for Recalled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "this node has lost its data, and cluster {} expects it", self.cluster_id)
    }
}

impl Recalled {
    fn peers(&self) -> Vec<CoordinatorPeer> {
        self.coordinators.iter().filter_map(|peer| peer.parse().ok()).collect()
    }
}

/// Stores `failure` for the next start if it is a recall, and returns whether it did. The broker has stopped.
pub(crate) fn store(config: &NodeConfig, coordinator: Option<&Coordinator>, failure: &Error) -> bool {
    let (Some(recalled), Some(coordinator)) = (failure.downcast_ref::<Recalled>(), coordinator) else { return false };
    let stored = if coordinator.is_waiting_to_found() {
        CoordinatorDir::new(&config.data_dir).write_members(&recalled.peers())
    } else {
        let has_topics = coordinator.shared().machine().state().topics().next().is_some();
        let text = toml::to_string(&Recalled { has_topics, ..recalled.clone() }).map_err(io::Error::other);
        text.and_then(|text| checkpoint::replace(&RealDisk, &config.data_dir.join(FILE), text.as_bytes()))
    };
    stored.inspect_err(|cause| error!(%cause, "cannot store that this node is recalled")).is_ok()
}

/// At a start after a recall: gives up the second cluster that this node had founded. An interrupted attempt is repeated.
///
/// # Errors
/// That cluster may have acknowledged records, so the operator decides; or the disk's.
pub(crate) fn resume(config: &NodeConfig) -> Result<()> {
    let path = config.data_dir.join(FILE);
    let recalled: Recalled = match fs::read_to_string(&path) {
        Err(cause) if cause.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.map_err(Error::from).and_then(|text| Ok(toml::from_str(&text)?)).with_context(|| {
            format!("cannot read {}; delete it, and this node's cluster recalls it again", path.display())
        })?,
    };
    let log_dirs = if config.has_role(Role::Broker) { crate::node::config::log_dirs(config) } else { Vec::new() };
    if recalled.has_topics || log_dirs.iter().any(|dir| may_have_partitions(dir)) {
        let outside = log_dirs.iter().filter(|dir| !dir.starts_with(&config.data_dir));
        let dirs: Vec<String> =
            [&config.data_dir].into_iter().chain(outside).map(|dir| dir.display().to_string()).collect();
        bail!(
            "this node has founded a second cluster at an address of cluster {} ({}), and serves no more. Records that it \
             acknowledged exist only in that second cluster. To rejoin, move {} aside, keep it, and start this node again. To \
             read those records or keep the second cluster, delete {FILE} there and start it at other addresses. See \
             docs/operate/recovery.md, \"Lost node\"",
            recalled.cluster_id,
            recalled.coordinators.join(", "),
            dirs.join(" and "),
        );
    }
    let dir = CoordinatorDir::new(&config.data_dir);
    let give_up = || {
        dir.write_members(&recalled.peers())?;
        dir.replace(|_| Ok(()))?;
        log_dirs.iter().try_for_each(|dir| remove(dir, BROKER_FILES))?;
        remove(&config.data_dir, &[FILE])
    };
    give_up()
        .with_context(|| format!("cannot prepare {} for cluster {}", config.data_dir.display(), recalled.cluster_id))?;
    warn!(
        cluster_id = recalled.cluster_id,
        "this node had founded a second cluster, without topics; it rejoins its own"
    );
    Ok(())
}

fn may_have_partitions(log_dir: &Path) -> bool {
    match fs::names(log_dir) {
        Ok(names) => names.iter().any(|name| TopicPartition::from_dir_name(&name.to_string_lossy()).is_some()),
        Err(cause) => cause.kind() != ErrorKind::NotFound,
    }
}

fn remove(dir: &Path, names: &[&str]) -> io::Result<()> {
    let present = |result: io::Result<()>| {
        result.or_else(|cause| if cause.kind() == ErrorKind::NotFound { Ok(()) } else { Err(cause) })
    };
    names.iter().try_for_each(|name| present(fs::remove_file(&dir.join(name))))?;
    present(fs::sync_dir(dir))
}

const FILE: &str = "recalled.toml";
/// The files that tie a log directory without partitions to its cluster.
const BROKER_FILES: &[&str] = &[
    "meta.properties",
    "thalweg.properties",
    "thalweg.registration",
    "thalweg.failed",
    "thalweg.clients",
    "thalweg.journal.0",
    "thalweg.journal.1",
    ".kafka_cleanshutdown",
    "topic-catalog",
    "topic-catalog.changes",
];
const CONFIRM_PAUSE: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
