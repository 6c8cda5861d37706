//! Cleans one replica: runs the storage's job on a blocking thread, and has the writer install each result.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::Offset;
use thalweg_storage::AppendError;
use thalweg_storage::cleaner::{CleanError, CleanStats, Progress};
use thalweg_world::lasting::Lasting;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use super::state::Failure;
use super::{backoff, pass_count, thread_count};
use crate::config::keys;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::replication::integrity::Cause;
use crate::partition::retention::file_delay;
use crate::partition::writer::PartitionWriter;

#[derive(Clone)]
struct Cleaning {
    manager: Arc<ReplicaManager>,
    partition: Arc<Partition>,
    is_brief: bool,
}

#[derive(Debug, thiserror::Error)]
enum PassError {
    #[error(transparent)]
    Clean(#[from] CleanError),
    #[error("the active segment cannot be rolled: {0}")]
    Roll(#[from] AppendError),
    #[error(transparent)]
    Panic(#[from] JoinError),
}

/// One cause for all logs, because a full or failed disk affects them all.
static POSTPONED: Lasting = Lasting::new();

/// Runs one pass, or as many as an operator's request needs. Returns whether the log may be due again at once.
pub(super) async fn clean(manager: Arc<ReplicaManager>, partition: Arc<Partition>, is_brief: bool) -> bool {
    let cleaning = Cleaning { manager, partition, is_brief };
    let requested = cleaning.partition.compaction.activity().requested;
    let result = match requested {
        Some(end) => cleaning.compact_to(end).await.map(|()| true),
        None => cleaning.pass(false).await.map(|stats| stats.is_some()),
    };
    let has_cleaned = matches!(result, Ok(true));
    let is_interrupted = matches!(result, Err(PassError::Clean(CleanError::Stale | CleanError::Cancelled)));
    let failure = result.err().and_then(|error| cleaning.failed(error));
    let mut activity = cleaning.partition.compaction.activity();
    if has_cleaned
        && activity.failure.is_some()
        && let Some(lasted_seconds) = POSTPONED.ended()
    {
        info!(tp = %cleaning.partition.tp(), lasted_seconds, "compaction continues");
    }
    (activity.is_running, activity.failure) = (false, failure.map(Box::new));
    if activity.requested == requested && (!is_interrupted || cleaning.partition.is_offline()) {
        activity.requested = None;
    }
    if activity.requested.is_some() {
        cleaning.manager.cleaner.wake.notify_one();
    }
    has_cleaned
}

impl Cleaning {
    async fn compact_to(&self, end: Offset) -> Result<(), PassError> {
        self.await_committed(end).await;
        let rolled_at = self.ask(|writer| writer.roll_for_cleaning(true)).await??;
        self.await_committed(rolled_at).await;
        while self.pass(true).await?.is_some_and(|stats| !stats.is_complete && stats.cleaned_offset < rolled_at) {}
        // A tombstone outlasts the pass that first cleans it, even with `delete.retention.ms=0`.
        self.pass(false).await.map(drop)
    }

    /// A follower learns the high watermark a moment after its leader. A replica that is out of sync is not waited for.
    async fn await_committed(&self, end: Offset) {
        let (partition, deadline) = (&self.partition, Instant::now() + COMMIT_WAIT);
        let is_in_sync = || {
            let image = self.manager.image();
            let registered = image.partition(partition.topic.as_str(), partition.index);
            registered.is_some_and(|found| found.isr.contains(&self.manager.node_id()))
        };
        while partition.high_watermark().min(partition.view().flushed_offset()) < end
            && Instant::now() < deadline
            && is_in_sync()
            && !self.is_cancelled()
        {
            self.manager.workers().send(partition, PartitionWriter::flush_soon);
            sleep(COMMIT_POLL).await;
        }
    }

    /// `None` if no pass is due.
    async fn pass(&self, is_forced: bool) -> Result<Option<CleanStats>, PassError> {
        let (manager, started) = (&self.manager, Instant::now());
        let job = self.ask(move |writer| writer.cleaning_job(is_forced)).await?.map_err(CleanError::from)?;
        let Some(mut job) = job else { return Ok(None) };
        let buffer_bytes = manager.running_value(manager.node_id(), keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE);
        let memory_bytes = buffer_bytes / pass_count(thread_count(manager), self.is_brief);
        let stats = loop {
            let cleaning = self.clone();
            let step = spawn_blocking(move || job.run(memory_bytes, &mut |bytes| cleaning.pace(bytes))).await??;
            let (progress, retired) =
                self.ask(|writer| (writer.install_cleaned(step), writer.log_mut().take_retired())).await?;
            if let Some(dirs) = manager.dirs() {
                dirs.remove_retired(retired, file_delay(manager, &self.partition));
            }
            match progress? {
                Progress::More(next) => job = next,
                Progress::Done(stats) => break stats,
            }
        };
        manager.metrics.cleaner.passes.inc();
        manager.metrics.cleaner.freed_bytes.inc_by(stats.freed_bytes);
        let CleanStats { cleaned_offset, read_bytes, freed_bytes, key_count, map_bytes, is_complete, .. } = stats;
        let (tp, ms) = (self.partition.tp(), started.elapsed().as_millis());
        info!(%tp, %cleaned_offset, read_bytes, freed_bytes, key_count, map_bytes, is_complete, ms, "log compacted");
        Ok(Some(stats))
    }

    /// Blocks for as long as the throttle requires.
    fn pace(&self, mut bytes: u64) -> ControlFlow<()> {
        let manager = &self.manager;
        manager.metrics.cleaner.io_bytes.inc_by(bytes);
        while !self.is_cancelled() {
            let rate = manager.running_value(manager.node_id(), keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND);
            let delay = manager.cleaner.throttle.delay(manager.clock.mono(), std::mem::take(&mut bytes), rate);
            if delay < SLEEP_MIN {
                return ControlFlow::Continue(());
            }
            std::thread::sleep(delay.min(SLEEP_MAX));
        }
        ControlFlow::Break(())
    }

    fn is_cancelled(&self) -> bool {
        self.manager.cleaner.stop.is_cancelled() || self.partition.is_offline() || self.partition.compaction.is_paused()
    }

    /// Reports an error and decides when to try again. `None` if the pass was only interrupted.
    fn failed(&self, error: PassError) -> Option<Failure> {
        let (tp, reason) = (self.partition.tp(), error.to_string());
        let delay = match error {
            PassError::Clean(CleanError::Cancelled | CleanError::Stale) => return None,
            PassError::Clean(CleanError::Shortage(_) | CleanError::LogDirOffline) | PassError::Roll(_) => {
                if let Some(lasted_seconds) = POSTPONED.failed() {
                    warn!(%tp, reason, lasted_seconds, "compaction is postponed");
                }
                backoff(&self.manager)
            }
            PassError::Clean(CleanError::Damaged(damage)) => {
                self.manager.workers().send(&self.partition, move |writer| {
                    if writer.log().confirms(&damage) {
                        writer.take_out_of_service(Cause::Damage(damage.to_string()));
                    }
                });
                backoff(&self.manager)
            }
            PassError::Clean(CleanError::Uncleanable { offset, .. }) => {
                error!(%tp, reason, "the log cannot be compacted");
                self.partition.integrity().suspect(tp, offset);
                UNCLEANABLE_RETRY
            }
            PassError::Panic(_) => {
                error!(%tp, reason, "the log cannot be compacted");
                UNCLEANABLE_RETRY
            }
        };
        Some(Failure { reason, retry_at: Instant::now() + delay })
    }

    async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut PartitionWriter) -> T + Send + 'static,
    ) -> Result<T, CleanError> {
        self.manager.workers().ask(&self.partition, call).await.map_err(|_| CleanError::Cancelled)
    }
}

const COMMIT_WAIT: Duration = Duration::from_secs(10);
const COMMIT_POLL: Duration = Duration::from_millis(10);
const SLEEP_MIN: Duration = Duration::from_millis(1);
/// A throttled pass notices a shutdown within this time.
const SLEEP_MAX: Duration = Duration::from_millis(50);
const UNCLEANABLE_RETRY: Duration = Duration::from_secs(600);
