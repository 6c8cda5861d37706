//! The gRPC services. Each call only asks the sessions, proposes a command or reads the registries.

mod admin;
mod admission;
mod certificates;
mod changes;
pub(crate) mod clocks;
mod consumers;
pub(crate) mod diagnoses;
mod elections;
mod group;
mod group_changes;
mod lags;
mod links;
mod migration;
mod nodes;
mod operations;
mod pauses;
mod prefix_limits;
mod queries;
pub(crate) mod raft;
mod reachability;
mod rebalancing;
pub(crate) mod recovery;
mod registry;
mod replicas;
mod resets;
mod retention_groups;
mod schemas;
mod security;
mod shares;
mod starts;
mod streams;
mod tiering;
mod transactions;
mod undeletion;

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use thalweg_proto::v1::KafkaError;
use thalweg_world::Clock;
use tonic::{Code, Status};

use super::connections::Connections;
use super::stamped;
use crate::error::ProposeError;
use crate::registry::error;
use crate::registry::features::command;
use crate::registry::outcome::Outcome;
use crate::session::events::{Call, Reply};
use crate::settings::CoordinatorSettings;
use crate::shell::leader::{CallError, Sessions};
use crate::shell::membership::members::Members;
use crate::shell::raft::proposer::{Batcher, Raft, Settled, confirm_lead};
use crate::shell::raft::state_machine::Shared;

/// The state that all services share.
#[derive(Clone)]
pub(crate) struct Services {
    pub node_id: u64,
    pub raft: Raft,
    pub shared: Arc<Shared>,
    pub batcher: Batcher,
    pub sessions: Sessions,
    pub members: Members,
    pub connections: Connections,
    pub settings: Arc<CoordinatorSettings>,
    pub clock: Clock,
    /// See [`super::port`].
    pub is_private: bool,
}

impl Services {
    async fn ask(&self, call: Call) -> Result<Reply, Status> {
        self.sessions.forward(call, stamped::current()).await.map_err(|error| match error {
            CallError::Failed(cause) => self.status(cause),
            CallError::Fenced(standing) => stamped::refusal(standing),
        })
    }

    async fn propose(&self, kind: thalweg_proto::v1::command::Kind) -> Result<Settled, Status> {
        // Commands keep their order from here on, so a retry after a later fencing cannot overtake this one.
        if let Some(stamp) = stamped::current() {
            // A new leader may not have applied the fencing yet.
            self.barrier().await?;
            let standing = self.shared.standing(self.clock.mono(), stamp.broker_id);
            if !standing.admits(stamp) {
                return Err(stamped::refusal(standing));
            }
        }
        self.batcher.submit(command(kind)).await.map_err(|cause| self.status(cause))
    }

    /// See [`confirm_lead`].
    async fn barrier(&self) -> Result<(), Status> {
        confirm_lead(&self.raft).await.map_err(|cause| self.status(cause))
    }

    /// UNAVAILABLE, with the leader's "id@host:port" in `thalweg-leader` (common.proto), where the call certainly had no
    /// effect; ABORTED where that is not known.
    fn status(&self, cause: ProposeError) -> Status {
        let leader = match &cause {
            ProposeError::NotLeader { leader: Some((id, address)) } if *id != self.node_id => format!("{id}@{address}"),
            ProposeError::NotLeader { .. } => self.known_leader(),
            ProposeError::Stopped | ProposeError::Unknown => return Status::aborted(cause.to_string()),
        };
        let mut status = Status::new(Code::Unavailable, cause.to_string());
        if let Ok(value) = self.referral().unwrap_or(leader).parse() {
            status.metadata_mut().insert(LEADER, value);
        }
        status
    }

    fn referral(&self) -> Option<String> {
        let own_index = self.raft.server_metrics().borrow_watched().membership_config.log_id().map_or(0, |id| id.index);
        let referral = self.members.me.referral.borrow();
        referral.as_ref().filter(|heard| heard.membership_index >= own_index).map(|heard| heard.leader.clone())
    }

    fn known_leader(&self) -> String {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let Some(leader) = now.current_leader.filter(|leader| *leader != self.node_id) else { return String::new() };
        let node = now.membership_config.get_node(&leader);
        node.map(|node| format!("{leader}@{}", node.address)).unwrap_or_default()
    }
}

/// The error for a session's reply that does not match its call, which would be a bug.
fn mismatch(what: &str) -> Status {
    Status::internal(format!("the coordinator gave an answer of another kind to {what}"))
}

fn refusal(outcome: Outcome) -> KafkaError {
    match outcome {
        Outcome::Refused(refused) => refused,
        _ => error(thalweg_model::ErrorCode::UnknownServerError, "the coordinator came to an outcome of another kind"),
    }
}

const LEADER: &str = "thalweg-leader";
