//! Logs on real nodes: compaction, the journal, damage, full disks and wrong clocks.

mod allocations;
mod bucket;
mod clocks;
mod compaction;
mod damaged_replicas;
mod deleted_topics;
mod full_disk;
mod held_positions;
mod journal;
mod late_mounts;
mod late_records;
mod log_dirs;
mod retention_groups;
mod tiering;
