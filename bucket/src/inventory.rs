//! What is left of a partition whose folder may have lost any of its objects (REPLICATION S15).

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use crate::discovery::{candidates, read_unlisted};
use crate::layout::{PartitionFolder, rank};
use crate::{Bucket, BucketError, footer, manifest};

/// One listing of a partition's folder.
pub struct Inventory {
    bucket: Bucket,
    folder: PartitionFolder,
    /// With their sizes. Invariant: ascending by rank.
    listed: Vec<(ObjectId, u64)>,
}

/// An object that a head needs. A lost one also stands for the objects before it that no remaining footer lists.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Needed {
    pub entry: ObjectEntry,
    pub is_lost: bool,
}

impl Inventory {
    pub async fn take(bucket: &Bucket, folder: PartitionFolder) -> Result<Inventory, BucketError> {
        let listed = bucket.list(&folder.path(), None).await?;
        let listed = listed.iter().filter_map(|object| Some((folder.parse(&object.key)?, object.bytes))).collect();
        Ok(Inventory { bucket: bucket.clone(), folder, listed })
    }

    /// The footer that a restore takes. An attempt that lacks parts is passed over as unfinished, unless it is known to have been
    /// committed and reaches further. `backed_up` is the newest object according to the metadata backup.
    ///
    /// # Errors
    /// Also if one of those footers is corrupt.
    pub async fn restorable(&self, backed_up: Option<ObjectId>) -> Result<Option<ObjectFooter>, BucketError> {
        let ids = Vec::from_iter(self.listed.iter().map(|(id, _)| *id));
        let Some(top) = ids.last().filter(|top| top.owner > 0) else { return Ok(None) };
        // Every attempt is built on the commit before it. An older head would leave the bucket ahead of the metadata (S8).
        let first = ids
            .iter()
            .rposition(|id| id.owner == 0 || id.commit.saturating_add(1) < top.commit)
            .map_or(0, |old| old + 1);
        let (mut best, mut rest) = (None, first);
        for position in candidates(&ids).take_while(|position| *position >= first) {
            let footer = self.read(position).await?;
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
                let footer = self.read(position).await?;
                if best.as_ref().is_none_or(|best| (end(&footer), !footer.is_partial) > (end(best), false)) {
                    best = Some(footer);
                }
            }
        }
        Ok(best)
    }

    /// The objects with the records of `head`, oldest first. Only their sizes and the manifest are verified.
    pub async fn needed(&self, head: &BucketHead) -> Result<Vec<Needed>, BucketError> {
        let start = head.log_start_offset;
        let Some(newest) = head.newest.filter(|newest| newest.end_offset > start) else { return Ok(Vec::new()) };
        let (pages, recent) = self.page(newest, head).await?;
        let pages = Vec::from_iter(pages.into_iter().filter(|last| last.end_offset > start));
        let older = stream::iter(pages).map(|last| self.page(last, head)).buffered(PAGES_AT_ONCE);
        let mut all = older.map_ok(|(_, objects)| objects).try_concat().await?;
        all.extend(recent);
        // A rebuilt page repeats objects of the page before it.
        let mut covered = start;
        all.retain_mut(|object| {
            let entry = &mut object.entry;
            entry.base_offset = entry.base_offset.max(covered);
            covered = covered.max(entry.end_offset);
            entry.base_offset < entry.end_offset
        });
        Ok(all)
    }

    /// The manifest of `lost`, an object of `head`, from the nearest earlier footer. Its own entry covers all offsets after that one.
    pub async fn rebuild(&self, lost: ObjectEntry, head: &BucketHead) -> Result<ObjectFooter, BucketError> {
        let own = lost.id.unwrap_or_default();
        let precedes =
            |id: ObjectId| rank(id) < rank(own) && (id.commit < own.commit || ObjectId { part: own.part, ..id } == own);
        let mut found = ObjectFooter::default();
        for position in (0..self.listed.len()).rev().filter(|position| precedes(self.listed[*position].0)) {
            let Some(footer) = unless_lost(self.read(position).await)? else { continue };
            let Some(earlier) = &footer.head else { continue };
            // This object has expired, or belongs to a copy that was replaced.
            if earlier.uploaded_bytes <= head.trimmed_bytes {
                break;
            }
            if earlier.end_offset <= lost.base_offset {
                found = footer;
                break;
            }
        }
        let ObjectFooter { head: earlier, epochs, mut recent, pages, producers, .. } = found;
        let base_offset = earlier.as_ref().map_or(head.log_start_offset, |earlier| earlier.end_offset);
        recent.extend(earlier.and_then(|earlier| earlier.newest));
        let has_records = base_offset < lost.end_offset;
        let newest = ObjectEntry { base_offset, data_bytes: lost.data_bytes.max(has_records.into()), ..lost };
        let head = Some(BucketHead { newest: Some(newest), end_offset: lost.end_offset, ..head.clone() });
        let producers = if has_records { Default::default() } else { producers };
        Ok(ObjectFooter { head, epochs, recent, pages, producers, ..ObjectFooter::default() })
    }

    /// The last objects of the pages before `last`, and the objects that it lists directly.
    async fn page(&self, last: ObjectEntry, head: &BucketHead) -> Result<(Vec<ObjectEntry>, Vec<Needed>), BucketError> {
        let (footer, unreadable) = match unless_lost(footer::read(&self.bucket, self.folder, &last).await)? {
            Some(footer) => (footer, None),
            None => (self.rebuild(last, head).await?, last.id),
        };
        let needed =
            |entry: &ObjectEntry| Needed { entry: *entry, is_lost: entry.id == unreadable || !self.has(entry) };
        Ok((
            footer.pages.iter().filter_map(|page| page.last).collect(),
            manifest::entries(&footer).map(needed).collect(),
        ))
    }

    /// Readers need no trailer.
    fn has(&self, entry: &ObjectEntry) -> bool {
        let (id, bytes_min) =
            (entry.id.unwrap_or_default(), entry.data_bytes.saturating_add(entry.footer_bytes.into()));
        let found = self.listed.binary_search_by_key(&(rank(id), id.random), |(id, _)| (rank(*id), id.random));
        found.is_ok_and(|position| self.listed[position].1 >= bytes_min)
    }

    async fn read(&self, position: usize) -> Result<ObjectFooter, BucketError> {
        let (id, bytes) = self.listed[position];
        read_unlisted(&self.bucket, self.folder, id, bytes).await
    }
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

/// `None` if the object is missing or corrupt.
pub fn unless_lost<T>(read: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(BucketError::Missing { .. } | BucketError::Corrupt { .. }) => Ok(None),
        read => read.map(Some),
    }
}

const PAGES_AT_ONCE: usize = 8;
