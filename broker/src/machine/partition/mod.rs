//! Decisions about a local log: flushes, acknowledgements, compaction and its byte rates.

pub mod batch_order;
pub(crate) mod commit_budget;
pub(crate) mod dir_choice;
pub(crate) mod flush_route;
pub mod hold;
pub(crate) mod journal_pace;
pub(crate) mod kept_space;
pub(crate) mod space_release;
pub(crate) mod sync_budget;
pub mod tombstones;
pub(crate) mod traffic;
pub mod waiters;
