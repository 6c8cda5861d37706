//! The store over RocksDB, alone and under a coordinator.

mod bounds;
mod cluster;
mod damage;
mod raft_suite;
mod restart;
mod shortage;
