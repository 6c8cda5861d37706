//! Compares a partition's head with the bucket (REPLICATION S8, S10).

use std::sync::Arc;

use thalweg_bucket::discovery;
use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::object::holds_records;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_proto::v1::head_change::Kind;
use thalweg_proto::v1::{BucketHead, ObjectId};
use tracing::{info, warn};

use super::term::{Failure, Term};
use super::{copy, expire};
use crate::machine::tier::upload::Step;
use crate::machine::tier::upload::verification::LeaderLog;

/// Replaces a missing or unverified head.
pub(super) async fn verify(term: &Term) -> Result<(), Failure> {
    let slot = term.slots.listings.acquire().await;
    let (partition, log) = (&term.partition, || leader_log(term));
    let bucket = term.own_bucket().await?;
    let found = discovery::newest_unless(&bucket, partition.bucket_folder(), |head| log().supersedes(head)).await?;
    drop(slot);
    let (stale, found) = (term.head()?, found.and_then(|footer| footer.head));
    if stale.as_ref().is_some_and(|stale| !stale.is_unverified) {
        return Ok(());
    }
    let tier = term.manager.next_image().tier_config(partition.topic.as_str());
    let head = log().verified(stale.as_deref(), found.as_ref(), &tier);
    let head = head.map_err(|conflict| Failure::Other(conflict.to_string()))?;
    if head.commit > stale.map_or(0, |stale| stale.commit) {
        info!(tp = %partition.tp(), head.commit, head.end_offset, "taking the head from the bucket");
    }
    let head = BucketHead { topic_id: partition.topic_id.0.to_vec().into(), partition: partition.index.0, ..head };
    term.propose(Kind::Verified(head)).await
}

/// Precedes a leader's first object, which would otherwise reuse a commit number of metadata that was rolled back.
pub(super) async fn check(term: &Term, head: &BucketHead) -> Result<Standing, Failure> {
    let listed = list_above(term, head).await?;
    match garbage::standing(&listed, &*term.same_head(head)?, term.owner, term.epoch_number()) {
        Standing::Ahead => Err(Failure::Ahead),
        standing => Ok(standing),
    }
}

/// Moves the end of a head towards the local log's `start`. Returns the head in the object, if it has committed one.
pub(super) async fn skip(term: &Arc<Term>, head: &BucketHead, start: Offset) -> Result<Option<BucketHead>, Failure> {
    // With a later head, `start` might come from an eviction, and the only copy of the skipped records would be deleted.
    let standing = check(term, head).await?;
    let head = term.same_head(head)?;
    if !holds_records(&head) {
        return expire::trim_to(term, start).await.map(|()| None);
    }
    let found = match standing {
        Standing::Uncommitted => discovery::newest(&term.manager.bucket()?, term.partition.bucket_folder()).await?,
        _ => None,
    };
    let may_take_over = |found: &BucketHead| leader_log(term).may_take_over(&head, found, term.owner);
    let found = found.filter(|footer| footer.head.as_ref().is_some_and(may_take_over));
    let is_gap = found.is_none();
    let footer = copy::upload(term, Step::Skip(start), &head, found, 0).await?;
    if is_gap && footer.end_offset == start.0 {
        warn!(tp = %term.partition.tp(), from = head.end_offset, to = %start, "neither the log nor the bucket has these offsets; consumers skip them");
    }
    Ok(Some(footer))
}

fn leader_log(term: &Term) -> LeaderLog<impl Fn(Offset) -> Option<LeaderEpoch>> {
    let view = term.partition.view();
    LeaderLog {
        start: view.log_start_offset(),
        end: view.log_end_offset(),
        epoch_for: move |offset: Offset| view.epoch_for(offset),
        is_compacted: term.partition.config().cleanup_policy.compact,
    }
}

async fn list_above(term: &Term, head: &BucketHead) -> Result<Vec<ObjectId>, Failure> {
    let _slot = term.slots.listings.acquire().await;
    term.list(&term.own_bucket().await?, head.newest.and_then(|newest| newest.id)).await
}
