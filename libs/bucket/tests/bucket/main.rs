//! The bucket and what is stored in it.

#[path = "../../../../fuzz/src/bucket_targets.rs"]
mod bucket_targets;
mod corpus;
mod counters;
#[path = "../../../../fuzz/src/counting_allocator.rs"]
mod counting_allocator;
mod objects;
mod stored_forms;
