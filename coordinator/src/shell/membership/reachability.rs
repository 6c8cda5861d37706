//! Moves the lead away from a coordinator whose port the other nodes cannot reach (REPLICATION R11).
//!
//! Raft needs only the leader's outgoing connections, so nobody replaces such a leader, and it fences the brokers that cannot call it.

use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use thalweg_proto::v1::ProbeVotersRequest;
use thalweg_proto::v1::reachability_client::ReachabilityClient;
use tokio::time::timeout;
use tracing::{error, warn};

use super::members::Members;
use crate::planner::reachability::{Succession, Survey};
use crate::shell::raft::timers::election_timeout;

/// Runs until it is dropped.
pub(crate) async fn run(members: Members) {
    let mut succession = Succession::default();
    loop {
        let log_end = members.raft.metrics().borrow_watched().last_log_index;
        tokio::time::sleep(election_timeout(&members.raft)).await;
        let is_leader = members.raft.server_metrics().borrow_watched().state.is_leader();
        let misses_broker = is_leader && members.shared.machine().state().brokers().any(|(_, broker)| broker.fenced);
        let survey = if misses_broker { survey(&members, log_end).await } else { Survey::new() };
        let voter_count = members.membership().voter_ids().count();
        let Some(to) = succession.surveyed(members.me.node_id, voter_count, &survey) else { continue };
        error!(
            to,
            "other coordinators cannot connect to this one; transferring leadership; check its address and firewall"
        );
        if let Err(cause) = members.transfer_leader(Some(to)).await {
            warn!(%cause, "leadership transfer not confirmed");
        }
    }
}

/// Asks the voters that have synced the log up to `index`. The others may be unable to store a vote.
async fn survey(members: &Members, index: Option<u64>) -> Survey {
    let matched = members.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
    let mut voters = other_voters(members);
    voters.retain(|(id, _)| matched.get(id).copied().flatten().map(|last| last.index) >= index);
    let reports = join_all(voters.into_iter().map(|(id, address)| async move {
        let mut client = ReachabilityClient::new(members.network.connection(&address).ok()?);
        let response = timeout(2 * election_timeout(&members.raft), client.probe_voters(ProbeVotersRequest {})).await;
        Some((id, response.ok()?.ok()?.into_inner().reached_ids))
    }));
    reports.await.into_iter().flatten().map(|(id, reached)| (id, reached.into_iter().collect())).collect()
}

/// This node and the voters that answer it now.
pub(crate) async fn reached_voters(members: &Members) -> Vec<u64> {
    let answers = join_all(other_voters(members).into_iter().map(|(id, address)| async move {
        let node = timeout(election_timeout(&members.raft), members.network.identify(&address)).await.ok()?.ok()?;
        (node.id == id && Some(node.cluster_id) == members.me.cluster()).then_some(id)
    }));
    answers.await.into_iter().flatten().chain([members.me.node_id]).collect()
}

fn other_voters(members: &Members) -> Vec<(u64, String)> {
    let membership = members.membership();
    let others = membership.voter_ids().filter(|id| *id != members.me.node_id);
    others.filter_map(|id| Some((id, membership.get_node(&id)?.address.clone()))).collect()
}
