//! The local replicas: workers, append, read, flush, delayed fetches, log directories and the scrub.

pub mod ack;
pub(crate) mod cleaner;
pub mod delayed_fetch;
pub mod error_map;
pub mod fetch_link;
pub mod file_deleter;
pub mod flusher;
pub mod follower_watch;
pub mod integrity;
pub mod isr_queue;
pub mod log_dirs;
pub mod mailbox;
pub mod manager;
pub mod partitions;
pub mod prefetcher;
pub(crate) mod produce_latency;
pub mod reader;
pub(crate) mod remote;
pub mod resources;
pub mod scrubber;
pub(crate) mod tier_state;
pub(crate) mod txn_write;
pub(crate) mod unread;
mod wakeups;
pub mod worker;
pub mod worker_state;
pub mod writer;
