//! Takes whole nodes out of the cluster. This node leads.
//!
//! A node exits once either of its ids is gone. Its broker must therefore be empty before its coordinator is retired, and its vote
//! must be handed over before its broker is unregistered.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    BeginShutdown, FenceBroker, MarkBroker, RemoveNodesRequest, RemoveNodesResponse, RetireCoordinator,
    UnregisterBroker,
};
use tracing::info;

use super::members::{Members, MembersError};
use super::voter_manager::Staffing;
use crate::error::ProposeError;
use crate::planner::coordinators::{Racks, ranked_spares};
use crate::planner::drains::check_removal;
use crate::planner::removal::{Voter, without};
use crate::registry::{error, ok};
use crate::shell::raft::blocking::blocking;

/// # Errors
/// A broker is not empty, the quorum would be lost, or the lead has moved. Repeating the call continues the removal.
pub(crate) async fn remove(
    members: &Members,
    request: RemoveNodesRequest,
) -> Result<RemoveNodesResponse, MembersError> {
    if request.validate_only && !request.begin_drain {
        return decide(members, &request).await;
    }
    let own = members.clone();
    members.shared.turns.alone(async move { decide(&own, &request).await }).await
}

/// Removes one coordinator, without giving its vote to a spare.
///
/// # Errors
/// The quorum would be lost, a broker that is not drained would stop with it, or as [`Members::remove`].
pub(crate) async fn remove_coordinator(members: &Members, id: u64) -> Result<(), MembersError> {
    let own = members.clone();
    let change = async move {
        let voters = voters(&own).await;
        if voters.len() > 1 {
            without(&voters, &[], &[id]).map_err(refused)?;
        }
        // `Members::remove` refuses the last voter with the better reason.
        if !matches!(voters[..], [only] if only.id == id) {
            check_no_broker_stops(&own, id).await?;
        }
        own.remove(id).await
    };
    members.shared.turns.alone(change).await
}

async fn check_no_broker_stops(members: &Members, id: u64) -> Result<(), MembersError> {
    let stored = members.shared.machine().state().coordinator(id).cloned();
    let address = match (members.membership().get_node(&id), stored) {
        // Its node has been asked to exit, and only the rest of an interrupted removal is left.
        (_, Some(stored)) if stored.removed => return Ok(()),
        (Some(member), _) => member.address.clone(),
        (None, Some(spare)) => spare.address,
        (None, None) => return Ok(()),
    };
    let broker = if id == members.me.node_id {
        *members.me.broker.lock()
    } else {
        members.network.broker_beside(id, &address).await
    };
    let Some(broker) = broker.filter(|broker| broker.0 < 0 || check_drained(members, *broker).is_err()) else {
        return Ok(());
    };
    let name = if broker.0 < 0 { "a broker that is starting".to_owned() } else { format!("broker {broker}") };
    Err(refused(format!(
        "the node of coordinator {id} also runs {name}, which would stop; remove the whole node with `thalweg node remove \
         coordinator/{id}`, or first restart it with --roles broker and --coordinators"
    )))
}

async fn decide(members: &Members, request: &RemoveNodesRequest) -> Result<RemoveNodesResponse, MembersError> {
    let (me, leaving) = (members.me.node_id, &request.coordinator_ids);
    let voters = voters(members).await;
    let (mut spares, mut racks) = (BTreeMap::new(), Racks::new());
    if voters.iter().any(|voter| leaving.contains(&voter.id)) {
        let staffing = Staffing::new(me, members.clone(), u64::MAX);
        staffing.ask_voters(&mut racks).await;
        spares = staffing.spares(&mut racks).await;
    }
    let staying = voters.iter().map(|voter| voter.id).filter(|id| !leaving.contains(id)).collect();
    let free = spares.keys().copied().filter(|id| !leaving.contains(id)).collect();
    let change = without(&voters, &Vec::from_iter(ranked_spares(&racks, staying, free)), leaving).map_err(refused)?;
    spares.retain(|id, _| change.add.contains(id));
    let kept = || voters.iter().filter(|voter| !leaving.contains(&voter.id));
    let response = RemoveNodesResponse {
        error: Some(ok()),
        voters: kept().map(|voter| voter.id).chain(change.add.iter().copied()).collect(),
        promoted: change.add,
    };
    if request.begin_drain {
        begin_drain(members, &request.broker_ids).await?;
    }
    if request.validate_only {
        return Ok(response);
    }
    request.broker_ids.iter().try_for_each(|id| check_drained(members, NodeId(*id)))?;
    if leaving.contains(&me) {
        let mut successor = kept().find(|voter| voter.responds).map(|voter| voter.id);
        if let (None, Some((id, address))) = (successor, spares.pop_first()) {
            members.add(id, address).await?;
            successor = Some(id);
        }
        members.transfer_leader(successor).await?;
        return Err(ProposeError::NotLeader { leader: None }.into());
    }
    // First, so that none of them is promoted, or returns as a spare, in the meantime.
    for id in leaving {
        let is_known = members.shared.machine().state().coordinator(*id).is_some();
        if is_known || members.membership().get_node(id).is_some() {
            members.decide(Kind::RetireCoordinator(RetireCoordinator { id: *id })).await?;
            members.me.stops.expect_removal(*id);
        }
    }
    if !change.drop.is_empty() {
        members.replace(spares, &change.drop).await.map_err(|(_, cause)| cause)?;
        change.drop.iter().for_each(|id| info!(coordinator = id, "a coordinator has been removed"));
    }
    for learner in leaving.iter().filter(|id| !change.drop.contains(id)) {
        if members.membership().get_node(learner).is_some() {
            members.remove(*learner).await?;
        }
    }
    for id in &request.broker_ids {
        unregister(members, *id).await?;
    }
    Ok(response)
}

async fn voters(members: &Members) -> Vec<Voter> {
    let membership = members.membership();
    let nodes = membership.voter_ids().filter_map(|id| Some((id, membership.get_node(&id)?.clone())));
    let probes: Vec<_> = nodes
        .map(|(id, node)| async move {
            if id == members.me.node_id {
                return Voter { id, responds: true };
            }
            let found = members.network.identify(&node.address).await.ok().filter(|found| found.id == id);
            let has_its_data = found.is_some_and(|found| node.identity.is_empty() || found.identity == node.identity);
            Voter { id, responds: has_its_data && !members.network.is_failing(id) }
        })
        .collect();
    join_all(probes).await
}

/// Marks all of the brokers in one entry, so that no replica moves from one of them to another.
async fn begin_drain(members: &Members, broker_ids: &[i32]) -> Result<(), MembersError> {
    let ids = blocking(|| {
        let view = members.shared.view();
        let ids: Vec<NodeId> =
            view.state().brokers().map(|(id, _)| id).filter(|id| broker_ids.contains(&id.0)).collect();
        check_removal(view.state(), &ids).map(|()| ids).map_err(refused)
    })?;
    let marks = ids.iter().map(|id| MarkBroker { broker_id: id.0, cordoned: None, draining: Some(true) });
    members.decide_all(marks.map(Kind::MarkBroker).collect()).await
}

fn check_drained(members: &Members, id: NodeId) -> Result<(), MembersError> {
    let machine = members.shared.machine();
    let state = machine.state();
    if state.broker(id).is_some_and(|broker| !broker.draining || state.replica_count(id) > 0) {
        return Err(refused(format!("broker {id} is not drained")));
    }
    Ok(())
}

async fn unregister(members: &Members, broker_id: i32) -> Result<(), MembersError> {
    let stored = members.shared.machine().state().broker(NodeId(broker_id)).map(|broker| broker.epoch);
    let Some(broker_epoch) = stored else { return Ok(()) };
    // The heartbeats of a broker that is shutting down do not unfence it.
    members.decide(Kind::BeginShutdown(BeginShutdown { broker_id, broker_epoch })).await?;
    members.decide(Kind::FenceBroker(FenceBroker { broker_id, broker_epoch })).await?;
    members.decide(Kind::UnregisterBroker(UnregisterBroker { broker_id })).await?;
    info!(broker = broker_id, "a broker has been removed");
    Ok(())
}

fn refused(message: String) -> MembersError {
    MembersError::Refused(error(ErrorCode::InvalidRequest, message))
}
