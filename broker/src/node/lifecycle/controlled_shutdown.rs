//! Hands this broker's partitions over before it stops (REPLICATION H5).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::warn;

use super::heartbeats::HeartbeatIntent;
use super::{BrokerLifecycle, CALL_TIMEOUT};
use crate::machine::node::stop_wait::{StopWait, Verdict};
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::partitions::Partition;

impl BrokerLifecycle {
    /// Asks the coordinators to move this broker's leaderships away, and waits for that for a limited time.
    pub async fn controlled_shutdown(&self, dirs: &LogDirs) {
        tokio::select! {
            biased;
            () = self.await_approval(dirs) => {}
            () = self.limit_handovers() => warn!("the coordinator has not moved every leadership away; stopping all the same"),
        }

        let image = self.services.image();
        for partition in self.led_partitions() {
            let uncommitted_records = partition.view().log_end_offset().since(partition.high_watermark());
            let registration = image.partition(partition.topic.as_str(), partition.index);
            if uncommitted_records > 0 && registration.is_some_and(|registration| registration.replicas.len() > 1) {
                warn!(
                    tp = %partition.tp(),
                    uncommitted_records,
                    "stopping without a handover; uncommitted records with acks=1 may be lost if another replica leads next"
                );
            }
        }
    }

    async fn await_approval(&self, dirs: &LogDirs) {
        while let Some(epoch) = self.broker_epoch() {
            // The coordinators must commit this, which takes longer than a usual heartbeat.
            match self.heartbeat(epoch, dirs, HeartbeatIntent::Stop, CALL_TIMEOUT).await {
                Ok(answer) if answer.may_shut_down => return,
                // A handover that has begun outlasts a failover of the coordinators.
                Err(error) if self.handover_backlog().await.is_none() => {
                    return warn!(%error, "stopping without the coordinator's leave");
                }
                Ok(_) | Err(_) => sleep(APPROVAL_INTERVAL).await,
            }
        }
    }

    /// Returns when the broker must stop without the approval.
    async fn limit_handovers(&self) {
        let mut wait = StopWait::new(self.services.clock.mono());
        let mut backlog = 0;
        loop {
            sleep(BACKLOG_INTERVAL).await;
            // A stuck disk can block a worker. That counts as no progress.
            backlog = timeout(WORKER_TIMEOUT, self.handover_backlog()).await.map_or(backlog, Option::unwrap_or_default);

            let now = self.services.clock.mono();
            match wait.observe(now, backlog) {
                Verdict::Wait => {}
                Verdict::Force => self.services.workers().tell_all(move |writer| writer.consider_handover(now, true)),
                Verdict::GiveUp => return,
            }
        }
    }

    /// `None` if no handover is under way.
    async fn handover_backlog(&self) -> Option<i64> {
        let led = self.led_partitions().map(|partition| (partition, ())).collect();
        let backlogs = self.services.workers().ask_each(led, |writer, ()| writer.handover_backlog()).await;
        backlogs.into_iter().flatten().flatten().reduce(i64::saturating_add)
    }

    fn led_partitions(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.services.partitions.all().into_iter().filter(|partition| partition.leader_epoch().is_some())
    }
}

const APPROVAL_INTERVAL: Duration = Duration::from_millis(50);
const BACKLOG_INTERVAL: Duration = Duration::from_millis(250);
const WORKER_TIMEOUT: Duration = Duration::from_secs(1);
