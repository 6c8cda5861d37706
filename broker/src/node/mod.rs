//! Startup, wiring, periodic work and shutdown.

mod bounds_report;
pub mod broker;
mod bucket_settings;
pub mod catalog;
mod dir_paths;
mod disk_monitor;
mod disk_report;
mod group_metrics;
mod held_space;
mod hold_metrics;
mod journals;
pub mod lifecycle;
mod limit_metrics;
mod link_metrics;
mod load_report;
pub mod log_report;
pub mod maintenance;
pub mod safeguards;
mod sampler;
mod saturation_metrics;
pub mod shutdown;
mod size_report;
mod tier_metrics;
pub mod topic_metrics;
