//! Reads the footers and backups from which logs restart (REPLICATION S6, S7, S12). The writers decide and change the logs.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use thalweg_bucket::{Bucket, BucketError, footer, manifest};
use thalweg_model::{Offset, TopicPartition};
use thalweg_proto::v1::{ObjectChunk, ObjectFooter};
use thalweg_wire::batch::{Batches, verify_crc};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use crate::machine::tiered_replica::{Opening, has_footer_at_end};
use crate::partition::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::writer::{PartitionWriter, Restart, StepError};

struct Restarts<'a> {
    manager: &'a ReplicaManager,
    dirs: &'a LogDirs,
    /// Separate, so that a held leader never waits behind followers or downloads.
    followers: Semaphore,
    leaders: Semaphore,
    downloads: Semaphore,
}

#[derive(Debug, thiserror::Error)]
enum RestartError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Step(#[from] StepError),
}

/// Runs at most one job for each replica.
pub(super) async fn run(manager: &ReplicaManager, dirs: &LogDirs) {
    let (followers, leaders) = (Semaphore::new(FOOTERS_MAX), Semaphore::new(FOOTERS_MAX));
    let restarts = Restarts { manager, dirs, followers, leaders, downloads: Semaphore::new(DOWNLOADS_MAX) };
    let integrity = &manager.partitions.integrity;
    let (mut jobs, mut running, mut asked_again) = (FuturesUnordered::new(), HashSet::new(), HashSet::new());
    loop {
        let wanted: Vec<TopicPartition> = tokio::select! {
            biased;
            () = integrity.restart_wanted.notified() => std::mem::take(&mut integrity.state().restarts).into_iter().collect(),
            Some(tp) = jobs.next() => {
                running.remove(&tp);
                asked_again.take(&tp).into_iter().collect()
            }
        };
        for tp in wanted {
            if running.insert(tp.clone()) {
                jobs.push(restarts.job(tp));
            } else {
                asked_again.insert(tp);
            }
        }
    }
}

impl Restarts<'_> {
    /// Ends when the replica needs nothing more.
    async fn job(&self, tp: TopicPartition) -> TopicPartition {
        let (workers, mut pause) = (self.manager.workers(), RETRY_PAUSE_MIN);
        while let Some(partition) = self.manager.partitions.partition(tp.topic.as_str(), tp.partition)
            && let Ok(Some(restart)) = workers.ask(&partition, PartitionWriter::wanted_restart).await
        {
            let error = match self.attempt(&partition, &restart).await {
                Ok(()) => continue,
                Err(error) => error.to_string(),
            };
            if pause == RETRY_PAUSE_MIN {
                warn!(%tp, error, "the log cannot restart from the bucket");
            } else {
                debug!(%tp, error, "the log still cannot restart from the bucket");
            }
            let must_retry = workers.ask(&partition, move |writer| writer.restart_failed(&restart, &error)).await;
            drop(partition);
            if must_retry == Ok(true) {
                sleep(pause).await;
                pause = (pause * 2).min(RETRY_PAUSE_MAX);
            }
        }
        tp
    }

    async fn attempt(&self, partition: &Arc<Partition>, restart: &Restart) -> Result<(), RestartError> {
        let opening = restart.leading.map(|(_, opening)| opening);
        if opening == Some(Opening::Download) {
            let _permit = self.downloads.acquire().await;
            return self.download(partition, restart).await;
        }
        let _permit = if opening.is_some() { &self.leaders } else { &self.followers }.acquire().await;
        let read = async {
            // These restarts are optional, and delete records on the strength of the head (S4).
            if opening != Some(Opening::Restart) && !restart.is_read_only {
                self.manager.confirm_owner().await?;
            }
            self.newest_footer(partition, restart).await
        };
        let late = || BucketError::Unavailable(format!("no footer arrived within {} s", FOOTER_TIMEOUT.as_secs()));
        let footer = match opening {
            Some(Opening::Restart) => read.await?,
            _ => timeout(FOOTER_TIMEOUT, read).await.map_err(|_| late())??,
        };
        let stray = self.stray_path(partition);
        self.step(partition, restart, move |writer, restart| match restart.leading {
            Some(_) => writer.restart_leader(restart, &footer, &stray),
            None => writer.restart_follower(&restart.head, &footer),
        })
        .await
    }

    /// An empty one if a trim has carried the head's end beyond its objects.
    async fn newest_footer(&self, partition: &Partition, restart: &Restart) -> Result<ObjectFooter, BucketError> {
        match restart.head.newest.filter(|_| has_footer_at_end(&restart.head)) {
            Some(newest) => footer::read(&self.manager.bucket()?, partition.bucket_folder(), &newest).await,
            None => Ok(ObjectFooter::default()),
        }
    }

    async fn download(&self, partition: &Arc<Partition>, restart: &Restart) -> Result<(), RestartError> {
        let (bucket, folder) = (self.manager.bucket()?, partition.bucket_folder());
        let newest = self.newest_footer(partition, restart).await?;
        let entries = manifest::load(&bucket, folder, &newest, Offset(restart.head.log_start_offset)).await?;
        let bytes = entries.iter().map(|entry| entry.data_bytes).fold(0, u64::saturating_add);
        info!(tp = %partition.tp(), object_count = entries.len(), bytes, "downloading a compacted log");
        let stray = self.stray_path(partition);
        let tail = self
            .step(partition, restart, move |writer, restart| writer.begin_download(restart, &newest, &stray))
            .await?;
        for entry in entries {
            let key = folder.key(entry.id.unwrap_or_default());
            let chunks = patiently(|| footer::read(&bucket, folder, &entry)).await?.chunks;
            let (bucket, key) = (&bucket, key.as_str());
            let read = move |chunk: ObjectChunk| patiently(move || read_chunk(bucket, key, chunk));
            let mut chunks = stream::iter(chunks).map(read).buffered(CHUNKS_AHEAD);
            while let Some(records) = chunks.next().await {
                let records = records?;
                self.step(partition, restart, move |writer, restart| writer.append_downloaded(restart, &records))
                    .await?;
            }
        }
        for slice in tail {
            let read =
                tokio::task::spawn_blocking(move || slice.read()).await.unwrap_or_else(|error| Err(error.into()));
            let records = read.map_err(|error| StepError::Refused(error.to_string()))?;
            self.step(partition, restart, move |writer, restart| writer.append_downloaded(restart, &records)).await?;
        }
        self.step(partition, restart, PartitionWriter::end_download).await
    }

    async fn step<T: Send + 'static>(
        &self,
        partition: &Arc<Partition>,
        restart: &Restart,
        step: impl FnOnce(&mut PartitionWriter, &Restart) -> Result<T, StepError> + Send + 'static,
    ) -> Result<T, RestartError> {
        let restart = restart.clone();
        let done = self.manager.workers().ask(partition, move |writer| step(writer, &restart)).await;
        Ok(done.unwrap_or(Err(StepError::Outdated))?)
    }

    fn stray_path(&self, partition: &Partition) -> PathBuf {
        let dir = self.dirs.at(&partition.dir).expect("a partition lies in one of the log directories");
        dir.new_stray_path(&partition.tp())
    }
}

/// Repeats a request for a while, because a download that fails begins again.
async fn patiently<T, F: Future<Output = Result<T, BucketError>>>(request: impl Fn() -> F) -> Result<T, BucketError> {
    for _ in 0..REQUEST_RETRIES_MAX {
        match request().await {
            Err(BucketError::Unavailable(_)) => sleep(RETRY_PAUSE_MAX).await,
            result => return result,
        }
    }
    request().await
}

async fn read_chunk(bucket: &Bucket, key: &str, chunk: ObjectChunk) -> Result<Bytes, BucketError> {
    let corrupt = || BucketError::Corrupt { key: key.to_owned(), detail: "a chunk has a wrong checksum" };
    let records = bucket.get_range(key, chunk.position..chunk.position.saturating_add(chunk.bytes.into())).await?;
    let verified = tokio::task::spawn_blocking(move || {
        let is_intact = crc32c::crc32c(&records) == chunk.crc
            && Batches::new(&records).all(|batch| batch.is_ok_and(|(_, batch)| verify_crc(batch).is_ok()));
        is_intact.then_some(records)
    });
    verified.await.ok().flatten().ok_or_else(corrupt)
}

const FOOTERS_MAX: usize = 32;
const DOWNLOADS_MAX: usize = 4;
/// Of about 4 MiB each.
const CHUNKS_AHEAD: usize = 4;
/// For a replica that can go on without the footer.
const FOOTER_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_RETRIES_MAX: u32 = 3;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
