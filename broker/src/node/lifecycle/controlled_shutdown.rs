//! Hands this broker's partitions over before it stops (REPLICATION H5 to H7).

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{MonoTime, NodeId};
use thalweg_world::lasting::Lasting;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::heartbeats::HeartbeatIntent;
use super::{BrokerLifecycle, CALL_TIMEOUT};
use crate::machine::node::stop_wait::{StopWait, Verdict};
use crate::machine::replication::worker_wait::STOP_WORKER_WAIT;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::partitions::Partition;

impl BrokerLifecycle {
    /// Asks the coordinators to move this broker's leaderships away, and waits for that for a limited time.
    pub(crate) async fn controlled_shutdown(&self, dirs: &LogDirs) {
        let began_at = self.services.clock.mono();
        let workers_until = began_at.plus(STOP_WORKER_WAIT);
        self.services.workers().send_all(move |writer| writer.plan_stop(began_at));
        self.await_workers_without_successor(workers_until).await;

        // The approval fences this broker, which fails the batches that are stored but not answered yet.
        let _ = timeout(CLOSING_WAIT, self.close_partitions_without_successor()).await;

        tokio::select! {
            biased;
            () = self.await_approval(dirs) => {}
            () = self.limit_handovers(workers_until) => warn!("the coordinator has not moved every leadership away; stopping all the same"),
        }

        let image = self.services.image();
        for partition in self.led_partitions() {
            let uncommitted_records = uncommitted_count(&partition);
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

    /// Waits for the ordered queues that no handover will wait for, because a restart loses their locks too (H7).
    async fn await_workers_without_successor(&self, workers_until: MonoTime) {
        // The writers respond after they have paused their ordered queues.
        let _ = timeout(CLOSING_WAIT, self.handover_backlog()).await;

        let mut awaited = Vec::from_iter(
            self.led_partitions()
                .filter(|partition| partition.deliveries.is_paused() && !self.has_successor(partition)),
        );
        loop {
            awaited.retain(|partition| partition.deliveries.are_in_flight());
            if awaited.is_empty() || self.services.clock.mono() >= workers_until {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        for partition in awaited {
            warn!(
                tp = %partition.tp(),
                "stopping while workers hold records of an ordered queue; their keys may be processed out of order"
            );
        }
    }

    async fn close_partitions_without_successor(&self) {
        let now = self.services.clock.mono();
        self.services.workers().send_all(move |writer| writer.begin_stop(now));
        while self.handover_backlog().await > 0 {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn await_approval(&self, dirs: &LogDirs) {
        let outage = Lasting::new();
        while let Some(epoch) = self.broker_epoch() {
            // The coordinators must commit this, which takes longer than a usual heartbeat.
            match self.heartbeat(epoch, dirs, HeartbeatIntent::Stop, CALL_TIMEOUT).await {
                Ok(answer) if answer.may_shut_down => return,
                Err(error) if self.led_partitions().next().is_none() => {
                    return info!(%error, "stopping without the coordinator's leave, because this broker leads nothing");
                }
                Err(error) if !self.should_await_failover() => {
                    return warn!(%error, "stopping without the coordinator's leave");
                }
                Err(error) => {
                    // A warning follows if the stop gives up.
                    if outage.failed().is_some() {
                        info!(%error, "no coordinator leads; asking again to stop");
                    }
                }
                Ok(_) => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether a new leader of the coordinators could still help with a handover. After the lease, only records at risk justify the wait.
    fn should_await_failover(&self) -> bool {
        let mut movable = self.led_partitions().filter(|partition| self.has_successor(partition));
        movable.any(|partition| self.services.may_lead() || uncommitted_count(&partition) > 0)
    }

    fn has_successor(&self, partition: &Partition) -> bool {
        let (image, node) = (self.services.image(), self.services.node_id());
        let may_succeed =
            |id: &NodeId| *id != node && image.brokers.get(id).is_some_and(|broker| !broker.shutting_down);
        let registration = image.partition(partition.topic.as_str(), partition.index);
        registration.is_some_and(|registration| registration.isr.iter().any(may_succeed))
    }

    pub(super) fn has_uncopied_records(&self) -> bool {
        let image = self.services.image();
        let has_followers = |partition: Arc<Partition>| {
            image
                .partition(partition.topic.as_str(), partition.index)
                .is_some_and(|registration| registration.isr.len() > 1)
        };
        let mut uncommitted = self.led_partitions().filter(|partition| uncommitted_count(partition) > 0);
        uncommitted.any(has_followers)
    }

    /// Returns when the broker must stop without the approval.
    async fn limit_handovers(&self, workers_until: MonoTime) {
        let mut wait = StopWait::new(self.services.clock.mono());
        let mut backlog = 0;
        loop {
            sleep(BACKLOG_INTERVAL).await;
            // A stuck disk can block a worker. That counts as no progress.
            backlog = timeout(WORKER_TIMEOUT, self.handover_backlog()).await.unwrap_or(backlog);

            let now = self.services.clock.mono();
            if now < workers_until && self.led_partitions().any(|partition| partition.deliveries.are_in_flight()) {
                wait.await_workers(now);
            }
            match wait.observe(now, backlog) {
                Verdict::Wait => {}
                Verdict::Force => self.services.workers().send_all(move |writer| writer.consider_handover(now, true)),
                Verdict::GiveUp => return,
            }
        }
    }

    async fn handover_backlog(&self) -> i64 {
        let now = self.services.clock.mono();
        let led = self.led_partitions().map(|partition| (partition, ())).collect();
        let backlogs = self.services.workers().ask_each(led, move |writer, ()| writer.handover_backlog(now)).await;
        backlogs.into_iter().flatten().fold(0, i64::saturating_add)
    }

    fn led_partitions(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.services.partitions.all().into_iter().filter(|partition| partition.leader_epoch().is_some())
    }
}

fn uncommitted_count(partition: &Partition) -> i64 {
    partition.view().log_end_offset().since(partition.high_watermark())
}

const CLOSING_WAIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const BACKLOG_INTERVAL: Duration = Duration::from_millis(250);
const WORKER_TIMEOUT: Duration = Duration::from_secs(1);
