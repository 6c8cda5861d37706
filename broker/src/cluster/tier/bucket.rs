//! This broker's access to the cluster's bucket.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use thalweg_bucket::layout::PartitionFolder;
use thalweg_bucket::probe::{Endpoints, Purpose, check_copy, probe};
use thalweg_bucket::{Bucket, BucketError, owner};
use thalweg_model::Timestamp;
use thalweg_proto::v1::BucketOwner;
use thalweg_world::lasting::Lasting;
use tracing::{info, warn};

use crate::cluster::context::ClusterContext;
use crate::machine::image::Image;

#[derive(Debug, Default)]
pub(crate) struct BucketAccess {
    /// The client for the URL that was last used.
    opened: Mutex<Option<(String, Bucket)>>,
    confirmations: SharedRequest<Ownership, Result<(), BucketError>>,
    /// The ownership under which this cluster was found to be an outdated copy.
    outdated: Mutex<Option<Ownership>>,
    status: Mutex<BucketStatus>,
    failures: parking_lot::Mutex<BTreeMap<Duty, Lasting>>,
}

/// The cluster's right to change a bucket, as one image has it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ownership {
    pub url: String,
    /// Of the owner object. 0: not claimed yet.
    pub number: u64,
    pub claimant: BucketOwner,
    pub is_read_only: bool,
}

/// For health and metrics: this broker's work on the bucket as a whole.
#[derive(Clone, Debug, Default)]
pub(crate) struct BucketStatus {
    /// The last error of each duty that is failing. [`BucketError::NotOwner`] means that this cluster is fenced.
    pub problems: BTreeMap<Duty, BucketError>,
    /// When this broker last stored the metadata or found the stored copy current. `None` if another broker does that.
    pub backed_up_at: Option<Timestamp>,
    /// The store's time of this cluster's owner object, as last listed.
    pub owner_written_at: Option<(Ownership, SystemTime)>,
    /// Asks for a check of the metadata backups before their interval ends.
    pub may_lack_backup: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    /// Giving the cluster the bucket settings of this node's configuration.
    Settings,
    /// Claiming the bucket, and confirming the claim.
    Ownership,
    Backup,
    /// Removing the objects of deleted topics.
    Deletion,
}

impl Duty {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Duty::Settings => "applying this node's bucket settings",
            Duty::Ownership => "claiming the bucket or confirming its owner",
            Duty::Backup => "backing up the metadata",
            Duty::Deletion => "removing the objects of deleted topics",
        }
    }
}

impl Ownership {
    /// `None` without a bucket.
    pub(crate) fn of(image: &Image) -> Option<Ownership> {
        Some(Ownership {
            url: image.bucket_url()?.to_owned(),
            number: image.bucket.owner,
            claimant: claimant(image),
            is_read_only: image.bucket.is_read_only,
        })
    }
}

fn claimant(image: &Image) -> BucketOwner {
    BucketOwner { cluster_id: image.cluster_id.to_string(), recovery_index: image.bucket.recovery_index }
}

impl ClusterContext {
    /// Sends no request.
    pub(crate) fn bucket(&self) -> Result<Bucket, BucketError> {
        self.bucket_at(self.next_image().bucket_url().ok_or_else(no_bucket)?)
    }

    pub(crate) fn bucket_at(&self, url: &str) -> Result<Bucket, BucketError> {
        let mut opened = self.bucket_access.opened.lock().expect("no code panics while it holds this lock");
        match &*opened {
            Some((known, bucket)) if known == url => Ok(bucket.clone()),
            _ => {
                self.endpoints().check(url, Some(url))?;
                Ok(opened.insert((url.to_owned(), Bucket::open(url)?)).1.clone())
            }
        }
    }

    fn endpoints(&self) -> Endpoints<'_> {
        Endpoints::of_node(|key| self.config.properties.given(key))
    }

    /// Returns this cluster's owner number, if a request that began after this call shows no later claim.
    pub(crate) async fn confirm_owner(&self) -> Result<u64, BucketError> {
        let own = Ownership::of(&self.next_image()).ok_or_else(no_bucket)?;
        self.confirm(&own).await.map(|()| own.number)
    }

    /// As [`ClusterContext::confirm_owner`], for work that began under `own`.
    pub(crate) async fn confirm(&self, own: &Ownership) -> Result<(), BucketError> {
        if own.is_read_only {
            return Err(BucketError::NotOwner("this cluster was restored with --read-only".to_owned()));
        }
        if own.number == 0 {
            return Err(BucketError::Unavailable("this cluster has not claimed it yet".to_owned()));
        }
        if self.outdated().as_ref() == Some(own) {
            let error = BucketError::NotOwner(OUTDATED.to_owned());
            self.report_duty(Duty::Ownership, Err(error.clone()));
            return Err(error);
        }
        let request = async {
            let result = async { owner::confirm(&self.bucket_at(&own.url)?, own.number, &own.claimant).await }.await;
            if Ownership::of(&self.next_image()).as_ref() == Some(own) {
                self.report_duty(Duty::Ownership, result.clone());
            }
            result
        };
        self.bucket_access.confirmations.run(own, request).await
    }

    /// The number of the next confirmation to begin.
    pub(crate) fn next_confirmation(&self) -> u64 {
        self.bucket_access.confirmations.begun_count.load(Ordering::SeqCst)
    }

    /// Whether the last confirmation has at least this number, and succeeded. Sends no request.
    pub(crate) async fn was_confirmed_since(&self, first: u64) -> bool {
        let last = self.bucket_access.confirmations.last.lock().await;
        let own = Ownership::of(&self.next_image());
        let is_confirmed =
            matches!(&*last, Some((number, known, Ok(()))) if *number >= first && Some(known) == own.as_ref());
        is_confirmed && *self.outdated() != own
    }

    /// Fails all later confirmations of `own`. A copy of the data directories has the original's owner object, and its metadata
    /// stays outdated when its index catches up.
    pub(crate) fn mark_outdated(&self, own: &Ownership) {
        *self.outdated() = Some(own.clone());
    }

    fn outdated(&self) -> MutexGuard<'_, Option<Ownership>> {
        self.bucket_access.outdated.lock().expect("no code panics while it holds this lock")
    }

    /// Checks that the cluster can make `url` its bucket. The image must be current.
    pub(crate) async fn probe_bucket(&self, url: &str) -> Result<(), BucketError> {
        let image = self.next_image().clone();
        self.endpoints().check(url, image.bucket_url())?;
        let purpose = match image.bucket_url() {
            _ if image.bucket.is_read_only => Purpose::Read,
            Some(_) => Purpose::Continue(image.bucket.owner),
            None => Purpose::Claim,
        };
        let open = if matches!(purpose, Purpose::Claim) { Bucket::open_new } else { Bucket::open };
        let (bucket, cluster) = (open(url)?, claimant(&image));
        let heads =
            image.heads.iter().map(|((topic, index), head)| (PartitionFolder::new(*topic, *index), Arc::clone(head)));
        let (original, heads) = (self.bucket().ok(), Vec::from_iter(heads));
        // The task deletes its objects even if the caller stops waiting.
        let task = tokio::spawn(async move {
            probe(&bucket, &cluster, purpose, rand::random()).await?;
            let Some(original) = original else { return Ok(()) };
            check_copy(&original, &bucket, heads).await
        });
        match tokio::time::timeout(PROBE_TIMEOUT, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(cause)) => Err(BucketError::Unavailable(cause.to_string())),
            Err(_) => Err(BucketError::Unavailable(format!(
                "the check did not finish in {} s; verify the endpoint, and that the brokers can reach it",
                PROBE_TIMEOUT.as_secs()
            ))),
        }
    }

    pub(crate) fn bucket_status(&self) -> MutexGuard<'_, BucketStatus> {
        self.bucket_access.status.lock().expect("no code panics while it holds this lock")
    }

    /// Records the outcome of a duty, and logs when it starts or stops failing.
    pub(crate) fn report_duty(&self, duty: Duty, outcome: Result<(), BucketError>) {
        let mut failures = self.bucket_access.failures.lock();
        let failures = failures.entry(duty).or_default();
        match outcome {
            Ok(()) => {
                self.bucket_status().problems.remove(&duty);
                if let Some(lasted_seconds) = failures.ended() {
                    info!(lasted_seconds, "{} works again", duty.describe());
                }
            }
            Err(error) => {
                if let Some(lasted_seconds) = failures.failed_as(std::mem::discriminant(&error), Duration::ZERO) {
                    warn!(%error, lasted_seconds, "{} failed; retrying", duty.describe());
                }
                self.bucket_status().problems.insert(duty, error);
            }
        }
    }
}

fn no_bucket() -> BucketError {
    BucketError::Unusable("remote.storage.url is not set".to_owned())
}

/// Runs one request at a time. Its result also serves the callers with the same key that arrived before it began.
#[derive(Debug)]
struct SharedRequest<K, V> {
    begun_count: AtomicU64,
    /// With the number of requests that began before it.
    last: tokio::sync::Mutex<Option<(u64, K, V)>>,
}

impl<K, V> Default for SharedRequest<K, V> {
    fn default() -> Self {
        SharedRequest { begun_count: AtomicU64::new(0), last: tokio::sync::Mutex::new(None) }
    }
}

impl<K: Clone + PartialEq, V: Clone> SharedRequest<K, V> {
    async fn run(&self, key: &K, request: impl Future<Output = V>) -> V {
        let earlier_count = self.begun_count.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        match &*last {
            Some((number, known, result)) if *number >= earlier_count && known == key => result.clone(),
            _ => {
                let number = self.begun_count.fetch_add(1, Ordering::SeqCst);
                let result = request.await;
                last.insert((number, key.clone(), result)).2.clone()
            }
        }
    }
}

const OUTDATED: &str = "the bucket has newer metadata than this cluster, which runs on an older copy of its data \
                        directories; stop the copy, or run `thalweg coordinator recover` if the original is gone";
/// Below the 30 s for which clients wait by default.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::Notify;

    use super::*;

    #[test]
    fn callers_share_only_a_request_with_their_key_that_began_after_their_call() {
        let (shared, reply) = (&SharedRequest::default(), &Notify::new());
        let call = |key: char, caller: u8| {
            Box::pin(async move { shared.run(&key, async { reply.notified().map(|()| caller).await }).await })
        };
        let mut calls = [call('a', 1), call('a', 2), call('a', 3), call('a', 4), call('b', 5)];
        assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
        let [first, cancelled, third, fourth, other] = calls;
        reply.notify_one();
        assert_eq!(first.now_or_never(), Some(1));
        let mut cancelled = cancelled;
        assert_eq!((&mut cancelled).now_or_never(), None);
        drop(cancelled);
        reply.notify_one();
        assert_eq!([third, fourth].map(FutureExt::now_or_never), [Some(3), Some(3)]);
        reply.notify_one();
        assert_eq!(other.now_or_never(), Some(5));
    }
}
