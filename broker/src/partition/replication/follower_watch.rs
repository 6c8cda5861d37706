//! Wakes follower fetches when a partition grows, its high watermark moves or its leader changes.
//!
//! Unlike a consumer's wait, a watch lasts as long as the follower's session has the partition. It signals once, and
//! again only after the session has examined the partition.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex};

use crate::machine::replication::follower_session::Slot;
use crate::partition::fetch::delayed::FetchWait;

/// One session's watch on one partition. Dropping it ends the watch.
#[derive(Debug)]
pub struct FollowerWatch(Arc<Shared>);

/// The watches on one partition.
#[derive(Debug, Default)]
pub struct FollowerWatches {
    /// So that a partition without followers costs its writer one load.
    count: AtomicUsize,
    all: Mutex<Vec<Arc<Shared>>>,
}

#[derive(Debug)]
struct Shared {
    slot: Slot,
    wait: Arc<FetchWait>,
    is_signalled: AtomicBool,
    is_over: AtomicBool,
}

impl FollowerWatches {
    /// From now on the partition signals `wait` as `slot`. The caller must examine the partition afterwards, because it
    /// may have changed just before.
    pub fn add(&self, slot: Slot, wait: &Arc<FetchWait>) -> FollowerWatch {
        let (is_signalled, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
        let shared = Arc::new(Shared { slot, wait: Arc::clone(wait), is_signalled, is_over });
        let mut all = self.all.lock().expect("no code panics while it holds this lock");
        all.retain(|shared| !shared.is_over.load(Ordering::Acquire));
        all.push(Arc::clone(&shared));
        self.count.store(all.len(), Ordering::SeqCst);
        fence(Ordering::SeqCst);
        FollowerWatch(shared)
    }

    pub fn signal(&self) {
        fence(Ordering::SeqCst);
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut all = self.all.lock().expect("no code panics while it holds this lock");
        all.retain(|shared| !shared.is_over.load(Ordering::Acquire));
        self.count.store(all.len(), Ordering::SeqCst);
        for shared in all.iter().filter(|shared| !shared.is_signalled.swap(true, Ordering::SeqCst)) {
            shared.wait.signal(shared.slot.0);
        }
    }
}

impl FollowerWatch {
    /// Call it before the session examines the partition. The next change then signals again.
    pub fn looking(&self) {
        self.0.is_signalled.store(false, Ordering::SeqCst);
        fence(Ordering::SeqCst);
    }
}

impl Drop for FollowerWatch {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::partition::fetch::delayed::DelayedFetch;

    #[test]
    fn a_watch_is_signalled_once_until_its_partition_is_examined() {
        let (interests, parked) = (FollowerWatches::default(), DelayedFetch::new());
        let watch = interests.add(Slot(7), parked.wait());
        interests.signal();
        interests.signal();
        assert_eq!(parked.signalled().now_or_never(), Some(vec![7]));
        interests.signal();
        assert_eq!(parked.signalled().now_or_never(), None);
        watch.looking();
        interests.signal();
        assert_eq!(parked.signalled().now_or_never(), Some(vec![7]));
    }

    #[test]
    fn a_dropped_watch_is_neither_signalled_nor_kept() {
        let (interests, parked) = (FollowerWatches::default(), DelayedFetch::new());
        drop(interests.add(Slot(1), parked.wait()));
        interests.signal();
        assert_eq!(parked.signalled().now_or_never(), None);
        assert_eq!(interests.all.lock().unwrap().len(), 0);
    }
}
