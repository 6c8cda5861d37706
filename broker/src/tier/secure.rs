//! Makes sure that the bucket holds a log's uploaded records, and uploads those again that it lacks (REPLICATION S4, S14).

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use thalweg_bucket::folder::Folder;
use thalweg_bucket::layout::PartitionFolder;
use thalweg_bucket::object::Object;
use thalweg_bucket::survey::{self, LocalLog, Survey};
use thalweg_bucket::{BucketError, copies, footer};
use thalweg_model::{LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter};
use thalweg_storage::{PartitionLog, ProducerReplay, ProducerSource, ReadView};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tracing::{debug, warn};

use super::upload::{object_bytes, source};
use crate::machine::replication::loss_guard::AcceptedLoss;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

/// One log, and a head that was committed for its partition.
pub(crate) struct Securing<'a> {
    manager: &'a ReplicaManager,
    log: Log,
    head: &'a BucketHead,
    /// No copy begins after it.
    deadline: Option<Instant>,
}

#[derive(Clone)]
pub(crate) enum Log {
    Replica(Arc<Partition>),
    Moved(Arc<MovedLog>),
}

/// The log of a replica that was moved to another broker.
pub(crate) struct MovedLog {
    pub tp: TopicPartition,
    pub topic_id: TopicId,
    pub view: Arc<ReadView>,
    high_watermark: Offset,
    log: Mutex<Option<PartitionLog>>,
}

/// What the bucket has just shown of some offsets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    /// The bucket has the offsets below this one.
    pub end: Offset,
    /// When the last of them were uploaded again.
    pub repaired_at: Option<Timestamp>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SecureError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("the local log cannot be read: {0}")]
    Log(String),
}

/// Whether the replica may drop all its records below the end of `head`.
pub(crate) async fn whole_log(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    head: &BucketHead,
) -> Result<bool, SecureError> {
    let view = partition.view();
    let start = view.log_start_offset().max(Offset(head.log_start_offset));
    let offsets = start..view.log_end_offset().min(Offset(head.end_offset));
    Ok(offsets.is_empty() || Securing::of(manager, partition, head).all(offsets).await?)
}

impl<'a> Securing<'a> {
    pub(crate) fn new(manager: &'a ReplicaManager, log: Log, head: &'a BucketHead) -> Securing<'a> {
        Securing { manager, log, head, deadline: None }
    }

    pub(crate) fn of(manager: &'a ReplicaManager, partition: &Arc<Partition>, head: &'a BucketHead) -> Securing<'a> {
        Securing::new(manager, Log::Replica(Arc::clone(partition)), head)
    }

    pub(crate) fn until(self, deadline: Instant) -> Securing<'a> {
        Securing { deadline: Some(deadline), ..self }
    }

    /// Confirms the owner (S9), and returns whether [`Securing::secure`] reaches the end of `offsets`.
    pub(crate) async fn all(&self, offsets: Range<Offset>) -> Result<bool, SecureError> {
        let late = |_| BucketError::Unavailable("it did not name its owner in time".to_owned());
        timeout(OWNER_WAIT, self.manager.confirm_owner()).await.map_err(late)??;
        let held = self.secure(offsets.clone()).await;
        let held = held.inspect_err(|error| debug!(tp = %self.log.tp(), %error, "no evidence from the bucket"))?;
        Ok(held.end >= offsets.end)
    }

    /// Counts the copies that the leader has yet to list. `offsets` lie within the head's.
    pub(crate) async fn secure(&self, offsets: Range<Offset>) -> Result<Held, SecureError> {
        if let Some(held) = self.listed(offsets.clone()).await? {
            return Ok(held);
        }
        let survey = self.repair(offsets.clone()).await?;
        Ok(self.readable(survey.entries(), offsets.start..survey.held_end(offsets)).await?)
    }

    /// `None` unless readers of the head find all of `offsets`.
    pub(crate) async fn listed(&self, offsets: Range<Offset>) -> Result<Option<Held>, SecureError> {
        match survey::evidence(&self.objects()?, self.head, offsets.clone()).await? {
            Some(entries) => Ok(Some(self.readable(&entries, offsets).await?)),
            None => Ok(None),
        }
    }

    /// Reads from each of the `entries` that has some of `offsets`.
    pub(crate) async fn readable(&self, entries: &[ObjectEntry], offsets: Range<Offset>) -> Result<Held, BucketError> {
        let mut within = entries.to_vec();
        within.retain(|entry| entry.base_offset.max(offsets.start.0) < entry.end_offset.min(offsets.end.0));
        self.objects()?.check_readable(&within).await?;
        let copied = within.iter().filter(|entry| entry.id.is_some_and(copies::is_copy));
        Ok(Held { end: offsets.end, repaired_at: copied.map(|entry| Timestamp(entry.uploaded_at_ms)).max() })
    }

    /// As [`Securing::secure`] for a caller that deletes nothing, and so needs no reads.
    pub(crate) async fn replace_missing(&self, offsets: Range<Offset>) -> Result<(), SecureError> {
        if survey::evidence(&self.objects()?, self.head, offsets.clone()).await?.is_none() {
            self.repair(offsets).await?;
        }
        Ok(())
    }

    /// Uploads those of `offsets` that only the log has, and returns what the bucket holds afterwards.
    pub(crate) async fn repair(&self, offsets: Range<Offset>) -> Result<Survey, SecureError> {
        let survey = self.survey().await?;
        let runs = survey.to_copy(&self.local_log(), offsets);
        if runs.is_empty() || self.head.is_backup {
            return Ok(survey);
        }
        drop(survey);
        for run in runs {
            self.copy(run).await?;
        }
        Ok(self.survey().await?)
    }

    pub(crate) async fn survey(&self) -> Result<Survey, BucketError> {
        let _slot = SURVEYS.acquire().await;
        Survey::take(&self.objects()?, self.head, self.loss_epoch()).await
    }

    async fn copy(&self, run: Range<Offset>) -> Result<(), SecureError> {
        let source = self.producer_source(run.start).await.ok_or_else(|| unreadable("it was closed"))?;
        let (mut producers, mut from) = (blocking(move || source.start(None).map_err(unreadable)).await?, run.start);
        while from < run.end && self.deadline.is_none_or(|deadline| Instant::now() < deadline) {
            let _slot = COPIES.acquire().await;
            let bucket = self.manager.bucket()?;
            self.manager.confirm_owner().await?;
            let object;
            (object, producers) = self.read(from..run.end, producers).await?;
            bucket.put(&self.log.folder().key(object.entry.id.unwrap_or_default()), object.buffers).await?;
            from = Offset(object.entry.end_offset);
        }
        if from > run.start {
            warn!(tp = %self.log.tp(), from = %run.start, to = %from, "the bucket had lost these offsets; they were uploaded again");
        }
        Ok(())
    }

    async fn read(
        &self,
        run: Range<Offset>,
        mut producers: ProducerReplay,
    ) -> Result<(Object, ProducerReplay), SecureError> {
        let range =
            source::Range { from: run.start, until: run.end, bytes: object_bytes(self.manager), covers: run.end };
        let (log, head, now) = (self.log.clone(), self.head.clone(), self.manager.clock.bounds().latest);
        blocking(move || {
            let content =
                source::read(log.view(), range, &mut producers).map_err(|error| log.failed(range.from, &error))?;
            let late = log.view().late_ranges(range.from..content.data.end_offset());
            let details = ObjectFooter {
                late: late.into_iter().map(footer::late_records).collect(),
                aborted: content.aborted,
                producers: producers.snapshot().into(),
                ..ObjectFooter::default()
            };
            Ok((copies::seal(&head, content.data, details, rand::random(), now), producers))
        })
        .await
    }

    async fn producer_source(&self, from: Offset) -> Option<ProducerSource> {
        match &self.log {
            Log::Replica(partition) => {
                self.manager.workers().ask(partition, move |writer| writer.log().producer_source(from)).await.ok()
            }
            Log::Moved(moved) => moved.log.lock().ok()?.as_ref().map(|log| log.producer_source(from)),
        }
    }

    fn local_log(&self) -> LocalLog<impl Fn(Offset) -> Option<LeaderEpoch>> {
        let view = self.log.view();
        let (high_watermark, is_leader) = match &self.log {
            Log::Replica(partition) => (partition.high_watermark(), partition.leader_epoch().is_some()),
            Log::Moved(moved) => (moved.high_watermark, false),
        };
        let is_current = is_leader || view.epoch_for(view.log_end_offset().plus(-1)) >= Some(self.loss_epoch());
        LocalLog {
            offsets: view.log_start_offset()..view.last_stable_offset(),
            committed_end: if is_current { high_watermark } else { Offset::ZERO },
            epoch_for: move |offset: Offset| view.epoch_for(offset),
        }
    }

    fn loss_epoch(&self) -> LeaderEpoch {
        match self.manager.next_image().accepted_loss(self.log.topic_id(), self.log.tp().partition) {
            AcceptedLoss::At(epoch) => epoch,
            AcceptedLoss::Never => LeaderEpoch::NONE,
        }
    }

    fn objects(&self) -> Result<Folder, BucketError> {
        Ok(Folder::new(self.manager.bucket()?, self.log.folder()))
    }
}

impl Log {
    fn view(&self) -> &ReadView {
        match self {
            Log::Replica(partition) => partition.view(),
            Log::Moved(moved) => &moved.view,
        }
    }

    fn tp(&self) -> TopicPartition {
        match self {
            Log::Replica(partition) => partition.tp(),
            Log::Moved(moved) => moved.tp.clone(),
        }
    }

    fn topic_id(&self) -> TopicId {
        match self {
            Log::Replica(partition) => partition.topic_id,
            Log::Moved(moved) => moved.topic_id,
        }
    }

    fn folder(&self) -> PartitionFolder {
        PartitionFolder::new(self.topic_id(), self.tp().partition)
    }

    /// Has the scrubber verify a replica, unless a deletion explains the error.
    fn failed(&self, offset: Offset, error: &source::SourceError) -> SecureError {
        if let Log::Replica(partition) = self
            && offset >= partition.view().log_start_offset()
        {
            partition.integrity().suspect(partition.tp(), offset);
        }
        unreadable(error)
    }
}

impl MovedLog {
    pub(crate) fn new(log: PartitionLog, high_watermark: Offset) -> MovedLog {
        let (tp, topic_id, view) = (log.topic_partition().clone(), log.topic_id(), log.view());
        MovedLog { tp, topic_id, view, high_watermark, log: Mutex::new(Some(log)) }
    }

    pub(crate) fn take(&self) -> Option<PartitionLog> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SecureError> + Send + 'static,
) -> Result<T, SecureError> {
    tokio::task::spawn_blocking(work).await.map_err(unreadable)?
}

fn unreadable(error: impl std::fmt::Display) -> SecureError {
    SecureError::Log(error.to_string())
}

const OWNER_WAIT: Duration = Duration::from_secs(10);
/// Each holds a whole manifest in memory.
static SURVEYS: Semaphore = Semaphore::const_new(8);
/// Each holds an object in memory.
static COPIES: Semaphore = Semaphore::const_new(4);
