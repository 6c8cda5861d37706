//! Partition logs, their directories and the journal, mostly on a simulated disk.

mod cleaner;
mod corpus;
#[path = "../../../../tests/fuzz/src/corpus_replay.rs"]
pub mod corpus_replay;
#[path = "../../../../tests/fuzz/src/counting_allocator.rs"]
pub mod counting_allocator;
mod crash;
mod damage;
mod damaged_reads;
mod epochs;
mod eviction;
mod journal;
mod kafka_fixture;
mod late_records;
mod model;
mod partition_log;
mod producer_replay;
mod removal;
mod restart;
mod shortage;
#[path = "../../../../tests/fuzz/src/storage_targets.rs"]
pub mod storage_targets;
mod support;
mod syncs;
mod time;
mod txn_index;
#[path = "../../../../tests/fuzz/src/uncounted_disk.rs"]
pub mod uncounted_disk;
