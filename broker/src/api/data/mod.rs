//! Requests that produce, fetch and locate records.

pub mod delete_records;
pub mod describe_producers;
pub(super) mod epoch_wait;
pub mod fetch;
pub mod init_producer_id;
pub mod list_offsets;
pub mod metadata;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod recompress;
pub mod replica_fetch;
pub mod schema_ids;
