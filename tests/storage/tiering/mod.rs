//! Tiered storage, with a bucket in a directory or on the S3 mock.

mod bucket_maintenance;
mod failed_reads;
mod failed_uploads;
mod fixture;
mod late_records;
mod lost_disks;
mod lost_objects;
mod mistakes;
mod monitoring;
mod partial_restores;
mod procedures;
mod reach;
mod reads;
mod registries;
mod replicas;
mod restore;
mod retention_groups;
mod salvage;
mod space;
mod transactions;
mod undeletion;
mod uploads;
mod wrong_settings;
