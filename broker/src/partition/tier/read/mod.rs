//! Reads of the records below the local start, from the bucket (REPLICATION S11).
//!
//! A read never waits here. If the cache lacks a footer or a chunk, the read starts a download and gets
//! [`Miss::Pending`], and the partition's waiters are signalled when to try again. Downloads are shared, and outlive
//! their requests.

mod cache;
mod chunk;
mod chunks;
mod epochs;
mod failures;
mod footers;
mod holes;
mod outcomes;
mod search;
mod spool;
mod unread;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, Offset};
use thalweg_proto::v1::BucketHead;
use tokio::time::Instant;

pub(crate) use self::cache::TierCache;
pub(crate) use self::chunk::Chunk;
use self::footers::{Footer, Role};
pub(crate) use self::holes::filler;
pub(crate) use self::outcomes::{Outcomes, object_facts};
pub(crate) use self::search::Goal;
use crate::machine::tier::chunk_admission::ClientId;
use crate::partition::fetch::delayed::DelayedFetch;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

/// One client's access to all records of a partition, wherever they are.
#[derive(Clone, Copy)]
pub(crate) struct TierReader<'a> {
    manager: &'a ReplicaManager,
    partition: &'a Arc<Partition>,
    client: ClientId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// A download is under way, the bucket is unavailable, or this broker's head is late.
    Pending,
    /// An object is missing or corrupt.
    Damaged,
}

/// Where to read. The offsets are above the requested one if compaction has left a gap there.
pub(crate) enum Place {
    /// The offset is below the log start.
    Deleted,
    Local(Offset),
    Cached(Arc<Chunk>, Offset),
}

pub(crate) fn client_id(identity: impl Hash) -> ClientId {
    let mut hasher = DefaultHasher::new();
    identity.hash(&mut hasher);
    ClientId(hasher.finish())
}

/// The head, if clients read the records below the local start from its objects.
fn history(partition: &Partition) -> Option<Arc<BucketHead>> {
    partition.tier.load()?.history().cloned()
}

/// Whether the bucket has taken over a local read from `offset`, which explains any error of that read.
pub(crate) fn is_evicted(partition: &Partition, offset: Offset) -> bool {
    offset < partition.view().log_start_offset() && history(partition).is_some()
}

impl<'a> TierReader<'a> {
    pub(crate) fn new(manager: &'a ReplicaManager, partition: &'a Arc<Partition>, client: ClientId) -> TierReader<'a> {
        TierReader { manager, partition, client }
    }

    pub(crate) fn place(self, mut offset: Offset) -> Result<Place, Miss> {
        let Some(head) = history(self.partition) else { return Ok(Place::Local(offset)) };
        if offset < self.partition.log_start_offset() {
            return Ok(Place::Deleted);
        }
        while offset < self.local_start() {
            let entry = self.entry(&head, offset)?;
            let Some(object) = self.remaining(&head, &entry)? else {
                let end = Offset(entry.end_offset).min(self.local_start()).max(offset.plus(1));
                if end >= self.partition.visible().last_stable_offset {
                    return Ok(Place::Cached(holes::filler(offset..end)?, offset));
                }
                offset = end;
                continue;
            };
            let Some(index) = object.chunk_at(offset) else {
                offset = Offset(object.entry.end_offset);
                continue;
            };
            let chunk = self.chunk(&object, index)?;
            if offset < chunk.extent.end {
                return Ok(Place::Cached(chunk, offset));
            }
            self.release(&chunk);
        }
        Ok(Place::Local(offset))
    }

    /// Notes that the client was given the chunk up to `next`. Reads ahead if that was its last part, and the client is fast.
    pub(crate) fn served(self, chunk: &Chunk, next: Offset) {
        if next < chunk.extent.end.min(self.local_start()) {
            return;
        }
        self.release(chunk);
        let offsets = chunk.object.offsets_of(chunk.index);
        let count = self.read_ahead_count(&offsets);
        if let Some(head) = history(self.partition).filter(|_| count > 0) {
            // The end of the next chunk repeats this.
            let _ = self.read_ahead(&head, offsets.end, count);
        }
    }

    fn read_ahead(self, head: &BucketHead, mut offset: Offset, mut count: usize) -> Result<(), Miss> {
        let local_start = self.local_start();
        while count > 0 && offset < local_start {
            let entry = self.entry(head, offset)?;
            count -= match self.footer(Role::Object, &entry) {
                Ok(object) => {
                    let indexes = object.chunk_at(offset).map_or(0..0, |first| first..object.content.chunks.len());
                    let wanted = indexes.take(count).take_while(|index| object.offsets_of(*index).start < local_start);
                    wanted.inspect(|index| self.request_early(&object, *index)).count()
                }
                // The footers of the next objects load meanwhile.
                Err(_) => usize::try_from(entry.data_bytes / CHUNK_BYTES_USUAL).unwrap_or(count).clamp(1, count),
            };
            offset = Offset(entry.end_offset);
        }
        Ok(())
    }

    /// Repeats `attempt` while it is pending.
    ///
    /// # Errors
    /// 56, which clients retry: an object is damaged, or `deadline` has passed.
    pub(crate) async fn wait<T>(
        self,
        deadline: Instant,
        attempt: impl Fn() -> Result<T, Miss>,
    ) -> Result<T, ErrorCode> {
        let mut parked: Option<DelayedFetch> = None;
        loop {
            match attempt() {
                Ok(value) => return Ok(value),
                Err(Miss::Damaged) => return Err(ErrorCode::KafkaStorageError),
                Err(Miss::Pending) => {}
            }
            if let Some(parked) = &parked
                && (Instant::now() >= deadline || tokio::time::timeout_at(deadline, parked.signalled()).await.is_err())
            {
                return Err(ErrorCode::KafkaStorageError);
            }
            // Before the next attempt, so that no download is missed.
            self.partition.waiters.park(0, parked.get_or_insert_default().wait());
        }
    }

    /// The first object that ends above `offset`.
    fn object(self, head: &BucketHead, offset: Offset) -> Result<Arc<Footer>, Miss> {
        self.footer(Role::Object, &self.entry(head, offset)?)
    }

    fn local_start(self) -> Offset {
        self.partition.view().log_start_offset()
    }
}

/// How long a request for offsets waits for the bucket. Clients usually give up after 30 s.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a report of lags waits for the bucket.
pub(crate) const UNREAD_TIMEOUT: Duration = Duration::from_secs(1);
const CHUNK_BYTES_USUAL: u64 = 4 << 20;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
