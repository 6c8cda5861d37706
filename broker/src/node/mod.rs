//! Startup, wiring, periodic work and shutdown.

mod bounds_report;
pub(crate) mod broker;
mod bucket_settings;
pub(crate) mod catalog;
mod client_file;
mod dir_paths;
mod disk_monitor;
mod disk_report;
mod group_metrics;
mod held_space;
mod hold_metrics;
mod journals;
pub(crate) mod lifecycle;
mod limit_metrics;
mod link_metrics;
mod load_report;
pub(crate) mod log_report;
pub(crate) mod maintenance;
mod reader_report;
pub(crate) mod safeguards;
mod sampler;
mod saturation_metrics;
pub(crate) mod shutdown;
mod size_report;
mod tier_metrics;
pub mod topic_metrics;
