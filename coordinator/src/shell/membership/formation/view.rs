//! Decides the next step of a node that is not a member, from the other nodes' responses. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::IdentifyResponse;

use super::peer::{CoordinatorPeer, peer_list};

/// The response of each peer that was asked; `None` if it did not answer.
pub(super) type Answers = BTreeMap<CoordinatorPeer, Option<IdentifyResponse>>;

/// The decision after one round of requests.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// There is nothing to do but wait, for this reason.
    Wait(String),
    /// No configured node belongs to a cluster.
    Found,
    /// A cluster exists. Ask its leader, or else the nodes that know of it.
    Join(Vec<String>),
    /// This node cannot continue. The text gives the cause and the remedy.
    Refuse(String),
}

/// The inputs of the decision.
pub(super) struct View<'a> {
    pub id: u64,
    pub identity: &'a Bytes,
    /// Raft's log is empty.
    pub is_new: bool,
    pub peers: &'a [CoordinatorPeer],
}

impl View<'_> {
    pub(super) fn next_step(&self, answers: &Answers) -> Step {
        let present = || answers.iter().filter_map(|(peer, answer)| answer.as_ref().map(|answer| (peer, answer)));
        if let Some((peer, other)) = present().find(|(peer, answer)| answer.id != peer.id) {
            let (address, configured, id) = (&peer.address, peer.id, other.id);
            return Step::Refuse(format!(
                "coordinator.peers says {configured}@{address}, and coordinator {id} answers there; correct the list, or \
                 give one of two nodes with the same id another one"
            ));
        }
        let members = present().filter(|(_, answer)| !answer.cluster_id.is_empty());
        let members: Vec<_> = members.collect();
        if members.iter().any(|(_, answer)| answer.cluster_id != members[0].1.cluster_id) {
            return Step::Wait("coordinator.peers names nodes of different clusters; correct the list".to_owned());
        }
        let is_lost = members.iter().any(|(_, answer)| self.is_known_with_other_data(answer));
        if is_lost && members.iter().all(|(_, answer)| answer.leader == 0) {
            return Step::Wait(
                "this coordinator's data was lost, and it is rebuilt once the others have a leader; if a majority of them is \
                 lost for good, stop a survivor and run `thalweg coordinator recover` there"
                    .to_owned(),
            );
        }
        if !members.is_empty() {
            return Step::Join(addresses_to_ask(&members));
        }
        if !self.is_new {
            return Step::Wait("no other coordinator answers".to_owned());
        }
        self.founding(answers)
    }

    fn is_known_with_other_data(&self, answer: &IdentifyResponse) -> bool {
        let mut nodes = answer.membership.iter().flat_map(|membership| &membership.nodes);
        nodes.any(|node| node.id == self.id && !node.identity.is_empty() && node.identity != *self.identity)
    }

    fn founding(&self, answers: &Answers) -> Step {
        if !self.peers.iter().any(|peer| peer.id == self.id) {
            return Step::Wait(
                "none of coordinator.peers answers as part of a cluster that could be joined".to_owned(),
            );
        }
        let missing: Vec<String> =
            answers.iter().filter(|(_, answer)| answer.is_none()).map(|(peer, _)| peer.to_string()).collect();
        if !missing.is_empty() {
            return Step::Wait(format!(
                "a cluster is founded when every one of coordinator.peers is there; missing: {}",
                missing.join(", ")
            ));
        }
        let ours = peer_list(self.peers);
        let differs = answers.iter().find(|(_, answer)| answer.as_ref().is_none_or(|answer| answer.peers != ours));
        if let Some((peer, answer)) = differs {
            let theirs = answer.as_ref().map(|answer| answer.peers.join(", ")).unwrap_or_default();
            return Step::Wait(format!(
                "coordinator.peers must be the same everywhere: {} here, {theirs} at {peer}",
                ours.join(", ")
            ));
        }
        match self.peers.iter().map(|peer| peer.id).min() {
            Some(founder) if founder != self.id => Step::Wait(format!("coordinator {founder} founds the cluster")),
            _ => Step::Found,
        }
    }
}

/// Treats the nodes that are not the expected coordinators of this node's cluster as silent, and returns them.
///
/// A node without a cluster takes the one that most of its peers are in, preferring those that list its id. If there is no such
/// cluster, all responses stay, and [`View::next_step`] reports what is wrong with them.
pub(super) fn drop_strangers(answers: &mut Answers, id: u64, cluster: Option<Bytes>) -> BTreeSet<CoordinatorPeer> {
    let Some(cluster) = cluster.or_else(|| prevailing_cluster(answers, id)) else { return BTreeSet::new() };
    let strangers = answers.iter_mut().filter_map(|(peer, answer)| {
        let is_stranger = |answer: &mut IdentifyResponse| {
            answer.id != peer.id || !(answer.cluster_id.is_empty() || answer.cluster_id == cluster)
        };
        answer.take_if(is_stranger).map(|_| peer.clone())
    });
    strangers.collect_tree()
}

fn prevailing_cluster(answers: &Answers, id: u64) -> Option<Bytes> {
    let mut scores: BTreeMap<&Bytes, (bool, usize)> = BTreeMap::new();
    for (peer, answer) in answers {
        let Some(answer) = answer.as_ref().filter(|answer| answer.id == peer.id && !answer.cluster_id.is_empty())
        else {
            continue;
        };
        let (lists_id, count) = scores.entry(&answer.cluster_id).or_default();
        *lists_id |= answer.membership.iter().flat_map(|membership| &membership.nodes).any(|node| node.id == id);
        *count += 1;
    }
    let best = scores.values().max()?;
    let mut leading = scores.iter().filter(|(_, score)| *score == best).map(|(cluster, _)| (*cluster).clone());
    leading.next().filter(|_| leading.next().is_none())
}

/// A node's role in the newest membership that any peer reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    Nothing,
    /// It follows without a vote.
    Learner,
    Voter,
}

pub(super) fn known(answers: &Answers, id: u64) -> Known {
    let index = |answer: &&IdentifyResponse| answer.membership_id.map_or(0, |id| id.index);
    let newest = answers.values().flatten().max_by_key(index);
    let Some(membership) = newest.and_then(|answer| answer.membership.as_ref()) else { return Known::Nothing };
    match membership.nodes.iter().any(|node| node.id == id) {
        true if membership.configs.iter().any(|voters| voters.ids.contains(&id)) => Known::Voter,
        true => Known::Learner,
        false => Known::Nothing,
    }
}

/// Addresses of leaders first, then of the other members.
pub(super) fn addresses_to_ask(members: &[(&CoordinatorPeer, &IdentifyResponse)]) -> Vec<String> {
    let mut addresses = Vec::new();
    for (_, answer) in members {
        let nodes = answer.membership.iter().flat_map(|membership| &membership.nodes);
        addresses.extend(nodes.filter(|node| node.id == answer.leader).map(|node| node.address.clone()));
    }
    addresses.extend(members.iter().map(|(peer, _)| peer.address.clone()));
    let mut seen = BTreeSet::new();
    addresses.retain(|address| seen.insert(address.clone()));
    addresses
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::{LogId, Membership, RaftNode, VoterSet};

    use super::*;

    fn peers(ids: &[u64]) -> Vec<CoordinatorPeer> {
        ids.iter().map(|id| CoordinatorPeer { id: *id, address: format!("h{id}:1") }).collect()
    }

    fn data(byte: u64) -> Bytes {
        vec![byte as u8; 16].into()
    }

    /// A new node's answer.
    fn fresh(id: u64, list: &[u64]) -> IdentifyResponse {
        let peers = peer_list(&peers(list));
        IdentifyResponse { id, identity: data(id), peers, ..IdentifyResponse::default() }
    }

    /// The answer of a member of cluster 9 whose leader is 2.
    fn member(id: u64, nodes: &[(u64, u64)]) -> IdentifyResponse {
        let node = |(id, byte): &(u64, u64)| RaftNode { id: *id, address: format!("h{id}:1"), identity: data(*byte) };
        let membership = Membership { nodes: nodes.iter().map(node).collect(), ..Membership::default() };
        IdentifyResponse { cluster_id: data(9), membership: Some(membership), leader: 2, ..fresh(id, &[1, 2, 3]) }
    }

    fn answers(given: Vec<(u64, Option<IdentifyResponse>)>) -> Answers {
        given.into_iter().map(|(id, answer)| (peers(&[id]).remove(0), answer)).collect()
    }

    fn step(id: u64, cluster: Option<u64>, list: &[u64], given: Vec<(u64, Option<IdentifyResponse>)>) -> Step {
        let (peers, identity) = (peers(list), data(id));
        let mut answers = answers(given);
        drop_strangers(&mut answers, id, cluster.map(data));
        View { id, identity: &identity, is_new: true, peers: &peers }.next_step(&answers)
    }

    #[test]
    fn only_the_lowest_id_founds_and_only_when_everybody_is_new_and_of_one_mind() {
        let list = [1, 2, 3];
        let new = |id| Some(fresh(id, &list));
        assert_eq!(step(1, None, &list, vec![(2, new(2)), (3, new(3))]), Step::Found);
        assert_eq!(step(1, Some(9), &list, vec![(2, new(2)), (3, new(3))]), Step::Found, "it had begun to");
        assert!(matches!(step(2, None, &list, vec![(1, new(1)), (3, new(3))]), Step::Wait(_)));
        let Step::Wait(reason) = step(1, None, &list, vec![(2, new(2)), (3, None)]) else { panic!() };
        assert!(reason.contains("3@h3:1"), "{reason}");
        let other_list = Some(fresh(3, &[1, 3]));
        assert!(matches!(step(1, None, &list, vec![(2, new(2)), (3, other_list)]), Step::Wait(_)));
        let joiner = step(4, None, &list, vec![(1, new(1)), (2, new(2)), (3, new(3))]);
        assert!(matches!(joiner, Step::Wait(_)), "it is not one of those who found");
    }

    #[test]
    fn a_node_that_learns_of_a_cluster_joins_it_and_founds_none() {
        let nodes = [(2, 2), (3, 3)];
        let given = vec![(2, Some(fresh(2, &[1, 2, 3]))), (3, Some(member(3, &nodes)))];
        assert_eq!(step(1, None, &[1, 2, 3], given.clone()), Step::Join(vec!["h2:1".into(), "h3:1".into()]));
        assert_eq!(step(4, None, &[1, 2, 3], given), Step::Join(vec!["h2:1".into(), "h3:1".into()]));
    }

    #[test]
    fn a_wiped_node_joins_and_a_wrong_list_of_new_nodes_is_refused() {
        let wiped = step(1, None, &[1, 2, 3], vec![(2, Some(member(2, &[(1, 77), (2, 2)]))), (3, None)]);
        assert_eq!(wiped, Step::Join(vec!["h2:1".into()]));
        let mixed_up = step(1, None, &[1, 2], vec![(2, Some(fresh(1, &[1, 2])))]);
        let Step::Refuse(reason) = mixed_up else { panic!("{mixed_up:?}") };
        assert!(reason.contains("same id"), "{reason}");
    }

    #[test]
    fn a_stranger_at_one_address_is_neither_joined_nor_a_reason_to_stop() {
        let ours = || (2, Some(member(2, &[(1, 77), (2, 2), (3, 3)])));
        let foreign = || (3, Some(IdentifyResponse { cluster_id: data(8), leader: 3, ..member(3, &[(3, 3)]) }));
        let other_id = || (3, Some(member(4, &[(4, 4)])));
        for cluster in [None, Some(9)] {
            for stranger in [foreign(), other_id()] {
                assert_eq!(step(1, cluster, &[1, 2, 3], vec![ours(), stranger]), Step::Join(vec!["h2:1".into()]));
            }
        }
        assert!(matches!(step(1, Some(9), &[1, 2, 3], vec![(2, None), foreign()]), Step::Wait(_)));
        assert!(matches!(step(4, None, &[2, 3], vec![ours(), foreign()]), Step::Wait(_)), "neither lists it");
    }

    #[test]
    fn the_newest_membership_decides_a_nodes_role() {
        let answer_with = |index, voters: &[u64]| {
            let mut answer = member(2, &[(2, 2), (3, 3)]);
            answer.membership_id = Some(LogId { index, ..LogId::default() });
            answer.membership.as_mut().unwrap().configs = vec![VoterSet { ids: voters.to_vec() }];
            Some(answer)
        };
        let asked = answers(vec![(2, answer_with(7, &[2])), (3, answer_with(5, &[2, 3])), (4, None)]);
        assert_eq!([2, 3, 4].map(|id| known(&asked, id)), [Known::Voter, Known::Learner, Known::Nothing]);
        assert_eq!(known(&Answers::new(), 2), Known::Nothing);
    }
}
