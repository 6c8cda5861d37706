//! The brokers' part of removing nodes: which ids they have, whether their replicas fit elsewhere, and one drain for all.

pub mod names;

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{Order, PlanStep};
use thalweg_client::admin::report::{BrokerReport, EndpointReport};
use thalweg_common::format::bytes;
use thalweg_coordinator::planner::Goals;
use thalweg_model::NodeId;

use super::obstacles::{held_by, obstacles, takes_replicas};
use crate::Notes;
use crate::failure::Failure;
use crate::rebalance::plan::plan_moves;
use crate::rebalance::progress::{PlanProgress, progress_of};
use crate::rebalance::situation::Situation;

/// The registered brokers.
///
/// # Errors
/// A broker that is not fenced does not say which coordinator it runs.
pub async fn brokers(admin: &Admin) -> Result<Vec<names::Broker>, Failure> {
    let describe = async |report: BrokerReport| {
        let (id, mut coordinator) = (report.node_id, None);
        if !report.is_fenced {
            let too_old = || Failure::failed(format!("broker {id} runs an earlier version; upgrade it first"));
            coordinator = admin.broker_health(NodeId(id)).await?.ok_or_else(too_old)?.coordinator_id;
        }
        let first = report.endpoints.first().map(|endpoint| endpoint.listener.clone());
        let (own, others): (Vec<_>, Vec<_>) =
            report.endpoints.into_iter().partition(|endpoint| Some(&endpoint.listener) == first.as_ref());
        let addresses = |list: Vec<EndpointReport>| list.into_iter().map(|endpoint| endpoint.address).collect();
        Ok(names::Broker {
            id,
            addresses: addresses(own),
            other_addresses: addresses(others),
            is_up: !report.is_fenced,
            coordinator,
        })
    };
    // Unlike the report of a broker, the placement waits for the latest metadata.
    admin.placement().await?;
    try_join_all(admin.explain_any_broker().await?.brokers.into_iter().map(describe)).await
}

/// The moves that would empty the brokers. Changes nothing.
///
/// # Errors
/// Their replicas do not fit on the other brokers, or cannot be copied.
pub async fn preview(admin: &Admin, ids: &[i32]) -> Result<Vec<PlanStep>, Failure> {
    let mut situation = Situation::fetch(admin, false, &mut Notes::new()).await?;
    situation.report.brokers.iter_mut().for_each(|broker| broker.is_draining |= ids.contains(&broker.id));
    refuse_if_any(&obstacles(&situation.report, ids))?;
    if !situation.report.brokers.iter().any(takes_replicas) {
        return Err(Failure::failed("no broker that takes replicas would be left; start or uncordon one"));
    }
    let steps = plan_moves(&situation, Goals::NONE, 0).steps;
    check_room(admin, &situation, &steps).await?;
    Ok(steps)
}

/// # Errors
/// The steps would fill a broker's disks.
pub(super) async fn check_room(admin: &Admin, situation: &Situation, steps: &[PlanStep]) -> Result<(), Failure> {
    let mut arriving: BTreeMap<i32, u64> = BTreeMap::new();
    for step in steps {
        step.newcomers().for_each(|id| {
            *arriving.entry(id).or_default() += situation.copied_bytes(&step.topic, step.partition, NodeId(id))
        });
    }
    for (id, needed) in arriving {
        let reserve = admin.broker_health(NodeId(id)).await?.unwrap_or_default().reserve_bytes;
        let dirs = admin.log_dirs(NodeId(id)).await?;
        let online = dirs.iter().filter(|dir| dir.error.is_none());
        let uploaded = |path: &str| situation.uploaded_bytes(NodeId(id), path);
        let free: Option<u64> =
            online.map(|dir| Some(dir.usable_bytes?.saturating_add(uploaded(&dir.path)).saturating_sub(reserve))).sum();
        if let Some(free) = free.filter(|free| *free < needed) {
            return Err(Failure::failed(format!(
                "broker {id} would receive {} and has room for {}; add space or a broker, or cordon that one",
                bytes(needed),
                bytes(free)
            )));
        }
    }
    Ok(())
}

/// Starts the moves unless a plan is running. Returns the progress of that plan, and `None` once the brokers are empty.
///
/// # Errors
/// The drain makes no progress for now.
pub async fn continue_drain(admin: &Admin, ids: &[i32]) -> Result<Option<PlanProgress>, Failure> {
    let report = admin.placement().await?;
    if let Some(broker) = report.brokers.iter().find(|broker| ids.contains(&broker.id) && !broker.is_draining) {
        return Err(Failure::failed(format!("broker {} has been undrained", broker.id)));
    }
    if held_by(&report, ids).is_empty() {
        return Ok(None);
    }
    refuse_if_any(&obstacles(&report, ids))?;
    if let Some(plan) = &report.plan {
        let progress = progress_of(admin, &report, &plan.steps).await;
        return match progress.waits_for.first() {
            Some(id) => Err(Failure::failed(format!(
                "the running plan waits for broker {id}, which is down; start it, or run `thalweg rebalance cancel`"
            ))),
            None => Ok(Some(progress)),
        };
    }
    let mut arriving = report.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.adding);
    let awaited = arriving.find(|id| ids.contains(id)).copied();
    let situation = Situation::fetch(admin, false, &mut Notes::new()).await?;
    let steps = plan_moves(&situation, Goals::NONE, 0).steps;
    check_room(admin, &situation, &steps).await?;
    let progress = progress_of(admin, &report, &steps).await;
    // Without steps, moves that were started by hand have yet to finish.
    if !steps.is_empty() {
        admin.order(&Order::Start { steps }).await?;
    } else if let Some(id) = awaited {
        return Err(Failure::failed(format!(
            "a move to broker {id} has not been taken back, which needs enough other replicas in sync; see `thalweg partition list --moving`"
        )));
    }
    Ok(Some(progress))
}

fn refuse_if_any(obstacles: &[String]) -> Result<(), Failure> {
    if obstacles.is_empty() { Ok(()) } else { Err(Failure::failed(obstacles.join(". "))) }
}
