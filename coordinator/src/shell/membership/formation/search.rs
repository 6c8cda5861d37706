//! Looks for the coordinators that do not answer at their known addresses: at that of `--join`, and where hints say.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::join_all;

use super::peer::CoordinatorPeer;
use super::view::Answers;
use crate::shell::raft::identity::Identity;
use crate::shell::raft::network::Network;

/// Adds the answers of those that are found. Raft uses such an address only for a member with the same data identity.
pub(super) async fn find_missing(me: &Identity, network: &Network, answers: &mut Answers) {
    let Some(cluster) = me.cluster() else { return };
    let mut present = present(answers, &cluster);
    let missing: BTreeSet<u64> = answers.keys().map(|peer| peer.id).filter(|id| !present.contains(id)).collect();

    let hinted = me.addresses.take_hints().into_iter().filter(|(id, _)| missing.contains(id));
    let mut places: BTreeSet<String> = hinted.map(|(_, address)| address).collect();
    places.extend(me.addresses.seed.get().filter(|_| !missing.is_empty()).cloned());
    for (silent, _) in answers.iter().filter(|(_, answer)| answer.is_none()) {
        places.remove(&silent.address);
    }

    let requests =
        places.into_iter().map(|address| async move { Some((network.identify(&address).await.ok()?, address)) });
    let mut found = BTreeSet::new();
    for (node, address) in join_all(requests).await.into_iter().flatten() {
        if node.cluster_id == cluster && node.id != me.node_id && present.insert(node.id) {
            found.insert((node.id, address.clone()));
            answers.insert(CoordinatorPeer { id: node.id, address }, Some(node));
        }
    }
    me.addresses.set_found(found);
}

fn present(answers: &Answers, cluster: &Bytes) -> BTreeSet<u64> {
    let answered = answers.iter().filter_map(|(peer, answer)| answer.as_ref().filter(|node| node.id == peer.id));
    answered.filter(|node| node.cluster_id == *cluster).map(|node| node.id).collect()
}
