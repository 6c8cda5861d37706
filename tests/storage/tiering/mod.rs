//! Tiered storage, with a bucket in a directory.

mod bucket_maintenance;
mod mistakes;
mod monitoring;
mod reads;
mod registries;
mod replicas;
mod restore;
mod uploads;
