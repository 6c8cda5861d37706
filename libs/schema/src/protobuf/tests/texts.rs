//! The forms of a schema: source code, descriptors, identity and normalization.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;

use super::super::builtin;
use super::{PROTO2, PROTO3, assert_refused, parse, parse_with, proto3};
use crate::SchemaSource;

/// The descriptors are those in the code that `protoc --python_out` generates.
const FILES: [(&str, &str); 2] = [(PROTO2, include_str!("proto2.base64")), (PROTO3, include_str!("proto3.base64"))];

fn descriptor(base64: &str) -> FileDescriptorProto {
    FileDescriptorProto::decode(&BASE64_STANDARD.decode(base64).unwrap()[..]).unwrap()
}

fn assert_same_lines(left: &[u8], right: &[u8]) {
    let [left, right] = [left, right].map(|text| str::from_utf8(text).unwrap());
    left.lines().zip(right.lines()).for_each(|(left, right)| assert_eq!(left, right));
    assert_eq!(left, right);
}

#[test]
fn every_form_of_a_file_has_one_identity() {
    for (text, from_protoc) in FILES {
        let schema = parse(text);
        assert_eq!(schema.text(), text);
        let for_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for form in [from_protoc, &parse(from_protoc).text(), &schema.serialized().unwrap(), &for_windows] {
            assert_same_lines(&parse(form).identity(), &schema.identity());
        }
    }
}

/// Registries store a digest of the identity. If this fails, stored schemas would get second ids.
#[test]
fn identities_do_not_change() {
    for (text, identity) in [(PROTO2, include_str!("proto2.identity")), (PROTO3, include_str!("proto3.identity"))] {
        assert_same_lines(&parse(text).identity(), identity.as_bytes());
    }
}

#[test]
fn normalizing_sorts_but_keeps_the_positions_of_messages() {
    for (text, _) in FILES {
        let (schema, normalized) = (parse(text), parse(&parse(text).normalized_text()));
        assert_ne!(normalized.identity(), schema.identity());
        assert_eq!(normalized.normalized_text(), schema.normalized_text());
        assert!(normalized.incompatibilities(&schema).is_empty() && schema.incompatibilities(&normalized).is_empty());
        for (before, after) in schema.message_names().iter().zip(normalized.message_names()) {
            assert!(*before == after || (before.ends_with("Entry") && after.ends_with("Entry")), "{before} {after}");
        }
    }
    let one =
        parse(&proto3("message A { int32 b = 2; oneof o { bool d = 4; bool c = 3; } int32 a = 1; reserved 9, 7; }"));
    let two =
        parse(&proto3("message A { reserved 7, 9; oneof o { bool c = 3; bool d = 4; } int32 a = 1; int32 b = 2; }"));
    assert_eq!(one.normalized_text(), two.normalized_text());
}

#[test]
fn references_may_be_descriptors_and_public_imports_reach_through_several_files() {
    let base = parse(&proto3("package p; message Base { int32 n = 1; }")).serialized().unwrap();
    let (first, second) = (proto3("import public 'x/base.proto';"), proto3("import public 'first.proto';"));
    let references = [
        SchemaSource::new("x/base.proto", &base),
        SchemaSource::new("first.proto", &first),
        SchemaSource::new("second.proto", &second),
    ];
    let text = proto3("import 'second.proto'; package p; message A { Base base = 1; }");
    let serialized = descriptor(&parse_with(&text, &references).serialized().unwrap());
    assert_eq!(serialized.dependency, ["second.proto"]);
    assert_eq!(serialized.message_type[0].field[0].type_name(), ".p.Base");

    let private = proto3("import 'first.proto';");
    assert_refused(&text, &[references[0], references[1], SchemaSource::new("second.proto", &private)], "p.Base");
}

#[test]
fn the_built_in_files_need_no_references() {
    let imports: String =
        builtin::FILES.iter().map(|(path, name, _)| format!("import '{path}/{name}.proto';")).collect();
    parse(&proto3(&format!("{imports} message A {{ confluent.type.Decimal a = 1; google.type.Date b = 2; }}")));
}

#[test]
fn a_client_may_register_the_well_known_files() {
    for file in prost_reflect::DescriptorPool::global().files() {
        parse(&BASE64_STANDARD.encode(file.encode_to_vec()));
    }
}

#[test]
fn a_map_may_be_written_as_its_entry() {
    let entry = "message MEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    let explicit = parse(&proto3(&format!("message A {{ repeated MEntry m = 1; {entry} }}")));
    assert_eq!(explicit.identity(), parse(&proto3("message A { map<string, int32> m = 1; }")).identity());
}

#[test]
fn valid_text_that_the_parser_lacks_is_accepted() {
    let text = "/* /* */ message A { reserved '_id', 'b'; extensions 5, 7 [(a) = { b: [1] }]; enum E { X = 0; reserved '_'; } }";
    let printed = parse(&parse(text).normalized_text()).text();
    for line in ["reserved \"_id\", \"b\";", "reserved \"_\";", "extensions 7 to 7 [(a) = { b : [ 1 ] }];"] {
        assert!(printed.contains(line), "{printed}");
    }
}

#[test]
fn an_undeclared_option_stays_in_the_text_only() {
    let schema = parse(&proto3("message A { int32 a = 1 [(x.y).z = { k: 'v' }, deprecated = true]; }"));
    assert!(schema.normalized_text().contains("[deprecated = true, (x.y).z = { k : \"v\" }]"));
    let options = descriptor(&schema.serialized().unwrap()).message_type[0].field[0].options.clone().unwrap();
    assert!(options.deprecated() && options.uninterpreted_option.is_empty());
}

#[test]
fn invalid_source_code_gets_its_place_and_reason() {
    for (text, reason) in [
        ("// new\nedition = \"2023\";", "editions are not supported"),
        (" ", "empty"),
        ("syntax = 'proto3';\n/* é */\nmessage A { int32 = 1; }", "line 3, column 19"),
        ("syntax = 'proto3';\nmessage A {\n  B b = 1; }", "line 3, column 3: name 'B' is not defined"),
        ("import 'Cargo.toml';", "`Cargo.toml` is not among the references"),
        ("import 'https://a.invalid/b.proto';", "line 1: the import `https://a.invalid/b.proto` is not a plain path"),
        ("import public '../b.proto';", "not a plain path"),
        (r"import 'a\\b.proto';", "not a plain path"),
        ("message A { optional int32 a = 1; reserved 'a'; }", "reserved name"),
        ("message A { reserved 1 to 5, 5; }", "two ranges"),
        ("option java_package = 1;", "java_package"),
        ("message A { extensions 1; } extend A { optional bool a = 1; optional A b = 1; }", "both extend"),
        ("/* a", "no end"),
        ("syntax = 'proto3'; package google.protobuf; message EnumOptions { repeated bool a = 2; }", "rename it"),
    ] {
        assert_refused(text, &[], reason);
    }
    let references = [
        SchemaSource::new("a", "import 'b';"),
        SchemaSource::new("b", "import 'a';"),
        SchemaSource::new("c", "message"),
    ];
    assert_refused("import 'a';", &references, "imports itself");
    assert_refused("import 'c';", &references, "in the reference `c`");
}

#[test]
fn a_descriptor_that_no_source_code_gives_is_refused() {
    let text = "message A { optional group G = 1 {} optional bytes b = 2; } message B {}";
    let valid = descriptor(&parse(text).serialized().unwrap());
    let refuse = |change: fn(&mut FileDescriptorProto), reason| {
        let mut file = valid.clone();
        change(&mut file);
        assert_refused(&BASE64_STANDARD.encode(file.encode_to_vec()), &[], reason);
    };
    refuse(|file| file.syntax = Some("editions".to_owned()), "editions are not supported");
    refuse(|file| file.message_type[1].name = Some("B {} message C".to_owned()), "not a valid name");
    refuse(|file| file.message_type[0].field[0].type_name = Some(".B".to_owned()), "no source code");
    refuse(|file| file.message_type[0].field[1].default_value = Some("\\777".to_owned()), "default value");
    refuse(|file| file.public_dependency = vec![3], "list of imports");
}

#[test]
fn similar_field_names_are_accepted_where_protoc_accepts_them() {
    let row = |one: &str, other: &str| format!("message A {{ optional int32 {one} = 1; optional int32 {other} = 2; }}");
    for (syntax, one, other) in [(3, "_id", "id"), (3, "ID", "id"), (3, "user_id", "userid"), (2, "a_b", "aB")] {
        let schema = parse(&format!("syntax = 'proto{syntax}'; {}", row(one, other)));
        let json = format!(r#"{{"{one}":5,"{other}":6}}"#);
        assert_eq!(schema.encode(&json, None).unwrap(), [0, 8, 5, 16, 6]);
        assert_eq!(schema.to_json(&[0, 8, 5, 16, 6]).unwrap(), json);
        assert_same_lines(&parse(&schema.serialized().unwrap()).identity(), &schema.identity());
    }
    assert_refused(&proto3(&row("a_b", "aB")), &[], "one JSON name");
    assert_refused(&row("a", "a"), &[], "A.a");
}
