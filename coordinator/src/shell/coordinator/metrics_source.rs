//! The metrics of a running coordinator, for the process that exports them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::async_runtime::WatchReceiver;

use crate::metrics::{CoordinatorMetrics, TransactionMetrics};
use crate::registry::state::State;
use crate::shell::membership::contact::Contact;
use crate::shell::raft::proposer::Raft;
use crate::shell::raft::state_machine::Shared;

/// Reads a coordinator's counters.
#[derive(Clone)]
pub struct MetricsSource {
    pub(super) is_left_out: Arc<AtomicBool>,
    pub(super) raft: Raft,
    pub(super) shared: Arc<Shared>,
    pub(super) metrics: Arc<CoordinatorMetrics>,
}

impl MetricsSource {
    pub fn contact(&self) -> Contact {
        Contact::read(&self.raft)
    }

    pub fn transactions(&self) -> &TransactionMetrics {
        self.shared.transaction_metrics.refresh(self.shared.machine().state().transactions());
        &self.shared.transaction_metrics
    }

    /// Counters, brought up to date.
    pub fn read(&self) -> &CoordinatorMetrics {
        let raft = self.raft.metrics();
        let now = raft.borrow_watched();
        let metrics = &self.metrics;
        metrics.raft_term.store(now.current_term, Ordering::Relaxed);
        metrics.last_log_index.store(now.last_log_index.unwrap_or(0), Ordering::Relaxed);
        metrics.last_applied_index.store(now.last_applied.map_or(0, |id| id.index), Ordering::Relaxed);
        let machine = self.shared.machine();
        // A former voter's metadata stands still, and would keep an alert firing. It reports none, as any other spare.
        let is_left_out = self.is_left_out.load(Ordering::Relaxed) && !now.state.is_leader();
        let is_member = !is_left_out && now.membership_config.membership().get_node(&now.id).is_some();
        let empty = State::default();
        let state = if is_member { machine.state() } else { &empty };
        metrics.brokers.store(state.brokers().count() as u64, Ordering::Relaxed);
        metrics.topics.store(state.topic_count() as u64, Ordering::Relaxed);
        metrics.partitions.store(state.partition_count() as u64, Ordering::Relaxed);
        metrics.partitions_offline.store(state.leaderless_count() as u64, Ordering::Relaxed);
        let fenced = state.brokers().filter(|(_, broker)| broker.fenced).count();
        metrics.brokers_fenced.store(fenced as u64, Ordering::Relaxed);
        metrics.groups.store(state.group_count() as u64, Ordering::Relaxed);
        metrics.feed_subscribers.store(self.shared.feed.subscriber_count() as u64, Ordering::Relaxed);
        metrics
    }
}
