//! Follower fetchers, ISR proposals, repair, transaction markers, and reconciling the local replicas with metadata.

pub(crate) mod follower_lease;
pub(crate) mod hanging_txns;
pub(crate) mod isr;
pub(crate) mod probes;
pub(crate) mod reconcile;
pub(crate) mod repair;
pub(crate) mod replica_fetcher;
pub(crate) mod txn_markers;
