//! Messages from partition writers to a replica fetcher.

use std::sync::Arc;

use futures_util::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};

use crate::machine::replication::follower::{FetchId, FetchPosition};
use crate::partition::partitions::Partition;
use crate::partition::wakeups;

/// The writers' end of the queue to a fetcher.
#[derive(Clone, Debug)]
pub struct FetchLink(Arc<Queue>);

/// The fetcher's end of a [`FetchLink`]. Events are dropped once it is gone.
#[derive(Debug)]
pub(crate) struct Events(Arc<Queue>);

/// Unlike a channel, it lets a writer that reports many partitions wake the fetcher once: see [`wakeups`].
#[derive(Debug)]
struct Queue {
    /// `None` after the fetcher has ended.
    events: Mutex<Option<Vec<Event>>>,
    waker: AtomicWaker,
}

/// What the fetcher must do for a partition after its writer has applied a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Ask(FetchId, FetchPosition),
    /// Keep the outstanding fetch.
    Stands,
    /// Leave the partition out for a backoff.
    Later,
    /// Stop fetching the partition.
    Gone,
}

/// The handle through which a writer reports its [`Next`] step. Dropping it unused reports [`Next::Gone`].
#[derive(Debug)]
pub(crate) struct FetchCompletion {
    pub(crate) link: FetchLink,
    pub(crate) number: u64,
    pub(crate) id: FetchId,
    pub(crate) is_done: bool,
}

/// At most a few per partition, which bounds the queue.
#[derive(Debug)]
pub(crate) enum Event {
    Ask(Arc<Partition>, FetchId, FetchPosition),
    Forget(u64),
    Done(u64, Next),
}

impl Queue {
    fn events(&self) -> MutexGuard<'_, Option<Vec<Event>>> {
        self.events.lock()
    }
}

impl Events {
    pub(crate) fn new() -> Events {
        Events(Arc::new(Queue { events: Mutex::new(Some(Vec::new())), waker: AtomicWaker::new() }))
    }

    pub(crate) fn link(&self) -> FetchLink {
        FetchLink(Arc::clone(&self.0))
    }

    /// Swaps all events into `taken`, which must be empty.
    pub(crate) fn take(&self, taken: &mut Vec<Event>) {
        if let Some(events) = self.0.events().as_mut() {
            std::mem::swap(events, taken);
        }
    }

    /// Resolves when there is an event to take.
    pub(crate) async fn arrived(&self) {
        wakeups::until(&self.0.waker, || self.0.events().as_ref()?.first().map(|_| ())).await;
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        self.0.events().take();
    }
}

impl FetchLink {
    /// Requests a fetch from this position. Repeating an id updates the progress that its fetch reports.
    pub fn ask(&self, partition: &Arc<Partition>, id: FetchId, position: FetchPosition) {
        self.send(Event::Ask(Arc::clone(partition), id, position));
    }

    pub fn forget(&self, partition: &Partition) {
        self.send(Event::Forget(partition.number));
    }

    fn send(&self, event: Event) {
        if let Some(events) = self.0.events().as_mut() {
            events.push(event);
        }
        wakeups::wake(&self.0.waker);
    }
}

impl FetchCompletion {
    /// The fetch that is answered.
    pub(crate) fn id(&self) -> FetchId {
        self.id
    }

    pub(crate) fn done(mut self, next: Next) {
        self.is_done = true;
        self.link.send(Event::Done(self.number, next));
    }
}

impl Drop for FetchCompletion {
    fn drop(&mut self) {
        if !self.is_done {
            self.link.send(Event::Done(self.number, Next::Gone));
        }
    }
}
