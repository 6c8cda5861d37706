//! Fetches that wait for records, woken when a partition's visible end moves.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex};

use futures_util::task::AtomicWaker;
use smallvec::SmallVec;

use crate::partition::wakeups;

/// The signals for one parked fetch. Each partition signals with its index in that fetch.
#[derive(Debug, Default)]
pub struct FetchWait {
    signalled: Mutex<Vec<usize>>,
    over: AtomicBool,
    waker: AtomicWaker,
}

/// The fetches parked at one partition.
#[derive(Debug, Default)]
pub struct FetchWaiters {
    /// The length of `parked`, so that a partition without waiters costs its writer no lock.
    count: AtomicUsize,
    parked: Mutex<Vec<(usize, Arc<FetchWait>)>>,
}

/// Owns a [`FetchWait`]. Dropping it ends the wait, and lets partitions that never signalled discard their entries.
#[derive(Debug)]
pub(crate) struct DelayedFetch(Arc<FetchWait>);

impl FetchWaiters {
    /// Registers `wait` for one signal with `index`. The caller must check the partition afterwards, because it may have
    /// changed just before.
    pub fn park(&self, index: usize, wait: &Arc<FetchWait>) {
        let mut parked = self.parked.lock().expect("no code panics while it holds this lock");
        if parked.len() == parked.capacity() {
            // Fetches that other partitions woke leave entries here. They are removed before the list grows.
            parked.retain(|(_, wait)| !wait.over.load(Ordering::Relaxed));
        }

        parked.push((index, Arc::clone(wait)));
        self.count.store(parked.len(), Ordering::SeqCst);
        // Pairs with the one in `signal`: either the writer sees this entry, or the caller sees the move.
        fence(Ordering::SeqCst);
    }

    /// Wakes all parked fetches: the visible end has moved, or the partition is no longer readable here.
    pub fn signal(&self) {
        fence(Ordering::SeqCst);
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }

        let signalled: SmallVec<_, PARKED_USUAL> = {
            let mut parked = self.parked.lock().expect("no code panics while it holds this lock");
            self.count.store(0, Ordering::SeqCst);
            match parked.capacity() <= PARKED_USUAL {
                // The list keeps its allocation, because the same consumers park here again.
                true => parked.drain(..).collect(),
                false => SmallVec::from_vec(std::mem::take(&mut *parked)),
            }
        };

        for (index, wait) in signalled {
            wait.signal(index);
        }
    }
}

impl FetchWait {
    pub(crate) fn signal(&self, index: usize) {
        self.signalled.lock().expect("no code panics while it holds this lock").push(index);
        wakeups::wake(&self.waker);
    }
}

impl DelayedFetch {
    pub(crate) fn new() -> DelayedFetch {
        DelayedFetch(Arc::new(FetchWait::default()))
    }

    pub(crate) fn wait(&self) -> &Arc<FetchWait> {
        &self.0
    }

    /// As [`DelayedFetch::signalled`], without waiting.
    pub(crate) fn take_signalled(&self) -> Vec<usize> {
        std::mem::take(&mut *self.0.signalled.lock().expect("no code panics while it holds this lock"))
    }

    /// Waits for a signal, and returns the indexes of the partitions that have signalled since the last call.
    pub(crate) async fn signalled(&self) -> Vec<usize> {
        wakeups::until(&self.0.waker, || Some(self.take_signalled()).filter(|signalled| !signalled.is_empty())).await
    }
}

impl Default for DelayedFetch {
    fn default() -> DelayedFetch {
        DelayedFetch::new()
    }
}

impl Drop for DelayedFetch {
    fn drop(&mut self) {
        self.0.over.store(true, Ordering::Relaxed);
    }
}

const PARKED_USUAL: usize = 16;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_parked_fetch_is_signalled_once_per_registration() {
        let (waiters, parked) = (FetchWaiters::default(), DelayedFetch::new());
        waiters.park(7, parked.wait());
        assert_eq!(parked.signalled().now_or_never(), None);
        waiters.signal();
        assert_eq!(parked.signalled().now_or_never(), Some(vec![7]));
        waiters.signal();
        assert_eq!(parked.signalled().now_or_never(), None);
    }

    #[test]
    fn fetches_that_ended_elsewhere_do_not_pile_up() {
        let waiters = FetchWaiters::default();
        for _ in 0..10_000 {
            waiters.park(0, DelayedFetch::new().wait());
        }
        assert!(waiters.parked.lock().unwrap().len() <= 8);
    }
}
