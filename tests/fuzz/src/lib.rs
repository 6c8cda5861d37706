//! What the fuzz targets do with their bytes. Plain functions, so that stable tests replay the corpus through them.

pub mod avro_targets;
pub mod bucket_targets;
pub mod corpus_replay;
pub mod counting_allocator;
pub mod group_targets;
pub mod iceberg_targets;
pub mod json_schema_targets;
pub mod protobuf_targets;
pub mod security_targets;
pub mod storage_targets;
pub mod text_targets;
pub mod uncounted_disk;
pub mod wire_targets;
