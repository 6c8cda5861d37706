//! A whole broker, with a coordinator in memory and mostly a disk in memory, over real connections.

mod busy_disk;
mod connection;
mod durability;
mod failed_disks;
mod full_disk;
mod hanging_disk;
mod lag;
mod large_records;
mod leadership;
mod liveness;
mod refusals;
mod removal;
mod replication;
mod support;
