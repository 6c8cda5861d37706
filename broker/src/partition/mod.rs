//! The local replicas: workers, append, read, flush, delayed fetches, log directories and the scrub.

pub(crate) mod ack;
pub(crate) mod cleaner;
pub(crate) mod deliveries;
pub(crate) mod disk;
pub(crate) mod error_map;
pub(crate) mod fetch;
pub(crate) mod holds;
pub(crate) mod kept_space;
pub(crate) mod mailbox;
pub(crate) mod manager;
pub(crate) mod moves;
pub(crate) mod partitions;
pub(crate) mod replication;
pub(crate) mod retention;
pub(crate) mod tier;
pub(crate) mod trim;
pub(crate) mod txn_write;
mod wakeups;
pub(crate) mod worker;
pub(crate) mod worker_state;
pub(crate) mod writer;
