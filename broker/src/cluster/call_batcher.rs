//! Combines many small calls into fewer large ones: the items that arrive during a call form the next. When a few
//! callers submit repeatedly, the next call waits briefly for those that were just answered. Otherwise they would split
//! into groups that wait for each other.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use thalweg_proto::stamp::Stamp;
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::coordinator_client::CoordinatorError;
use super::stamp;

/// Collects items from any number of tasks. A lone item is sent at once. An item waits at most for the previous call,
/// plus [`GATHERED_WITHIN`] or the rest of that call's [`Pace`].
///
/// Items are sent in the order of arrival, even if their submitter has stopped waiting. Dropping the batcher cancels
/// the current call and fails the waiting items.
pub(crate) struct Batcher<T, R> {
    shared: Arc<Shared<T, R>>,
}

/// The results of one call, as many and in the same order as its items.
pub(crate) type BatchCall<R> = Pin<Box<dyn Future<Output = Result<Vec<R>, CoordinatorError>> + Send>>;

/// Limits the rate of calls, so that it does not grow with the rate of items that arrive one by one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The time from the start of one call to the start of the next.
    pub interval: Duration,
    /// This many items within a quarter of `interval` are sent at once, because their senders probably wait for the
    /// results.
    pub items_enough: usize,
}

struct Shared<T, R> {
    pace: Option<Pace>,
    gathered_within: Duration,
    /// Notified when the waiting items can be sent.
    enough: Notify,
    /// The most items of a call.
    items_max: usize,
    /// The most bytes of a call, unless its first item alone is larger.
    bytes_max: usize,
    size_bytes: fn(&T) -> usize,
    send: Box<dyn Fn(Vec<T>) -> BatchCall<R> + Send + Sync>,
    state: Mutex<State<T, R>>,
}

struct State<T, R> {
    waiting: VecDeque<Waiting<T, R>>,
    /// The task that makes the calls. It ends when nothing waits.
    driver: Option<AbortHandle>,
    /// When the last call began.
    called_at: Option<Instant>,
    /// The next call is to begin as soon as it can.
    is_urgent: bool,
    /// Without a pace, the next call begins when this many items wait.
    wanted: usize,
}

struct Waiting<T, R> {
    item: T,
    /// The submitter's. Only items with the same stamp share a call.
    stamp: Option<Stamp>,
    answer: oneshot::Sender<Result<R, CoordinatorError>>,
}

impl<T: Send + 'static, R: Send + 'static> Batcher<T, R> {
    /// `pace` limits the rate of calls; `size_bytes` gives about the encoded size of an item; `send` makes one call.
    pub(crate) fn new(
        pace: Option<Pace>,
        items_max: usize,
        bytes_max: usize,
        size_bytes: fn(&T) -> usize,
        send: impl Fn(Vec<T>) -> BatchCall<R> + Send + Sync + 'static,
    ) -> Batcher<T, R> {
        let state =
            Mutex::new(State { waiting: VecDeque::new(), driver: None, called_at: None, is_urgent: false, wanted: 0 });
        let (enough, send, gathered_within) = (Notify::new(), Box::new(send), GATHERED_WITHIN);
        let shared = Shared { pace, gathered_within, enough, items_max, bytes_max, size_bytes, send, state };
        Batcher { shared: Arc::new(shared) }
    }

    /// Sends one item with the next call; must run within a tokio runtime.
    ///
    /// # Errors
    /// The call's error, which all its items share.
    pub(crate) async fn submit(&self, item: T) -> Result<R, CoordinatorError> {
        self.begin(item).await
    }

    /// As [`Batcher::submit`], but queues the item at once. Any task may await the result.
    pub(crate) fn begin(&self, item: T) -> impl Future<Output = Result<R, CoordinatorError>> + use<T, R> {
        let (answer, answered) = oneshot::channel();
        {
            let mut state = self.shared.state();
            state.waiting.push_back(Waiting { item, stamp: stamp::current(), answer });
            if state.driver.is_none() {
                let drive = drive(Arc::clone(&self.shared));
                state.driver = Some(tokio::spawn(drive).abort_handle());
            }
            if state.waiting.len() == self.shared.pace.map_or(state.wanted, |pace| pace.items_enough) {
                self.shared.enough.notify_one();
            }
        }
        let lost = || CoordinatorError::Unknown { reason: "the broker is stopping".to_owned() };
        async move { answered.await.unwrap_or_else(|_| Err(lost())) }
    }

    /// Sends the submitted items without waiting for the pace, because a caller needs their results.
    pub(crate) fn hurry(&self) {
        let mut state = self.shared.state();
        if !state.waiting.is_empty() {
            state.is_urgent = true;
            self.shared.enough.notify_one();
        }
    }
}

impl<T, R> Drop for Batcher<T, R> {
    fn drop(&mut self) {
        if let Some(driver) = self.shared.state().driver.take() {
            driver.abort();
        }
    }
}

impl<T, R> Shared<T, R> {
    fn state(&self) -> MutexGuard<'_, State<T, R>> {
        self.state.lock().expect("no code panics while it holds this lock")
    }

    /// Returns when the next call may begin.
    async fn keep_pace(&self) {
        let Some(pace) = self.pace else { return self.gather().await };
        loop {
            let due = {
                let state = self.state();
                let Some(called_at) = state.called_at else { return };
                let is_burst = state.waiting.len() >= pace.items_enough && called_at.elapsed() < pace.interval / 4;
                if state.waiting.is_empty() || is_burst || state.is_urgent {
                    return;
                }
                called_at + pace.interval
            };
            // A notification from before the last call may be pending. The loop then checks the conditions again.
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(due) => return,
                () = self.enough.notified() => {}
            }
        }
    }

    /// Waits until the callers that were just answered have submitted again, or the time for that has passed.
    async fn gather(&self) {
        let until = Instant::now() + self.gathered_within;
        loop {
            {
                let state = self.state();
                // A lone caller's next item starts a new driver, which costs less than a timer.
                if state.waiting.len() >= state.wanted || state.wanted == 1 {
                    return;
                }
            }
            tokio::select! {
                biased;
                () = self.enough.notified() => {}
                () = tokio::time::sleep_until(until) => return,
            }
        }
    }

    /// Records that a call with this many items has returned.
    fn answered(&self, count: usize) {
        let mut state = self.state();
        state.wanted = ITEMS_ENOUGH.min(self.items_max).min(count + state.waiting.len());
    }

    /// The items of the next call. Empty only if none waits, and then the driver is marked as ended.
    fn next_batch(&self) -> Vec<Waiting<T, R>> {
        let mut state = self.state();
        let mut batch: Vec<Waiting<T, R>> = Vec::new();
        let mut bytes = 0;
        state.is_urgent = false;
        while let Some(next) = state.waiting.front()
            && batch.len() < self.items_max
            && batch.first().is_none_or(|first| first.stamp == next.stamp)
        {
            bytes += (self.size_bytes)(&next.item);
            if !batch.is_empty() && bytes > self.bytes_max {
                break;
            }
            batch.extend(state.waiting.pop_front());
        }
        if batch.is_empty() {
            state.driver = None;
            state.wanted = 0;
        } else if self.pace.is_some() {
            state.called_at = Some(Instant::now());
        }
        batch
    }
}

async fn drive<T, R>(shared: Arc<Shared<T, R>>) {
    let mut abandoned = FailWaiting { shared, armed: true };
    loop {
        abandoned.shared.keep_pace().await;
        let batch = abandoned.shared.next_batch();
        let Some(stamp) = batch.first().map(|first| first.stamp) else {
            abandoned.armed = false;
            return;
        };
        let (items, answers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|waiting| (waiting.item, waiting.answer)).unzip();
        let results = match stamp::scope(stamp, (abandoned.shared.send)(items)).await {
            Ok(results) if results.len() != answers.len() => Err(CoordinatorError::Refused {
                reason: format!("{} answers to {} items", results.len(), answers.len()),
            }),
            results => results,
        };
        abandoned.shared.answered(answers.len());
        // A failed send only means that the caller has stopped waiting.
        match results {
            Ok(results) => answers.into_iter().zip(results).for_each(|(answer, result)| drop(answer.send(Ok(result)))),
            Err(error) => answers.into_iter().for_each(|answer| drop(answer.send(Err(error.clone())))),
        }
    }
}

/// How long to wait for the callers that were just answered to submit again.
const GATHERED_WITHIN: Duration = Duration::from_millis(1);
/// From this size on, a larger call saves little for each item.
const ITEMS_ENOUGH: usize = 32;

/// Fails the waiting items if a call panics or is cancelled, so that none waits for ever. The next item starts a new
/// driver.
struct FailWaiting<T, R> {
    shared: Arc<Shared<T, R>>,
    armed: bool,
}

impl<T, R> Drop for FailWaiting<T, R> {
    fn drop(&mut self) {
        if self.armed {
            let mut state = self.shared.state();
            state.driver = None;
            let waiting = std::mem::take(&mut state.waiting);
            drop(state);
            // Dropping a result's sender wakes its submitter.
            drop(waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{Semaphore, mpsc};

    use super::*;

    /// A batcher whose calls are reported to the test and wait for its permits.
    fn gated(
        items_max: usize,
        bytes_max: usize,
    ) -> (Batcher<usize, usize>, mpsc::UnboundedReceiver<Vec<usize>>, Arc<Semaphore>) {
        paced(None, items_max, bytes_max)
    }

    fn paced(
        pace: Option<Pace>,
        items_max: usize,
        bytes_max: usize,
    ) -> (Batcher<usize, usize>, mpsc::UnboundedReceiver<Vec<usize>>, Arc<Semaphore>) {
        let (calls, seen) = mpsc::unbounded_channel();
        let gate = Arc::new(Semaphore::new(0));
        let permits = Arc::clone(&gate);
        let batcher = Batcher::new(
            pace,
            items_max,
            bytes_max,
            |item| *item,
            move |items: Vec<usize>| {
                let permits = Arc::clone(&permits);
                calls.send(items.clone()).unwrap();
                Box::pin(async move {
                    permits.acquire().await.unwrap().forget();
                    match items.contains(&BAD) {
                        true => Err(CoordinatorError::Unavailable { reason: "bad".to_owned() }),
                        false => Ok(items.iter().map(|item| item * 10).collect()),
                    }
                })
            },
        );
        (batcher, seen, gate)
    }

    const BAD: usize = 99;

    /// Goal: no timer and no lone calls under load. Method: submit one, hold its call, submit three, release the call.
    #[tokio::test]
    async fn items_that_arrive_during_a_call_form_the_next() {
        let (batcher, mut seen, gate) = gated(10, 1_000);
        let first = batcher.submit(1);
        tokio::pin!(first);
        let poll = futures_util::poll!(first.as_mut());
        assert!(poll.is_pending());
        assert_eq!(seen.recv().await, Some(vec![1]), "a lone item leaves at once");
        let rest = futures_util::future::join3(batcher.submit(2), batcher.submit(3), batcher.submit(4));
        tokio::pin!(rest);
        assert!(futures_util::poll!(rest.as_mut()).is_pending());
        gate.add_permits(2);
        assert_eq!(first.await.unwrap(), 10);
        let (two, three, four) = rest.await;
        assert_eq!((two.unwrap(), three.unwrap(), four.unwrap()), (20, 30, 40));
        assert_eq!(seen.recv().await, Some(vec![2, 3, 4]));
        gate.add_permits(1);
        assert_eq!(batcher.submit(5).await.unwrap(), 50, "the next item after a pause starts over");
    }

    /// Goal: repeating callers share calls instead of taking turns. Method: one is answered while another waits. The
    /// gathering time is an hour, so only the first caller's return can end it.
    #[tokio::test]
    async fn the_next_call_waits_for_the_callers_that_were_just_answered() {
        let (mut batcher, mut seen, gate) = gated(10, 1_000);
        Arc::get_mut(&mut batcher.shared).unwrap().gathered_within = Duration::from_secs(3_600);
        let (first, second) = (batcher.submit(1), batcher.submit(2));
        tokio::pin!(first, second);
        assert!(futures_util::poll!(first.as_mut()).is_pending());
        assert_eq!(seen.recv().await, Some(vec![1]));
        assert!(futures_util::poll!(second.as_mut()).is_pending());
        gate.add_permits(2);
        assert_eq!(first.await.unwrap(), 10);
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        assert!(seen.try_recv().is_err());
        assert_eq!(batcher.submit(3).await.unwrap(), 30);
        assert_eq!((second.await.unwrap(), seen.recv().await), (20, Some(vec![2, 3])));
    }

    #[tokio::test]
    async fn a_call_holds_no_more_items_and_bytes_than_allowed_but_always_one() {
        let (batcher, mut seen, gate) = gated(2, 50);
        gate.add_permits(100);
        let sizes = [70, 1, 2, 3, 30, 30];
        let results = futures_util::future::join_all(sizes.map(|size| batcher.submit(size))).await;
        assert!(results.into_iter().zip(sizes).all(|(result, size)| result.unwrap() == size * 10));
        let mut calls = Vec::new();
        while let Ok(call) = seen.try_recv() {
            calls.push(call);
        }
        assert_eq!(calls, [vec![70], vec![1, 2], vec![3, 30], vec![30]]);
    }

    #[tokio::test]
    async fn a_failed_call_fails_its_own_items_only() {
        let (batcher, _seen, gate) = gated(2, 1_000);
        gate.add_permits(100);
        let results = futures_util::future::join_all([1, BAD, 3].map(|item| batcher.submit(item))).await;
        let failed: Vec<bool> = results.iter().map(Result::is_err).collect();
        assert_eq!(failed, [true, true, false]);
    }

    #[tokio::test]
    async fn an_item_is_sent_although_its_submitter_left() {
        let (batcher, mut seen, gate) = gated(10, 1_000);
        {
            let leaving = futures_util::future::join(batcher.submit(1), batcher.submit(2));
            tokio::pin!(leaving);
            assert!(futures_util::poll!(leaving.as_mut()).is_pending());
        }
        gate.add_permits(1);
        assert_eq!(seen.recv().await, Some(vec![1, 2]));
    }

    #[tokio::test]
    async fn a_call_that_panics_or_is_dropped_fails_its_waiting_items() {
        let batcher: Batcher<usize, usize> = Batcher::new(
            None,
            10,
            10,
            |_| 1,
            |items| Box::pin(async move { if items.contains(&BAD) { panic!("planted") } else { Ok(items) } }),
        );
        assert!(batcher.submit(BAD).await.is_err());
        assert_eq!(batcher.submit(7).await.unwrap(), 7, "the next item starts a new driver");
    }

    /// Goal: items that come one by one make few calls, and many do not wait. Method: a pace of an hour, which only enough
    /// items end; the absence of a call is checked once the driver has run and is waiting.
    #[tokio::test]
    async fn with_a_pace_the_first_leaves_at_once_and_the_next_when_they_are_enough() {
        let pace = Pace { interval: Duration::from_secs(3_600), items_enough: 3 };
        let (batcher, mut seen, gate) = paced(Some(pace), 10, 1_000);
        gate.add_permits(100);
        assert_eq!(batcher.submit(1).await.unwrap(), 10, "a lone item leaves at once");
        for round in 0..2 {
            let two = futures_util::future::join(batcher.submit(2), batcher.submit(3));
            tokio::pin!(two);
            for _ in 0..10 {
                assert!(futures_util::poll!(two.as_mut()).is_pending(), "round {round}");
                tokio::task::yield_now().await;
            }
            let (four, (two, three)) = futures_util::future::join(batcher.submit(4), two).await;
            assert_eq!((two.unwrap(), three.unwrap(), four.unwrap()), (20, 30, 40));
        }
        let calls: Vec<_> = std::iter::from_fn(|| seen.try_recv().ok()).collect();
        assert_eq!(calls, [vec![1], vec![2, 3, 4], vec![2, 3, 4]]);
    }

    /// Goal: any number of unhurried senders share calls. Method: half of an hour's pace is over when enough
    /// items wait.
    #[tokio::test]
    async fn items_that_arrive_slowly_wait_for_the_pace() {
        let pace = Pace { interval: Duration::from_secs(3_600), items_enough: 2 };
        let (batcher, mut seen, gate) = paced(Some(pace), 10, 1_000);
        gate.add_permits(100);
        assert_eq!(batcher.submit(1).await.unwrap(), 10);
        assert_eq!(seen.recv().await, Some(vec![1]));
        batcher.shared.state().called_at = Instant::now().checked_sub(pace.interval / 2);
        let two = futures_util::future::join(batcher.submit(2), batcher.submit(3));
        tokio::pin!(two);
        for _ in 0..10 {
            assert!(futures_util::poll!(two.as_mut()).is_pending());
            tokio::task::yield_now().await;
        }
        assert!(seen.try_recv().is_err());
        batcher.hurry();
        let (second, third) = two.await;
        assert_eq!((second.unwrap(), third.unwrap(), seen.recv().await), (20, 30, Some(vec![2, 3])));
    }

    #[tokio::test]
    async fn with_a_pace_an_item_that_somebody_waits_for_leaves_at_once() {
        let pace = Pace { interval: Duration::from_secs(3_600), items_enough: 1_000 };
        let (batcher, _seen, gate) = paced(Some(pace), 10, 1_000);
        gate.add_permits(100);
        batcher.hurry();
        assert_eq!(batcher.submit(1).await.unwrap(), 10);
        for item in 2..5 {
            let answer = batcher.submit(item);
            tokio::pin!(answer);
            assert!(futures_util::poll!(answer.as_mut()).is_pending());
            batcher.hurry();
            assert_eq!(answer.await.unwrap(), item * 10);
        }
    }

    #[tokio::test]
    async fn with_a_pace_an_item_waits_no_longer_than_that() {
        let pace = Pace { interval: Duration::from_millis(1), items_enough: 1_000 };
        let (batcher, _seen, gate) = paced(Some(pace), 10, 1_000);
        gate.add_permits(100);
        for item in 0..20 {
            assert_eq!(batcher.submit(item).await.unwrap(), item * 10);
        }
    }
}
