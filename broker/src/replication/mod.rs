//! Follower fetchers, ISR proposals, repair, transaction markers, and reconciling the local replicas with metadata.

pub(crate) mod follower_lease;
pub(crate) mod hanging_txns;
pub mod isr;
pub(crate) mod probes;
pub mod reconcile;
pub mod repair;
pub mod replica_fetcher;
pub(crate) mod txn_markers;
