//! `kafka-cluster cluster-id` and `kafka-metadata-quorum describe`.

use clap::{ArgGroup, Args, Subcommand};
use thalweg_admin::failure::Failure;
use thalweg_client::Client;
use thalweg_wire::messages::describe_quorum::{QuorumNode, QuorumPartition, QuorumReplica};

use super::target::Target;
use super::{print_line, table};

/// Prints the cluster's id
#[derive(Args)]
#[command(arg_required_else_help = false)]
pub(super) struct Cluster {
    #[command(subcommand)]
    action: ClusterAction,
}

#[derive(Subcommand)]
enum ClusterAction {
    /// Print the cluster's id
    #[command(mut_arg("bootstrap_server", |arg| arg.short('b')))]
    #[command(mut_arg("command_config", |arg| arg.short('c').visible_alias("config")))]
    ClusterId {
        #[command(flatten)]
        target: Target,
    },
}

impl Cluster {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let ClusterAction::ClusterId { target } = self.action;
        print_line(&format!("Cluster ID: {}", cluster_id(&target.connect().await?).await?))
    }
}

/// Describes the quorum of the coordinators
#[derive(Args)]
pub(super) struct Quorum {
    #[command(flatten)]
    target: Target,
    #[command(subcommand)]
    action: QuorumAction,
}

#[derive(Subcommand)]
enum QuorumAction {
    /// Print the leader, the voters and their positions
    #[command(group(ArgGroup::new("form").required(true)))]
    Describe {
        /// A summary
        #[arg(long, group = "form")]
        status: bool,
        /// A line for each member
        #[arg(long, group = "form")]
        replication: bool,
    },
}

impl Quorum {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let QuorumAction::Describe { status, .. } = self.action;
        let client = self.target.connect().await?;
        let admin = client.admin();
        let (quorum, nodes) = admin.retrying(|| admin.quorum_state()).await?;
        let leader = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
        let leader =
            leader.ok_or_else(|| Failure::failed("the coordinators have no leader; see `thalweg cluster health`"))?;

        print_line(&match status {
            true => summary(&cluster_id(&client).await?, &quorum, leader, &nodes),
            false => replication(&quorum, leader),
        })
    }
}

async fn cluster_id(client: &Client) -> Result<String, Failure> {
    client.fetch_brokers().await?.cluster_id.ok_or_else(|| Failure::failed("the broker reports no cluster id"))
}

fn summary(cluster_id: &str, quorum: &QuorumPartition, leader: &QuorumReplica, nodes: &[QuorumNode]) -> String {
    let last = quorum.current_voters.iter().min_by_key(|voter| voter.log_end_offset).unwrap_or(leader);
    let lag_ms = match (leader.last_caught_up_timestamp, last.last_caught_up_timestamp) {
        _ if last.replica_id == leader.replica_id => 0,
        (newer @ 0.., older @ 0..) => newer - older,
        _ => -1,
    };
    let members = |replicas: &[QuorumReplica]| {
        format!("[{}]", Vec::from_iter(replicas.iter().map(|replica| member(replica, nodes))).join(", "))
    };

    let lines = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", leader.log_end_offset.saturating_sub(last.log_end_offset).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", members(&quorum.current_voters)),
        ("CurrentObservers:", members(&quorum.observers)),
    ];
    lines.map(|(name, value)| format!("{name:24}{value}")).join("\n")
}

fn member(replica: &QuorumReplica, nodes: &[QuorumNode]) -> String {
    let mut fields = vec![format!("\"id\": {}", replica.replica_id)];
    if !replica.replica_directory_id.is_zero() {
        fields.push(format!("\"directoryId\": \"{}\"", replica.replica_directory_id));
    }

    let listeners = nodes.iter().filter(|node| node.node_id == replica.replica_id).flat_map(|node| &node.listeners);
    let endpoints = Vec::from_iter(listeners.map(|listener| {
        let host = if listener.host.contains(':') { format!("[{}]", listener.host) } else { listener.host.clone() };
        format!("\"{}://{host}:{}\"", listener.name, listener.port)
    }));
    if !endpoints.is_empty() {
        fields.push(format!("\"endpoints\": [{}]", endpoints.join(", ")));
    }
    format!("{{{}}}", fields.join(", "))
}

fn replication(quorum: &QuorumPartition, leader: &QuorumReplica) -> String {
    let row = |replica: &QuorumReplica, role: &str| {
        vec![
            replica.replica_id.to_string(),
            replica.replica_directory_id.to_string(),
            replica.log_end_offset.to_string(),
            leader.log_end_offset.saturating_sub(replica.log_end_offset).to_string(),
            replica.last_fetch_timestamp.to_string(),
            replica.last_caught_up_timestamp.to_string(),
            role.to_owned(),
            String::new(),
        ]
    };
    let followers = quorum.current_voters.iter().filter(|voter| voter.replica_id != leader.replica_id);
    let mut rows = vec![row(leader, "Leader")];
    rows.extend(followers.map(|voter| row(voter, "Follower")));
    rows.extend(quorum.observers.iter().map(|observer| row(observer, "Observer")));

    // Each line ends with a tab.
    let headings =
        ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status", ""];
    table::render(&headings.map(|heading| (heading, heading.len())), &rows, "\t")
}
