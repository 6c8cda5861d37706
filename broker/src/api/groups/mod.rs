//! Requests of consumer groups.

pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub mod delete_groups;
pub mod describe_groups;
pub mod find_coordinator;
pub mod heartbeat;
mod held_positions;
pub mod join_group;
pub mod leave_group;
pub mod list_groups;
mod member_request;
mod mentions;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
mod streams_topology;
pub mod sync_group;
