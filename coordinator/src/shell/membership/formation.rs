//! Founds a cluster, or joins this coordinator to one and keeps it a member.
//!
//! A cluster is founded once, by the node with the lowest id among the configured peers, and only when every peer has
//! answered, has the same list, and belongs to no cluster. So no start order, missing node or lost disk can produce a
//! second cluster.
//!
//! If any peer knows of a cluster, the node asks that cluster's leader to add it. If its id is bound to other data, the
//! leader removes that member first (REPLICATION R5).
//!
//! A node that joined with a token, or was part of a cluster and is not any more, offers itself instead: the leader makes it a
//! voter when there are fewer than are wanted.

mod peer;
mod search;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::headers::with_access;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::nodes_client::NodesClient;
use thalweg_proto::v1::{AddCoordinatorRequest, IdentifyResponse, KafkaError, OfferRequest};
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::shell::raft::identity::{Identity, Referral};
use crate::shell::raft::network::Network;
use crate::shell::raft::proposer::Raft;
use crate::shell::raft::types::CoordinatorNode;
use view::{Answers, Known, Step, View, addresses_to_ask, drop_strangers, known};

pub use peer::CoordinatorPeer;
pub(crate) use peer::peer_list;

/// Founds or joins the cluster, and then checks that the node stays a member.
pub(crate) struct Formation {
    pub me: Arc<Identity>,
    /// How the others reach this node, as of the start.
    pub address: String,
    /// The configured peers, which may include this node.
    pub peers: Vec<CoordinatorPeer>,
    /// The node joined with a token, so it offers itself as a spare instead of asking for a vote.
    pub stands_by: bool,
    pub raft: Raft,
    pub network: Network,
    pub stop: CancellationToken,
}

impl Formation {
    /// Runs until the node stops, or fails with the reason why it cannot be a member.
    pub(crate) async fn run(self) {
        let stop = self.stop.clone();
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            reason = self.attend() => self.me.fail(reason),
        }
    }

    /// As [`Formation::run`], for a lone founder: it founds its cluster only if no other one calls during `wait`.
    pub(crate) async fn run_after_listening(self, wait: Duration, is_private: bool) {
        self.me.callers.until_free_to_found(wait, is_private).await;
        match self.stand_alone().await {
            Ok(_) => self.run().await,
            Err(reason) => self.me.fail(reason),
        }
    }

    /// Whether this node has no data and knows no other coordinator.
    pub(crate) async fn is_lone_founder(&self) -> Result<bool, String> {
        // A node that joined is part of a cluster, even if it knows none of its members any more.
        let is_alone = !self.stands_by && self.peers.iter().all(|peer| peer.id == self.me.node_id);
        Ok(is_alone && !self.raft.is_initialized().await.map_err(|cause| cause.to_string())?)
    }

    /// Founds a cluster of one node, or makes its only voter the leader at once. `false` if other nodes have to agree.
    ///
    /// # Errors
    /// Raft has stopped, or the store failed.
    pub(crate) async fn stand_alone(&self) -> Result<bool, String> {
        let describe = |cause: &dyn fmt::Display| cause.to_string();
        if !self.raft.is_initialized().await.map_err(|cause| describe(&cause))? {
            let is_alone = self.is_lone_founder().await?;
            if is_alone {
                self.found(&BTreeMap::new()).await?;
            }
            return Ok(is_alone);
        }
        // Reads Raft's own state, because its metrics may be older.
        let membership = self.raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
        let membership = membership.await.map_err(|cause| describe(&cause))?;
        let is_alone = membership.voter_ids().eq([self.me.node_id]) && self.me.is_listed_in(&membership);
        if is_alone {
            // No other vote is needed, so there is nothing to wait for.
            self.raft.trigger().elect(false).await.map_err(|cause| describe(&cause))?;
        }
        Ok(is_alone)
    }

    /// Returns why this node cannot go on.
    async fn attend(&self) -> String {
        let mut logged_reason = String::new();
        let strangers = Lasting::new();
        loop {
            if self.is_settled() {
                let _ = tokio::time::timeout(WATCH_INTERVAL, self.me.addresses.corrected.notified()).await;
                if self.leads() && self.reaches_all() {
                    continue;
                }
            }
            // A leader records its address when it is elected. A later correction is handled like any other member's.
            if self.leads()
                && !self.is_settled()
                && self.own_address() != self.address
                && let Err(reason) = self.join(&[self.own_address()]).await
            {
                return reason;
            }

            let mut answers = self.ask_all().await;
            search::find_missing(&self.me, &self.network, &mut answers).await;
            let found = drop_strangers(&mut answers, self.me.node_id, self.me.cluster());
            let peers = Vec::from_iter(found.iter().map(ToString::to_string)).join(",");
            if found.is_empty() {
                if let Some(lasted_seconds) = strangers.ended() {
                    info!(lasted_seconds, "no other node responds at a coordinator's address any more");
                }
            } else if let Some(lasted_seconds) = strangers.failed_as(&peers, Duration::ZERO) {
                warn!(peers, lasted_seconds, "another node responds at a coordinator's address, and is ignored");
            }
            self.me.is_left_out.store(self.left_out(&answers).is_some(), Ordering::Relaxed);
            self.me.referral.send_replace(self.referral(&answers));
            if self.is_settled() {
                // The leader may have removed this node only because it was not needed. It then stands by as a spare.
                if let Some(addresses) = self.left_out(&answers)
                    && let Err(reason) = self.offer(&addresses).await
                {
                    return reason;
                }
                continue;
            }
            let mut pause = ASK_INTERVAL;
            match self.next_step(&answers) {
                Step::Refuse(reason) => return reason,
                Step::Wait(reason) if reason != logged_reason => {
                    info!(reason, "waiting to become part of the coordinators");
                    logged_reason = reason;
                }
                Step::Wait(_) => {}
                Step::Found if self.stands_by => {}
                Step::Found => {
                    if let Err(reason) = self.found(&answers).await {
                        return reason;
                    }
                }
                Step::Join(addresses) => {
                    // The leader decides when a node that joined by itself becomes a voter, and promotes several
                    // together. Such a node asks to join only if it is a voter already, to announce a new address.
                    let stands_by = match known(&answers, self.me.node_id) {
                        Known::Voter => false,
                        Known::Learner => self.stands_by,
                        Known::Nothing => self.stands_by || self.has_voted(),
                    };
                    let asked = match stands_by {
                        true => self.offer(&addresses).await,
                        false => self.join(&addresses).await.map(|()| false),
                    };
                    match asked {
                        Ok(is_offered) if is_offered => pause = WATCH_INTERVAL,
                        Ok(_) => {}
                        Err(reason) => return reason,
                    }
                }
            }
            tokio::time::sleep(thalweg_model::jittered(pause, rand::random())).await;
        }
    }

    /// Whether this node is a voter, with its own data identity and its current address.
    fn is_settled(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let node = CoordinatorNode { address: self.own_address(), identity: self.me.identity.clone() };
        membership.voter_ids().any(|id| id == self.me.node_id) && membership.get_node(&self.me.node_id) == Some(&node)
    }

    fn own_address(&self) -> String {
        self.me.addresses.own_or(&self.address)
    }

    fn leads(&self) -> bool {
        self.raft.server_metrics().borrow_watched().current_leader == Some(self.me.node_id)
    }

    /// If not, [`Formation::ask_all`] may find the missing node at another address.
    fn reaches_all(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        !now.membership_config.nodes().any(|(id, _)| self.network.is_failing(*id))
    }

    /// Asks the configured peers and the members to identify themselves. The responses are keyed by the peer that was
    /// asked.
    async fn ask_all(&self) -> Answers {
        let mut known: BTreeSet<CoordinatorPeer> = self.peers.iter().cloned().collect_tree();
        {
            let metrics = self.raft.server_metrics();
            let now = metrics.borrow_watched();
            let nodes = now.membership_config.membership().nodes();
            known.extend(nodes.map(|(id, node)| CoordinatorPeer { id: *id, address: node.address.clone() }));
        }
        let others = known.into_iter().filter(|peer| peer.id != self.me.node_id);
        let asked = others.map(|peer| async {
            let answer = self.network.identify(&peer.address).await.ok();
            (peer, answer)
        });
        futures_util::future::join_all(asked).await.into_iter().collect()
    }

    fn next_step(&self, answers: &Answers) -> Step {
        let view = View {
            id: self.me.node_id,
            identity: &self.me.identity,
            is_new: self.raft.server_metrics().borrow_watched().membership_config.membership().nodes().next().is_none(),
            peers: &self.peers,
        };
        view.next_step(answers)
    }

    /// The addresses at which to ask why this node was removed, if other nodes report a newer membership without it.
    fn left_out(&self, answers: &Answers) -> Option<Vec<String>> {
        let ours = {
            let metrics = self.raft.server_metrics();
            let now = metrics.borrow_watched();
            now.membership_config.log_id().map_or(0, |id| id.index)
        };
        let cluster = self.me.cluster();
        let newer = answers.iter().filter_map(|(peer, answer)| Some((peer, answer.as_ref()?))).filter(|(_, answer)| {
            Some(&answer.cluster_id) == cluster.as_ref()
                && answer.membership_id.is_some_and(|id| id.index > ours)
                && answer.leader != 0
        });
        let without = |answer: &IdentifyResponse| {
            answer.membership.as_ref().is_some_and(|known| known.nodes.iter().all(|node| node.id != self.me.node_id))
        };
        let knowing: Vec<_> = newer.filter(|(_, answer)| without(answer)).collect();
        (!knowing.is_empty()).then(|| addresses_to_ask(&knowing))
    }

    /// The leader of the newest membership without this node. A node that names itself as the leader is preferred.
    fn referral(&self, answers: &Answers) -> Option<Referral> {
        let cluster = self.me.cluster()?;
        let ours = answers.values().flatten().filter(|answer| answer.cluster_id == cluster);
        let named = ours.filter_map(|answer| {
            let nodes = &answer.membership.as_ref()?.nodes;
            let leader = nodes.iter().find(|node| node.id == answer.leader)?;
            let rank = (answer.membership_id?.index, answer.id == leader.id);
            nodes.iter().all(|node| node.id != self.me.node_id).then_some((rank, leader))
        });
        let ((membership_index, _), leader) = named.max_by_key(|(rank, _)| *rank)?;
        Some(Referral { leader: format!("{}@{}", leader.id, leader.address), membership_index })
    }

    /// Whether its log says that it was part of a cluster.
    fn has_voted(&self) -> bool {
        self.raft.server_metrics().borrow_watched().membership_config.membership().nodes().next().is_some()
    }

    /// Offers this node as a spare. `false` if no leader answers, and `Err` if the cluster refuses it.
    async fn offer(&self, addresses: &[String]) -> Result<bool, String> {
        for address in addresses {
            let Ok(channel) = self.network.connection(address) else { continue };
            let mut request = self.request(OfferRequest { id: self.me.node_id, address: self.own_address() });
            request.set_timeout(OFFER_TIMEOUT);
            match NodesClient::new(channel).offer(request).await {
                Ok(answer) => return self.judged(answer.into_inner().error.unwrap_or_default()).map(|()| true),
                // That node is down or does not lead, so try the next one.
                Err(status) => tracing::debug!(address, %status, "offered in vain"),
            }
        }
        Ok(false)
    }

    /// A request to join. That of a new node names a broker that the leader may refuse.
    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let broker = *self.me.new_broker.borrow();
        with_access(message, broker.filter(|_| !self.has_voted()))
    }

    /// `Err` if asking again would not help.
    fn judged(&self, refused: KafkaError) -> Result<(), String> {
        // A refusal by another cluster is not final: that cluster may have taken the address since this node probed it.
        let final_errors = [ErrorCode::InvalidVoterKey, ErrorCode::InvalidRegistration];
        if final_errors.iter().any(|error| refused.code == i32::from(error.code())) {
            return Err(self.me.refused(refused.message));
        }

        static REFUSALS: Lasting = Lasting::new();
        if refused.code == 0 {
            REFUSALS.ended();
            self.me.new_broker.send_replace(None);
        } else if let Some(lasted_seconds) = REFUSALS.failed_for(LEADER_CHANGE) {
            warn!(reason = refused.message, lasted_seconds, "not a coordinator of the cluster yet");
        }
        Ok(())
    }

    async fn found(&self, answers: &Answers) -> Result<(), String> {
        // The decision to found rests on Raft's metrics, which may not show an earlier founding yet.
        if self.raft.is_initialized().await.map_err(|cause| cause.to_string())? {
            return Ok(());
        }
        // Stored first: a founder that dies here founds the same cluster when it comes back.
        let cluster = self.me.cluster().unwrap_or_else(|| Bytes::copy_from_slice(&rand::random::<[u8; 16]>()));
        self.me.bind(&cluster).map_err(|cause| cause.to_string())?;
        let own = CoordinatorNode { address: self.own_address(), identity: self.me.identity.clone() };
        let mut members = BTreeMap::from([(self.me.node_id, own)]);
        for (peer, answer) in answers {
            if let Some(answer) = answer {
                let node = CoordinatorNode { address: peer.address.clone(), identity: answer.identity.clone() };
                members.insert(peer.id, node);
            }
        }
        let voters = format!("[{}]", Vec::from_iter(members.keys().map(u64::to_string)).join(", "));
        info!(%voters, "founding a cluster");
        self.raft.initialize(members).await.map_err(|cause| format!("the cluster cannot be founded: {cause}"))
    }

    /// `Err` if the cluster refuses this node.
    async fn join(&self, addresses: &[String]) -> Result<(), String> {
        for address in addresses {
            let Ok(channel) = self.network.connection(address) else { continue };
            let mut request = self.request(AddCoordinatorRequest { id: self.me.node_id, address: self.own_address() });
            request.set_timeout(JOIN_TIMEOUT);
            match AdminClient::new(channel).add_coordinator(request).await {
                Ok(answer) => {
                    return self.judged(answer.into_inner().error.unwrap_or_default());
                }
                // That node is down or does not lead, so try the next one.
                Err(status) => tracing::debug!(address, %status, "asked in vain to join"),
            }
        }
        Ok(())
    }
}

const ASK_INTERVAL: Duration = Duration::from_millis(300);
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that is far behind catches up meanwhile.
const JOIN_TIMEOUT: Duration = Duration::from_secs(45);
