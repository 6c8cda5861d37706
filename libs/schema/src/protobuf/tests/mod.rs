mod compatibility;
mod limits;
mod records;
mod texts;

use prost_reflect::DescriptorPool;

use crate::{Format, Schema, SchemaSource};

const PROTO2: &str = include_str!("proto2.proto");
const PROTO3: &str = include_str!("proto3.proto");

fn parse(text: &str) -> Schema {
    parse_with(text, &[])
}

fn parse_with(text: &str, references: &[SchemaSource]) -> Schema {
    Schema::parse(Format::Protobuf, text, references).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[track_caller]
fn assert_refused(text: &str, references: &[SchemaSource], reason: &str) {
    let error = Schema::parse(Format::Protobuf, text, references).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

fn proto3(declarations: &str) -> String {
    format!("syntax = 'proto3'; {declarations}")
}

/// The library's own reading of a file without imports.
fn library_pool(text: &str) -> DescriptorPool {
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(protox::file::File::from_source("a", text).unwrap().into()).unwrap();
    pool
}
