//! Replaces a coordinator's damaged or outdated store by an empty one, which the other coordinators fill.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail};
use thalweg_coordinator::{Coordinator, CoordinatorPeer};
use thalweg_coordinator_rocks::RocksStore;
use thalweg_model::TopicId;
use thalweg_node_tls::NodeTls;
use thalweg_proto::dismissal::Dismissal;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::raft_client::RaftClient;
use thalweg_proto::v1::{CreateTopicsRequest, IdentifyRequest, IdentifyResponse};
use thalweg_world::disk::RealDisk;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{sleep, timeout};
use tonic::transport::Endpoint;
use tracing::{error, info, warn};

use crate::node::config::NodeConfig;
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::process::exec::exec;

/// Opens the store. An unusable one is replaced only once the others have a leader: until then it may be the best copy left.
///
/// # Errors
/// The disk failed, or the store is unusable and there is no other coordinator.
pub async fn open_store(config: &mut NodeConfig) -> Result<RocksStore> {
    let dir = CoordinatorDir::new(&config.data_dir);
    // The founder of a cluster that grew by tokens has no configured peers. With an empty store it would found another cluster.
    // The peers that a joined node has stored may all have been removed since.
    let listed = config.coordinator.parsed_peers()?;
    if config.joined.is_some() || listed.iter().all(|peer| peer.id == config.coordinator.number()) {
        let mut members = dir.members();
        members.retain(|member| listed.iter().all(|peer| peer.id != member.id && peer.address != member.address));
        config.coordinator.peers.extend(members.iter().map(ToString::to_string));
    }
    let context = || format!("the coordinator's store in {} cannot be opened", dir.store_path().display());
    let memory_bytes = config.store_memory_bytes()?;
    let cause = match dir.open(memory_bytes) {
        Err(cause) if cause.kind() == ErrorKind::InvalidData => cause,
        opened => return opened.with_context(context),
    };
    let node = format!(
        "--data-dir {} --coordinator-id {}",
        thalweg_common::text::shell_word(&config.data_dir.to_string_lossy()),
        config.coordinator.number()
    );
    let way_out = format!(
        "run `thalweg coordinator recover {node}` to continue with what is readable, or `thalweg cluster restore \
         FILE {node}` to use a backup"
    );
    let peers = other_coordinators(config)?;
    if peers.is_empty() {
        bail!("the coordinator's store is damaged ({cause}), and no other coordinator has a copy; {way_out}");
    }
    warn!(%cause, "the coordinator's store cannot be used; this node casts no vote until it is rebuilt from the others");
    let cluster_id = known_cluster(config);
    let outage = Lasting::new();
    loop {
        let surveyed = survey(&peers, config.tls.as_ref()).await;
        if surveyed.iter().flatten().any(|peer| peer.has_quorum && !peer.is_stranger_to(cluster_id.as_deref())) {
            break;
        }
        if let Some(lasted_seconds) = outage.failed_for(LEADER_CHANGE) {
            error!(
                lasted_seconds,
                "the other coordinators have no leader to rebuild this one from; start them. If the majority is lost for good, \
                 recover from an undamaged coordinator; if there is none, stop this node and {way_out}"
            );
        }
        sleep(POLL_INTERVAL).await;
    }
    let kept = dir.replace(|_| Ok(())).with_context(context)?.unwrap_or_default();
    warn!(old_store = %kept.display(), "rebuilding the coordinator; the old store can be deleted afterwards");
    dir.open(memory_bytes).with_context(context)
}

/// The configured and the recorded coordinators, without this node.
pub fn other_coordinators(config: &NodeConfig) -> Result<BTreeSet<CoordinatorPeer>> {
    let known = config.coordinator.parsed_peers()?.into_iter().chain(CoordinatorDir::new(&config.data_dir).members());
    Ok(known.filter(|peer| peer.id != config.coordinator.number()).collect())
}

/// A coordinator that responds.
pub struct Surveyed {
    pub node: IdentifyResponse,
    /// It leads, and a majority has just confirmed that.
    pub has_quorum: bool,
}

impl Surveyed {
    /// Whether it belongs to a cluster other than `cluster_id`, if that is known.
    pub fn is_stranger_to(&self, cluster_id: Option<&str>) -> bool {
        let ours = cluster_id.and_then(TopicId::from_base64);
        ours.is_some_and(|ours| !self.node.cluster_id.is_empty() && self.node.cluster_id != ours.0[..])
    }
}

/// This node's cluster, according to the files outside the coordinator's store.
pub(crate) fn known_cluster(config: &NodeConfig) -> Option<String> {
    let of_broker = || thalweg_broker::stored_identity(&RealDisk, &crate::node::config::log_dirs(config)).ok()?;
    config.joined.clone().or_else(|| Some(of_broker()?.cluster_id))
}

/// Leaves out the peers that are down. An error stands for one that runs and did not authenticate.
pub async fn survey(peers: &BTreeSet<CoordinatorPeer>, tls: Option<&Arc<NodeTls>>) -> Vec<Result<Surveyed>> {
    let requests = peers.iter().map(|peer| async move {
        let channel = thalweg_node_tls::channel(Endpoint::from_shared(format!("http://{}", peer.address)).ok()?, tls);
        let node = match timeout(REQUEST_TIMEOUT, RaftClient::new(channel.clone()).identify(IdentifyRequest {})).await {
            Ok(Err(status)) if thalweg_node_tls::is_refusal(&status) || (tls.is_some() && had_connected(&status)) => {
                return Some(Err(anyhow!(
                    "coordinator {peer} is running and cannot be queried ({})",
                    status.message()
                )));
            }
            response => response.ok()?.ok()?,
        };
        // An empty request changes nothing, and in every version only a confirmed leader answers it.
        let request = CreateTopicsRequest { validate_only: true, ..CreateTopicsRequest::default() };
        let confirmed = timeout(REQUEST_TIMEOUT, AdminClient::new(channel).create_topics(request)).await;
        Some(Ok(Surveyed { node: node.into_inner(), has_quorum: matches!(confirmed, Ok(Ok(_))) }))
    });
    futures_util::future::join_all(requests).await.into_iter().flatten().collect()
}

/// In TLS 1.3 a server refuses our certificate after we have connected, and its alert may be lost.
fn had_connected(status: &tonic::Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |cause| (*cause).source());
    !causes.any(|cause| cause.is::<tonic::ConnectError>())
}

/// Keeps the list of members on disk up to date.
pub async fn record_members(dir: CoordinatorDir, coordinator: &Coordinator) -> Infallible {
    let (mut recorded, failures) = (dir.members(), Lasting::new());
    loop {
        if let Some(members) = coordinator.other_members().filter(|members| *members != recorded) {
            // The write of an earlier call outlives that call, and uses the same temporary file.
            static WRITING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
            let (dir, turn) = (dir.clone(), WRITING.lock().await);
            let write = move || {
                let _turn = turn;
                dir.write_members(&members).map(|()| members)
            };
            let written = tokio::task::spawn_blocking(write).await;
            match written.unwrap_or_else(|cause| Err(cause.into())) {
                Ok(members) => {
                    recorded = members;
                    if let Some(lasted_seconds) = failures.ended() {
                        info!(lasted_seconds, "the list of coordinators is written again");
                    }
                }
                Err(cause) => {
                    if let Some(lasted_seconds) = failures.failed() {
                        warn!(%cause, lasted_seconds, "the list of coordinators cannot be written, trying again");
                    }
                    sleep(WRITE_RETRY_INTERVAL).await;
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether a restart repairs `failure`. Marks an outdated store, so that the restart replaces it.
pub fn needs_restart(
    config: &NodeConfig,
    coordinator: Option<&Coordinator>,
    failure: &Error,
    dismissal: Option<Dismissal>,
) -> bool {
    let (dir, reason) = (CoordinatorDir::new(&config.data_dir), failure.to_string());
    if coordinator.is_some_and(Coordinator::is_outdated) {
        return dir
            .mark_outdated(&reason)
            .inspect_err(|cause| error!(%cause, "cannot mark the store as outdated"))
            .is_ok();
    }
    let is_damaged = coordinator.is_some() && RocksStore::has_reported_damage(&dir.store_path());
    is_damaged || dismissal == Some(Dismissal::Recovered)
}

/// Runs the program again in this process, with the same arguments. Returns only if that fails.
pub fn restart(failure: Error) -> Error {
    if Dismissal::is_removal(&failure.to_string()) {
        info!(reason = %failure, "restarting the node");
    } else {
        warn!(reason = %failure, "restarting the node");
    }
    crate::node::process::stdio::drain();
    let cause = match std::env::current_exe() {
        Ok(program) => exec(program, std::env::args_os().skip(1)),
        Err(cause) => cause,
    };
    failure.context(format!("the node cannot restart itself ({cause}); start it again"))
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);
