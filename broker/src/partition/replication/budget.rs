//! Shares each [`CommitBudget`] between the connections that ask for room and the logs that commit their batches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use thalweg_model::{MonoTime, NodeId};
use tokio::sync::Notify;

use crate::machine::partition::commit_budget::{CommitBudget, Ticket, Write};
use crate::machine::partition::sync_budget::RecentBytes;

/// One for each ISR, so that a slow or dead follower delays only the partitions that wait for it anyway.
#[derive(Debug, Default)]
pub(crate) struct IsrBudgets(Mutex<BTreeMap<Vec<NodeId>, Arc<IsrBudget>>>);

#[derive(Debug)]
struct IsrBudget {
    machine: Mutex<CommitBudget<Arc<Notify>>>,
    created: Instant,
}

/// A place in the queue and then a part of the budget, until it is dropped.
#[derive(Debug)]
pub(crate) struct CommitShare {
    budget: Arc<IsrBudget>,
    ticket: Ticket,
    pub is_committed: bool,
}

impl IsrBudgets {
    /// If the share has to wait, `admitted` is notified at its turn.
    pub(crate) fn request(
        &self,
        isr: &[NodeId],
        write: Write,
        recent: &RecentBytes,
        admitted: Arc<Notify>,
    ) -> CommitShare {
        let budget = self.budget(isr);
        let ticket = budget.with(|machine, now| machine.request(now, write, recent, admitted));
        CommitShare { budget, ticket, is_committed: false }
    }

    fn budget(&self, isr: &[NodeId]) -> Arc<IsrBudget> {
        let mut budgets = self.0.lock();
        budgets.get(isr).cloned().unwrap_or_else(|| {
            if budgets.len() >= COUNT_MAX {
                // Brokers come and go. An idle budget loses only its measured rate.
                budgets.retain(|_, budget| Arc::strong_count(budget) > 1);
            }
            let budget = Arc::new(IsrBudget { machine: Mutex::new(CommitBudget::new()), created: Instant::now() });
            budgets.insert(isr.to_vec(), Arc::clone(&budget));
            budget
        })
    }
}

impl IsrBudget {
    fn with<T>(&self, act: impl FnOnce(&mut CommitBudget<Arc<Notify>>, MonoTime) -> T) -> T {
        let mut machine = self.machine.lock();
        act(&mut machine, MonoTime::ZERO.plus(self.created.elapsed()))
    }
}

impl CommitShare {
    pub(crate) fn must_wait(&mut self) -> bool {
        if self.ticket.is_waiting() {
            self.budget.with(|machine, now| {
                machine.check_stalls(now).iter().for_each(|waiter| waiter.notify_one());
                machine.refresh(now, &mut self.ticket);
            });
        }
        self.ticket.is_waiting()
    }
}

impl Drop for CommitShare {
    fn drop(&mut self) {
        for waiter in self.budget.with(|machine, now| machine.release(now, &self.ticket, self.is_committed)) {
            waiter.notify_one();
        }
    }
}

/// More than a broker of a cluster of 90 can lead with three replicas.
const COUNT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budgets_of_past_isrs_are_bounded_and_one_in_use_stays() {
        let budgets = IsrBudgets::default();
        let used = budgets.budget(&[NodeId(1)]);
        (2..10_000).for_each(|id| drop(budgets.budget(&[NodeId(1), NodeId(id)])));
        assert!(budgets.0.lock().len() <= COUNT_MAX);
        assert!(Arc::ptr_eq(&used, &budgets.budget(&[NodeId(1)])));
    }
}
