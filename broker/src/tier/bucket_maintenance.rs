//! The work on the bucket that belongs to no partition: the claim, metadata backups and the objects of deleted topics.
//!
//! [`crate::machine::tier::bucket_maintenance`] decides which broker does it, and when.

mod backup_file;
mod backups;
mod deleted_topics;
pub(crate) mod purge;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_bucket::{BucketError, owner};
use thalweg_proto::v1;
use thalweg_proto::v1::tiering_client::TieringClient;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Response, Status};
use tracing::info;

use self::backups::Backups;
use self::deleted_topics::Deletions;
use crate::cluster::context::ClusterContext;
use crate::cluster::rpc::{in_time, kafka_code};
use crate::cluster::tier::bucket::{Duty, Ownership};
use crate::config::key::Key;
use crate::machine::tier::bucket_maintenance::{BACKOFF, TAKEOVER, rank};

/// Never returns, and may be dropped wherever it waits. Without a bucket it sets no timer.
pub(crate) async fn run(cluster: &ClusterContext) {
    loop {
        let own = Ownership::of(&cluster.next_image());
        let work = async {
            match own.as_ref().filter(|own| !own.is_read_only) {
                Some(own) if own.number == 0 => Maintenance { cluster, own }.claim_in_turn().await,
                Some(own) => Maintenance { cluster, own }.serve().await,
                None => {}
            }
            pending().await
        };
        tokio::select! {
            biased;
            () = ownership_changed(cluster, own.as_ref()) => {}
            () = work => {}
        }
        let mut status = cluster.bucket_status();
        status.problems.retain(|duty, _| *duty == Duty::Settings);
        status.backed_up_at = None;
    }
}

async fn ownership_changed(cluster: &ClusterContext, own: Option<&Ownership>) {
    loop {
        let index = cluster.next_image().index;
        if Ownership::of(&cluster.next_image()).as_ref() != own {
            return;
        }
        cluster.reached(index + 1).await;
    }
}

/// The work under one URL and owner number.
#[derive(Clone, Copy)]
struct Maintenance<'a> {
    cluster: &'a ClusterContext,
    own: &'a Ownership,
}

impl Maintenance<'_> {
    /// Returns once the coordinators have recorded the claim.
    async fn claim_in_turn(self) {
        let (began, mut backoff) = (self.cluster.clock.mono(), BACKOFF);
        loop {
            let waited = self.cluster.clock.mono().since(began);
            if self.rank().is_none_or(|rank| waited < TAKEOVER.saturating_mul(rank)) {
                sleep(TICK).await;
                continue;
            }
            match self.claim().await {
                Ok(()) => return,
                Err(error) => self.cluster.report_duty(Duty::Ownership, Err(error)),
            }
            sleep(backoff.next(rand::random())).await;
        }
    }

    async fn claim(self) -> Result<(), BucketError> {
        let Ownership { url, claimant, .. } = self.own;
        let owner = owner::claim(&self.cluster.bucket_at(url)?, claimant).await?;
        info!(owner, "this cluster has claimed the bucket");
        let claim = v1::BucketClaim { owner, recovery_index: claimant.recovery_index, url: url.clone() };
        self.propose(claim, |mut client, claim| async move { client.claim_bucket(claim).await }).await
    }

    /// Never returns. A long deletion delays no backup.
    async fn serve(self) {
        let backed_up = AtomicU64::new(0);
        let backups = async {
            let mut backups = Backups::new(self);
            loop {
                backed_up.store(backups.step().await, Ordering::Relaxed);
                sleep(TICK).await;
            }
        };
        let deletions = async {
            let mut deletions = Deletions::new(self);
            loop {
                sleep(deletions.step(backed_up.load(Ordering::Relaxed)).await).await;
            }
        };
        tokio::select! {
            () = backups => {}
            () = deletions => {}
        }
    }

    fn rank(self) -> Option<u32> {
        rank(&self.cluster.next_image(), self.cluster.node_id())
    }

    fn duration(self, key: Key<Duration>) -> Duration {
        self.cluster.running_value(self.cluster.node_id(), key)
    }

    async fn propose<R: Clone, F>(
        self,
        request: R,
        send: impl Fn(TieringClient<Channel>, R) -> F,
    ) -> Result<(), BucketError>
    where
        F: Future<Output = Result<Response<v1::TieringResponse>, Status>>,
    {
        let attempt = |channel| in_time(CALL_TIMEOUT, send(TieringClient::new(channel), request.clone()));
        let response = self.cluster.coordinators.call(CALL_TIMEOUT, attempt).await.map_err(failure)?;
        if kafka_code(response.error.as_ref()).is_error() {
            return Err(failure(format!("the coordinators refuse it: {}", response.error.unwrap_or_default().message)));
        }
        Ok(())
    }
}

/// For a cause outside the bucket. This variant prints the cause alone.
fn failure(cause: impl ToString) -> BucketError {
    BucketError::Unusable(cause.to_string())
}

const TICK: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
