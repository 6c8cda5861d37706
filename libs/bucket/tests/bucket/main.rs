//! The bucket and what is stored in it.

#[path = "../../../../tests/fuzz/src/bucket_targets.rs"]
pub mod bucket_targets;
mod corpus;
mod counters;
#[path = "../../../../tests/fuzz/src/counting_allocator.rs"]
pub mod counting_allocator;
mod objects;
mod stored_forms;
