//! Follower fetchers, ISR proposals, repair, and reconciling the local replicas with metadata.

pub mod isr;
pub mod reconcile;
pub mod repair;
pub mod replica_fetcher;
