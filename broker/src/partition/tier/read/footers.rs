//! Keeps footers in memory, and finds the object of an offset through them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use thalweg_bucket::folder::Folder;
use thalweg_bucket::layout::{PartitionFolder, rank};
use thalweg_bucket::survey::Survey;
use thalweg_bucket::{Bucket, BucketError, footer, manifest, remains, scan};
use thalweg_model::{LeaderEpoch, MonoTime, Offset, ProducerId};
use thalweg_proto::v1::{BucketHead, ObjectChunk, ObjectEntry, ObjectFooter};

use super::cache::{Origin, TierCache, signal_waiters};
use super::chunk::Extent;
use super::failures::{Item, Rank};
use super::holes::is_older;
use super::{Miss, TierReader, history, object_facts};
use crate::machine::tier::torn_transactions::ObjectFacts;

/// The part of a footer that is kept. A manifest is large and is needed once for each object, so it may be evicted alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// The list of objects, and the epochs.
    Manifest,
    /// The chunks and the transactions.
    Object,
}

#[derive(Debug)]
pub(super) struct Footer {
    pub entry: ObjectEntry,
    pub content: ObjectFooter,
    pub transactions: Arc<ObjectFacts>,
    /// Of each chunk, once it has been downloaded.
    pub extents: Vec<OnceLock<Extent>>,
}

#[derive(Default)]
pub(super) struct Footers {
    slots: BTreeMap<Key, Slot>,
    bytes: usize,
}

/// With the object's end offset.
type Key = (PartitionFolder, Role, i64, Rank);

struct Slot {
    entry: ObjectEntry,
    /// `None` while it is loading.
    footer: Option<Arc<Footer>>,
    used_at: MonoTime,
    /// Of a manifest whose own footer was lost. It is rebuilt from time to time, because objects may return.
    rebuilt_at: Option<MonoTime>,
}

fn key(folder: PartitionFolder, role: Role, entry: &ObjectEntry) -> Key {
    (folder, role, entry.end_offset, rank(entry.id.unwrap_or_default()))
}

impl Footer {
    /// `continued`: from a scan of the object.
    pub(super) fn new(
        role: Role,
        entry: ObjectEntry,
        all: ObjectFooter,
        continued: Option<Vec<(ProducerId, Offset)>>,
    ) -> Footer {
        let transactions =
            if role == Role::Object { Arc::new(object_facts(&entry, &all, continued)) } else { Arc::default() };
        let ObjectFooter { head, chunks, epochs, recent, pages, late, .. } = all;
        let content = match role {
            Role::Manifest => ObjectFooter { head, epochs, recent, pages, ..ObjectFooter::default() },
            Role::Object => ObjectFooter { chunks, late, ..ObjectFooter::default() },
        };
        Footer { entry, extents: vec![OnceLock::new(); content.chunks.len()], content, transactions }
    }

    pub(super) fn is_scanned(&self) -> bool {
        self.transactions.continued.is_some()
    }

    /// These ranges cover the object, including its gaps.
    pub(super) fn offsets_of(&self, index: usize) -> Range<Offset> {
        let base = |index: usize| self.content.chunks.get(index).map(|chunk| chunk.base_offset);
        let start = base(index).filter(|_| index > 0).unwrap_or(self.entry.base_offset);
        Offset(start)..Offset(base(index + 1).unwrap_or(self.entry.end_offset))
    }

    /// The first chunk that may have a batch at or above `offset`.
    pub(super) fn chunk_at(&self, offset: Offset) -> Option<usize> {
        let chunks = &self.content.chunks;
        let first = chunks.partition_point(|chunk| chunk.base_offset <= offset.0).saturating_sub(1);
        (first..chunks.len()).find(|index| self.extents[*index].get().is_none_or(|extent| offset < extent.end))
    }

    fn memory_bytes(&self) -> usize {
        let ObjectFooter { chunks, epochs, recent, pages, .. } = &self.content;
        let ObjectFacts { open, aborted, continued, .. } = &*self.transactions;
        let borders = size_of_val(&open[..]) + continued.as_deref().map_or(0, size_of_val);
        let tables = size_of_val(&chunks[..]) + size_of_val(&aborted[..]) + size_of_val(&self.extents[..]);
        let lists = size_of_val(&epochs[..]) + size_of_val(&recent[..]) + size_of_val(&pages[..]);
        size_of::<(Key, Slot, Footer, ObjectFacts)>() + borders + tables + lists
    }
}

impl Slot {
    fn memory_bytes(&self) -> usize {
        self.footer.as_deref().map_or(0, Footer::memory_bytes)
    }
}

impl Footers {
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn expire(&mut self, now: MonoTime) {
        self.slots.retain(|_, slot| slot.footer.is_none() || now.since(slot.used_at) < IDLE_KEPT);
        self.slots.retain(|_, slot| slot.rebuilt_at.is_none_or(|at| now.since(at) < REBUILT_KEPT));
        self.bytes = self.slots.values().map(Slot::memory_bytes).sum();
    }

    /// The first cached or loading footer that ends above `offset`, and that no replacement or rewind has made obsolete.
    fn first_above(
        &self,
        folder: PartitionFolder,
        role: Role,
        head: &BucketHead,
        offset: Offset,
    ) -> Option<ObjectEntry> {
        let bound = |end_offset| (folder, role, end_offset, Rank::default());
        let slots = self.slots.range(bound(offset.0.saturating_add(1))..=bound(i64::MAX));
        let is_needed = |entry: &ObjectEntry| {
            entry.bytes_before.saturating_add(entry.data_bytes) > head.trimmed_bytes
                && entry.id.unwrap_or_default().leader_epoch >= head.rewind_epoch
        };
        slots.map(|(_, slot)| slot.entry).find(is_needed)
    }

    pub(super) fn forget(&mut self, folder: PartitionFolder, role: Role, entry: &ObjectEntry) {
        self.bytes -= self.slots.remove(&key(folder, role, entry)).map_or(0, |slot| slot.memory_bytes());
    }

    pub(super) fn forget_all(&mut self, folder: PartitionFolder) {
        self.slots.retain(|key, slot| key.0 != folder || slot.footer.is_none());
        self.bytes = self.slots.values().map(Slot::memory_bytes).sum();
    }

    fn store(&mut self, now: MonoTime, key: Key, footer: Footer) {
        if self.bytes + footer.memory_bytes() > MEMORY_BYTES_MAX {
            let loaded = self.slots.iter().filter(|(_, slot)| slot.footer.is_some());
            // Otherwise the manifests of many partitions could evict the footers that they were loaded to find.
            let objects = loaded.clone().filter(|(key, _)| key.1 == Role::Object);
            let spares_objects =
                objects.map(|(_, slot)| slot.memory_bytes()).sum::<usize>() <= MEMORY_BYTES_MAX / 4 * 3;
            let order = |key: &Key, slot: &Slot| (spares_objects && key.1 == Role::Object, slot.used_at);
            let mut oldest = Vec::from_iter(loaded.map(|(key, slot)| (order(key, slot), *key)));
            oldest.sort_unstable();
            for (_, key) in oldest {
                if self.bytes + footer.memory_bytes() <= MEMORY_BYTES_MAX / 8 * 7 {
                    break;
                }
                self.bytes -= self.slots.remove(&key).map_or(0, |slot| slot.memory_bytes());
            }
        }
        self.bytes += footer.memory_bytes();
        let rebuilt_at = (key.1 == Role::Manifest && footer.content.head.is_none()).then_some(now);
        self.slots.insert(key, Slot { entry: footer.entry, footer: Some(Arc::new(footer)), used_at: now, rebuilt_at });
    }
}

impl TierReader<'_> {
    pub(super) fn footer(self, role: Role, entry: &ObjectEntry) -> Result<Arc<Footer>, Miss> {
        let (cache, folder, now) =
            (&self.manager.tier_cache, self.partition.bucket_folder(), self.manager.clock.mono());
        let (key, loss_epoch) = (key(folder, role, entry), self.loss_epoch());
        let may_skip = is_older(entry, loss_epoch);
        let item = match role {
            Role::Manifest => Item::manifest(folder, entry),
            Role::Object => Item::new(folder, entry, None),
        };
        let mut state = cache.timed_state();
        let is_unscanned = |slot: &Slot| slot.footer.as_ref().is_some_and(|footer| !footer.is_scanned());
        if may_skip && role == Role::Object && state.footers.slots.get(&key).is_some_and(is_unscanned) {
            state.footers.forget(folder, role, entry);
        }
        let mut starts = false;
        if let Some(slot) = state.footers.slots.get_mut(&key) {
            slot.used_at = now;
            if let Some(footer) = &slot.footer {
                return Ok(Arc::clone(footer));
            }
        } else if state.failures.may_download(now, item) {
            state.footers.slots.insert(key, Slot { entry: *entry, footer: None, used_at: now, rebuilt_at: None });
            starts = true;
        }
        drop(state);
        if starts {
            tokio::spawn(download(Arc::clone(cache), self.origin(), role, *entry, item, loss_epoch));
        }
        Err(self.miss(item))
    }

    /// A footer that lists the objects up to `offset` at least. An older one than the head's will do, so uploads that are faster
    /// than a download do not stall the reader.
    pub(super) fn manifest(self, head: &BucketHead, offset: Offset) -> Result<Arc<Footer>, Miss> {
        let newest = head.newest.filter(|newest| newest.end_offset > offset.0).ok_or_else(|| self.pending())?;
        self.footer(Role::Manifest, &self.cached_above(Role::Manifest, head, offset).unwrap_or(newest))
    }

    /// The first object that ends above `offset`.
    pub(super) fn entry(self, head: &BucketHead, offset: Offset) -> Result<ObjectEntry, Miss> {
        if let Some(entry) = self.cached_above(Role::Object, head, offset).filter(|one| one.base_offset <= offset.0) {
            return Ok(entry);
        }
        self.entry_in(self.manifest(head, offset)?, offset)
    }

    pub(super) fn entry_in(self, mut listing: Arc<Footer>, offset: Offset) -> Result<ObjectEntry, Miss> {
        if let Some(last) = manifest::page_of(&listing.content, offset).and_then(|page| page.last) {
            listing = self.footer(Role::Manifest, &last)?;
        }
        let found = manifest::entries(&listing.content).find(|entry| entry.end_offset > offset.0);
        Ok(found.copied().unwrap_or(listing.entry))
    }

    fn cached_above(self, role: Role, head: &BucketHead, offset: Offset) -> Option<ObjectEntry> {
        self.manager.tier_cache.state().footers.first_above(self.partition.bucket_folder(), role, head, offset)
    }
}

/// An object that readers may skip is verified as a whole, so that its transactions are hidden in all other objects or in none.
async fn download(
    cache: Arc<TierCache>,
    origin: Origin,
    role: Role,
    entry: ObjectEntry,
    item: Item,
    loss_epoch: LeaderEpoch,
) {
    let _turn = cache.footer_requests.acquire().await;
    let read = async {
        let bucket = origin.bucket.clone()?;
        let scans = role == Role::Object && is_older(&entry, loss_epoch);
        let mut read = read_footer(&bucket, origin.folder, &entry, scans).await;
        // Skipping cannot be undone, so the failure must repeat after the bucket has shown that it is there.
        if loss_epoch != LeaderEpoch::NONE
            && matches!(read, Err(BucketError::Missing { .. } | BucketError::Corrupt { .. }))
        {
            remains::check_present(&bucket).await?;
            read = read_footer(&bucket, origin.folder, &entry, scans).await;
        }
        let (content, continued) = match read {
            // Otherwise one lost object would hide all that it lists.
            Err(error @ (BucketError::Missing { .. } | BucketError::Corrupt { .. })) if role == Role::Manifest => {
                let head = origin.partition.upgrade().and_then(|partition| history(&partition)).ok_or(error)?;
                let survey = Survey::take(&Folder::new(bucket, origin.folder), &head, loss_epoch).await?;
                let recent =
                    survey.entries().iter().take_while(|one| one.base_offset < entry.end_offset).copied().collect();
                let rebuilt = ObjectFooter { recent, epochs: survey.manifest().epochs, ..ObjectFooter::default() };
                return Ok(Footer::new(role, entry, rebuilt, None));
            }
            read => read?,
        };
        // A read skips the offsets that no chunk covers, so a short table would hide records.
        let next = |position: u64, chunk: &ObjectChunk| {
            (chunk.position == position && chunk.bytes > 0).then(|| position + u64::from(chunk.bytes))
        };
        if content.chunks.iter().try_fold(0, next) != Some(entry.data_bytes) {
            let key = origin.folder.key(entry.id.unwrap_or_default());
            return Err(BucketError::Corrupt { key, detail: "its chunks do not cover its records" });
        }
        Ok(Footer::new(role, entry, content, continued))
    };
    let read = read.await;
    let key = key(origin.folder, role, &entry);
    let (mut state, now) = (cache.state(), cache.clock.mono());
    match read {
        Ok(footer) => {
            state.footers.store(now, key, footer);
            state.failures.succeeded(item);
            if role == Role::Object {
                state.failures.forget_replaced(item);
            }
        }
        Err(error) => {
            state.footers.slots.remove(&key);
            state.failures.failed(now, &origin, item, error);
        }
    }
    drop(state);
    signal_waiters(&origin.partition);
}

async fn read_footer(
    bucket: &Bucket,
    folder: PartitionFolder,
    entry: &ObjectEntry,
    scans: bool,
) -> Result<(ObjectFooter, Option<Vec<(ProducerId, Offset)>>), BucketError> {
    match scans {
        true => scan::object(bucket, folder, entry).await.map(|all| (all.footer, Some(all.continued))),
        false => footer::read(bucket, folder, entry).await.map(|footer| (footer, None)),
    }
}

const MEMORY_BYTES_MAX: usize = 32 << 20;
/// Longer than the usual interval between two scrapes of the lag.
const IDLE_KEPT: Duration = Duration::from_secs(600);
const REBUILT_KEPT: Duration = Duration::from_secs(30);
