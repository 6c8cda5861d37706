//! Limits how many jobs run at once, and chooses the next among those that wait.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct Turns {
    order: Order,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    /// A job is due after its cost times the number of jobs that it finds waiting. So cheap jobs overtake costly ones, but only
    /// for a bounded time.
    CheapFirst,
    /// By arrival, but newest first while the oldest has waited this long. In a long queue, each job would otherwise start just
    /// before its client gives up.
    NewestFirstAfter(Duration),
}

#[derive(Debug, Default)]
struct State {
    /// Invariant: 0 while a job waits.
    free_count: usize,
    next_number: u64,
    waiting: BTreeMap<Place, oneshot::Sender<()>>,
}

/// When a job is due, and its number.
type Place = (Instant, u64);

/// The right to run, until it is dropped.
pub(crate) struct Turn<'a> {
    turns: &'a Turns,
    place: Place,
}

impl Turns {
    pub(crate) fn new(count: usize, order: Order) -> Turns {
        Turns { order, state: Mutex::new(State { free_count: count, ..State::default() }) }
    }

    /// Waits for a turn. Cancellation leaves the queue.
    pub(crate) async fn take(&self, cost: Duration) -> Turn<'_> {
        let (turn, granted) = self.enqueue(cost);
        if let Some(granted) = granted {
            // Only a grant removes the sender while `turn` exists.
            let _ = granted.await;
        }
        turn
    }

    /// For how long the first job has been due.
    pub(crate) fn delay(&self) -> Duration {
        self.state().delay()
    }

    fn enqueue(&self, cost: Duration) -> (Turn<'_>, Option<oneshot::Receiver<()>>) {
        let mut state = self.state();
        state.next_number += 1;
        let deferral = cost.saturating_mul(u32::try_from(state.waiting.len() + 1).unwrap_or(u32::MAX));
        let place = (Instant::now() + deferral.min(DEFERRAL_MAX), state.next_number);
        let granted = if state.free_count > 0 {
            state.free_count -= 1;
            None
        } else {
            let (grant, granted) = oneshot::channel();
            state.waiting.insert(place, grant);
            Some(granted)
        };
        (Turn { turns: self, place }, granted)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn delay(&self) -> Duration {
        self.waiting.first_key_value().map_or(Duration::ZERO, |((due, _), _)| due.elapsed())
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.turns.state();
        if state.waiting.remove(&self.place).is_some() {
            return;
        }
        let next = match self.turns.order {
            Order::NewestFirstAfter(limit) if state.delay() >= limit => state.waiting.pop_last(),
            Order::NewestFirstAfter(_) | Order::CheapFirst => state.waiting.pop_first(),
        };
        state.free_count += usize::from(next.is_none());
        drop(state);
        if let Some((_, grant)) = next {
            // A job that is being cancelled passes the turn on.
            let _ = grant.send(());
        }
    }
}

/// Below the usual request timeout of 30 s.
const DEFERRAL_MAX: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::{join, join_all};

    use super::*;

    /// The order in which jobs of these costs, in seconds, run after they have all waited.
    async fn served(order: Order, costs: [u64; 3]) -> Vec<usize> {
        let (turns, served) = (&Turns::new(1, order), &Mutex::new(Vec::new()));
        let running = turns.take(Duration::ZERO).await;
        let jobs = costs.into_iter().enumerate().map(|(index, cost)| async move {
            let _turn = turns.take(Duration::from_secs(cost)).await;
            served.lock().unwrap().push(index);
        });
        join(join_all(jobs), async { drop(running) }).await;
        served.lock().unwrap().clone()
    }

    #[tokio::test]
    async fn a_cheap_job_overtakes_costly_ones() {
        assert_eq!(served(Order::CheapFirst, [60, 60, 0]).await, [2, 0, 1]);
    }

    #[tokio::test]
    async fn only_an_old_queue_serves_the_newest_first() {
        assert_eq!(served(Order::NewestFirstAfter(Duration::MAX), [0; 3]).await, [0, 1, 2]);
        assert_eq!(served(Order::NewestFirstAfter(Duration::ZERO), [0; 3]).await, [2, 1, 0]);
    }

    #[tokio::test]
    async fn cancellation_neither_loses_nor_adds_a_turn() {
        let turns = Turns::new(1, Order::CheapFirst);
        let running = turns.take(Duration::ZERO).await;
        assert!(turns.take(Duration::ZERO).now_or_never().is_none());
        let mut granted = Box::pin(turns.take(Duration::ZERO));
        assert!(granted.as_mut().now_or_never().is_none());
        drop(running);
        drop(granted);
        assert_eq!(turns.state().free_count, 1);
    }
}
