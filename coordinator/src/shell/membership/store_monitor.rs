//! Reacts to the state of the local store: a disk that hangs, and a log that has grown by many bytes.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tracing::{error, warn};

use super::members::Members;
use crate::shell::raft::proposer::may_be_asked;
use crate::shell::raft::queued_store::QueuedStore;
use crate::shell::raft::timers::election_timeout;

/// Runs until Raft stops.
pub(crate) async fn run(store: Arc<QueuedStore>, members: Members) {
    let raft = &members.raft;
    let interval = election_timeout(raft);
    let mut snapshot_at_bytes = SNAPSHOT_EVERY_BYTES;
    loop {
        tokio::time::sleep(interval).await;
        if !may_be_asked(raft) {
            return;
        }
        // Heartbeats do not depend on the disk, so followers never replace a leader whose disk hangs.
        let age = store.sync_age();
        let is_leader = raft.server_metrics().borrow_watched().state.is_leader();
        if age > interval * HUNG_AFTER_TIMEOUTS && is_leader && members.membership().voter_ids().count() > 1 {
            error!(?age, "a sync of the coordinator's disk has not finished; transferring leadership");
            if let Err(cause) = members.transfer_leader(None).await {
                warn!(?cause, "leadership transfer not confirmed");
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

/// In election timeouts.
const HUNG_AFTER_TIMEOUTS: u32 = 10;
const SNAPSHOT_EVERY_BYTES: u64 = 256 << 20;
