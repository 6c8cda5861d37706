//! Keeps a coordinator with outdated data out of elections (REPLICATION R5).
//!
//! Raft assumes that a voter remembers what it has acknowledged. A data directory that was restored from an old copy
//! does not, and cannot know that. For example: 1. nodes 1 and 2 commit an entry that node 3 lacks; 2. node 2 restarts
//! with an old copy; 3. it votes for node 3, which wins and overwrites the entry.
//!
//! So after every start, a node supports no candidate, including itself, that lacks entries of the other voters that it
//! can reach. After 15 s, only the entries that one of them has applied count. This protects the example's entry only
//! if node 1 has answered since node 2 started.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::IdentifyResponse;
use tokio::time::{Instant, sleep};

use super::formation::CoordinatorPeer;
use crate::shell::raft::codec::{log_id_from, log_id_to, membership_to};
use crate::shell::raft::identity::{Identity, Voting};
use crate::shell::raft::network::Network;
use crate::shell::raft::proposer::Raft;
use crate::shell::raft::types::LogId;

pub(crate) struct VoteGuard {
    pub me: Arc<Identity>,
    pub raft: Raft,
    pub network: Network,
    pub peers: Vec<CoordinatorPeer>,
}

impl VoteGuard {
    /// Returns only after it has failed the node for an outdated store.
    pub(crate) async fn run(self) {
        // Raft's first metrics are empty, and an empty membership would pass for new data.
        let has_log = self.me.positions.log_end().is_some();
        while has_log && describe(&self.raft, &self.me).membership_id.is_none() {
            sleep(CATCH_UP_INTERVAL).await;
        }

        let started = Instant::now();
        let mut committed = None;
        loop {
            let others = self.identify_peers().await;
            let own = describe(&self.raft, &self.me);
            if let Some(reason) = others.iter().find_map(|other| outdated_by(&own, other)) {
                return self.me.fail_as_outdated(reason);
            }

            let applied = others.iter().filter_map(|other| other.last_applied.as_ref()).map(log_id_from);
            committed = applied.max().max(committed);
            let awaited = if started.elapsed() < UNCOMMITTED_WAIT { &others[..] } else { &[] };
            let voting = next_voting(self.me.voting(), &own, awaited, committed);
            self.me.set_voting(voting);
            sleep(if voting == Voting::Free { WATCH_INTERVAL } else { CATCH_UP_INTERVAL }).await;
        }
    }

    /// The responses of the other coordinators of this cluster.
    async fn identify_peers(&self) -> Vec<IdentifyResponse> {
        let membership = Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config);
        let members = membership.membership().nodes().map(|(id, node)| (*id, &node.address));
        let known = members.chain(self.peers.iter().map(|peer| (peer.id, &peer.address)));
        let mut addresses: BTreeSet<String> =
            known.filter(|(id, _)| *id != self.me.node_id).map(|(_, address)| address.clone()).collect_tree();
        addresses.extend(self.me.addresses.found().into_iter().map(|(_, address)| address));
        let requests = addresses.into_iter().map(|address| async move { self.network.identify(&address).await });
        let responses = futures_util::future::join_all(requests).await;

        let cluster = self.me.cluster();
        responses.into_iter().flatten().filter(|other| Some(&other.cluster_id) == cluster.as_ref()).collect()
    }
}

/// The part of an Identify response that describes this node's data.
pub(crate) fn describe(raft: &Raft, me: &Identity) -> IdentifyResponse {
    let metrics = raft.metrics();
    let now = metrics.borrow_watched();
    IdentifyResponse {
        id: me.node_id,
        identity: me.identity.clone(),
        cluster_id: me.cluster().unwrap_or_default(),
        membership_id: now.membership_config.log_id().as_ref().map(log_id_to),
        membership: Some(membership_to(now.membership_config.membership())),
        last_applied: now.last_applied.as_ref().map(log_id_to),
        last_log_id: me.positions.log_end().max(now.last_applied).as_ref().map(log_id_to),
        recovery_index: me.positions.recovery_index(),
        certificate_expires_at_ms: me.certificate_expires_at_ms.load(Ordering::Relaxed),
        rack: me.rack.get().cloned(),
        ..IdentifyResponse::default()
    }
}

/// `committed` is the last committed entry that any node reported. It still counts after that node has gone.
fn next_voting(now: Voting, own: &IdentifyResponse, others: &[IdentifyResponse], committed: Option<LogId>) -> Voting {
    let own_end = own.last_log_id.as_ref().map(log_id_from);
    let has_caught_up = match now {
        Voting::Suspended => false,
        // Under load, a follower only ever has the log end of the previous round.
        Voting::From(floor) => own_end >= Some(floor),
        Voting::Free => true,
    };
    // Data that was never a member has forgotten nothing.
    if has_caught_up || listed_identity(own, own.id) != Some(&own.identity[..]) {
        return Voting::Free;
    }

    let ends = others.iter().filter(|other| is_voter(other)).filter_map(|other| other.last_log_id.as_ref());
    let floor = ends.map(log_id_from).max().max(committed);
    floor.filter(|floor| own_end < Some(*floor)).map_or(Voting::Free, Voting::From)
}

/// Why this node's store can never be part of the cluster again, judging by another coordinator's response.
fn outdated_by(own: &IdentifyResponse, other: &IdentifyResponse) -> Option<String> {
    if own.last_log_id?.index < other.recovery_index {
        return Some(format!("coordinator {} has metadata that was recovered after this store was written", other.id));
    }
    let is_replaced = listed_identity(own, own.id)? == own.identity
        && other.membership_id?.index > own.membership_id?.index
        && listed_identity(other, own.id)? != own.identity;
    is_replaced.then(|| format!("coordinator {} was rebuilt after this store was written", own.id))
}

fn listed_identity(node: &IdentifyResponse, id: u64) -> Option<&[u8]> {
    node.membership.as_ref()?.nodes.iter().find(|member| member.id == id).map(|member| &member.identity[..])
}

fn is_voter(node: &IdentifyResponse) -> bool {
    node.membership.iter().flat_map(|membership| &membership.configs).any(|voters| voters.ids.contains(&node.id))
}

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// The voter with the longest log may be unable to lead, for example because its disk hangs.
const UNCOMMITTED_WAIT: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::{self, Membership, RaftNode, VoterSet};

    use super::*;

    fn entry(index: u64) -> v1::LogId {
        v1::LogId { term: 1, node_id: 1, index }
    }

    fn voter(id: u64, log_end: u64) -> IdentifyResponse {
        let node = |id| RaftNode { id, identity: vec![id as u8].into(), ..RaftNode::default() };
        let membership =
            Membership { configs: vec![VoterSet { ids: vec![1, 2, 3] }], nodes: (1..=3).map(node).collect() };
        IdentifyResponse {
            id,
            identity: node(id).identity,
            membership: Some(membership),
            membership_id: Some(entry(1)),
            last_log_id: Some(entry(log_end)),
            ..IdentifyResponse::default()
        }
    }

    #[test]
    fn a_node_that_is_behind_votes_freely_only_after_it_has_caught_up() {
        let from = |index| Voting::From(log_id_from(&entry(index)));
        assert_eq!(next_voting(Voting::Suspended, &voter(1, 5), &[voter(2, 9), voter(3, 5)], None), from(9));
        assert_eq!(next_voting(from(9), &voter(1, 9), &[voter(2, 12)], None), Voting::Free);
        let committed = Some(log_id_from(&entry(8)));
        assert_eq!(next_voting(from(9), &voter(1, 5), &[voter(3, 5)], committed), from(8), "node 2 has gone");
        assert_eq!(next_voting(from(9), &voter(1, 8), &[voter(3, 5)], committed), Voting::Free);
    }

    #[test]
    fn a_store_from_before_a_rebuild_or_a_recovery_is_outdated() {
        assert_eq!(outdated_by(&voter(1, 5), &voter(2, 9)), None);
        assert!(outdated_by(&voter(1, 5), &IdentifyResponse { recovery_index: 7, ..voter(2, 9) }).is_some());
        let mut other = voter(2, 9);
        other.membership.as_mut().unwrap().nodes[0].identity = vec![9].into();
        assert_eq!(outdated_by(&voter(1, 5), &other), None, "the other membership is not newer");
        other.membership_id = Some(entry(8));
        assert!(outdated_by(&voter(1, 5), &other).is_some());
    }
}
