//! Requests of transactional producers and of their administration. Any broker forwards them to the coordinator.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod describe_transactions;
pub(crate) mod end_txn;
pub(crate) mod list_transactions;
pub(crate) mod outcome;
pub(crate) mod txn_offset_commit;
pub(crate) mod verification;
pub(crate) mod write_txn_markers;
