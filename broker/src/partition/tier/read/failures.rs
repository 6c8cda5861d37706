//! Downloads that failed: when each may be repeated, and what the partition's status says of them.

use std::collections::BTreeMap;
use std::ops::{RangeBounds, RangeInclusive};
use std::sync::Weak;
use std::time::Duration;

use thalweg_bucket::layout::{PartitionFolder, rank};
use thalweg_bucket::{BucketError, copies};
use thalweg_model::MonoTime;
use thalweg_proto::v1::ObjectEntry;
use thalweg_world::lasting::Lasting;
use tracing::{info, warn};

use super::cache::Origin;
use super::history;
use crate::partition::partitions::Partition;
use crate::partition::tier::state::Activity;

/// A footer or a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub(super) folder: PartitionFolder,
    end_offset: i64,
    rank: Rank,
    /// `None` for the footer.
    chunk: Option<usize>,
    /// Its name is that of no object, so no later read of it succeeds.
    is_placeholder: bool,
}

/// One cause for all partitions. Damage is logged for each object.
static OUTAGE: Lasting = Lasting::new();

pub(super) type Rank = (u64, u64, u32, u64, u32);

#[derive(Default)]
pub(super) struct Failures(BTreeMap<Item, Failure>);

struct Failure {
    error: BucketError,
    at: MonoTime,
    partition: Weak<Partition>,
}

impl Item {
    pub(super) fn new(folder: PartitionFolder, entry: &ObjectEntry, chunk: Option<usize>) -> Item {
        let id = entry.id.unwrap_or_default();
        Item { folder, end_offset: entry.end_offset, rank: rank(id), chunk, is_placeholder: copies::is_placeholder(id) }
    }

    /// A manifest is rebuilt if its object is lost, so it does not share that object's failure.
    pub(super) fn manifest(folder: PartitionFolder, entry: &ObjectEntry) -> Item {
        Item::new(folder, entry, Some(usize::MAX))
    }

    /// A repair lists a lost object with only the offsets that the disk lacks (S14).
    fn shortens(self, other: Item) -> bool {
        self.rank == other.rank && self.end_offset < other.end_offset
    }

    fn all_of(folder: PartitionFolder) -> RangeInclusive<Item> {
        let bound = |end_offset| Item { folder, end_offset, rank: Rank::default(), chunk: None, is_placeholder: false };
        bound(i64::MIN)..=bound(i64::MAX)
    }
}

impl Failure {
    fn is_damage(&self) -> bool {
        matches!(self.error, BucketError::Missing { .. } | BucketError::Corrupt { .. })
    }
}

impl Failures {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_damaged(&self, item: Item) -> bool {
        self.0.get(&item).is_some_and(Failure::is_damage)
    }

    pub(super) fn is_recent(&self, now: MonoTime, item: Item) -> bool {
        self.0.get(&item).is_some_and(|failure| now.since(failure.at) < RECENT)
    }

    pub(super) fn may_download(&self, now: MonoTime, item: Item) -> bool {
        let delay = |failure: &Failure| if failure.is_damage() { DAMAGE_RETRY_DELAY } else { RETRY_DELAY };
        self.0.get(&item).is_none_or(|failure| now.since(failure.at) >= delay(failure))
    }

    pub(super) fn failed(&mut self, now: MonoTime, origin: &Origin, item: Item, error: BucketError) {
        let failure = Failure { error, at: now, partition: origin.partition.clone() };
        if let Some(partition) = origin.partition.upgrade() {
            let lasted_seconds = if failure.is_damage() { None } else { OUTAGE.failed() };
            if lasted_seconds.is_some() || (failure.is_damage() && !self.is_damaged(item)) {
                warn!(tp = %partition.tp(), error = %failure.error, lasted_seconds, "records cannot be read from the bucket");
            }
        }
        if let Some(partition) = origin.partition.upgrade().filter(|_| failure.is_damage()) {
            partition.tier.suspect();
        }
        self.0.insert(item, failure);
        self.clear(Item::all_of(item.folder), |other, _| item.shortens(*other));
        self.report(item.folder, &origin.partition);
    }

    /// Also shows that the bucket is available again.
    pub(super) fn succeeded(&mut self, item: Item) {
        if let Some(lasted_seconds) = OUTAGE.ended() {
            info!(lasted_seconds, "records can be read from the bucket again");
        }

        let is_read = |other: Item| (other.rank, other.chunk) == (item.rank, item.chunk) || item.shortens(other);
        self.clear(Item::all_of(item.folder), |other, failure| is_read(*other) || !failure.is_damage());
    }

    /// The object that replaces a lost one has the same end (S14).
    pub(super) fn forget_replaced(&mut self, by: Item) {
        self.clear(Item::all_of(by.folder), |other, _| other.end_offset == by.end_offset && other.rank < by.rank);
    }

    pub(super) fn forget_all(&mut self, folder: PartitionFolder) {
        self.clear(Item::all_of(folder), |_, _| true);
    }

    /// Damage is kept for as long as the log includes the object. The leader's check reports lost offsets without one.
    pub(super) fn expire(&mut self, now: MonoTime) {
        self.clear(.., |item, failure| {
            let head = failure.partition.upgrade().and_then(|partition| history(&partition));
            head.is_none_or(|head| head.log_start_offset >= item.end_offset)
                || (!failure.is_damage() && now.since(failure.at) >= OUTAGE_KEPT)
                || (item.is_placeholder && now.since(failure.at) >= RECENT)
        });
    }

    fn clear(&mut self, among: impl RangeBounds<Item>, is_over: impl Fn(&Item, &Failure) -> bool) {
        let over = self.0.range(among).filter(|(item, failure)| is_over(item, failure));
        for item in Vec::from_iter(over.map(|(item, _)| *item)) {
            if let Some(failure) = self.0.remove(&item) {
                self.report(item.folder, &failure.partition);
            }
        }
    }

    fn report(&self, folder: PartitionFolder, partition: &Weak<Partition>) {
        let failures = self.0.range(Item::all_of(folder)).map(|(_, failure)| failure);
        let worst = failures.min_by_key(|failure| !failure.is_damage());
        if let Some(partition) = partition.upgrade() {
            partition.tier.report(Activity::Read, worst.map(|failure| failure.error.to_string()));
        }
    }
}

const RETRY_DELAY: Duration = Duration::from_secs(1);
const DAMAGE_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Longer than the delay of a retry, so that a reader gets through a long run of lost objects.
const RECENT: Duration = Duration::from_secs(15);
/// After the last attempt. It exceeds the time that a request to the bucket may take.
const OUTAGE_KEPT: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use thalweg_model::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_lost_object_that_a_repair_has_shortened_leaves_no_failure_behind() {
        let folder = PartitionFolder::new(TopicId([1; 16]), PartitionIndex(0));
        let missing = || BucketError::Missing { key: "lost".to_owned() };
        let origin = Origin { bucket: Err(missing()), folder, partition: Weak::new() };
        let [whole, shortened] =
            [3, 2].map(|end_offset| Item::new(folder, &ObjectEntry { end_offset, ..ObjectEntry::default() }, None));
        let failed = |items: [Item; 2]| {
            let mut failures = Failures::default();
            items.into_iter().for_each(|item| failures.failed(MonoTime(0), &origin, item, missing()));
            failures
        };
        // A trim to the shortened end then ends the failure.
        assert_eq!(Vec::from_iter(failed([whole, shortened]).0.into_keys()), [shortened]);
        for put_back in [whole, shortened] {
            let mut failures = failed([shortened, whole]);
            failures.succeeded(put_back);
            assert!(failures.is_empty());
        }
    }
}
