//! Postpones the wake-ups that work on many partitions causes until that work ends.
//!
//! A fetch or a replica fetcher that is woken by the first partition would run at once, see only some of the changes, and
//! be woken again for the rest. Only the wake-up is postponed: a task that runs for another reason sees every change.

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use futures_util::task::AtomicWaker;

thread_local! {
    /// `Some` within [`deferred`].
    static WAKERS: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Runs `work`, and then wakes the tasks that it passed to [`wake`], after a panic too.
pub(super) fn deferred<T>(work: impl FnOnce() -> T) -> T {
    struct WakeAll;
    impl Drop for WakeAll {
        fn drop(&mut self) {
            WAKERS.take().into_iter().flatten().for_each(Waker::wake);
        }
    }
    if WAKERS.with_borrow(Option::is_some) {
        return work();
    }
    WAKERS.set(Some(Vec::new()));
    let _wake_all = WakeAll;
    work()
}

/// Wakes the registered task: at the end of [`deferred`] if it is called within that, and otherwise at once.
pub(super) fn wake(registered: &AtomicWaker) {
    let Some(waker) = registered.take() else { return };
    if WAKERS.with_borrow(Option::is_none) {
        return waker.wake();
    }
    WAKERS.with_borrow_mut(|wakers| wakers.get_or_insert_default().push(waker));
}

/// Waits until `check` has a result. The task is registered only meanwhile, so a later [`wake`] does not run it for nothing.
///
/// That matters most when the task causes the [`wake`] itself: tokio would poll it again, and wake another thread to do so.
pub(super) async fn until<T>(registered: &AtomicWaker, mut check: impl FnMut() -> Option<T>) -> T {
    struct Unregister<'a>(&'a AtomicWaker);
    impl Drop for Unregister<'_> {
        fn drop(&mut self) {
            self.0.take();
        }
    }

    let _unregister = Unregister(registered);
    poll_fn(|context| {
        // The second check sees a change that came just before the registration.
        let result = check().or_else(|| {
            registered.register(context.waker());
            check()
        });
        result.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn waiting() -> (Arc<Task>, AtomicWaker) {
        let (task, registered) = (Arc::new(Task::default()), AtomicWaker::new());
        registered.register(&Waker::from(Arc::clone(&task)));
        (task, registered)
    }

    #[test]
    fn a_task_is_woken_once_when_the_outermost_work_ends() {
        let (task, registered) = waiting();
        deferred(|| {
            deferred(|| wake(&registered));
            wake(&registered);
            assert_eq!(task.0.load(Ordering::SeqCst), 0);
        });
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn a_task_is_woken_only_while_it_waits() {
        let (task, registered) = (Arc::new(Task::default()), AtomicWaker::new());
        let waker = Waker::from(Arc::clone(&task));
        let mut waiting = Box::pin(until(&registered, || None::<()>));
        let mut poll = || waiting.as_mut().poll(&mut Context::from_waker(&waker));

        assert!(poll().is_pending());
        wake(&registered);
        assert_eq!(task.0.load(Ordering::SeqCst), 1);

        assert!(poll().is_pending());
        drop(waiting);
        wake(&registered);
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn a_panic_loses_no_wakeup_and_defers_no_later_one() {
        let (task, registered) = waiting();
        let work = || {
            deferred(|| {
                wake(&registered);
                panic!("a broken invariant");
            })
        };
        assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).is_err());
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
        let (task, registered) = waiting();
        wake(&registered);
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
    }
}
