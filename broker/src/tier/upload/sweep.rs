//! Deletes the objects that a partition no longer needs, and reports missing ones (REPLICATION S8, S9, S15).

use std::sync::Arc;
use std::time::Duration;

use thalweg_bucket::folder::Folder;
use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::sweep::{self, Trail};
use thalweg_proto::v1::ObjectEntry;
use tracing::info;

use super::term::{Failure, Term};
use crate::machine::tier::upload::Swept;

/// `committed` was the head's newest object at some time. Without one, nothing is deleted.
pub(super) async fn run(
    term: Arc<Term>,
    committed: Option<ObjectEntry>,
    trail: Option<Trail>,
    sharing_wait: Duration,
) -> Result<(Swept, Option<Trail>), Failure> {
    let slot = term.slots.sweeps.acquire().await;
    let (url, folder) = (term.bucket_url(), term.partition.bucket_folder());
    let plan = sweep::plan(&Folder::new(term.manager.bucket()?, folder), committed, trail).await?;
    let head = term.head()?.ok_or(Failure::Interrupted)?;
    let standing = garbage::standing(&plan.listed, &head, term.owner, term.epoch_number());
    let swept = Swept { footer: None, standing, commit: head.commit };
    // A head without records can outlast its bucket, if the cluster's URL was removed and set again.
    let is_gone = plan.listed.is_empty() && head.log_start_offset == head.end_offset;
    if standing == Standing::Ahead || is_gone {
        return Ok((swept, None));
    }
    let footer = plan.footer.map_err(Failure::of_manifest)?;
    if plan.has_holes {
        term.partition.tier.suspect();
    }
    if !plan.garbage.is_empty() {
        drop(slot);
        // The sweeps of many partitions share a confirmation that began after all their decisions.
        let confirmation = term.manager.next_confirmation();
        tokio::time::sleep(sharing_wait).await;
        let _slot = term.slots.sweeps.acquire().await;
        let bucket = term.own_bucket_since(confirmation).await?;
        // Another location may lack the objects that make these unnecessary.
        if term.bucket_url() != url {
            return Err(Failure::Interrupted);
        }
        bucket.delete(plan.garbage.iter().map(|id| folder.key(*id)).collect()).await?;
        info!(tp = %term.partition.tp(), count = plan.garbage.len(), "objects deleted");
    }
    Ok((Swept { footer, ..swept }, plan.trail))
}

pub(super) fn sharing_wait(delete_delay: Duration) -> Duration {
    (delete_delay / 20).min(SHARING_WAIT_MAX)
}

const SHARING_WAIT_MAX: Duration = Duration::from_secs(60);
