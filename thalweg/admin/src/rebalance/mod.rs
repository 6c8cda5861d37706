//! Plans that move replicas and leaders.

pub mod log_dirs;
pub mod plan;
pub mod progress;
pub mod reassignment;
pub mod shares;
pub mod situation;

use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{Order, PlacementReport};

use crate::Notes;
use crate::broker::obstacles::held_by;
use crate::failure::Failure;

/// Cancels the running plan, if it has this `id`, and reverts its unfinished moves.
pub async fn cancel(admin: &Admin, id: Option<u64>, notes: &mut Notes) -> Result<(), Failure> {
    admin.order(&Order::End { id: id.unwrap_or(0), cancel: true }).await?;
    let left = admin.reassignments().await?.len();
    notes.push("cancelled the plan; completed moves are kept".to_owned());
    if left > 0 {
        notes.push(format!("{left} move(s) continue: too few of their old replicas are in sync to revert them"));
    }
    notes.extend(restart_warnings(&admin.placement().await?));
    Ok(())
}

/// One for each broker whose drain outlasts a cancelled plan.
pub fn restart_warnings(report: &PlacementReport) -> Notes {
    let draining = report.brokers.iter().filter(|broker| broker.is_draining).map(|broker| broker.id);
    let warning = |id| {
        format!("broker {id} is still draining, so its moves start again; `thalweg broker undrain {id}` ends that")
    };
    draining.filter(|id| !held_by(report, &[*id]).is_empty()).map(warning).collect()
}
