//! The state that all reads from the bucket share, and its timer. The timer runs only while there is any state.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use thalweg_bucket::layout::PartitionFolder;
use thalweg_bucket::{Bucket, BucketError};
use thalweg_model::TopicId;
use thalweg_world::Clock;
use tokio::sync::Semaphore;

use super::chunks::Chunks;
use super::failures::{Failures, Item};
use super::footers::Footers;
use super::{Miss, TierReader};
use crate::partition::fetch::prefetcher::Prefetcher;
use crate::partition::partitions::Partition;

/// One per broker.
pub(crate) struct TierCache {
    pub(super) clock: Clock,
    pub(super) footer_requests: Semaphore,
    /// For searches by timestamp, so that they delay no fetch.
    pub(super) searches: Prefetcher,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub footers: Footers,
    pub chunks: Chunks,
    pub failures: Failures,
    /// The partitions with pending reads, by number. The next tick makes those reads try again.
    pending: BTreeMap<u64, Weak<Partition>>,
    is_ticking: bool,
}

/// What a download needs of its partition. It does not keep a removed replica's files open.
#[derive(Clone)]
pub(super) struct Origin {
    pub bucket: Result<Bucket, BucketError>,
    pub folder: PartitionFolder,
    pub partition: Weak<Partition>,
}

impl TierCache {
    pub(crate) fn new(clock: Clock) -> Arc<TierCache> {
        let (footer_requests, searches) = (Semaphore::new(FOOTER_REQUESTS_MAX), Prefetcher::new(SEARCH_THREADS_MAX));
        Arc::new(TierCache { clock, footer_requests, searches, state: Mutex::default() })
    }

    /// Drops a partition's footers and failures, because its manifest now names other objects.
    pub(crate) fn forget(&self, folder: PartitionFolder) {
        let mut state = self.state();
        state.footers.forget_all(folder);
        state.failures.forget_all(folder);
    }

    /// Closes the files that hold a topic's records. Blocks on the disk.
    pub(crate) fn drop_chunks(&self, topic_id: TopicId) {
        let chunks = self.state().chunks.take_all(topic_id);
        drop(chunks);
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while it holds this lock")
    }

    /// The state, for a change that the timer must follow up.
    pub(super) fn timed_state(self: &Arc<Self>) -> MutexGuard<'_, State> {
        let mut state = self.state();
        if !std::mem::replace(&mut state.is_ticking, true) {
            let cache = Arc::downgrade(self);
            tokio::spawn(async move {
                tokio::time::sleep(TICK).await;
                while cache.upgrade().is_some_and(|cache| cache.tick()) {
                    tokio::time::sleep(TICK).await;
                }
            });
        }
        state
    }

    /// Returns whether any state is left.
    pub(super) fn tick(self: &Arc<Self>) -> bool {
        let (mut state, now) = (self.state(), self.clock.mono());
        state.footers.expire(now);
        state.failures.expire(now);
        state.chunks.expire(self, now);
        let pending = std::mem::take(&mut state.pending);
        let is_ticking = !(state.footers.is_empty() && state.failures.is_empty() && state.chunks.is_empty());
        state.is_ticking = is_ticking;
        drop(state);
        pending.values().for_each(signal_waiters);
        is_ticking
    }
}

pub(super) fn signal_waiters(partition: &Weak<Partition>) {
    if let Some(partition) = partition.upgrade() {
        partition.waiters.signal();
    }
}

impl TierReader<'_> {
    pub(super) fn origin(self) -> Origin {
        let (folder, partition) = (self.partition.bucket_folder(), Arc::downgrade(self.partition));
        Origin { bucket: self.manager.bucket(), folder, partition }
    }

    /// The result for an item that is not in the cache.
    pub(super) fn miss(self, item: Item) -> Miss {
        let is_damaged = self.manager.tier_cache.state().failures.is_damaged(item);
        if is_damaged { Miss::Damaged } else { self.pending() }
    }

    pub(super) fn pending(self) -> Miss {
        let mut state = self.manager.tier_cache.timed_state();
        state.pending.entry(self.partition.number).or_insert_with(|| Arc::downgrade(self.partition));
        Miss::Pending
    }
}

const TICK: Duration = Duration::from_millis(500);
const FOOTER_REQUESTS_MAX: usize = 32;
const SEARCH_THREADS_MAX: usize = 8;
