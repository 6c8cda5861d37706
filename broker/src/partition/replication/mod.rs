//! What the local replicas report to the replica fetchers, to followers, and to the ISR and repair tasks.

pub(crate) mod budget;
pub mod fetch_link;
pub mod follower_watch;
mod grants;
pub mod integrity;
pub mod isr_queue;
pub(crate) mod produce_latency;
pub mod scrubber;
