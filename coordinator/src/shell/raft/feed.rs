//! The metadata feed: streams committed records to brokers, starting at a given index.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use thalweg_proto::v1::{FeedItem, Record};
use tokio::sync::watch;

use super::blocking::blocking_if;
use crate::registry::state::{State, is_for_brokers};

/// Keeps recent items and hands new ones to subscribers.
///
/// A subscriber that falls behind is disconnected. It subscribes again, and continues from its last index.
pub struct Feed {
    inner: Mutex<Inner>,
    limits: FeedLimits,
    /// Wakes the cursors. Its value counts the cuts.
    changed: watch::Sender<u64>,
}

#[derive(Clone, Copy, Debug)]
pub struct FeedLimits {
    /// Items kept for subscribers that are behind.
    pub items_max: usize,
    /// Bytes of such items. Brokers get a larger entry as part of a new image.
    pub bytes_max: usize,
}

impl Default for FeedLimits {
    fn default() -> FeedLimits {
        FeedLimits { items_max: 10_000, bytes_max: 16 << 20 }
    }
}

struct Inner {
    recent: VecDeque<Kept>,
    bytes: usize,
    /// Every item after this index is in `recent`.
    floor: u64,
    is_closed: bool,
}

/// A [`FeedItem`] stays encoded, because its decoded records take several times the memory that the limit counts.
struct Kept {
    index: u64,
    encoded: Bytes,
}

/// A broker's place in the feed. All cursors read the same kept items, so a subscriber adds no work to applying an entry.
pub(crate) struct Cursor {
    /// The subscriber has every item up to here.
    index: u64,
    /// The last entry applied when it subscribed.
    applied_index: u64,
    cut_count: u64,
    changed: watch::Receiver<u64>,
}

impl Feed {
    /// A feed that goes on from `index`.
    pub fn new(index: u64, limits: FeedLimits) -> Feed {
        let inner = Inner { recent: VecDeque::new(), bytes: 0, floor: index, is_closed: false };
        Feed { inner: Mutex::new(inner), limits, changed: watch::Sender::new(0) }
    }

    /// Passes on the records of one entry. Called in order of entries, while the state is locked against readers.
    pub(crate) fn append(&self, index: u64, records: Vec<Record>) {
        let records: Vec<_> = records.into_iter().filter(is_for_brokers).map(Record::wrapped).collect();
        if records.is_empty() {
            return;
        }
        let item = FeedItem { index, records, image_start: false, image_complete: false };
        let encoded = Bytes::from(item.encode_to_vec());
        let mut inner = self.inner.lock();
        inner.bytes += encoded.len();
        inner.recent.push_back(Kept { index, encoded });
        while inner.recent.len() > self.limits.items_max || inner.bytes > self.limits.bytes_max {
            let Some(oldest) = inner.recent.pop_front() else { break };
            inner.bytes -= oldest.encoded.len();
            inner.floor = oldest.index;
        }
        self.changed.send_modify(|_| {});
    }

    /// A cursor after `from_index`, if the later items are at hand. Otherwise the flag is set: the cursor stands at `index`,
    /// the last entry applied, and the subscriber first needs the [`image`] of that entry.
    ///
    /// A subscriber may have read from another node up to an entry that this node has not fed, so any index up to `index` counts.
    pub(crate) fn cursor(&self, index: u64, from_index: u64) -> (Cursor, bool) {
        let needs_image = !self.inner.lock().has_items(from_index, index);
        let changed = self.changed.subscribe();
        let cut_count = *changed.borrow();
        let start = if needs_image { index } else { from_index };
        (Cursor { index: start, applied_index: index, cut_count, changed }, needs_image)
    }

    /// Waits for the cursor's next item. `None` once that item is no longer kept, or the feed was cut and nothing is left.
    pub(crate) async fn next(&self, cursor: &mut Cursor) -> Option<FeedItem> {
        loop {
            let is_cut = *cursor.changed.borrow_and_update() != cursor.cut_count;
            let (next, is_closed) = {
                let inner = self.inner.lock();
                if cursor.index < inner.floor {
                    return None;
                }
                let next = inner.recent.get(inner.recent.partition_point(|kept| kept.index <= cursor.index));
                (next.map(|kept| kept.encoded.clone()), inner.is_closed)
            };
            let item = match next {
                Some(encoded) => blocking_if(encoded.len() > QUICK_BYTES_MAX, || FeedItem::decode(&*encoded)).ok()?,
                // Entries without records for brokers count too: an earlier leader may have named their index.
                None if cursor.index < cursor.applied_index => {
                    FeedItem { index: cursor.applied_index, ..FeedItem::default() }
                }
                None if is_cut || is_closed => return None,
                None => {
                    cursor.changed.changed().await.ok()?;
                    continue;
                }
            };
            cursor.index = item.index;
            // A long backlog must not keep the runtime's thread.
            tokio::task::yield_now().await;
            return Some(item);
        }
    }

    /// Ends all subscriptions, because this node no longer leads or its state was replaced up to `index`.
    pub fn cut(&self, index: Option<u64>) {
        let mut inner = self.inner.lock();
        if let Some(index) = index {
            inner.recent.clear();
            inner.bytes = 0;
            inner.floor = index;
        }
        self.changed.send_modify(|cut_count| *cut_count += 1);
    }

    /// Ends all subscriptions, including later ones, because the node stops.
    pub fn close(&self) {
        self.inner.lock().is_closed = true;
        self.changed.send_modify(|_| {});
    }

    pub fn subscriber_count(&self) -> usize {
        self.changed.receiver_count()
    }
}

impl Inner {
    /// Whether all items after `from_index` are kept. `index` is the last entry applied.
    fn has_items(&self, from_index: u64, index: u64) -> bool {
        from_index > 0 && (self.floor..=index).contains(&from_index)
    }
}

/// The state in items that take about [`IMAGE_ITEM_BYTES`] of memory. A larger record is an item of its own.
pub(crate) fn image(state: &State, index: u64) -> impl Iterator<Item = FeedItem> {
    let records = state.fed_records().map(Record::wrapped);
    let mut records = records.map(|record| (size_of::<Record>() + record.encoded_len(), record)).peekable();
    let (mut is_first, mut is_complete) = (true, false);
    std::iter::from_fn(move || {
        if is_complete {
            return None;
        }
        let mut item = FeedItem { index, image_start: std::mem::take(&mut is_first), ..FeedItem::default() };
        let mut bytes = 0;
        while let Some((length, record)) =
            records.next_if(|(length, _)| bytes == 0 || bytes + length <= IMAGE_ITEM_BYTES)
        {
            bytes += length;
            item.records.push(record);
        }
        is_complete = records.peek().is_none();
        Some(FeedItem { image_complete: is_complete, ..item })
    })
}

const IMAGE_ITEM_BYTES: usize = 1 << 20;
/// An item of this size is decoded within a millisecond.
const QUICK_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::record::Kind;
    use thalweg_proto::v1::{ClusterRecord, ProducerIdsRecord};

    use super::*;

    fn record() -> Vec<Record> {
        vec![Record { kind: Some(Kind::Cluster(ClusterRecord { cluster_id: "c".into() })) }]
    }

    #[test]
    fn a_subscriber_that_is_too_far_behind_or_ahead_gets_an_image() {
        let feed = Feed::new(0, FeedLimits { items_max: 2, ..FeedLimits::default() });
        (1..=4).for_each(|index| feed.append(index, record()));
        for (from, image) in [(1, true), (2, false), (4, false), (5, true), (0, true)] {
            assert_eq!(feed.cursor(4, from).1, image, "from {from}");
        }
    }

    #[tokio::test]
    async fn a_cursor_reads_each_item_once_and_ends_at_a_cut_or_a_gap() {
        let feed = Feed::new(1, FeedLimits { items_max: 2, ..FeedLimits::default() });
        feed.append(2, record());
        let [(mut slow, _), (mut quick, needs_image)] = [(); 2].map(|()| feed.cursor(3, 1));
        assert!(!needs_image);
        let mut next = async || feed.next(&mut quick).await.map(|item| (item.index, item.records.len()));
        assert_eq!([next().await, next().await], [Some((2, 1)), Some((3, 0))]);
        let (waited, ()) = tokio::join!(next(), async { feed.append(4, record()) });
        assert_eq!(waited, Some((4, 1)));
        feed.append(5, record());
        assert_eq!(feed.next(&mut slow).await, None);
        assert!(feed.cursor(5, 1).1);
        feed.cut(None);
        assert_eq!([next().await, next().await], [Some((5, 1)), None]);
    }

    #[tokio::test]
    async fn records_that_brokers_do_not_keep_stay_here() {
        let feed = Feed::new(0, FeedLimits::default());
        let (mut cursor, _) = feed.cursor(0, 0);
        feed.append(1, vec![Record { kind: Some(Kind::ProducerIds(ProducerIdsRecord { next_producer_id: 1 })) }]);
        feed.append(2, record());
        feed.close();
        assert_eq!(feed.next(&mut cursor).await.map(|item| item.index), Some(2));
        assert_eq!(feed.next(&mut cursor).await, None);
        assert_eq!(feed.next(&mut feed.cursor(2, 2).0).await, None);
    }
}
