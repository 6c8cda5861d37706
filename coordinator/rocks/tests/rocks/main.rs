//! The store over RocksDB, alone and under a coordinator.

mod bounds;
mod cluster;
mod damage;
mod format;
mod raft_suite;
mod restart;
mod shortage;
