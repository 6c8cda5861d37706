//! Adds and removes coordinators, and transfers the lead (REPLICATION R5).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AdmitCoordinator, KafkaError, Levels, NodeLevels, OfferCoordinator, RetireCoordinator};
use tracing::{info, warn};

use crate::error::ProposeError;
use crate::registry::features::command;
use crate::registry::outcome::Outcome;
use crate::registry::{error, features};
use crate::shell::raft::identity::Identity;
use crate::shell::raft::network::Network;
use crate::shell::raft::proposer::{Batcher, Raft, with_lease};
use crate::shell::raft::state_machine::Shared;
use crate::shell::raft::timers;
use crate::shell::raft::types::{CoordinatorNode, Membership, TypeConfig};

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Members {
    pub me: Arc<Identity>,
    pub raft: Raft,
    pub batcher: Batcher,
    pub network: Network,
    pub shared: Arc<Shared>,
    /// The levels of thalweg.version that this node supports.
    pub levels: Levels,
    /// `min.insync.replicas` in this node's file.
    pub file_min_isr: Option<i32>,
    /// The last term in which this node offered the lead to another; 0: none.
    pub handed_over: Arc<AtomicU64>,
}

/// Why a change of the members failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum MembersError {
    /// The caller gets this error.
    #[error("{}", .0.message)]
    Refused(KafkaError),
    #[error("{0}")]
    Propose(ProposeError),
}

impl From<ProposeError> for MembersError {
    fn from(cause: ProposeError) -> MembersError {
        MembersError::Propose(cause)
    }
}

impl Members {
    /// Makes the node at `address` a voter, or brings a member's address up to date. This node leads.
    ///
    /// # Errors
    /// The node does not answer, has another identity, or does not catch up in time. In the last case it stays a
    /// learner. The call can be repeated.
    pub(crate) async fn add(&self, id: u64, address: String) -> Result<(), MembersError> {
        self.learn(id, address).await?;
        if self.membership().voter_ids().any(|voter| voter == id) {
            return Ok(());
        }
        self.wait_until_caught_up(id).await?;
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await?;
        info!(coordinator = id, "a coordinator has become a voter");
        Ok(())
    }

    /// Replaces voters in one joint consensus, so that no intermediate set of voters can decide alone. The removed
    /// voters keep their ids, and can become voters again with the same data. This node leads.
    ///
    /// # Errors
    /// As for [`Members::add`] and [`Members::remove`], with the node that caused the error, if any. The voters are
    /// then unchanged.
    pub(crate) async fn replace(
        &self,
        add: BTreeMap<u64, String>,
        drop: &[u64],
    ) -> Result<(), (Option<u64>, MembersError)> {
        let ids: BTreeSet<u64> = add.keys().copied().collect_tree();
        for (id, address) in add {
            self.learn(id, address).await.map_err(|cause| (Some(id), cause))?;
        }
        for id in &ids {
            self.wait_until_caught_up(*id).await.map_err(|cause| (Some(*id), cause))?;
        }
        self.keep_founder_listed(drop).await.map_err(|cause| (None, cause))?;
        let drop = drop.iter().copied().collect();
        let both = vec![ChangeMembers::AddVoterIds(ids), ChangeMembers::RemoveVoters(drop)];
        self.change(ChangeMembers::Batch(both)).await.map_err(|cause| (None, cause))
    }

    /// A founder has never offered itself. Without its address, the leader could not recall it after the loss of its disk.
    async fn keep_founder_listed(&self, dropped: &[u64]) -> Result<(), MembersError> {
        let first = self.shared.machine().state().coordinators().next().cloned();
        let founder = first.filter(|node| dropped.contains(&node.id) && !node.removed && node.address.is_empty());
        let Some(founder) = founder else { return Ok(()) };
        let Some(address) = self.membership().get_node(&founder.id).map(|node| node.address.clone()) else {
            return Ok(());
        };
        self.decide(Kind::OfferCoordinator(OfferCoordinator { id: founder.id, identity: founder.identity, address }))
            .await
    }

    /// The entry of a joint consensus of the old and the new voters that is not finished yet.
    pub(crate) fn unfinished(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let is_joint = now.membership_config.membership().get_joint_config().len() > 1;
        is_joint.then(|| now.membership_config.log_id().as_ref().map_or(0, |id| id.index))
    }

    /// Finishes the change that a leader before this one began. This node leads.
    ///
    /// # Errors
    /// The change cannot be committed now, or another one is in progress.
    pub(crate) async fn finish(&self) -> Result<(), MembersError> {
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Adds a node as a learner, or updates its address.
    async fn learn(&self, id: u64, address: String) -> Result<(), MembersError> {
        let node = self.identified(id, address).await?;
        self.admit(id, &node).await?;
        let membership = self.membership();
        if membership.get_node(&id) == Some(&node) {
            return Ok(());
        }
        let identity = node.identity.clone();
        let nodes = BTreeMap::from([(id, node)]);
        self.change(match membership.get_node(&id) {
            Some(known) if known.identity.is_empty() || known.identity == identity => ChangeMembers::SetNodes(nodes),
            // Never replaces a member, so new data cannot inherit a vote.
            Some(_) | None => ChangeMembers::AddNodes(nodes),
        })
        .await
    }

    /// Binds `id` to the node's data. A member that had other data under this id is removed first, by a majority that does not
    /// include it. For Raft the node is then a new member, which has no votes or entries to remember.
    async fn admit(&self, id: u64, node: &CoordinatorNode) -> Result<(), MembersError> {
        let admission = AdmitCoordinator { id, identity: node.identity.clone() };
        let known = self.shared.machine().state().coordinator(id).cloned();
        if known.as_ref().is_some_and(|known| known.removed) {
            return self.decide(Kind::AdmitCoordinator(admission)).await;
        }
        let membership = self.membership();
        if let Some(old) =
            membership.get_node(&id).filter(|old| !old.identity.is_empty() && old.identity != node.identity)
        {
            self.check_is_gone(id, &old.address, &old.identity).await?;
            let (ids, is_voter) = (BTreeSet::from([id]), membership.voter_ids().any(|voter| voter == id));
            self.change(if is_voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) })
                .await?;
            warn!(coordinator = id, "a coordinator has lost its data; it has no vote until it is rebuilt");
        }
        match known {
            None => match self.decide(Kind::AdmitCoordinator(admission)).await {
                // The first leader has recorded the founders meanwhile. The node would take the registry's refusal as final.
                Err(MembersError::Refused(_)) if self.shared.machine().state().coordinator(id).is_some() => {
                    Err(refused(ErrorCode::RequestTimedOut, format!("coordinator {id} was just recorded; ask again")))
                }
                result => result,
            },
            Some(known) if known.identity == node.identity => Ok(()),
            // The membership alone decides on votes. Only a spare coordinator needs its record.
            Some(_) if self.level() < thalweg_proto::LEVEL_OF_RECOVERY => Ok(()),
            Some(known) => {
                self.check_is_gone(id, &known.address, &known.identity).await?;
                self.decide(Kind::ReadmitCoordinator(admission)).await
            }
        }
    }

    /// Refuses a second node with the id of one that is running.
    async fn check_is_gone(&self, id: u64, address: &str, identity: &[u8]) -> Result<(), MembersError> {
        if address.is_empty() || !self.network.identify(address).await.is_ok_and(|old| old.identity == identity) {
            return Ok(());
        }
        let message =
            format!("coordinator {id} is already running at {address}; give this node another coordinator.id");
        Err(refused(ErrorCode::InvalidVoterKey, message))
    }

    /// Identifies the node at `address`, and checks that it is coordinator `id` and can belong to this cluster.
    async fn identified(&self, id: u64, address: String) -> Result<CoordinatorNode, MembersError> {
        let who = self.network.identify(&address).await.map_err(|status| {
            refused(ErrorCode::NetworkException, format!("no coordinator answers at {address}: {}", status.message()))
        })?;
        if who.id != id {
            return Err(refused(
                ErrorCode::InvalidVoterKey,
                format!("at {address} is coordinator {}, not {id}", who.id),
            ));
        }
        if !who.cluster_id.is_empty() && Some(who.cluster_id) != self.me.cluster() {
            let message = format!("coordinator {id} at {address} belongs to another cluster; check the address");
            return Err(refused(ErrorCode::InconsistentClusterId, message));
        }
        let level = self.level();
        if !who.levels.is_some_and(|levels| levels.contains(level)) && level > 0 {
            let message = format!(
                "the cluster is at level {level} of thalweg.version, and coordinator {id} at {address} (version {}) cannot work \
                 at it; start the same version there as elsewhere",
                who.version
            );
            return Err(refused(ErrorCode::InvalidVoterKey, message));
        }
        Ok(CoordinatorNode { address, identity: who.identity })
    }

    /// Records the address of a spare coordinator. This node leads.
    ///
    /// # Errors
    /// As for [`Members::add`].
    pub(crate) async fn take_offer(&self, id: u64, address: String) -> Result<(), MembersError> {
        let node = self.identified(id, address).await?;
        self.admit(id, &node).await?;
        let recorded = self.shared.machine().state().coordinator(id).cloned();
        match recorded.filter(|known| !known.removed) {
            // Data of release 0.1.0 cannot bind the record to a new identity.
            Some(known) if known.identity != node.identity => {
                let message = format!("coordinator {id} was rebuilt, and can be a spare once the cluster serves");
                Err(refused(ErrorCode::RequestTimedOut, message))
            }
            Some(known) if known.address == node.address => Ok(()),
            Some(_) | None => {
                self.decide(Kind::OfferCoordinator(OfferCoordinator {
                    id,
                    identity: node.identity,
                    address: node.address,
                }))
                .await
            }
        }
    }

    /// Takes a node out of the cluster; its id is not used again. This node leads.
    ///
    /// # Errors
    /// There is no such node, or it is the last voter.
    pub(crate) async fn remove(&self, id: u64) -> Result<(), MembersError> {
        let membership = self.membership();
        let is_known = || self.shared.machine().state().coordinator(id).is_some_and(|node| !node.removed);
        if membership.get_node(&id).is_none() && is_known() {
            return self.decide(Kind::RetireCoordinator(RetireCoordinator { id })).await;
        }
        if membership.get_node(&id).is_none() {
            return Err(refused(ErrorCode::VoterNotFound, format!("there is no coordinator {id}")));
        }
        let is_voter = membership.voter_ids().any(|voter| voter == id);
        if is_voter && membership.voter_ids().count() == 1 {
            let message = format!("coordinator {id} is the last voter; add another one first");
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        // The id is retired first, so that no other node gets it if this call is interrupted.
        self.decide(Kind::RetireCoordinator(RetireCoordinator { id })).await?;
        let ids = BTreeSet::from([id]);
        self.change(if is_voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) }).await?;
        info!(coordinator = id, "a coordinator has been removed");
        Ok(())
    }

    /// Hands the lead to `to`, or to the voter that has caught up furthest; returns the new leader.
    ///
    /// # Errors
    /// The voters are changing, there is no such voter, or it did not take over in time; then this node stands for election again.
    pub(crate) async fn transfer_leader(&self, to: Option<u64>) -> Result<u64, MembersError> {
        let me = self.me.node_id;
        // A transfer would interrupt the change, and the old voters stay necessary until it is finished. A leader that stops
        // names no successor and cannot wait.
        if to.is_some() && self.unfinished().is_some() {
            let message = "a change of the coordinators is under way; ask again".to_owned();
            return Err(refused(ErrorCode::RequestTimedOut, message));
        }
        let Some(to) = to.or_else(|| self.successor()) else {
            return Err(refused(ErrorCode::VoterNotFound, "no other voter answers".to_owned()));
        };
        if !self.membership().voter_ids().any(|voter| voter == to) {
            return Err(refused(ErrorCode::VoterNotFound, format!("coordinator {to} is no voter")));
        }
        if to == me {
            return Ok(me);
        }
        let mut raft = self.raft.server_metrics();
        let term = raft.borrow_watched().vote.leader_id.term;
        self.handed_over.store(term, Ordering::SeqCst);
        self.raft.trigger().transfer_leader(to).await.map_err(|_| ProposeError::Stopped)?;
        let moved = async {
            loop {
                if let Some(leader) = raft.borrow_watched().current_leader.filter(|leader| *leader != me) {
                    return Some(leader);
                }
                raft.changed().await.ok()?;
            }
        };
        let timed_out = || refused(ErrorCode::RequestTimedOut, format!("coordinator {to} has not taken the lead over"));
        tokio::time::timeout(timers::election_timeout(&self.raft) * timers::TRANSFER_TIMEOUTS, moved)
            .await
            .ok()
            .flatten()
            .ok_or_else(timed_out)
    }

    /// Whether this node has begun a transfer of its leadership of `term`. The voters may then elect the target at any
    /// time.
    pub(crate) fn has_handed_over(&self, term: u64) -> bool {
        self.handed_over.load(Ordering::SeqCst) == term
    }

    /// The level of thalweg.version that this node has applied.
    pub(crate) fn level(&self) -> u32 {
        self.shared.machine().state().feature_level(features::VERSION)
    }

    /// Asks each coordinator for the levels that it supports; sorted by id.
    pub(crate) async fn describe_levels(&self) -> Vec<NodeLevels> {
        let membership = self.membership();
        let asked = membership.nodes().map(|(id, node)| async {
            let mut levels = NodeLevels { coordinator: true, id: *id, ..NodeLevels::default() };
            if *id == self.me.node_id {
                levels.answers = true;
                levels.file_min_isr = self.file_min_isr;
                levels.levels = Some(self.levels);
                levels.version = env!("CARGO_PKG_VERSION").to_owned();
                return levels;
            }
            match self.network.identify(&node.address).await {
                Ok(who) if who.id == *id => {
                    (levels.levels, levels.version, levels.answers) = (who.levels, who.version, true);
                    levels.file_min_isr = who.file_min_isr;
                }
                Ok(_) | Err(_) => levels.unknown = format!("it does not answer at {}", node.address),
            }
            levels
        });
        futures_util::future::join_all(asked).await
    }

    pub(crate) fn membership(&self) -> Membership {
        self.raft.server_metrics().borrow_watched().membership_config.membership().clone()
    }

    /// The responding voter with the longest log, other than this node.
    fn successor(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let voters: BTreeSet<u64> = now.membership_config.membership().voter_ids().collect_tree();
        let others = now.replication.iter().flatten().filter(|(id, _)| **id != self.me.node_id && voters.contains(id));
        let others = others.filter(|(id, _)| !self.network.is_failing(**id));
        others.max_by_key(|(_, matched)| **matched).map(|(id, _)| *id)
    }

    async fn wait_until_caught_up(&self, id: u64) -> Result<(), MembersError> {
        let mut raft = self.raft.metrics();
        let caught_up = async {
            loop {
                {
                    let now = raft.borrow_watched();
                    let last = now.last_log_index.unwrap_or(0);
                    let matched = now.replication.as_ref().and_then(|nodes| nodes.get(&id)).copied().flatten();
                    if matched.is_some_and(|matched| matched.index + LAG_MAX >= last) {
                        return Some(());
                    }
                }
                raft.changed().await.ok()?;
            }
        };
        let message = format!("coordinator {id} has not caught up yet; it goes on doing so, ask again");
        let timed_out = || refused(ErrorCode::RequestTimedOut, message);
        tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await.ok().flatten().ok_or_else(timed_out)
    }

    pub(crate) async fn decide(&self, kind: Kind) -> Result<(), MembersError> {
        // A node may ask to join before the first leader has set the level. Until then every command is refused.
        let founded = async {
            while self.level() == 0 {
                tokio::time::sleep(FOUNDING_POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(CHANGE_TIMEOUT, founded).await.map_err(|_| ProposeError::Unknown)?;
        self.decide_all(vec![kind]).await
    }

    /// Applies commands in one entry if they fit into one, and returns the first refusal.
    pub(super) async fn decide_all(&self, kinds: Vec<Kind>) -> Result<(), MembersError> {
        for outcome in self.batcher.submit_all(kinds.into_iter().map(command).collect()).await?.outcomes {
            if let Outcome::Refused(refused) = outcome {
                return Err(MembersError::Refused(refused));
            }
        }
        Ok(())
    }

    /// Makes one change of the membership, and returns once it is committed.
    pub(crate) async fn change(&self, change: ChangeMembers<u64, CoordinatorNode>) -> Result<(), MembersError> {
        let changing = with_lease(&self.raft, || self.raft.change_membership(change.clone(), false));
        let changed = tokio::time::timeout(CHANGE_TIMEOUT, changing).await;
        match changed {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(cause)) => Err(change_error(cause)),
            Err(_) => Err(MembersError::Propose(ProposeError::Unknown)),
        }
    }
}

fn change_error(cause: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> MembersError {
    match cause {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => ProposeError::not_leader(forward).into(),
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown.into(),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_))) => {
            let message = "another change of the coordinators is under way; ask again".to_owned();
            refused(ErrorCode::RequestTimedOut, message)
        }
        RaftError::APIError(cause) => refused(ErrorCode::InvalidRequest, cause.to_string()),
        RaftError::Fatal(_) => ProposeError::Stopped.into(),
    }
}

fn refused(code: ErrorCode, message: String) -> MembersError {
    MembersError::Refused(error(code, message))
}

/// Entries that a learner may lack when it becomes a voter.
const LAG_MAX: u64 = 1_000;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const FOUNDING_POLL_INTERVAL: Duration = Duration::from_millis(10);
