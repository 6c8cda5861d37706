//! Spares a busy task the polls of futures that seldom complete.
//!
//! `select!` polls every branch whenever its task runs. A poll of a cancellation token or a watch channel takes a lock, which
//! all connections may share.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// Polls its future at first, and then only after that future has woken the task.
pub(crate) struct OnWake<F> {
    future: F,
    signal: Arc<Signal>,
}

struct Signal {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl<F: Future + Unpin> OnWake<F> {
    pub(crate) fn new(future: F) -> OnWake<F> {
        OnWake { future, signal: Arc::new(Signal { is_woken: AtomicBool::new(true), task: AtomicWaker::new() }) }
    }
}

impl<F: Future + Unpin> Future for OnWake<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        // Registers first, so that a wake-up either reaches the task or is seen here.
        self.signal.task.register(context.waker());
        if !self.signal.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }

        let waker = Waker::from(Arc::clone(&self.signal));
        let polled = Pin::new(&mut self.future).poll(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            // The future of a cancellation token may be awaited again, and wakes no task a second time.
            self.signal.is_woken.store(true, Ordering::Release);
        }
        polled
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[test]
    fn a_future_is_polled_at_first_and_after_its_own_wakeup() {
        let (token, poll_count) = (CancellationToken::new(), Cell::new(0));
        let mut cancelled = pin!(token.cancelled());
        let mut stopped = OnWake::new(poll_fn(|context| {
            poll_count.set(poll_count.get() + 1);
            cancelled.as_mut().poll(context)
        }));
        let task = Arc::new(Signal { is_woken: AtomicBool::new(false), task: AtomicWaker::new() });

        assert_eq!((&mut stopped).now_or_never(), None);
        let waker = Waker::from(Arc::clone(&task));
        assert!(stopped.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
        assert_eq!(poll_count.get(), 1);

        token.cancel();
        assert!(task.is_woken.load(Ordering::Acquire), "the latest waker is woken");
        assert_eq!([(&mut stopped).now_or_never(), stopped.now_or_never()], [Some(()); 2]);
    }
}
