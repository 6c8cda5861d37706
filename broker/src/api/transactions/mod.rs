//! Requests of transactional producers and of their administration. Any broker forwards them to the coordinator.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod describe_transactions;
pub mod end_txn;
pub mod list_transactions;
pub mod outcome;
pub mod txn_offset_commit;
pub mod verification;
pub mod write_txn_markers;
