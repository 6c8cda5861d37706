//! The leader carries out what `rebalance.auto` decides; see [`crate::planner::automatic`].

use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_proto::v1::EndPlan;
use thalweg_proto::v1::command::Kind;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::members::Members;
use crate::planner::automatic::{Action, Automatic, Settings};

/// Never returns; dropped when the leadership ends.
pub(crate) async fn run(members: &Members) {
    let (began, mut automatic) = (Instant::now(), Automatic::default());
    loop {
        sleep(LOOK_INTERVAL).await;
        let Some(settings) = Settings::of(members.shared.machine().state()) else {
            automatic = Automatic::default();
            members.shared.disk_reports.expire();
            continue;
        };
        let (view, mut taken) = (members.shared.view(), std::mem::take(&mut automatic));
        let (shared, now) = (members.shared.clone(), MonoTime(0).plus(began.elapsed()));
        // On another thread: the leader's sessions share this task.
        let look = tokio::task::spawn_blocking(move || {
            let action = taken.look(now, view.state(), settings, &shared.disk_reports.current());
            (taken, action)
        });
        let Ok((kept, action)) = look.await else { continue };
        automatic = kept;
        let command = match action {
            None => continue,
            Some(Action::Start(plan)) => {
                info!(moves = plan.steps.len(), "rebalance.auto starts a plan: {}", plan.cause);
                Kind::StartAutomaticPlan(plan)
            }
            Some(Action::Cancel { plan, broker }) => {
                warn!(plan, "rebalance.auto cancels its plan, which waits for the dead broker {broker}");
                Kind::EndPlan(EndPlan { id: plan, cancel: true })
            }
        };
        if let Err(cause) = members.decide(command).await {
            warn!(%cause, "the change of rebalance.auto was refused; it plans again later");
        }
    }
}

const LOOK_INTERVAL: Duration = Duration::from_secs(2);
