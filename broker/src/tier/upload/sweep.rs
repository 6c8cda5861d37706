//! Deletes the objects that a partition no longer needs (REPLICATION S8, S9).

use std::sync::Arc;

use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::{BucketError, footer, manifest};
use thalweg_model::Offset;
use thalweg_proto::v1::ObjectEntry;
use tracing::info;

use super::term::{Failure, Term};
use crate::machine::upload::Swept;

/// `committed` was the head's newest object at some time. Without one, nothing is deleted.
pub(super) async fn run(term: Arc<Term>, committed: Option<ObjectEntry>) -> Result<Swept, Failure> {
    let _slot = term.slots.sweeps.acquire().await;
    let (bucket, folder) = (term.manager.bucket()?, term.partition.bucket_folder());
    let listed = term.list(&bucket, None).await?;
    let head = term.head()?.ok_or(Failure::Interrupted)?;
    let standing = garbage::standing(&listed, &head, term.owner, term.epoch_number());
    let mut swept = Swept { footer: None, standing, commit: head.commit };
    // A head without records can outlast its bucket, if the cluster's URL was removed and set again.
    let is_gone = listed.is_empty() && head.log_start_offset == head.end_offset;
    let Some(entry) = committed.filter(|_| standing != Standing::Ahead && !is_gone) else { return Ok(swept) };

    let lost = |error| Failure::of_manifest(error, entry.end_offset);
    let footer = footer::read(&bucket, folder, &entry).await.map_err(lost)?;
    let (commit, start) = footer.head.as_ref().map_or((0, 0), |head| (head.commit, head.log_start_offset));
    let needed = manifest::load(&bucket, folder, &footer, Offset(start)).await.map_err(lost)?;
    let garbage = garbage::find(&listed, &footer, &needed).ok_or_else(|| {
        let key = folder.key(entry.id.unwrap_or_default());
        lost(BucketError::Corrupt { key, detail: "its manifest lacks offsets" })
    })?;
    if !garbage.is_empty() {
        let bucket = term.own_bucket().await?;
        bucket.delete(garbage.iter().map(|id| folder.key(*id)).collect()).await?;
        info!(tp = %term.partition.tp(), count = garbage.len(), "objects deleted");
    }
    swept.footer = Some((commit, Offset(start)));
    Ok(swept)
}
