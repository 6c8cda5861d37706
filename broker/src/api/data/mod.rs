//! Requests that produce, fetch and locate records.

pub(crate) mod delete_records;
pub(crate) mod describe_producers;
pub(super) mod epoch_wait;
pub(crate) mod fetch;
pub(crate) mod init_producer_id;
pub(crate) mod list_offsets;
pub(crate) mod metadata;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod recompress;
pub(crate) mod replica_fetch;
pub(crate) mod schema_ids;
