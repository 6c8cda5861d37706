//! The calls to a cluster that only Thalweg's own brokers and tools make. They build on `thalweg_client::raw`.

mod access;
mod brokers;
mod deleted;
mod epochs;
mod groups;
mod limits;
pub mod link;
mod log_dirs;
mod refusal;
mod seeks;

pub use access::{caller, rights};
pub use brokers::{
    api_versions, compression_sample, confirmed_placement, first_records, group_holds, obstacles, obstacles_at,
    recent_arrivals, seen_clients, tiered_space, topic_copies, topic_usage, try_paths, voter_racks,
};
pub use deleted::{deleted_topics, deletion_outlook, erase, kept_logs, undelete};
pub use epochs::epoch_ends;
pub use groups::{change_group_pause, diagnose_groups, group_pause, last_group_reset, retry_failed};
pub use limits::{change_limit, change_limits, limit_report, own_limits};
pub use link::orders::{link_reports, order_each_link, order_link, topic_link};
pub use log_dirs::{log_dir_reports, order_log_dirs};
pub use refusal::Refusal;
pub use seeks::{GroupSeek, seek_groups};
