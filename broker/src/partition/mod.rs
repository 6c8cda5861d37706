//! The local replicas: workers, append, read, flush, delayed fetches, log directories and the scrub.

pub mod ack;
pub(crate) mod cleaner;
pub(crate) mod deliveries;
pub(crate) mod disk;
pub mod error_map;
pub(crate) mod fetch;
pub(crate) mod holds;
pub mod mailbox;
pub mod manager;
pub mod partitions;
pub(crate) mod replication;
pub(crate) mod retention;
pub(crate) mod tier;
pub(crate) mod trim;
pub(crate) mod txn_write;
mod wakeups;
pub mod worker;
pub mod worker_state;
pub mod writer;
