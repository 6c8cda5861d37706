//! The configuration of a coordinator node, and Raft's part of it.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use openraft::SnapshotPolicy;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::{BrokerAccess, Levels};

use crate::error::CoordinatorError;
use crate::settings::CoordinatorSettings;
use crate::shell::membership::formation::CoordinatorPeer;
use crate::shell::raft::feed::FeedLimits;
use crate::shell::raft::timers;
use crate::timing::RaftTiming;

/// The configuration of one coordinator node.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// Among coordinators. Never reused (REPLICATION R5).
    pub node_id: u64,
    /// Of its gRPC service. Port 0: any.
    pub listen: SocketAddr,
    /// How others reach it, host:port; `None`: as it listens.
    pub advertised: Option<String>,
    /// The nodes that found the cluster together, including this one. For a joining node, some existing members. If it
    /// is empty, this node founds a cluster of its own.
    pub peers: Vec<CoordinatorPeer>,
    /// Set if the node joined a running cluster. It offers itself as a spare, and votes when it is needed.
    pub joined: Option<Joined>,
    pub settings: CoordinatorSettings,
    pub feed: FeedLimits,
    /// A snapshot is taken after this many Raft entries; the log before it is then purged.
    pub snapshot_every_entries: u64,
    /// Entries kept before a snapshot, for nodes that are a little behind.
    pub log_kept_entries: u64,
    /// The levels of thalweg.version that this node reports as supported. With fewer than [`thalweg_proto::LEVELS`], it
    /// acts as an earlier version wherever nodes' levels matter.
    pub levels: Levels,
    pub timing: RaftTiming,
    /// The node's identity, for its gRPC port and for calls to other coordinators.
    pub tls: Option<Arc<NodeTls>>,
    /// The leader spreads the votes over the racks.
    pub rack: Option<String>,
    /// The coordinator fails instead of joining a cluster that refuses this broker.
    pub new_broker: Option<BrokerAccess>,
    /// `host:port` of any coordinator, which is asked when a known one is missing.
    pub seed: Option<String>,
    /// If the advertised address is a guess: the machine's addresses that may replace it.
    pub candidates: Vec<IpAddr>,
    /// `delete.topic.enable` is false.
    pub keeps_topics: bool,
    /// A node that would found a cluster alone first listens for a while, and founds none if nodes of a cluster call it: it may be
    /// their founder, on a new disk.
    pub defers_founding: bool,
    /// The gRPC port is private, unless the metadata has other nodes.
    pub wants_private_port: bool,
}

/// The values that a node was given when it joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// 22 characters.
    pub cluster_id: String,
}

impl Default for CoordinatorConfig {
    fn default() -> CoordinatorConfig {
        CoordinatorConfig {
            node_id: 1,
            listen: SocketAddr::from(([127, 0, 0, 1], 9093)),
            advertised: None,
            peers: Vec::new(),
            joined: None,
            settings: CoordinatorSettings::default(),
            feed: FeedLimits::default(),
            snapshot_every_entries: 20_000,
            log_kept_entries: 1_000,
            levels: Levels::ours(),
            timing: RaftTiming::default(),
            tls: None,
            rack: None,
            new_broker: None,
            seed: None,
            candidates: Vec::new(),
            keeps_topics: false,
            defers_founding: false,
            wants_private_port: false,
        }
    }
}

pub(super) fn raft_config(config: &CoordinatorConfig) -> Result<openraft::Config, CoordinatorError> {
    let wanted = openraft::Config {
        cluster_name: "thalweg".to_owned(),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_every_entries),
        max_in_snapshot_log_to_keep: config.log_kept_entries,
        // The commit index is not synced, so after a crash a leader may not know which entries it had acknowledged. A
        // new election appends an entry of a new term, which commits all earlier ones.
        enable_leader_restore: Some(false),
        // A follower that was put back from an old copy gets its entries again; `VoteGuard` limits its vote meanwhile.
        allow_log_reversion: Some(true),
        ..timers::raft_config(config.timing)
    };
    wanted.validate().map_err(|cause| CoordinatorError::Raft(cause.to_string()))
}
