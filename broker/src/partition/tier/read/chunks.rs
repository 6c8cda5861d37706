//! The cache of chunks: downloads and drops them as [`ChunkAdmission`] decides.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use thalweg_bucket::BucketError;
use thalweg_bucket::layout::PartitionFolder;
use thalweg_model::{ErrorCode, MonoTime, Offset, PartitionIndex, TopicId};
use thalweg_storage::ReadError;
use thalweg_world::descriptors::Budget;
use tracing::warn;

use super::cache::{Origin, TierCache, signal_waiters};
use super::chunk::Chunk;
use super::failures::Item;
use super::footers::{Footer, Role};
use super::spool::Spool;
use super::{Miss, TierReader};
use crate::config::keys;
use crate::machine::tier::chunk_admission::{Amount, ChunkAdmission, Limits, Step};

pub(super) struct Chunks {
    admission: ChunkAdmission<Item>,
    queued: BTreeMap<Item, Download>,
    loading_count: usize,
    cached: BTreeMap<Item, Arc<Chunk>>,
    /// For each offset that a client has just reached: when, and after how many chunks in a row.
    runs: BTreeMap<(PartitionFolder, Offset), (MonoTime, usize)>,
    /// The last chunk could not be written to a disk.
    uses_memory: bool,
    #[cfg(test)]
    pub downloaded_bytes: u64,
}

struct Download {
    origin: Origin,
    spool: Spool,
    object: Arc<Footer>,
    index: usize,
}

impl Default for Chunks {
    fn default() -> Chunks {
        Chunks {
            admission: ChunkAdmission::new(Limits::default()),
            queued: BTreeMap::new(),
            loading_count: 0,
            cached: BTreeMap::new(),
            runs: BTreeMap::new(),
            uses_memory: false,
            #[cfg(test)]
            downloaded_bytes: 0,
        }
    }
}

impl Chunks {
    pub(super) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.loading_count == 0 && self.cached.is_empty() && self.runs.is_empty()
    }

    pub(super) fn expire(&mut self, cache: &Arc<TierCache>, now: MonoTime) {
        self.runs.retain(|_, (at, _)| now.since(*at) < RUN_KEPT);
        let steps = self.admission.expire(now);
        self.apply(cache, steps);
        self.advance(cache, now);
    }

    /// The caller drops them outside the lock.
    pub(super) fn take_all(&mut self, topic_id: TopicId) -> Vec<Arc<Chunk>> {
        let [first, last] = [0, i32::MAX].map(|index| PartitionFolder::new(topic_id, PartitionIndex(index)));
        let taken = Vec::from_iter(self.cached.extract_if(.., |item, _| (first..=last).contains(&item.folder)));
        taken.iter().for_each(|(item, _)| self.admission.failed(*item));
        taken.into_iter().map(|(_, chunk)| chunk).collect()
    }

    fn advance(&mut self, cache: &Arc<TierCache>, now: MonoTime) {
        if self.uses_memory {
            let limits = &mut self.admission.limits;
            limits.cache.bytes = limits.cache.bytes.min(limits.downloads.bytes / 2);
        }
        let steps = self.admission.advance(now);
        self.apply(cache, steps);
    }

    fn apply(&mut self, cache: &Arc<TierCache>, steps: Vec<Step<Item>>) {
        let mut dropped = Vec::new();
        for step in steps {
            match step {
                Step::Download(item) => {
                    if let Some(download) = self.queued.remove(&item) {
                        self.loading_count += 1;
                        tokio::spawn(download.run(Arc::clone(cache), item));
                    }
                }
                Step::Drop(item) => {
                    self.queued.remove(&item);
                    dropped.extend(self.cached.remove(&item));
                }
            }
        }
        if !dropped.is_empty() {
            // Closing a file frees its blocks, which may wait for the disk.
            tokio::task::spawn_blocking(move || drop(dropped));
        }
    }
}

impl Download {
    async fn run(self, cache: Arc<TierCache>, item: Item) {
        let (origin, object) = (self.origin.clone(), Arc::clone(&self.object));
        let loaded = self.load().await;
        let (mut state, now) = (cache.state(), cache.clock.mono());
        state.chunks.loading_count -= 1;
        match loaded {
            Ok(chunk) => {
                #[cfg(test)]
                {
                    state.chunks.downloaded_bytes += chunk.size_bytes();
                }
                state.chunks.uses_memory = chunk.is_in_memory;
                state.chunks.cached.insert(item, Arc::new(chunk));
                state.chunks.admission.loaded(now, item);
                state.failures.succeeded(item);
            }
            Err(error) => {
                state.chunks.admission.failed(item);
                state.failures.failed(now, &origin, item, error);
                // The next scan finds the damage, and readers then skip the object.
                if object.is_scanned() && state.failures.is_damaged(item) {
                    state.footers.forget(origin.folder, Role::Object, &object.entry);
                }
            }
        }
        state.chunks.advance(&cache, now);
        drop(state);
        signal_waiters(&origin.partition);
    }

    async fn load(self) -> Result<Chunk, BucketError> {
        let Download { origin, spool, object, index } = self;
        let (key, listed) = (origin.folder.key(object.entry.id.unwrap_or_default()), object.content.chunks[index]);
        let bytes = origin.bucket?.get_range(&key, listed.position..listed.position + u64::from(listed.bytes)).await?;
        let store = move || {
            Chunk::new(object, index, bytes, Some(&spool)).map_err(|detail| BucketError::Corrupt { key, detail })
        };
        tokio::task::spawn_blocking(store).await.map_err(|error| BucketError::Unavailable(error.to_string()))?
    }
}

impl TierReader<'_> {
    pub(super) fn chunk(self, object: &Arc<Footer>, index: usize) -> Result<Arc<Chunk>, Miss> {
        let (item, now) = (self.item(object, index), self.manager.clock.mono());
        let mut state = self.manager.tier_cache.state();
        let is_known = state.chunks.admission.touch(now, item, self.client);
        if let Some(chunk) = state.chunks.cached.get(&item) {
            // The footer may have been loaded again since the download.
            object.extents[index].get_or_init(|| chunk.extent);
            return Ok(Arc::clone(chunk));
        }
        drop(state);
        if !is_known {
            self.request(object, index, |admission, bytes| {
                let is_new = !admission.touch(now, item, self.client);
                admission.request(now, item, bytes, self.client);
                is_new
            });
        }
        Err(self.miss(item))
    }

    pub(super) fn request_early(self, object: &Arc<Footer>, index: usize) {
        let (item, now) = (self.item(object, index), self.manager.clock.mono());
        self.request(object, index, |admission, bytes| admission.read_ahead(now, item, bytes, self.client));
    }

    /// `enqueue` returns whether it has added the chunk to the queue.
    fn request(self, object: &Arc<Footer>, index: usize, enqueue: impl FnOnce(&mut ChunkAdmission<Item>, u64) -> bool) {
        let (cache, item, now) = (&self.manager.tier_cache, self.item(object, index), self.manager.clock.mono());
        let (origin, spool, limits) = (self.origin(), Spool::new(self.manager, self.partition), self.limits());
        let mut state = cache.timed_state();
        if !state.failures.may_download(now, item) {
            return;
        }
        state.chunks.admission.limits = limits;
        if enqueue(&mut state.chunks.admission, object.content.chunks[index].bytes.into()) {
            state.chunks.queued.insert(item, Download { origin, spool, object: Arc::clone(object), index });
        }
        state.chunks.advance(cache, now);
    }

    /// Lets another chunk take the place of this one.
    pub(super) fn release(self, chunk: &Chunk) {
        let mut state = self.manager.tier_cache.state();
        state.chunks.admission.finished(self.item(&chunk.object, chunk.index));
        state.chunks.advance(&self.manager.tier_cache, self.manager.clock.mono());
    }

    /// Drops a chunk whose file cannot be read. The replica is not at fault, and the client's retry downloads the chunk again.
    pub(crate) fn discard(self, chunk: &Chunk, error: &ReadError) -> ErrorCode {
        warn!(tp = %self.partition.tp(), %error, "a cached chunk of the bucket cannot be read");
        let (item, mut state) = (self.item(&chunk.object, chunk.index), self.manager.tier_cache.state());
        if state.chunks.cached.remove(&item).is_some() {
            state.chunks.admission.failed(item);
        }
        ErrorCode::KafkaStorageError
    }

    /// Notes that the client has finished the chunk of `offsets`. Returns how many chunks to read ahead.
    pub(super) fn read_ahead_count(self, offsets: &Range<Offset>) -> usize {
        let (folder, mut state) = (self.partition.bucket_folder(), self.manager.tier_cache.timed_state());
        let before = state.chunks.runs.get(&(folder, offsets.start)).map_or(0, |(_, count)| *count);
        state.chunks.runs.insert((folder, offsets.end), (self.manager.clock.mono(), before + 1));
        (before * 4).min(READ_AHEAD_MAX)
    }

    fn item(self, object: &Footer, index: usize) -> Item {
        Item::new(self.partition.bucket_folder(), &object.entry, Some(index))
    }

    fn limits(self) -> Limits {
        let bytes = self.manager.running_value(self.manager.node_id(), keys::REMOTE_CACHE_BYTES);
        // Each chunk holds a descriptor.
        let count = (bytes >> 20).max(DOWNLOADS_MAX).min(Budget::current().limit() / 16);
        let memory_bytes = self.manager.config.properties.read(keys::QUEUED_MAX_REQUEST_BYTES) as u64 / 2;
        Limits { cache: Amount { bytes, count }, downloads: Amount { bytes: memory_bytes, count: DOWNLOADS_MAX } }
    }
}

const DOWNLOADS_MAX: u64 = 64;
const READ_AHEAD_MAX: usize = 8;
/// A client that takes longer for one chunk gets no read-ahead, which would expire before its use.
const RUN_KEPT: Duration = Duration::from_secs(5);
