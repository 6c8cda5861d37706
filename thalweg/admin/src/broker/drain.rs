//! Moves all replicas off a broker.

use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::Order;
use thalweg_coordinator::planner::Goals;

use super::check_registered;
use super::obstacles::{first_names, held_by, obstacles};
use crate::Notes;
use crate::failure::Failure;
use crate::rebalance::plan::{Moves, plan_moves};
use crate::rebalance::situation::Situation;

/// Marks a broker as draining and starts the moves that empty it.
///
/// # Errors
/// Some replicas cannot leave. The broker stays draining, and the other replicas move.
pub async fn start(admin: &Admin, id: i32, notes: &mut Notes) -> Result<Moves, Failure> {
    check_registered(&admin.placement().await?, id)?;
    admin.order(&Order::Mark { broker: id, cordoned: None, draining: Some(true) }).await?;
    notes.push(format!("broker {id} is draining and gets no new replicas"));
    let situation = Situation::fetch(admin, false, notes).await?;
    let moves = plan_moves(&situation, Goals::NONE, 0);
    if !moves.steps.is_empty() {
        admin.order(&Order::Start { steps: moves.steps.clone() }).await?;
        notes.push(format!("started {} move(s); they continue if this command is interrupted", moves.steps.len()));
    }
    match obstacles(&situation.report, &[id]).as_slice() {
        [] => Ok(moves),
        found => Err(not_empty(id, &found.join(". "))),
    }
}

/// Stops a drain and cancels its remaining moves.
pub async fn stop(admin: &Admin, id: i32, notes: &mut Notes) -> Result<(), Failure> {
    let report = admin.placement().await?;
    check_registered(&report, id)?;
    let is_leaving = |from: &[i32], to: &[i32]| from.contains(&id) && !to.contains(&id);
    if let Some(plan) = report.plan.filter(|plan| plan.steps.iter().any(|step| is_leaving(&step.from, &step.to))) {
        admin.order(&Order::End { id: plan.id, cancel: true }).await?;
        notes.push("cancelled the remaining moves; replicas that have moved stay on their new brokers".to_owned());
    }
    admin.order(&Order::Mark { broker: id, cordoned: None, draining: Some(false) }).await?;
    notes.push(format!("broker {id} accepts replicas again; to move some back, run `thalweg rebalance plan`"));
    Ok(())
}

/// Checks the result once the moves have ended.
///
/// # Errors
/// The broker still holds replicas.
pub async fn check_empty(admin: &Admin, id: i32, notes: &mut Notes) -> Result<(), Failure> {
    let left = held_by(&admin.placement().await?, &[id]);
    if !left.is_empty() {
        return Err(not_empty(id, &format!("it still holds {}", first_names(&left))));
    }
    notes.push(format!("broker {id} holds no replicas; `thalweg node remove {id}` takes its node out of the cluster"));
    Ok(())
}

fn not_empty(id: i32, cause: &str) -> Failure {
    Failure::failed(format!(
        "broker {id} is not empty and must keep its data: {cause}. Repeat `thalweg broker drain {id}` later, or end the drain \
         with `thalweg broker undrain {id}`"
    ))
}
