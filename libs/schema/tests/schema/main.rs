//! The fuzz corpus of each schema format.

mod avro_corpus;
#[path = "../../../../tests/fuzz/src/avro_targets.rs"]
pub mod avro_targets;
mod json_corpus;
#[path = "../../../../tests/fuzz/src/json_schema_targets.rs"]
pub mod json_schema_targets;
mod protobuf_corpus;
#[path = "../../../../tests/fuzz/src/protobuf_targets.rs"]
pub mod protobuf_targets;
