//! What the jobs of one leader epoch share: access to the bucket, the coordinators and the log.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_bucket::{Bucket, BucketError};
use thalweg_model::{LeaderEpoch, MonoTime, NodeId, Offset};
use thalweg_proto::v1::head_change::Kind;
use thalweg_proto::v1::{BucketHead, ObjectId};
use thalweg_storage::ReadError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::previous::Previous;
use crate::cluster::peers::PeerPool;
use crate::machine::image::{Image, PartitionImage};
use crate::machine::tier::upload::StepError;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::writer::PartitionWriter;

/// One partition, led by this broker in one epoch under one owner number.
pub(super) struct Term {
    pub manager: Arc<ReplicaManager>,
    pub slots: Arc<Slots>,
    pub partition: Arc<Partition>,
    pub epoch: LeaderEpoch,
    pub owner: u64,
    pub previous: Mutex<Option<Previous>>,
}

/// Bounds the work of all partitions of a broker. Each kind of job has its own slots, so that uploads which wait for the bucket do
/// not stop retention.
pub(super) struct Slots {
    pub uploads: Semaphore,
    pub listings: Semaphore,
    pub manifests: Semaphore,
    pub sweeps: Semaphore,
    pub repairs: Semaphore,
    pub peers: PeerPool,
    /// In bytes, for the footers that wait for their partition's next upload.
    pub footers: Arc<Semaphore>,
    /// Of the uploads that could use such a footer.
    pub continued_count: AtomicU64,
    /// When a lost footer last made the broker check all its partitions.
    alarmed_at: Mutex<Option<MonoTime>>,
    pub reads: Arc<Semaphore>,
    pub measurements: Arc<Semaphore>,
    /// In KiB, for the objects between their read and the end of their PUT.
    memory: Arc<Semaphore>,
}

/// Why a job did not finish.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The role, the head, the log or the configuration changed meanwhile. This is no problem to report.
    #[error("the partition changed")]
    Interrupted,
    #[error(
        "the bucket holds later uploads than the cluster's metadata knows, so this partition changes nothing in it; recover the \
         cluster as docs/operate/recovery.md describes"
    )]
    Ahead,
    #[error("{0}; the leader is writing a new list of the objects")]
    FooterLost(BucketError),
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("{0}")]
    Other(String),
}

impl Failure {
    /// For an error from reading a manifest.
    pub(super) fn of_manifest(error: BucketError) -> Failure {
        match error {
            BucketError::Missing { .. } | BucketError::Corrupt { .. } => Failure::FooterLost(error),
            error => Failure::Bucket(error),
        }
    }

    pub(super) fn kind(&self) -> StepError {
        match self {
            Failure::Ahead => StepError::Ahead,
            Failure::FooterLost(..) => StepError::FooterLost,
            Failure::Interrupted | Failure::Bucket(_) | Failure::Other(_) => StepError::Other,
        }
    }
}

impl Default for Slots {
    fn default() -> Slots {
        Slots {
            uploads: Semaphore::new(32),
            listings: Semaphore::new(32),
            manifests: Semaphore::new(16),
            sweeps: Semaphore::new(4),
            repairs: Semaphore::new(8),
            peers: PeerPool::new("thalweg-tier"),
            footers: Arc::new(Semaphore::new(64 << 20)),
            continued_count: AtomicU64::new(0),
            alarmed_at: Mutex::new(None),
            reads: Arc::new(Semaphore::new(2)),
            measurements: Arc::new(Semaphore::new(2)),
            memory: Arc::new(Semaphore::new(MEMORY_KIB as usize)),
        }
    }
}

impl Slots {
    /// More than the whole budget waits for all of it.
    pub(super) async fn memory(&self, bytes: u64) -> OwnedSemaphorePermit {
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX).min(MEMORY_KIB);
        Arc::clone(&self.memory).acquire_many_owned(kib).await.expect("slots are never closed")
    }
}

impl Term {
    /// The newest head that this broker knows. It is at least as new as the one that the log's writer has acted on.
    pub(super) fn head(&self) -> Result<Option<Arc<BucketHead>>, Failure> {
        let image = self.manager.next_image();
        let registration = registration(&image, &self.partition, self.manager.node_id());
        let is_current = registration.is_some_and(|registration| registration.leader_epoch == self.epoch);
        if !is_current || image.bucket.owner != self.owner {
            return Err(Failure::Interrupted);
        }
        Ok(image.head(self.partition.topic_id, self.partition.index).cloned())
    }

    /// [`Term::head`], if only its log start differs from the head that a step was decided on.
    pub(super) fn same_head(&self, decided: &BucketHead) -> Result<Arc<BucketHead>, Failure> {
        let is_same = |head: &Arc<BucketHead>| (head.commit, head.end_offset) == (decided.commit, decided.end_offset);
        self.head()?.filter(is_same).ok_or(Failure::Interrupted)
    }

    /// A log is truncated only after its leader has stepped down, so whatever was read before a successful call is committed data.
    pub(super) fn check_serving(&self) -> Result<(), Failure> {
        self.partition.check_leader(self.epoch).map(drop).map_err(|_| Failure::Interrupted)
    }

    pub(super) fn epoch_number(&self) -> u32 {
        self.epoch.0.unsigned_abs()
    }

    pub(super) fn bucket_url(&self) -> Option<String> {
        self.manager.next_image().bucket_url().map(str::to_owned)
    }

    /// This partition's newest object is lost. If the bucket was rolled back, so are those of others.
    pub(super) fn raise_alarm(&self) {
        let now = self.manager.clock.mono();
        let mut alarmed_at = self.slots.alarmed_at.lock().expect("no code panics while it holds this lock");
        if alarmed_at.is_none_or(|at| now.since(at) >= ALARM_PAUSE) {
            *alarmed_at = Some(now);
            super::suspect_all(&self.manager);
        }
    }

    /// The bucket, if this cluster still owns it (S9).
    pub(super) async fn own_bucket(&self) -> Result<Bucket, Failure> {
        let bucket = self.manager.bucket()?;
        if self.manager.confirm_owner().await? == self.owner { Ok(bucket) } else { Err(Failure::Interrupted) }
    }

    /// As [`Term::own_bucket`], but any confirmation from the number `first` on will do.
    pub(super) async fn own_bucket_since(&self, first: u64) -> Result<Bucket, Failure> {
        let bucket = self.manager.bucket()?;
        if self.manager.was_confirmed_since(first).await {
            self.head().map(|_| bucket)
        } else {
            self.own_bucket().await
        }
    }

    /// The partition's objects, or those that outrank `after`. Keys of another form are left alone.
    pub(super) async fn list(&self, bucket: &Bucket, after: Option<ObjectId>) -> Result<Vec<ObjectId>, Failure> {
        let folder = self.partition.bucket_folder();
        let listed = bucket.list(&folder.path(), after.map(|id| folder.key(id)).as_deref()).await?;
        Ok(listed.iter().filter_map(|object| folder.parse(&object.key)).collect())
    }

    /// Returns when the image shows the outcome.
    pub(super) async fn propose(&self, change: Kind) -> Result<(), Failure> {
        let (partition, before) = (&self.partition, self.head()?);
        let Err(reason) = self.manager.change_head(partition.topic_id, partition.index, self.epoch, change).await
        else {
            return Ok(());
        };
        let end = |head: Option<Arc<BucketHead>>| head.map(|head| (head.commit, head.end_offset));
        if end(self.head()?) != end(before) {
            return Err(Failure::Interrupted);
        }
        Err(Failure::Other(format!("the coordinators refused the new head: {reason}")))
    }

    pub(super) async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut PartitionWriter) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.manager.workers().ask(&self.partition, question).await.map_err(|_| Failure::Interrupted)
    }

    /// Runs `work` off the network threads, in one of `slots`.
    pub(super) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        slots: &Arc<Semaphore>,
        work: impl FnOnce(&Term) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let (slot, term) = (Arc::clone(slots).acquire_owned().await, Arc::clone(self));
        let done = tokio::task::spawn_blocking(move || {
            let _slot = slot;
            work(&term)
        });
        done.await.map_err(|error| Failure::Other(error.to_string()))?
    }

    /// The local bytes between two offsets.
    pub(super) async fn measure(self: &Arc<Self>, from: Offset, to: Offset) -> Result<u64, Failure> {
        if from >= to {
            return Ok(0);
        }
        self.blocking(&self.slots.measurements, move |term| {
            term.partition.view().bytes_between(from, to).map_err(|error| term.read_failed(from, error))
        })
        .await
    }

    /// Has the scrubber verify the log, unless a trim or an election explains the error.
    pub(super) fn read_failed(&self, offset: Offset, error: ReadError) -> Failure {
        match error {
            ReadError::OutOfRange { .. } => Failure::Interrupted,
            error => self.damaged(offset, &error),
        }
    }

    pub(super) fn damaged(&self, offset: Offset, error: &dyn std::error::Error) -> Failure {
        if self.check_serving().is_err() || offset < self.partition.view().log_start_offset() {
            return Failure::Interrupted;
        }
        self.partition.integrity().suspect(self.partition.tp(), offset);
        Failure::Other(format!("the local log cannot be read: {error}"))
    }
}

/// The partition's registration, if it names `node` as the leader. Unlike the partition's own role, this covers a held leader.
pub(super) fn registration<'a>(image: &'a Image, partition: &Partition, node: NodeId) -> Option<&'a PartitionImage> {
    let topic = image.topic(partition.topic.as_str()).filter(|topic| topic.id == partition.topic_id)?;
    topic.partitions.get(&partition.index).filter(|registration| registration.leader == Some(node))
}

const ALARM_PAUSE: Duration = Duration::from_secs(600);
const MEMORY_KIB: u32 = 128 << 10;
