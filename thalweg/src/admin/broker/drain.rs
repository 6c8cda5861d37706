//! Moves all replicas off a broker.

use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::Order;
use thalweg_coordinator::planner::Goals;

use super::check_registered;
use crate::admin::Notes;
use crate::admin::failure::Failure;
use crate::admin::rebalance::plan::{Moves, plan_moves};
use crate::admin::rebalance::situation::Situation;

/// Marks a broker as draining and starts the moves that empty it.
pub async fn start(admin: &Admin, id: i32, notes: &mut Notes) -> Result<Moves, Failure> {
    check_registered(&admin.placement().await?, id)?;
    admin.order(&Order::Mark { broker: id, cordoned: None, draining: Some(true) }).await?;
    notes.push(format!("broker {id} is draining and gets no new replicas"));
    let moves = plan_moves(&Situation::fetch(admin, false, notes).await?, Goals::NONE, 0);
    if !moves.steps.is_empty() {
        admin.order(&Order::Start { steps: moves.steps.clone() }).await?;
        notes.push(format!("started {} move(s); they continue if this command is interrupted", moves.steps.len()));
    }
    Ok(moves)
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

/// Checks the result once `moves` have ended.
///
/// # Errors
/// The broker still holds replicas; the notes name them.
pub async fn check_empty(admin: &Admin, id: i32, moves: &Moves, notes: &mut Notes) -> Result<(), Failure> {
    notes.extend(moves.stuck.iter().cloned());
    let report = admin.placement().await?;
    let (mut left, mut last) = (Vec::new(), Vec::new());
    for topic in &report.topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            if partition.isr == [id] {
                last.push(format!("{}-{index}", topic.name));
            } else if partition.replicas.contains(&id) {
                left.push(format!("{}-{index}", topic.name));
            }
        }
    }
    if last.is_empty() && left.is_empty() {
        notes.push(format!(
            "broker {id} holds no replicas; stop it, then unregister it with `thalweg broker remove {id}`"
        ));
        return Ok(());
    }
    if !last.is_empty() {
        notes.push(format!("broker {id} holds the last in-sync copy of {}; do not stop it", first_names(&last)));
    }
    if !left.is_empty() {
        notes.push(format!("broker {id} still holds {}", first_names(&left)));
    }
    Err(Failure::failed(format!(
        "broker {id} is not empty; start or uncordon brokers that can take the rest and type `thalweg broker drain {id}` again, or \
         `thalweg broker undrain {id}`"
    )))
}

/// The first few names.
fn first_names(names: &[String]) -> String {
    let shown = names.iter().take(10).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > 10 { format!("{shown} and {} more", names.len() - 10) } else { shown }
}
