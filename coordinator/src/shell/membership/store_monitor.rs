//! Reacts to the state of the local store: a disk that hangs, a machine that is slow, and a log that has grown by many bytes.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tracing::{error, warn};

use super::members::Members;
use crate::registry::slow;
use crate::shell::raft::proposer::may_be_asked;
use crate::shell::raft::queued_store::QueuedStore;
use crate::shell::raft::timers::election_timeout;

/// Runs until Raft stops.
pub(crate) async fn run(store: Arc<QueuedStore>, members: Members) {
    let raft = &members.raft;
    let interval = election_timeout(raft);
    let mut snapshot_at_bytes = SNAPSHOT_EVERY_BYTES;
    let mut log_end = None;
    loop {
        tokio::time::sleep(interval).await;
        if !may_be_asked(raft) {
            return;
        }
        // Heartbeats do not depend on the disk, so followers never replace a leader whose disk hangs.
        let age = store.sync_age();
        let is_leader = raft.server_metrics().borrow_watched().state.is_leader();
        // Under load, followers always lack the newest entries.
        let earlier_end = std::mem::replace(&mut log_end, raft.metrics().borrow_watched().last_log_index);
        if age > interval * HUNG_AFTER_TIMEOUTS && is_leader && others_can_elect(&members, earlier_end) {
            error!(age = %format!("{:.1}s", age.as_secs_f64()), "a sync of the coordinator's disk has not finished; transferring leadership");
            if let Err(cause) = members.transfer_leader(None).await {
                warn!(%cause, "leadership transfer not confirmed");
            }
        } else if is_leader && is_slow(&members) && others_can_elect(&members, earlier_end) {
            warn!("this node's broker is slow; transferring leadership");
            if let Err(cause) = members.transfer_leader(None).await {
                warn!(%cause, "leadership transfer not confirmed");
            }
        }
        // openraft's policy counts entries, and 20,000 large entries would fill a disk. The log since the previous snapshot
        // stays for followers that lag.
        if store.log_bytes() >= snapshot_at_bytes {
            snapshot_at_bytes = store.log_bytes() + SNAPSHOT_EVERY_BYTES;
            let previous = raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index);
            if raft.trigger().purge_log(previous).await.is_err() || raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }
}

/// REPLICATION D4. Slowness is no reason to interrupt a change of the voters.
fn is_slow(members: &Members) -> bool {
    members.unfinished().is_none()
        && slow::is_coordinator_excluded(members.shared.machine().state(), members.me.node_id)
}

/// Whether a quorum without this node is reachable and has synced the log up to `index`. A transfer cannot be cancelled: if the
/// other disks are full too, no vote can be saved, and the cluster would have no leader to renew broker leases.
fn others_can_elect(members: &Members, index: Option<u64>) -> bool {
    let matched = members.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
    let is_ready = |id: u64| {
        id != members.me.node_id
            && !members.network.is_unreachable(id)
            && matched.get(&id).copied().flatten().map(|last| last.index) >= index
    };
    let membership = members.membership();
    membership
        .get_joint_config()
        .iter()
        .all(|voters| voters.iter().filter(|id| is_ready(**id)).count() > voters.len() / 2)
}

/// In election timeouts.
const HUNG_AFTER_TIMEOUTS: u32 = 10;
const SNAPSHOT_EVERY_BYTES: u64 = 256 << 20;
