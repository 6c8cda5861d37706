//! Applies stored revocations to this node's connections, and revokes the certificates of removed coordinators.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::RevokeCertificates;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::revoke_certificates::Holder;
use tokio::time::{sleep, timeout};

use super::members::Members;
use crate::registry::features::command;
use crate::registry::revocations;

/// Runs until it is dropped.
pub(crate) async fn run(members: Members, tls: Arc<NodeTls>) {
    loop {
        sleep(INTERVAL).await;
        let removed = {
            let machine = members.shared.machine();
            tls.add_revocations(machine.state().revocations());
            // The change that takes a coordinator out of the membership may need its vote.
            revocations::pending(machine.state()).find(|id| members.membership().get_node(id).is_none())
        };
        let leads = members.raft.server_metrics().borrow_watched().state.is_leader();
        if let Some(id) = removed.filter(|_| leads) {
            let revoke = Kind::RevokeCertificates(RevokeCertificates { holder: Some(Holder::CoordinatorId(id)) });
            // After a failure, the next round or the next leader proposes it again.
            let _ = timeout(PROPOSAL_TIMEOUT, members.batcher.submit(command(revoke))).await;
        }
    }
}

const INTERVAL: Duration = Duration::from_millis(250);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);
