//! Recent changes of the schema registry, kept only while a node follows them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{Record, SchemaEntry, SchemaPosition, SchemaUpdate};
use tokio::sync::watch;

use crate::registry::schemas;
use crate::registry::state::State;

#[derive(Default)]
pub(crate) struct SchemaFeed {
    recent: Mutex<Recent>,
    /// Wakes the followers. True once the node stops.
    is_closed: watch::Sender<bool>,
}

#[derive(Default)]
struct Recent {
    /// By rising revision. A position identifies a state, so a gap or a new snapshot makes none of them wrong.
    changes: VecDeque<Change>,
    bytes: usize,
    /// By the id of a follower: it needs no change from before this revision.
    followers: BTreeMap<u64, u64>,
    last_follower_id: u64,
}

impl Recent {
    fn trim(&mut self) {
        let needed = self.followers.values().min().copied().unwrap_or(0);
        while let Some(oldest) = self.changes.front() {
            let bytes_max = if oldest.before.revision < needed { SENT_BYTES_MAX } else { BYTES_MAX };
            if self.changes.len() <= CHANGES_MAX && self.bytes <= bytes_max {
                break;
            }
            self.bytes -= oldest.encoded.len();
            self.changes.pop_front();
        }
    }
}

struct Change {
    before: SchemaPosition,
    /// A [`SchemaUpdate`].
    encoded: Bytes,
}

/// Turns the records of one Raft entry into changes.
pub(super) struct Collector {
    position: SchemaPosition,
    entries: Vec<SchemaEntry>,
    changes: Vec<Change>,
}

/// Every change that is applied while it exists is kept for a while.
pub(crate) struct Follower {
    id: u64,
    feed: Arc<SchemaFeed>,
    is_closed: watch::Receiver<bool>,
}

impl SchemaFeed {
    pub(crate) fn follow(self: &Arc<Self>) -> Follower {
        let mut recent = self.recent();
        recent.last_follower_id += 1;
        let id = recent.last_follower_id;
        recent.followers.insert(id, 0);
        Follower { id, feed: Arc::clone(self), is_closed: self.is_closed.subscribe() }
    }

    /// `None` without followers. The caller keeps readers from the state until it has published.
    pub(super) fn collector(&self, state: &State) -> Option<Collector> {
        let is_followed = self.is_closed.receiver_count() > 0;
        is_followed.then(|| Collector { position: schemas::position(state), entries: Vec::new(), changes: Vec::new() })
    }

    pub(super) fn publish(&self, collector: Collector) {
        if collector.changes.is_empty() {
            return;
        }
        let mut recent = self.recent();
        for change in collector.changes {
            recent.bytes += change.encoded.len();
            recent.changes.push_back(change);
        }
        recent.trim();
        self.wake();
    }

    /// Makes the followers look at the state and the leadership again.
    pub(crate) fn wake(&self) {
        self.is_closed.send_modify(|_| {});
    }

    /// Ends all streams, and later ones too.
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock()
    }
}

impl Collector {
    pub(super) fn take(&mut self, record: &Record) {
        match &record.kind {
            Some(Kind::SchemaEntry(entry)) => self.entries.push(entry.clone()),
            Some(Kind::SchemaHead(head)) => {
                let entries = std::mem::take(&mut self.entries);
                let update = SchemaUpdate { is_reset: false, entries, position: head.position, last_id: head.last_id };
                let before = std::mem::replace(&mut self.position, head.position.unwrap_or_default());
                self.changes.push(Change { before, encoded: update.encode_to_vec().into() });
            }
            Some(_) | None => {}
        }
    }
}

impl Follower {
    /// Call it before reading the state, so that [`Follower::woken`] misses no later change.
    pub(crate) fn is_closed(&mut self) -> bool {
        *self.is_closed.borrow_and_update()
    }

    pub(crate) async fn woken(&mut self) {
        // The sender lives as long as `self`.
        let _ = self.is_closed.changed().await;
    }

    /// The encoded [`SchemaUpdate`] that follows `position`, if it is kept. The follower will ask for no earlier one.
    pub(crate) fn change_after(&self, position: SchemaPosition) -> Option<Bytes> {
        let mut recent = self.feed.recent();
        recent.followers.insert(self.id, position.revision);
        recent.trim();
        let at = recent.changes.partition_point(|change| change.before.revision < position.revision);
        recent.changes.get(at).filter(|change| change.before == position).map(|change| change.encoded.clone())
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut recent = self.feed.recent();
        recent.followers.remove(&self.id);
        if recent.followers.is_empty() {
            *recent = Recent::default();
        }
    }
}

/// The whole registry, in parts that take about [`PART_BYTES`] of memory.
pub(crate) fn parts(state: &State) -> impl Iterator<Item = SchemaUpdate> + Send {
    let (head, mut entries) = (schemas::head(state), state.schemas.entries().peekable());
    let (mut is_first, mut is_complete) = (true, false);
    std::iter::from_fn(move || {
        if is_complete {
            return None;
        }
        let mut part = SchemaUpdate { is_reset: std::mem::take(&mut is_first), ..SchemaUpdate::default() };
        let mut bytes = 0;
        while let Some(entry) = entries.next_if(|_| bytes < PART_BYTES) {
            bytes += size_of::<SchemaEntry>() + entry.encoded_len();
            part.entries.push(entry);
        }
        is_complete = entries.peek().is_none();
        Some(if is_complete { SchemaUpdate { position: head.position, last_id: head.last_id, ..part } } else { part })
    })
}

const CHANGES_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
/// Changes that all followers have read serve only a node that reconnects.
const SENT_BYTES_MAX: usize = 1 << 20;
const PART_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::SchemaHead;

    use super::*;

    #[test]
    fn changes_are_kept_up_to_a_limit_and_only_for_followers() {
        let (feed, state) = (Arc::<SchemaFeed>::default(), State::default());
        assert!(feed.collector(&state).is_none());
        let follower = feed.follow();
        let mut collector = feed.collector(&state).unwrap();
        let at = |revision| SchemaPosition { revision, nonce: 0 };
        for revision in 1..=CHANGES_MAX as u64 + 1 {
            let head = SchemaHead { position: Some(at(revision)), last_id: 0 };
            collector.take(&Record { kind: Some(Kind::SchemaHead(head)) });
        }
        feed.publish(collector);
        let next = |position| SchemaUpdate::decode(follower.change_after(position)?).unwrap().position;
        assert_eq!([at(0), at(1), SchemaPosition { nonce: 1, ..at(1) }].map(next), [None, Some(at(2)), None]);
        drop(follower);
        assert!(feed.recent().changes.is_empty());
    }

    #[test]
    fn changes_are_freed_once_the_slowest_follower_has_read_them() {
        let feed = Arc::<SchemaFeed>::default();
        let followers = [feed.follow(), feed.follow()];
        let at = |revision| SchemaPosition { revision, nonce: 0 };
        let encoded = Bytes::from(vec![0; SENT_BYTES_MAX / 2]);
        let changes = (0..8).map(|revision| Change { before: at(revision), encoded: encoded.clone() }).collect();
        feed.publish(Collector { position: at(8), entries: Vec::new(), changes });
        for follower in &followers {
            assert!((0..8).all(|revision| follower.change_after(at(revision)).is_some()));
        }
        assert_eq!(feed.recent().bytes, SENT_BYTES_MAX);
        assert!(feed.follow().change_after(at(6)).is_some(), "a node that reconnects gets the last changes");
    }
}
