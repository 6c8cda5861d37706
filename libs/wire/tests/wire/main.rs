//! The codecs of messages and batches against their declarations, against another codec, and against hostile bytes.

mod allocation;
mod batches;
mod corpus;
#[path = "../../../../tests/fuzz/src/corpus_replay.rs"]
pub mod corpus_replay;
#[path = "../../../../tests/fuzz/src/counting_allocator.rs"]
pub mod counting_allocator;
mod differential;
mod golden;
mod round_trip;
mod support;
#[path = "../../../../tests/fuzz/src/wire_targets.rs"]
pub mod wire_targets;
