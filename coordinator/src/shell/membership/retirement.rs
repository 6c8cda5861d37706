//! The leader retires the ids that a node had before it lost its disk and joined again at the same address (REPLICATION R10).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use thalweg_proto::v1::AdmitCoordinator;
use thalweg_proto::v1::command::Kind;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::members::{Members, MembersError};
use crate::planner::retirement::{Step, next_steps};
use crate::shell::raft::blocking::blocking_if;

/// Never returns; dropped when the leadership ends.
pub(crate) async fn run(members: &Members) {
    let mut last = (Vec::new(), Instant::now());
    let (coordinators, brokers) = (Lasting::new(), Lasting::new());
    loop {
        sleep(if last.1.elapsed() < LOOK_INTERVAL { BUSY_INTERVAL } else { LOOK_INTERVAL }).await;
        if members.level() < thalweg_proto::SERVING_LEVEL_MIN {
            continue;
        }
        if let Err(cause) = retire_coordinators(members).await {
            if let Some(lasted_seconds) = coordinators.failed_for(LEADER_CHANGE) {
                warn!(%cause, lasted_seconds, "a replaced coordinator cannot be retired yet");
            }
        } else if let Some(lasted_seconds) = coordinators.ended() {
            info!(lasted_seconds, "replaced coordinators can be retired again");
        }
        let has_fenced = members.shared.machine().state().brokers().any(|(_, broker)| broker.fenced && broker.draining);
        let steps = blocking_if(has_fenced, || next_steps(members.shared.machine().state()));
        // If the steps are the same as last time, they were refused.
        if steps.is_empty() || (steps == last.0 && last.1.elapsed() < RETRY_INTERVAL) {
            continue;
        }
        for step in &steps {
            match step {
                Step::Begin { old, new } => {
                    info!(%old, %new, "a new broker has the address of a lost one, and takes its replicas")
                }
                Step::Remove(old) => info!(%old, "removing a replaced broker, which has no replicas left"),
                Step::Reopen(_) | Step::Move(_) => {}
            }
        }
        if let Err(cause) = members.decide_all(steps.iter().map(Step::command).collect()).await {
            if let Some(lasted_seconds) = brokers.failed() {
                warn!(%cause, lasted_seconds, "a replaced broker cannot be retired yet");
            }
        } else if let Some(lasted_seconds) = brokers.ended() {
            info!(lasted_seconds, "replaced brokers can be retired again");
        }
        last = (steps, Instant::now());
    }
}

/// Unlists the coordinators without a vote at whose address another one of this cluster responds.
///
/// Their ids are not marked as removed: an address is no proof that the data is gone, and a node that returns with it may hold
/// the last copy of a partition. It then offers itself again.
async fn retire_coordinators(members: &Members) -> Result<(), MembersError> {
    let membership = members.membership();
    let mut addresses: BTreeMap<u64, String> = {
        let machine = members.shared.machine();
        let offered = machine.state().coordinators().filter(|node| !node.removed && !node.address.is_empty());
        offered.map(|node| (node.id, node.address.clone())).collect()
    };
    addresses.extend(membership.nodes().map(|(id, node)| (*id, node.address.clone())));
    for (id, address) in &addresses {
        let is_shared = addresses.iter().any(|(other, at)| other != id && at == address);
        if !is_shared || membership.voter_ids().any(|voter| voter == *id) {
            continue;
        }
        let Ok(found) = members.network.identify(address).await else { continue };
        if found.id == *id || Some(found.cluster_id) != members.me.cluster() {
            continue;
        }
        if membership.get_node(id).is_some() {
            members.change(ChangeMembers::RemoveNodes(BTreeSet::from([*id]))).await?;
        }
        let record = members.shared.machine().state().coordinator(*id).cloned();
        if let Some(record) = record.filter(|record| record.address == *address) {
            // Binding the id to the same data again drops its address.
            members.decide(Kind::ReadmitCoordinator(AdmitCoordinator { id: *id, identity: record.identity })).await?;
        }
        info!(old = id, new = found.id, address, "a coordinator has been replaced at its address");
    }
    Ok(())
}

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
