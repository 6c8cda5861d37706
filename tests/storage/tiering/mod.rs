//! Tiered storage, with a bucket in a directory.

mod registries;
mod uploads;
