//! What is left of a partition whose folder may have lost any of its objects (REPLICATION S17).

use std::ops::Range;

use thalweg_model::LeaderEpoch;
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use crate::discovery::candidates;
use crate::folder::Objects;
use crate::layout::rank;
use crate::survey::Survey;
use crate::{Bucket, BucketError, backups, owner};

/// An object that a head needs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Needed {
    pub entry: ObjectEntry,
    pub is_lost: bool,
}

/// The footer that a restore takes. An attempt that lacks parts is passed over as unfinished, unless it is known to have been
/// committed and reaches further. `backed_up` is the newest object according to the metadata backup.
///
/// # Errors
/// Also if one of those footers is corrupt.
pub async fn restorable(
    objects: &impl Objects,
    backed_up: Option<ObjectId>,
) -> Result<Option<ObjectFooter>, BucketError> {
    let mut listed = objects.list(None, None).await?;
    // Copies belong to no commit.
    listed.retain(|(id, _)| id.owner > 0);
    let read = |position: usize| objects.unlisted_footer(listed[position].0, listed[position].1);
    let ids = Vec::from_iter(listed.iter().map(|(id, _)| *id));
    let Some(top) = ids.last() else { return Ok(None) };
    // Every attempt is built on the commit before it. An older head would leave the bucket ahead of the metadata (S8).
    let first = ids.iter().rposition(|id| id.commit.saturating_add(1) < top.commit).map_or(0, |old| old + 1);
    let (mut best, mut rest) = (None, first);
    for position in candidates(&ids).take_while(|position| *position >= first) {
        let footer = read(position).await?;
        if !footer.is_partial {
            (best, rest) = (Some(footer), position + 1);
            break;
        }
    }
    let attempt = |id: &ObjectId| rank(ObjectId { part: 0, ..*id });
    let end = |footer: &ObjectFooter| footer.head.as_ref().map_or(0, |head| head.end_offset);
    for (position, id) in ids.iter().enumerate().skip(rest) {
        let next = ids.get(position + 1);
        let is_last_of_commit = next.is_none_or(|next| (next.owner, next.commit) != (id.owner, id.commit));
        let is_committed = next.is_some_and(|next| next.commit > id.commit)
            || backed_up.is_some_and(|known| attempt(&known) >= attempt(id));
        if is_last_of_commit && (is_committed || (best.is_none() && id.commit > 1)) {
            let footer = read(position).await?;
            if best.as_ref().is_none_or(|best| (end(&footer), !footer.is_partial) > (end(best), false)) {
                best = Some(footer);
            }
        }
    }
    Ok(best)
}

/// The objects with the records of `head`, oldest first. Only their sizes and the manifest are verified.
pub async fn needed(
    objects: &impl Objects,
    head: &BucketHead,
    loss_epoch: LeaderEpoch,
) -> Result<Vec<Needed>, BucketError> {
    let survey = Survey::take(objects, head, loss_epoch).await?;
    let mut lost = survey.lost().into_iter().peekable();
    let needed = survey.entries().iter().map(|entry| Needed {
        entry: ObjectEntry { base_offset: entry.base_offset.max(head.log_start_offset), ..*entry },
        is_lost: lost.next_if_eq(entry).is_some(),
    });
    Ok(needed.collect())
}

/// Fails for a location without any trace of a cluster, such as an empty mount point. It proves no loss.
pub async fn check_present(bucket: &Bucket) -> Result<(), BucketError> {
    if owner::current(bucket).await?.is_none() && backups::list(bucket).await?.is_empty() {
        return Err(BucketError::Unavailable(
            "it has no owner object and no backup; for a directory, check that it is mounted".to_owned(),
        ));
    }
    Ok(())
}

/// The offsets of the lost objects. Adjacent ones are joined.
pub fn holes(objects: &[Needed]) -> Vec<Range<i64>> {
    let mut holes: Vec<Range<i64>> = Vec::new();
    for Needed { entry, .. } in objects.iter().filter(|object| object.is_lost) {
        match holes.last_mut().filter(|last| last.end == entry.base_offset) {
            Some(last) => last.end = entry.end_offset,
            None => holes.push(entry.base_offset..entry.end_offset),
        }
    }
    holes
}

pub fn remaining_bytes(objects: &[Needed]) -> u64 {
    objects.iter().filter(|object| !object.is_lost).map(|object| object.entry.data_bytes).fold(0, u64::saturating_add)
}
