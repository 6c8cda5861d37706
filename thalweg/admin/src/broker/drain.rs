//! Moves all replicas off a broker.

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{Order, PlacementReport};
use thalweg_coordinator::planner::Goals;
use thalweg_model::ErrorCode;

use super::check_registered;
use super::obstacles::{first_names, held_by, obstacles};
use super::removal::check_room;
use crate::Notes;
use crate::failure::Failure;
use crate::rebalance::plan::{Moves, plan_moves};
use crate::rebalance::situation::Situation;

/// Marks a broker as draining and starts the moves that empty it. Returns no steps if they have to wait for another plan.
///
/// # Errors
/// Some replicas cannot leave. The broker stays draining, and the other replicas move.
pub async fn start(admin: &Admin, id: i32, notes: &mut Notes) -> Result<Moves, Failure> {
    check_registered(&admin.placement().await?, id)?;
    admin.order(&Order::Mark { broker: id, cordoned: None, draining: Some(true) }).await?;
    notes.push(format!("broker {id} is draining and gets no new replicas"));
    let situation = Situation::fetch(admin, false, notes).await.map_err(|cause| cause.at(GOES_ON))?;
    let mut moves = plan_moves(&situation, Goals::NONE, 0);
    // The coordinator then moves what fits.
    check_room(admin, &situation, &moves.steps).await.map_err(|cause| not_empty(id, cause.message()))?;
    if !moves.steps.is_empty() {
        match admin.order(&Order::Start { steps: moves.steps.clone() }).await {
            Ok(()) => notes
                .push(format!("started {} move(s); they continue if this command is interrupted", moves.steps.len())),
            Err(error) if error.code().is_some_and(|code| OVERTAKEN.contains(&code)) => {
                notes.push(
                    "another change came first; the moves start after it, even if this command is interrupted"
                        .to_owned(),
                );
                moves.steps.clear();
            }
            Err(error) => return Err(Failure::from(error).at(GOES_ON)),
        }
    }
    match obstacles(&situation.report, &[id]).as_slice() {
        [] => Ok(moves),
        found => Err(not_empty(id, &found.join(". "))),
    }
}

/// Stops a drain and cancels its remaining moves.
pub async fn stop(admin: &Admin, id: i32, notes: &mut Notes) -> Result<(), Failure> {
    check_registered(&admin.placement().await?, id)?;
    // First, or the coordinator could start the next plan in between.
    admin.order(&Order::Mark { broker: id, cordoned: None, draining: Some(false) }).await?;
    let report = thalweg_calls::confirmed_placement(admin, |_| true).await?;
    let is_leaving = |from: &[i32], to: &[i32]| from.contains(&id) && !to.contains(&id);
    if let Some(plan) = report.plan.filter(|plan| plan.steps.iter().any(|step| is_leaving(&step.from, &step.to))) {
        admin.order(&Order::End { id: plan.id, cancel: true }).await?;
        notes.push("cancelled the remaining moves; replicas that have moved stay on their new brokers".to_owned());
    }
    notes.push(format!("broker {id} accepts replicas again; to move some back, run `thalweg rebalance plan`"));
    Ok(())
}

/// Whether the coordinators confirm that the drain is complete. Adds the next step to `notes` if so.
pub async fn is_empty(admin: &Admin, id: i32, notes: &mut Notes) -> Result<bool, Failure> {
    is_empty_in(&read_placement(admin, id).await?, id, notes)
}

/// The placement, confirmed by the coordinators if it ends the drain.
pub async fn read_placement(admin: &Admin, id: i32) -> Result<PlacementReport, ClientError> {
    thalweg_calls::confirmed_placement(admin, |report| is_undrained(report, id) || held_by(report, &[id]).is_empty())
        .await
}

fn is_undrained(report: &PlacementReport, id: i32) -> bool {
    report.brokers.iter().any(|one| one.id == id && !one.is_draining)
}

/// [`is_empty`] for a result of [`read_placement`].
pub fn is_empty_in(report: &PlacementReport, id: i32, notes: &mut Notes) -> Result<bool, Failure> {
    let left = held_by(report, &[id]);
    if left.is_empty() {
        notes.push(format!(
            "broker {id} holds no replicas; `thalweg node remove {id}` takes its node out of the cluster"
        ));
    } else if is_undrained(report, id) {
        return Err(Failure::failed(format!("broker {id} has been undrained, and holds {}", first_names(&left))));
    }
    Ok(left.is_empty())
}

pub fn not_empty(id: i32, cause: &str) -> Failure {
    Failure::failed(format!(
        "broker {id} is not empty and must keep its data: {cause}. The drain continues when it can; end it \
         with `thalweg broker undrain {id}`"
    ))
}

const GOES_ON: &str = "the drain continues without this command";
/// The refusals of a plan that another plan, move or mark has overtaken.
const OVERTAKEN: [ErrorCode; 3] =
    [ErrorCode::ReassignmentInProgress, ErrorCode::InvalidRequest, ErrorCode::InvalidReplicaAssignment];
