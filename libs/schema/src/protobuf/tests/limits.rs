//! Inputs whose cost would be out of proportion. Test threads have a stack of 2 MB, as the server's do.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_types::{Any, DescriptorProto, FileDescriptorProto};

use super::{assert_refused, parse, parse_with, proto3};
use crate::limits::DEPTH_MAX;
use crate::{SchemaSource, Type};

fn numbered(count: usize, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect()
}

/// Field 1 with these bytes.
fn nested(bytes: Vec<u8>) -> Vec<u8> {
    bytes.encode_to_vec()
}

#[test]
fn nesting_in_a_schema_is_limited() {
    let messages = |depth| format!("{}{}", "message A {".repeat(depth), "}".repeat(depth));
    parse(&parse(&messages(31)).serialized().unwrap());
    assert_refused(&messages(32), &[], "nest");
    assert_refused(&messages(50_000), &[], "nested more than");

    let declared = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
        extend google.protobuf.FileOptions { optional R o = 5000; }";
    let braces = |depth| format!("{declared} option (o) = {{ {}{} }};", "r < ".repeat(depth), ">".repeat(depth));
    parse(&braces(DEPTH_MAX - 2));
    assert_refused(&braces(50_000), &[], "nested more than");
    assert_refused(&format!("{declared} option (o){} = {{}};", ".r".repeat(200)), &[], "parts");

    for (depth, reason) in [(90, "nested more than"), (200, "nor a file descriptor")] {
        let mut message = DescriptorProto::default();
        for _ in 0..depth {
            message = DescriptorProto { name: Some("A".to_owned()), nested_type: vec![message], ..Default::default() };
        }
        let file = FileDescriptorProto { message_type: vec![message], ..Default::default() };
        assert_refused(&BASE64_STANDARD.encode(file.encode_to_vec()), &[], reason);
    }
}

#[test]
fn text_that_the_libraries_would_multiply_is_refused() {
    let long = "a".repeat(400);
    assert_refused(&format!("extend {long} /**/ . {long} {{}}"), &[], "longer than 512");
    assert_refused(&format!("message {long} {{ message {long} {{}} }}"), &[], "longer than 512");
    assert_refused(&format!("package a{};", ".a".repeat(100)), &[], "nested more than");
    let ranges = numbered(1_000, |number| format!("{number}, "));
    assert_refused(&format!("message A {{ reserved {ranges} 5000; }}"), &[], "more than 1000 ranges");
    assert_refused(&format!("message A {{ extensions {ranges} 5000 to max [(a) = '{long}']; }}"), &[], "share");
    let values = numbered(10_001, |number| format!("V{number} = {number};"));
    assert_refused(&format!("enum E {{ {values} }}"), &[], "more than 10000 values");
    let members = numbered(1_000, |number| format!("bool f{number} = {number};"));
    let text = format!("option go_package = '{}'; message A {{ oneof o {{ {members} }} }}", long.repeat(300));
    assert_refused(&text, &[], "too many options");
}

#[test]
fn declarations_are_counted_across_the_schema_and_its_references() {
    let half =
        |name: &str| format!("message {name} {{ {} }}", numbered(25_000, |n| format!("{name} f{n}={};", n + 20_000)));
    let (text, referenced) = (proto3(&format!("import 'b'; {}", half("A"))), proto3(&half("B")));
    assert_refused(&text, &[SchemaSource::new("b", &referenced)], "more than 50000 declarations");
}

#[test]
fn words_are_counted_across_the_schema_and_its_references() {
    let half = |name: &str| format!("message {name} {{ reserved 'a'{}; }}", "'a'".repeat(125_000));
    assert_refused(
        &format!("import 'b'; {}", half("A")),
        &[SchemaSource::new("b", &half("B"))],
        "more than 250000 names",
    );
}

#[test]
fn a_long_name_lowers_the_limit_of_declarations() {
    let fields = numbered(16_384, |n| format!("A f{n}={};", n + 20_000));
    let text = proto3(&format!("message {} {{}} message A {{ {fields} }}", "a".repeat(512)));
    assert_refused(&text, &[], "only 16384 declarations");
}

#[test]
fn long_and_dense_chains_of_imports_load() {
    let load = |count: usize, text: &dyn Fn(usize) -> String| {
        let files: Vec<_> =
            (0..count).map(|at| (format!("{at}"), format!("{} message M{at} {{}}", text(at)))).collect();
        let references: Vec<_> = files.iter().map(|(name, text)| SchemaSource::new(name, text)).collect();
        parse_with(&format!("import '{}';", count - 1), &references);
    };
    load(1_000, &|at| if at == 0 { String::new() } else { format!("import '{}';", at - 1) });
    load(40, &|at| numbered(at, |earlier| format!("import public '{}';", earlier - 1)));
}

#[test]
fn nesting_in_a_record_is_limited() {
    let schema = parse(&proto3(
        "import 'google/protobuf/any.proto'; message A { A a = 1; } message B { google.protobuf.Any a = 1; }",
    ));
    let record = |depth| [vec![0], (0..depth).fold(vec![0x0a, 0], |bytes, _| nested(bytes))].concat();
    let deepest = record(DEPTH_MAX - 2);
    assert_eq!(schema.encode(&schema.to_json(&deepest).unwrap(), None).unwrap(), deepest);
    schema.to_value(&deepest).unwrap();

    let any = |value| Any { type_url: "x/google.protobuf.Any".to_owned(), value }.encode_to_vec();
    let packed = [vec![2, 2], nested((0..2_000).fold(Vec::new(), |bytes, _| any(bytes)))].concat();
    for payload in [record(DEPTH_MAX - 1), packed] {
        assert!(schema.to_json(&payload).unwrap_err().to_string().contains("nested more than"));
        assert!(schema.to_value(&payload).unwrap_err().to_string().contains("nested more than"));
    }
    let json = format!("{}{{}}{}", "{\"a\":".repeat(1_000), "}".repeat(1_000));
    assert!(schema.encode(&json, None).unwrap_err().to_string().contains("nested more than"));
}

#[test]
fn default_values_cannot_expand_a_record_without_limit() {
    let long = "n".repeat(500);
    let text = format!(
        "message A {{ repeated B b = 1; }} message B {{ {} }}",
        numbered(1_000, |n| format!("B {long}{n} = {n};"))
    );
    let payload = [vec![0], [0x0a, 0].repeat(100_000)].concat();
    assert!(parse(&proto3(&text)).to_json(&payload).unwrap_err().to_string().contains("too large"));
}

#[test]
fn a_type_that_expands_exponentially_is_cut() {
    fn columns(kind: &Type) -> usize {
        if let Type::Record(fields) = kind { fields.iter().map(|field| 1 + columns(&field.kind)).sum() } else { 0 }
    }
    let messages = numbered(500, |n| format!("message M{n} {{ M{0} a = 1; M{0} b = 2; }}", n + 1));
    let schema = parse(&proto3(&format!("{messages} message M501 {{}}")));
    assert_eq!(columns(&schema.value_type(0).unwrap()), Type::COLUMNS_MAX);
    assert!(schema.incompatibilities(&schema).is_empty());
}
