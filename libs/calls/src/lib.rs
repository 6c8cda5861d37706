//! The calls to a cluster that only Thalweg's own brokers and tools make. They build on `thalweg_client::raw`.

mod access;
mod brokers;
mod epochs;
mod groups;
mod limits;
pub mod link;
mod refusal;

pub use access::{caller, rights};
pub use brokers::{
    api_versions, compression_sample, confirmed_placement, first_records, group_holds, obstacles, obstacles_at,
    recent_arrivals, tiered_space, topic_copies, topic_usage, try_paths, voter_racks,
};
pub use epochs::epoch_ends;
pub use groups::{change_group_pause, diagnose_groups, group_pause, last_group_reset, retry_failed};
pub use limits::{change_limit, change_limits, limit_report, own_limits};
pub use link::orders::{link_reports, order_link, topic_link};
pub use refusal::Refusal;
