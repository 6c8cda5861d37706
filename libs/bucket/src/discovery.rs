//! Finds a partition's head from the bucket alone (REPLICATION S10).

use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use crate::layout::{PartitionFolder, rank};
use crate::object::bytes_through;
use crate::{Bucket, BucketError, copies, footer};

/// The footer of the highest-ranking object whose attempt is usable up to it.
///
/// # Errors
/// Also if that footer is corrupt: it may be the committed one, so no earlier footer can stand in.
pub async fn newest(bucket: &Bucket, folder: PartitionFolder) -> Result<Option<ObjectFooter>, BucketError> {
    newest_unless(bucket, folder, |_| false).await
}

/// As [`newest`], but passes over the heads that the caller knows were never committed. That cannot apply to a head on which a later
/// attempt was built, or to any before it.
pub async fn newest_unless(
    bucket: &Bucket,
    folder: PartitionFolder,
    is_superseded: impl Fn(&BucketHead) -> bool,
) -> Result<Option<ObjectFooter>, BucketError> {
    let listed = bucket.list(&folder.path(), None).await?;
    let objects: Vec<(ObjectId, u64)> =
        listed.iter().filter_map(|object| Some((folder.parse(&object.key)?, object.bytes))).collect();
    let ids: Vec<ObjectId> = objects.iter().map(|(id, _)| *id).collect();
    // The heads on which the attempts so far were built, by commit number and uploaded bytes.
    let (mut last_commit, mut bases) = (None, Vec::new());
    for position in orphans(&ids).chain(candidates(&ids)) {
        let (id, bytes) = objects[position];
        let footer = read_unlisted(bucket, folder, id, bytes).await?;
        let own = footer.head.as_ref().and_then(|head| head.newest).unwrap_or_default();
        let is_committed = id.commit.saturating_add(1) < *last_commit.get_or_insert(id.commit)
            || bases.contains(&(id.commit, bytes_through(&own)));
        let is_void = !is_committed && footer.head.as_ref().is_some_and(&is_superseded);
        if !footer.is_partial && !is_void {
            return Ok(Some(footer));
        }
        bases.extend(id.commit.checked_sub(1).filter(|_| id.part == 0).map(|commit| (commit, own.bytes_before)));
    }
    Ok(None)
}

/// The positions in `ids`, which ascend by rank, of the objects that have all earlier parts of their attempt. Highest first.
pub fn candidates(ids: &[ObjectId]) -> impl Iterator<Item = usize> {
    (0..ids.len()).rev().filter(|position| {
        let id = ids[*position];
        let first = position.checked_sub(id.part as usize).map(|first| ids[first]);
        first.is_some_and(|first| rank(first) == rank(ObjectId { part: 0, ..id }))
    })
}

/// The positions of the objects that lack an earlier part, and are built on a commit that no candidate reaches. Only a loss leaves
/// those, and nothing else is left of that commit's head. Highest first.
fn orphans(ids: &[ObjectId]) -> impl Iterator<Item = usize> {
    let best = candidates(ids).next();
    let next_commit = best.map_or(0, |best| ids[best].commit).saturating_add(1);
    let above = best.map_or(0, |best| best + 1)..ids.len();
    above.rev().filter(move |position| ids[*position].commit > next_commit && !copies::is_copy(ids[*position]))
}

/// The verified head, from the one in recovered registries and the one in the newest footer. Trims of either one stay.
pub fn roll_forward(stale: &BucketHead, found: Option<&BucketHead>) -> BucketHead {
    // Another attempt at the commit that the registries have may rank higher if they adopted theirs, and may be shorter.
    let commit_of = |head: &BucketHead| head.newest.and_then(|newest| newest.id).map(|id| (id.owner, id.commit));
    let Some(found) = found.filter(|found| commit_of(found) > commit_of(stale)) else {
        return BucketHead { is_unverified: false, ..stale.clone() };
    };
    let mut head = BucketHead { is_unverified: false, ..found.clone() };
    head.log_start_offset = head.log_start_offset.max(stale.log_start_offset);
    head.trimmed_bytes = head.trimmed_bytes.max(stale.trimmed_bytes).min(head.uploaded_bytes);
    if head.log_start_offset > head.end_offset {
        (head.end_offset, head.last_epoch) = (head.log_start_offset, -1);
    }
    head
}

/// Reads the footer of an object of which only the name and size are known.
pub(crate) async fn read_unlisted(
    bucket: &Bucket,
    folder: PartitionFolder,
    id: ObjectId,
    object_bytes: u64,
) -> Result<ObjectFooter, BucketError> {
    let key = folder.key(id);
    let corrupt =
        || BucketError::Corrupt { key: key.clone(), detail: "it does not end with a trailer of this version" };
    let footer_end = object_bytes.checked_sub(footer::TRAILER_BYTES).ok_or_else(corrupt)?;
    let trailer = bucket.get_range(&key, footer_end..object_bytes).await?;
    let Some(&[a, b, c, d, e, f, g, h]) = trailer.strip_suffix(footer::MAGIC) else { return Err(corrupt()) };
    let (footer_bytes, footer_crc) = (u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([e, f, g, h]));
    let data_bytes = footer_end.checked_sub(footer_bytes.into()).filter(|_| footer_bytes > 0).ok_or_else(corrupt)?;
    let entry = ObjectEntry { id: Some(id), data_bytes, footer_bytes, footer_crc, ..ObjectEntry::default() };
    footer::read(bucket, folder, &entry).await
}
