//! Shares a budget of memory among users and topics.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::admission::Source;
use crate::error::{ApiError, Result};

/// A request fits if the budget has room for it after counting, once more each, what its user, its topic and its holder have.
/// So a user or a topic gets at most about a half, one user of one topic a third, and a holder a quarter. Others find the rest free.
#[derive(Default)]
pub(crate) struct Budget {
    shares: Mutex<Shares>,
    freed: Notify,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Holder {
    pub source: Source,
    /// Separates the requests of a source that can be slow for different reasons.
    pub class: i32,
}

/// Returns its bytes when it is dropped.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    holder: Holder,
    bytes: usize,
}

#[derive(Default)]
struct Shares {
    /// Invariant: no value is 0.
    bytes: HashMap<Account, usize>,
    /// A holder's requests take their order from this lock, so that small ones cannot keep a large one out.
    queues: HashMap<Holder, Weak<tokio::sync::Mutex<()>>>,
}

#[derive(PartialEq, Eq, Hash)]
enum Account {
    All,
    User(String),
    Topic(String),
    Holder(Holder),
}

impl Budget {
    /// # Errors
    /// There was no room within `WAIT_MAX`.
    pub(crate) async fn reserve(self: &Arc<Self>, holder: Holder, bytes: usize) -> Result<Reservation> {
        let queue = self.shares().queue(&holder);
        let taking = async {
            let _first = queue.lock().await;
            loop {
                let freed = self.freed.notified();
                if self.shares().take(&holder, bytes) {
                    return;
                }
                freed.await;
            }
        };
        let message = "the node's memory for this user and topic is in use, so no record was stored; try again";
        timeout(WAIT_MAX, taking).await.map_err(|_| ApiError::new(StatusCode::TOO_MANY_REQUESTS, message))?;
        Ok(Reservation { budget: Arc::clone(self), holder, bytes })
    }

    fn shares(&self) -> MutexGuard<'_, Shares> {
        self.shares.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let freed = self.bytes.saturating_sub(bytes);
        self.bytes -= freed;
        self.budget.shares().give_back(&self.holder, freed);
        self.budget.freed.notify_waiters();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Shares {
    fn take(&mut self, holder: &Holder, bytes: usize) -> bool {
        let accounts = accounts(holder);
        let counted: usize = accounts.iter().filter_map(|account| self.bytes.get(account)).sum();
        let fits = counted + bytes <= BUDGET_BYTES;
        if fits && bytes > 0 {
            accounts.into_iter().for_each(|account| *self.bytes.entry(account).or_default() += bytes);
        }
        fits
    }

    fn give_back(&mut self, holder: &Holder, bytes: usize) {
        for account in accounts(holder) {
            if let Some(left @ 1..) = self.bytes.remove(&account).map(|held| held - bytes) {
                self.bytes.insert(account, left);
            }
        }
    }

    fn queue(&mut self, holder: &Holder) -> Arc<tokio::sync::Mutex<()>> {
        self.queues.get(holder).and_then(Weak::upgrade).unwrap_or_else(|| {
            self.queues.retain(|_, queue| queue.strong_count() > 0);
            let queue = Arc::default();
            self.queues.insert(holder.clone(), Arc::downgrade(&queue));
            queue
        })
    }
}

fn accounts(holder: &Holder) -> [Account; 4] {
    let Source { user, topic } = holder.source.clone();
    [Account::All, Account::User(user), Account::Topic(topic), Account::Holder(holder.clone())]
}

const BUDGET_BYTES: usize = 192 << 20;
const WAIT_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    fn holder(user: &str, topic: &str, class: i32) -> Holder {
        Holder { source: Source { user: user.to_owned(), topic: topic.to_owned() }, class }
    }

    /// Takes all the MiB that the holder can get.
    fn fill(budget: &Arc<Budget>, holder: Holder) -> Vec<Reservation> {
        // Otherwise tokio makes the task yield after 128 locks.
        let reserve = || tokio::task::coop::unconstrained(budget.reserve(holder.clone(), MIB));
        std::iter::from_fn(|| reserve().now_or_never()?.ok()).collect()
    }

    #[tokio::test]
    async fn each_holder_topic_and_user_leaves_room_for_the_next() {
        let budget = Arc::new(Budget::default());
        let held = [("a", "stuck", 1), ("a", "stuck", 2), ("a", "other", 1), ("b", "own", 1)]
            .map(|(user, topic, class)| fill(&budget, holder(user, topic, class)));
        assert_eq!(held.each_ref().map(Vec::len), [48, 12, 18, 29]);
        drop(held);
        assert!(budget.shares().bytes.is_empty());

        let many = |holder: fn(&str) -> Holder| -> Vec<_> {
            (0..300).flat_map(|number| fill(&budget, holder(&number.to_string()))).collect()
        };
        assert_eq!(many(|topic| holder("a", topic, 0)).len(), 96);
        assert_eq!(many(|user| holder(user, "logs", 0)).len(), 96);
        assert_eq!(many(|name| holder(name, name, 0)).len(), 192);
    }

    #[tokio::test]
    async fn small_requests_do_not_pass_a_large_one_of_their_holder() {
        let (budget, holder) = (Arc::new(Budget::default()), holder("a", "logs", 0));
        let mut held = fill(&budget, holder.clone());
        let mut large = Box::pin(budget.reserve(holder.clone(), 8 * MIB));
        held.pop();
        assert!((&mut large).now_or_never().is_none());
        assert!(fill(&budget, holder.clone()).is_empty());
        held.pop();
        assert!(large.await.is_ok());
    }
}
