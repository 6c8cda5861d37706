//! The log cleaner: finds the compacted replicas that are due, and cleans the most urgent first.

pub(crate) mod digest;
mod pass;
pub(crate) mod report;
pub(crate) mod state;
mod throttle;

use std::sync::{Arc, Weak};
use std::time::Duration;

use thalweg_storage::cleaner::{CleanerStatus, Due, Tombstones};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::manager::ReplicaManager;
use super::partitions::Partition;
use crate::config::keys;

pub(crate) struct LogCleaner {
    manager: Arc<ReplicaManager>,
    /// The most urgent replica is last. Weak, so that the files of a deleted partition are closed.
    queue: Vec<(Urgency, Weak<Partition>)>,
    /// Each returns whether it completed a pass.
    running: JoinSet<bool>,
    /// Whether all running passes are brief.
    are_all_brief: bool,
}

/// Why this broker cleans nothing.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the cleaner is off; remove log.cleaner.enable=false from the broker's configuration and restart it")]
pub(crate) struct Disabled;

/// Compared field by field; the greatest goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Urgency {
    is_requested: bool,
    /// A requested pass over a small log. It mostly waits for syncs, so [`BRIEF_PASS_COUNT`] of them count as one thread.
    is_brief: bool,
    overdue_ms: i64,
    dirty_per_mille: u32,
}

impl LogCleaner {
    pub(crate) fn new(manager: Arc<ReplicaManager>) -> LogCleaner {
        LogCleaner { manager, queue: Vec::new(), running: JoinSet::new(), are_all_brief: true }
    }

    /// Returns after `stop`, once the running passes have removed their files.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        stop.run_until_cancelled(self.schedule()).await;
        self.manager.cleaner.stop.cancel();
        while self.running.join_next().await.is_some() {}
    }

    async fn schedule(&mut self) {
        let mut next_survey = Instant::now();
        loop {
            if Instant::now() >= next_survey {
                self.survey().await;
                next_survey = Instant::now() + backoff(&self.manager);
            }
            self.start_passes();
            tokio::select! {
                biased;
                () = self.manager.cleaner.wake.notified() => next_survey = Instant::now(),
                Some(has_cleaned) = self.running.join_next() => {
                    if self.queue.is_empty() && has_cleaned.unwrap_or(false) {
                        next_survey = Instant::now();
                    }
                }
                () = sleep_until(next_survey) => {}
            }
        }
    }

    fn start_passes(&mut self) {
        let thread_count = thread_count(&self.manager);
        self.are_all_brief |= self.running.is_empty();
        while let Some((urgency, next)) = self
            .queue
            .pop_if(|(next, _)| self.running.len() < pass_count(thread_count, self.are_all_brief && next.is_brief))
        {
            if let Some(partition) = next.upgrade() {
                self.are_all_brief &= urgency.is_brief;
                partition.compaction.activity().is_running = true;
                self.running.spawn(pass::clean(Arc::clone(&self.manager), partition, urgency.is_brief));
            }
        }
    }

    /// Refills the queue and sets the gauges.
    async fn survey(&mut self) {
        let manager = &self.manager;
        if check_enabled(manager).is_err() {
            return;
        }
        let (mut due, mut statuses, mut failed_count, mut awaiting_count) = (Vec::new(), Vec::new(), 0, 0);
        for partition in manager.partitions.all() {
            let status = status_of(manager, &partition).await;
            let activity = partition.compaction.activity();
            let is_requested = activity.requested.is_some();
            let may_retry = activity.failure.as_ref().is_none_or(|failure| failure.retry_at <= Instant::now());
            let is_due = status.is_some_and(|status| status.due.is_some()) || activity.failure.is_some();
            if !activity.is_running && !activity.is_paused && (is_requested || (is_due && may_retry)) {
                due.push((Urgency::of(is_requested, status), Arc::downgrade(&partition)));
            }
            failed_count += i64::from(activity.failure.is_some());
            awaiting_count += i64::from(status.is_some_and(|status| {
                matches!(status.tombstones, Tombstones::AwaitReplicas { .. })
                    && !is_held_by_pause(manager, &partition, status.tombstones)
            }));
            statuses.extend(status);
        }
        due.sort_by_key(|(urgency, _)| *urgency);
        self.queue = due;

        let metrics = &manager.metrics.cleaner;
        metrics.partitions_failed.set(failed_count);
        metrics.partitions_awaiting_replicas.set(awaiting_count);
        metrics.dirty_bytes.set(statuses.iter().map(|status| status.dirty_bytes as i64).sum());
        metrics.uncleanable_bytes.set(statuses.iter().map(|status| status.uncleanable_bytes as i64).sum());
        metrics.overdue_seconds.set(statuses.iter().map(|status| status.overdue_ms / 1000).max().unwrap_or(0));
    }
}

impl Urgency {
    fn of(is_requested: bool, status: Option<CleanerStatus>) -> Urgency {
        // Expired tombstones add no dirty bytes, and busy logs would otherwise always go first.
        let ratio =
            |status: CleanerStatus| if status.due == Some(Due::Tombstones) { 1.0 } else { status.dirty_ratio() };
        let is_small = |status: CleanerStatus| {
            status.clean_bytes + status.dirty_bytes + status.uncleanable_bytes <= BRIEF_BYTES_MAX
        };
        Urgency {
            is_requested,
            is_brief: is_requested && status.is_some_and(is_small),
            overdue_ms: status.map_or(0, |status| status.overdue_ms),
            dirty_per_mille: (status.map_or(0.0, ratio) * 1000.0) as u32,
        }
    }
}

/// `None` for a replica that is not compacted or cannot be read. Rolls a segment that is past `max.compaction.lag.ms`.
async fn status_of(manager: &ReplicaManager, partition: &Arc<Partition>) -> Option<CleanerStatus> {
    if !partition.config().cleanup_policy.compact || partition.is_offline() {
        return None;
    }
    let status = manager.workers().ask(partition, |writer| {
        if let Err(error) = writer.roll_for_cleaning(false) {
            debug!(tp = %writer.partition().tp(), %error, "the active segment cannot be rolled for cleaning");
        }
        // The flushes of all requested logs then run together, and no pass waits for its own.
        if writer.partition().compaction.activity().requested.is_some() {
            writer.flush_soon();
        }
        writer.cleaner_status()
    });
    status.await.ok()?.ok()
}

/// Whether the expired tombstones would stay even if all replicas were in sync.
fn is_held_by_pause(manager: &ReplicaManager, partition: &Partition, tombstones: Tombstones) -> bool {
    let held = partition.first_held_tombstone(&manager.image(), manager.clock.bounds().earliest);
    matches!(tombstones, Tombstones::AwaitReplicas { offset } if held.is_some_and(|held| held < offset))
}

pub(crate) fn check_enabled(manager: &ReplicaManager) -> Result<(), Disabled> {
    manager.config.properties.read(keys::LOG_CLEANER_ENABLE).then_some(()).ok_or(Disabled)
}

fn thread_count(manager: &ReplicaManager) -> usize {
    manager.running_value(manager.node_id(), keys::LOG_CLEANER_THREADS).clamp(1, THREADS_MAX) as usize
}

/// How many passes run at a time. They share the memory for key maps equally.
fn pass_count(thread_count: usize, are_brief: bool) -> usize {
    if are_brief { (thread_count * BRIEF_PASS_COUNT).min(THREADS_MAX as usize) } else { thread_count }
}

fn backoff(manager: &ReplicaManager) -> Duration {
    manager.running_value(manager.node_id(), keys::LOG_CLEANER_BACKOFF_MS).min(BACKOFF_MAX)
}

/// Passes share the runtime's blocking threads with other work.
const THREADS_MAX: u64 = 64;
/// A worker syncs while it rolls and swaps segments, and its appends wait behind up to this many of those for each thread.
const BRIEF_PASS_COUNT: usize = 4;
const BRIEF_BYTES_MAX: u64 = 1 << 20;
/// Keeps the sum with an `Instant` in range.
const BACKOFF_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
