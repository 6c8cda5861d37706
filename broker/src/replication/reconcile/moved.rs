//! Keeps the log of a replica that was moved away until the bucket has shown its uploaded records (REPLICATION S4). The new replica
//! has not copied those.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_model::{Backoff, LeaderEpoch, Offset, TopicPartition};
use thalweg_proto::v1::BucketHead;
use thalweg_storage::{LogDir, PartitionLog};
use thalweg_world::lasting::Lasting;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tracing::{info, warn};

use super::Reconciler;
use crate::machine::image::Image;
use crate::machine::replication::loss_guard::AcceptedLoss;
use crate::machine::tier::replica::TierView;
use crate::partition::disk::log_dirs::FoundLog;
use crate::partition::manager::ReplicaManager;
use crate::tier::secure::{Log, MovedLog, SecureError, Securing};

#[derive(Default)]
pub(super) struct MovedLogs {
    waiting: BTreeMap<TopicPartition, Vec<Waiting>>,
    /// Each job returns whether its log may be deleted.
    pub jobs: JoinSet<(Arc<MovedLog>, bool)>,
}

struct Waiting {
    dir: Arc<LogDir>,
    log: Arc<MovedLog>,
    job: AbortHandle,
}

impl Reconciler {
    /// Deletes a log that has no replica here any more, now or once that is safe. `epoch`: the last that its replica knew.
    pub(super) fn retire(
        &mut self,
        path: PathBuf,
        log: PartitionLog,
        high_watermark: Offset,
        epoch: Option<LeaderEpoch>,
    ) {
        if self.may_return(log.topic_id(), log.topic_partition()) {
            return self.keep(path, log, high_watermark);
        }
        let (topic_id, index) = (log.topic_id(), log.topic_partition().partition);
        // A compacted log was then rebuilt from its backup, which may have had holes.
        let has_missed_loss = self.image.head(topic_id, index).is_some_and(|head| head.is_backup)
            && matches!(
                (self.image.accepted_loss(topic_id, index), epoch.or(log.latest_epoch())),
                (AcceptedLoss::At(loss), Some(known)) if known < loss
            );
        let log = Arc::new(MovedLog::new(log, high_watermark));
        let Some(dir) =
            self.dirs.at(&path).filter(|_| has_missed_loss || uploaded(&self.image, &log).is_some()).cloned()
        else {
            return self.delete(path, log.tp.clone(), log.take());
        };
        let job = match has_missed_loss {
            true => self.moved.jobs.spawn(std::future::ready((Arc::clone(&log), false))),
            false => self.moved.jobs.spawn(secure(Arc::clone(&self.manager), Arc::clone(&log), self.image.index)),
        };
        self.moved.waiting.entry(log.tp.clone()).or_default().push(Waiting { dir, log, job });
    }

    pub(super) async fn end_retirement(&mut self, moved: &Arc<MovedLog>, may_delete: bool) {
        let Some(all) = self.moved.waiting.get_mut(&moved.tp) else { return };
        let Some(waiting) = all.extract_if(.., |waiting| Arc::ptr_eq(&waiting.log, moved)).next() else { return };
        if all.is_empty() {
            self.moved.waiting.remove(&moved.tp);
        }
        let Some(found) = waiting.stop() else { return };
        if may_delete {
            self.delete(found.dir.path().to_owned(), moved.tp.clone(), Some(found.log));
            return self.start_file_work();
        }
        warn!(tp = %moved.tp, "the moved log may have records that the bucket lacks, and cannot upload them; it is kept as stray data");
        // Cancelled only at shutdown.
        let _ = spawn_blocking(move || found.set_aside()).await;
    }

    /// Before a log of this name is opened. A replica that comes back goes on with its old log.
    pub(super) fn recall(&mut self, tp: &TopicPartition) {
        for found in self.moved.waiting.remove(tp).into_iter().flatten().filter_map(Waiting::stop) {
            if self.image.topic_by_id(found.log.topic_id()).is_some() {
                self.found.entry(tp.clone()).or_default().push(found);
            } else {
                self.delete(found.dir.path().to_owned(), tp.clone(), Some(found.log));
            }
        }
    }
}

impl MovedLogs {
    /// The next start finds the logs again.
    pub(super) async fn close(&mut self) {
        let logs = Vec::from_iter(std::mem::take(&mut self.waiting).into_values().flatten().filter_map(Waiting::stop));
        let closed = spawn_blocking(move || {
            for error in logs.into_iter().filter_map(|found| found.log.close().err()) {
                warn!(%error, "a moved log was not closed cleanly");
            }
        });
        // Cancelled only when the process ends.
        let _ = closed.await;
    }
}

impl Waiting {
    fn stop(self) -> Option<FoundLog> {
        self.job.abort();
        Some(FoundLog { dir: self.dir, log: self.log.take()? })
    }
}

/// `index`: of the image that has moved the replica. An earlier one may lack the head from which the new replica started.
async fn secure(manager: Arc<ReplicaManager>, log: Arc<MovedLog>, index: u64) -> (Arc<MovedLog>, bool) {
    // One cause for all logs, because an outage of the bucket affects them all.
    static FAILURES: Lasting = Lasting::new();
    manager.reached(index).await;
    let (mut backoff, mut read_failure_count) = (BACKOFF, 0);
    loop {
        let slot = SLOTS.acquire().await;
        let Some((head, offsets)) = uploaded(&manager.next_image(), &log) else { return (log, true) };
        if head.is_unverified {
            drop(slot);
            tokio::time::sleep(BACKOFF.wait(0, rand::random())).await;
            continue;
        }
        let error = match Securing::new(&manager, Log::Moved(Arc::clone(&log)), &head).all(offsets).await {
            Ok(is_held) => {
                if backoff.is_failing()
                    && let Some(lasted_seconds) = FAILURES.ended()
                {
                    info!(lasted_seconds, "moved logs can be compared with the bucket again");
                }
                return (log, is_held);
            }
            Err(error) => error,
        };
        drop(slot);
        read_failure_count += u32::from(matches!(error, SecureError::Log(_)));
        if read_failure_count == READ_FAILURES_MAX {
            return (log, false);
        }
        if let Some(lasted_seconds) = FAILURES.failed() {
            warn!(tp = %log.tp, %error, lasted_seconds, "a moved log stays on the disk until the bucket shows its records");
        }
        tokio::time::sleep(backoff.next(rand::random())).await;
    }
}

fn uploaded(image: &Image, log: &MovedLog) -> Option<(Arc<BucketHead>, Range<Offset>)> {
    image.bucket_url()?;
    let head = image.head(log.topic_id, log.tp.partition)?;
    let config = image.tier_config(log.tp.topic.as_str());
    let tier = TierView { config, head: Some(head), is_read_only: image.bucket.is_read_only };
    let offsets = log.view.log_start_offset()..log.view.log_end_offset();
    Some((Arc::clone(head), if tier.awaits_verification() { offsets } else { tier.uploaded(offsets)? }))
}

const BACKOFF: Backoff = Backoff::from_millis(250, 15_000);
const READ_FAILURES_MAX: u32 = 5;
static SLOTS: Semaphore = Semaphore::const_new(32);
