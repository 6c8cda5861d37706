//! Decompressed batches for ordered queues, which read a batch once for its keys and again for every few records.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use thalweg_model::{ErrorCode, Offset};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::IndexedBatch;
use tracing::error;

use super::lock;
use super::log_reader::{self, ReadRequest};
use super::queue::Queue;
use crate::partition::manager::ReplicaManager;

/// Reads the batches of one queue for one step of a fetch, and bounds the work of that step.
pub(crate) struct BatchReader<'a> {
    manager: &'a ReplicaManager,
    cache: &'a BatchCache,
    queue: &'a Queue,
    committed_only: bool,
    read_count: usize,
    loaded_bytes: usize,
}

/// The log from a requested offset to `end_offset`.
pub(crate) struct Stretch {
    pub end_offset: Offset,
    /// `None` if the stretch holds no deliverable record.
    pub batch: Option<Arc<IndexedBatch>>,
}

impl<'a> BatchReader<'a> {
    pub(crate) fn new(
        manager: &'a ReplicaManager,
        cache: &'a BatchCache,
        queue: &'a Queue,
        committed_only: bool,
    ) -> Self {
        BatchReader { manager, cache, queue, committed_only, read_count: 0, loaded_bytes: 0 }
    }

    /// Whether the step has done enough, and must leave the rest to a later one.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.read_count >= READS_MAX || self.loaded_bytes >= LOADED_BYTES_MAX
    }

    /// `None` if `offset` is not readable yet, or is being downloaded from the bucket.
    pub(crate) async fn read(&mut self, offset: Offset) -> Result<Option<Stretch>, ErrorCode> {
        self.read_count += 1;
        let owner = (self.queue.number, self.committed_only);
        if let Some(batch) = self.cache.find(owner, offset) {
            return Ok(Some(Stretch { end_offset: batch.header().next_offset(), batch: Some(batch) }));
        }

        let (offsets, committed_only) = (offset..offset.plus(1), self.committed_only);
        let request = ReadRequest { offsets, bytes_max: 0, at_least_one: true, committed_only };
        let read = log_reader::read(self.manager, self.queue, request).await?;
        let Some((header, stored)) = read.batches.into_iter().next() else {
            let offsets = read.scan.offsets;
            return Ok((!offsets.is_empty()).then_some(Stretch { end_offset: offsets.end, batch: None }));
        };

        let opened = if header.compression() == Some(Compression::None) && stored.len() <= INLINE_BYTES_MAX {
            IndexedBatch::open(stored)
        } else {
            self.manager.warmer.run(move || IndexedBatch::open(stored)).await.ok_or(ErrorCode::NotLeaderOrFollower)?
        };
        let batch = Arc::new(opened.map_err(|error| {
            if !self.queue.has_invalid_batch.swap(true, Ordering::Relaxed) {
                let (group, tp) = (&*self.queue.group, self.queue.partition.tp());
                error!(group, %tp, %offset, %error, "an ordered queue cannot read a batch's keys; seek the group past it");
            }
            ErrorCode::CorruptMessage
        })?);
        self.loaded_bytes += batch.held_bytes();
        self.cache.insert(owner, offset, &batch);
        Ok(Some(Stretch { end_offset: header.next_offset(), batch: Some(batch) }))
    }
}

/// The batches that the broker's ordered queues used last. Holds [`CACHE_BYTES_MAX`], or one larger batch.
#[derive(Default)]
pub(crate) struct BatchCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// By owner and last offset.
    batches: BTreeMap<(Owner, Offset), Entry>,
    by_use: BTreeMap<u64, (Owner, Offset)>,
    use_count: u64,
    bytes: usize,
}

struct Entry {
    batch: Arc<IndexedBatch>,
    /// A read from here on finds the batch. Below its base offset, compaction has left a gap.
    first_offset: Offset,
    last_use: u64,
}

/// A queue's number, and whether it reads only committed records. A queue ends with its leader epoch, so its batches stay valid.
type Owner = (u64, bool);

impl BatchCache {
    fn find(&self, owner: Owner, offset: Offset) -> Option<Arc<IndexedBatch>> {
        let Cached { batches, by_use, use_count, .. } = &mut *lock(&self.0);
        let (key, Entry { batch, first_offset, last_use }) =
            batches.range_mut((owner, offset)..=(owner, Offset::MAX)).next()?;
        if *first_offset > offset {
            return None;
        }

        by_use.remove(last_use);
        by_use.insert(*use_count, *key);
        (*last_use, *use_count) = (*use_count, *use_count + 1);
        Some(Arc::clone(batch))
    }

    fn insert(&self, owner: Owner, requested: Offset, batch: &Arc<IndexedBatch>) {
        let (cached, key) = (&mut *lock(&self.0), (owner, batch.header().last_offset()));
        cached.remove(key);
        while cached.bytes + weight(batch) > CACHE_BYTES_MAX
            && let Some((_, oldest)) = cached.by_use.pop_first()
        {
            cached.remove(oldest);
        }

        let first_offset = requested.min(batch.header().base_offset);
        cached.batches.insert(key, Entry { batch: Arc::clone(batch), first_offset, last_use: cached.use_count });
        cached.by_use.insert(cached.use_count, key);
        cached.use_count += 1;
        cached.bytes += weight(batch);
    }

    /// Called periodically. It frees the memory of idle queues, and ends the delivery of records that compaction has removed.
    pub(crate) fn clear(&self) {
        let cached = std::mem::take(&mut *lock(&self.0));
        drop(cached);
    }
}

impl Cached {
    fn remove(&mut self, key: (Owner, Offset)) {
        if let Some(Entry { batch, last_use, .. }) = self.batches.remove(&key) {
            self.by_use.remove(&last_use);
            self.bytes -= weight(&batch);
        }
    }
}

fn weight(batch: &IndexedBatch) -> usize {
    batch.held_bytes() + ENTRY_BYTES
}

const CACHE_BYTES_MAX: usize = 64 << 20;
/// A batch's entries in both maps, and the headers of its allocations.
const ENTRY_BYTES: usize = 256;
const READS_MAX: usize = 256;
const LOADED_BYTES_MAX: usize = 16 << 20;
/// Larger and compressed batches are opened on another thread.
const INLINE_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use thalweg_model::Timestamp;
    use thalweg_wire::batch::BatchHeader;
    use thalweg_wire::records::{RecordBatchBuilder, replace_header};

    use super::*;

    /// Has two records, and holds a little more than `bytes`.
    fn batch(base_offset: i64, bytes: usize) -> Arc<IndexedBatch> {
        let mut builder = RecordBatchBuilder::new(Compression::None);
        builder.append(Timestamp(0), None, Some(&vec![0; bytes]), &[]);
        builder.append(Timestamp(0), None, None, &[]);
        let mut stored = builder.build().unwrap().to_vec();
        let header = BatchHeader { base_offset: Offset(base_offset), ..BatchHeader::read(&stored).unwrap() };
        replace_header(&mut stored, &header);
        Arc::new(IndexedBatch::open(stored.into()).unwrap())
    }

    fn cached(cache: &BatchCache, owner: Owner) -> Vec<i64> {
        (0..10).filter(|offset| cache.find(owner, Offset(*offset)).is_some()).collect()
    }

    #[test]
    fn the_cache_keeps_the_last_used_batches_within_its_limit_and_only_for_their_owner() {
        let (cache, owner) = (BatchCache::default(), (1, false));
        cache.insert(owner, Offset(0), &batch(0, CACHE_BYTES_MAX / 3));
        cache.insert(owner, Offset(3), &batch(3, CACHE_BYTES_MAX / 3));
        cache.find(owner, Offset(1));
        cache.insert(owner, Offset(5), &batch(6, CACHE_BYTES_MAX / 3));
        assert_eq!(cached(&cache, owner), [0, 1, 5, 6, 7]);
        assert_eq!([(0, false), (1, true)].map(|other| cached(&cache, other).len()), [0, 0]);

        cache.insert(owner, Offset(9), &batch(8, CACHE_BYTES_MAX));
        assert_eq!(cached(&cache, owner), [8, 9]);
    }
}
