//! The broker's view of the cluster: coordinator clients, the metadata image and the lease.

pub mod call_batcher;
pub(crate) mod catch_up;
mod compat;
pub(crate) mod connectivity;
pub(crate) mod consumer_client;
pub mod context;
pub mod coordinator_client;
pub(crate) mod diagnosis_client;
pub mod endpoints;
mod failovers;
pub(crate) mod group_changes_client;
pub mod group_client;
pub(crate) mod lag_client;
pub mod lease;
pub(crate) mod link_client;
pub(crate) mod peers;
pub mod producer_ids;
pub mod quorum_probe;
pub(crate) mod read_offsets;
pub mod rpc;
pub(crate) mod saturation;
pub mod schema_client;
pub(crate) mod share_client;
pub(crate) mod stamp;
pub(crate) mod tier;
pub(crate) mod txn_client;
pub mod unreachable;
