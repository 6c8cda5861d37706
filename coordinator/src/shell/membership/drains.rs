//! The leader carries out what [`crate::planner::drains`] decides.

use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_proto::v1::command::Kind;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::members::Members;
use crate::planner::drains::{Drains, unfinished};

/// Never returns; dropped when the leadership ends.
pub(crate) async fn run(members: &Members) {
    let (began, mut drains) = (Instant::now(), Drains::default());
    let refusals = Lasting::new();
    loop {
        sleep(LOOK_INTERVAL).await;
        let mut taken = std::mem::take(&mut drains);
        if unfinished(members.shared.machine().state()).next().is_none() {
            continue;
        }
        let _turn = members.shared.turns.placement.lock().await;
        let (view, now) = (members.shared.view(), MonoTime(0).plus(began.elapsed()));
        let shared = members.shared.clone();
        // On another thread: the leader's sessions share this task.
        let look =
            tokio::task::spawn_blocking(move || (taken.look(now, view.state(), &shared.disk_reports.current()), taken));
        let Ok((commands, kept)) = look.await else { continue };
        drains = kept;
        for command in commands {
            if let Kind::StartPlan(plan) = &command {
                info!(moves = plan.steps.len(), "starting a plan for the replicas that are left on draining brokers");
            }
            if let Err(cause) = members.decide(command).await {
                if let Some(lasted_seconds) = refusals.failed_for(LEADER_CHANGE) {
                    warn!(%cause, lasted_seconds, "a drain cannot continue yet");
                }
            } else if let Some(lasted_seconds) = refusals.ended() {
                info!(lasted_seconds, "the drain continues");
            }
        }
    }
}

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
