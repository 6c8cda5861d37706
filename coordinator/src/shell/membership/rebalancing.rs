//! The leader carries out what `rebalance.auto` decides; see [`crate::planner::automatic`].

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::extension::ExtendedCommand;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{DiskReport, EndPlan};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::members::Members;
use crate::planner::automatic::{Action, Automatic, Settings};

/// Each broker's latest report, and when it came.
#[derive(Default)]
pub(crate) struct DiskReports(Mutex<BTreeMap<NodeId, (Instant, DiskReport)>>);

impl DiskReports {
    pub fn insert(&self, report: DiskReport) {
        self.lock().insert(NodeId(report.broker_id), (Instant::now(), report));
    }

    fn current(&self) -> BTreeMap<NodeId, DiskReport> {
        let mut reports = self.lock();
        reports.retain(|_, (at, _)| at.elapsed() < REPORT_AGE_MAX);
        reports.iter().map(|(id, (_, report))| (*id, report.clone())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Instant, DiskReport)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Never returns; dropped when the leadership ends.
pub(crate) async fn run(members: &Members) {
    let (began, mut automatic) = (Instant::now(), Automatic::default());
    loop {
        sleep(LOOK_INTERVAL).await;
        let Some(settings) = Settings::of(members.shared.machine().state()) else {
            automatic = Automatic::default();
            members.disk_reports.lock().clear();
            continue;
        };
        let (view, mut taken) = (members.shared.view(), std::mem::take(&mut automatic));
        let (reports, now) = (members.disk_reports.clone(), MonoTime(0).plus(began.elapsed()));
        // On another thread: the leader's sessions share this task.
        let look = tokio::task::spawn_blocking(move || {
            let action = taken.look(now, view.state(), settings, &reports.current());
            (taken, action)
        });
        let Ok((kept, action)) = look.await else { continue };
        automatic = kept;
        let command = match action {
            None => continue,
            Some(Action::Start(plan)) => {
                info!(moves = plan.steps.len(), "rebalance.auto starts a plan: {}", plan.cause);
                ExtendedCommand::StartAutomaticPlan(plan).into_kind()
            }
            Some(Action::Cancel { plan, broker }) => {
                warn!(plan, "rebalance.auto cancels its plan, which waits for the dead broker {broker}");
                Kind::EndPlan(EndPlan { id: plan, cancel: true })
            }
        };
        if let Err(cause) = members.decide(command).await {
            warn!(?cause, "the change of rebalance.auto was refused; it plans again later");
        }
    }
}

const LOOK_INTERVAL: Duration = Duration::from_secs(2);
const REPORT_AGE_MAX: Duration = Duration::from_secs(60);
