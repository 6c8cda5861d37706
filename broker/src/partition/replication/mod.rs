//! What the local replicas report to the replica fetchers, to followers, and to the ISR and repair tasks.

pub(crate) mod budget;
pub(crate) mod fetch_link;
pub(crate) mod follower_watch;
mod grants;
pub(crate) mod integrity;
pub(crate) mod isr_queue;
pub(crate) mod produce_latency;
pub(crate) mod scrubber;
