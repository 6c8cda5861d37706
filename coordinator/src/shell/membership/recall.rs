//! The leader keeps calling the coordinators that are missing, so that a founder that returns with an empty disk learns of its
//! cluster before it founds another (REPLICATION R9).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use thalweg_model::collect::CollectTree;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::formation::CoordinatorPeer;
use super::members::Members;
use crate::shell::raft::callers::Recall;

/// Runs until it is dropped. `joined_with` are the coordinators that the cluster once named to this node: a recovery removes
/// them from the membership, and they are expected back.
pub(crate) async fn run(members: Members, own_address: String, joined_with: Vec<CoordinatorPeer>) {
    let (mut calls, mut called) = (FuturesUnordered::new(), BTreeSet::new());
    let mut rounds = interval(CALL_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            Some(id) = calls.next() => {
                called.remove(&id);
                continue;
            }
            _ = rounds.tick() => {}
        }
        let leads = members.raft.server_metrics().borrow_watched().state.is_leader();
        let Some(cluster_id) = members.me.cluster_id().filter(|_| leads) else { continue };
        for (id, address) in missing(&members, &joined_with).into_iter().filter(|(id, _)| called.insert(*id)) {
            let (leader_id, leader_address) = (members.me.node_id, members.me.addresses.own_or(&own_address));
            let recall = Recall { cluster_id, coordinator_id: id, leader_id, leader_address };
            let network = members.network.clone();
            calls.push(async move {
                if network.recall(&address, &recall).await {
                    sleep(PRESENT_PAUSE).await;
                }
                id
            });
        }
    }
}

/// The addresses of the coordinators that Raft's own requests do not reach, by id.
fn missing(members: &Members, joined_with: &[CoordinatorPeer]) -> BTreeMap<u64, String> {
    let mut expected: BTreeMap<u64, String> =
        joined_with.iter().map(|peer| (peer.id, peer.address.clone())).collect_tree();
    for node in members.shared.machine().state().coordinators() {
        if node.removed {
            expected.remove(&node.id);
        } else if !node.address.is_empty() {
            expected.insert(node.id, node.address.clone());
        }
    }
    for (id, node) in members.membership().nodes() {
        if members.network.is_failing(*id) {
            expected.insert(*id, node.address.clone());
        } else {
            expected.remove(id);
        }
    }
    expected
}

const CALL_INTERVAL: Duration = Duration::from_millis(200);
/// After a response from this cluster, such as a spare's.
const PRESENT_PAUSE: Duration = Duration::from_millis(500);
