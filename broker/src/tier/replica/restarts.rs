//! Reads the footers and backups from which logs restart (REPLICATION S6, S7, S12). The writers decide and change the logs.

mod download;

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use thalweg_bucket::folder::unless_lost;
use thalweg_bucket::{BucketError, footer, remains};
use thalweg_model::{Backoff, TopicPartition};
use thalweg_proto::v1::ObjectFooter;
use thalweg_world::lasting::Lasting;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use crate::machine::tier::replica::{Opening, has_footer_at_end};
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::writer::{PartitionWriter, Restart, StepError};
use crate::tier::secure::{self, SecureError};

struct Restarts<'a> {
    manager: &'a ReplicaManager,
    dirs: &'a LogDirs,
    /// Separate, so that a held leader never waits behind followers or downloads.
    followers: Semaphore,
    leaders: Semaphore,
    downloads: Semaphore,
    /// One cause for all logs, because an outage of the bucket affects them all.
    failures: Lasting,
}

#[derive(Debug, thiserror::Error)]
enum RestartError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Step(#[from] StepError),
    #[error("the bucket may lack records that the disk has")]
    LastCopy,
}

/// Runs at most one job for each replica.
pub(super) async fn run(manager: &ReplicaManager, dirs: &LogDirs) {
    let (followers, leaders) = (Semaphore::new(FOOTERS_MAX), Semaphore::new(FOOTERS_MAX));
    let restarts = Restarts {
        manager,
        dirs,
        followers,
        leaders,
        downloads: Semaphore::new(DOWNLOADS_MAX),
        failures: Lasting::new(),
    };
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
        if let Some(partition) = self.manager.partitions.partition(tp.topic.as_str(), tp.partition) {
            super::evidence::clear(self.manager, &partition, self.stray_path(&partition)).await;
        }
        let (workers, mut backoff) = (self.manager.workers(), BACKOFF);
        while let Some(partition) = self.manager.partitions.partition(tp.topic.as_str(), tp.partition)
            && let Ok(Some(restart)) = workers.ask(&partition, PartitionWriter::wanted_restart).await
        {
            let error = match self.attempt(&partition, &restart).await {
                Ok(()) => {
                    if backoff.is_failing()
                        && let Some(lasted_seconds) = self.failures.ended()
                    {
                        info!(lasted_seconds, "logs restart from the bucket again");
                    }
                    continue;
                }
                Err(error) => error.to_string(),
            };
            if let Some(lasted_seconds) = self.failures.failed() {
                warn!(%tp, error, lasted_seconds, "the log cannot restart from the bucket");
            } else {
                debug!(%tp, error, "the log still cannot restart from the bucket");
            }
            let must_retry = workers.ask(&partition, move |writer| writer.restart_failed(&restart, &error)).await;
            drop(partition);
            if must_retry == Ok(true) {
                sleep(backoff.next(rand::random())).await;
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
        let is_optional = opening != Some(Opening::Restart);
        let footer = if is_optional {
            let read = async {
                self.confirm_bucket(restart).await?;
                self.newest_footer(partition, restart).await
            };
            let late = |_| BucketError::Unavailable(format!("no footer arrived within {} s", FOOTER_TIMEOUT.as_secs()));
            timeout(FOOTER_TIMEOUT, read).await.map_err(late)??
        } else {
            self.remaining_footer(partition, restart).await?
        };
        // A restart deletes the records on the disk (S4).
        let keeps_files = match secure::whole_log(self.manager, partition, &restart.head).await {
            Err(SecureError::Bucket(error @ BucketError::Unavailable(_))) if !restart.is_read_only => {
                return Err(error.into());
            }
            is_secured => !is_secured.unwrap_or(false),
        };
        if keeps_files && is_optional {
            return Err(RestartError::LastCopy);
        }
        let restart = &Restart { keeps_files, ..restart.clone() };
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

    /// For a leader that cannot serve without it. A lost footer costs the producer state (S17).
    async fn remaining_footer(&self, partition: &Partition, restart: &Restart) -> Result<ObjectFooter, BucketError> {
        if let Some(footer) = unless_lost(self.newest_footer(partition, restart).await)? {
            return Ok(footer);
        }
        self.confirm_bucket(restart).await?;
        Ok(unless_lost(self.newest_footer(partition, restart).await)?.unwrap_or_default())
    }

    /// What the bucket has or lacks counts only while it is this cluster's.
    async fn confirm_bucket(&self, restart: &Restart) -> Result<(), BucketError> {
        if restart.is_read_only {
            remains::check_present(&self.manager.bucket()?).await
        } else {
            self.manager.confirm_owner().await.map(drop)
        }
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
        let dir = self.dirs.at(&partition.dir()).expect("a partition lies in one of the log directories");
        dir.new_stray_path(&partition.tp())
    }
}

const FOOTERS_MAX: usize = 32;
const DOWNLOADS_MAX: usize = 4;
/// For a replica that can go on without the footer.
const FOOTER_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(250, 5_000);
