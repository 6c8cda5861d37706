//! The fuzz corpus of each schema format.

mod avro_corpus;
#[path = "../../../../fuzz/src/avro_targets.rs"]
mod avro_targets;
mod json_corpus;
#[path = "../../../../fuzz/src/json_schema_targets.rs"]
mod json_schema_targets;
mod protobuf_corpus;
#[path = "../../../../fuzz/src/protobuf_targets.rs"]
mod protobuf_targets;
