//! The rules by example, and against the library's decoder on seeded pairs of schemas.

use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{library_pool, parse, parse_with, proto3};
use crate::{Schema, SchemaSource};

fn verdict(reader: &Schema, writer: &Schema) -> String {
    let found = reader.incompatibilities(writer);
    found.iter().map(|found| format!("{} {}", found.rule, found.path)).collect::<Vec<_>>().join(", ")
}

#[test]
fn each_rule_names_its_field() {
    let file = |fields: &str| parse(&format!("package p; message A {{ {fields} }} message B {{}} enum E {{ X = 0; }}"));
    for (writer, reader, expected) in [
        ("optional int32 a = 1; optional B b = 2;", "optional int64 c = 1; optional string d = 3;", ""),
        ("map<int32, B> a = 1;", "map<int64, B> renamed = 1;", ""),
        ("optional group G = 1 {} map<bool, B> a = 2;", "", ""),
        ("optional E a = 1; repeated string b = 2;", "repeated int32 a = 1; optional bytes b = 2;", ""),
        ("required int32 a = 1;", "oneof o { int32 a = 1; int32 b = 2; }", ""),
        ("oneof o { int32 a = 1; B b = 2; B c = 3; }", "oneof renamed { int32 a = 1; B b = 2; }", ""),
        ("message N {}", "", "MESSAGE_REMOVED A.N"),
        ("optional int32 a = 1;", "optional sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a"),
        ("optional bytes a = 1;", "optional string a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a"),
        ("map<bool, float> a = 1;", "map<bool, double> a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a.value"),
        ("optional bytes a = 1;", "optional B a = 1;", "FIELD_KIND_CHANGED A.a"),
        ("repeated B a = 1;", "map<bool, B> a = 1;", "FIELD_KIND_CHANGED A.a"),
        ("optional group G = 1 {}", "message G {} optional G g = 1;", "FIELD_KIND_CHANGED A.g"),
        ("optional A a = 1;", "optional B a = 1;", "FIELD_NAMED_TYPE_CHANGED A.a"),
        ("repeated int32 a = 1;", "optional int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED A.a"),
        (
            "optional B a = 1;",
            "required B a = 1; required B b = 2;",
            "REQUIRED_FIELD_ADDED A.a, REQUIRED_FIELD_ADDED A.b",
        ),
        ("required B a = 1;", "", "REQUIRED_FIELD_REMOVED A.a"),
        (
            "required F a = 1; enum F { Y = 0; Z = 1; }",
            "required F a = 1; enum F { Y = 0; }",
            "REQUIRED_ENUM_VALUE_REMOVED A.a",
        ),
        ("optional B a = 1; optional B b = 2;", "oneof o { B a = 1; B b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF A.b"),
        (
            "optional B a = 1; oneof o { B b = 2; }",
            "oneof o { B a = 1; B b = 2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF A.a",
        ),
    ] {
        assert_eq!(verdict(&file(reader), &file(writer)), expected, "{writer} -> {reader}");
    }
    assert_eq!(verdict(&parse("package a;"), &parse("package b;")), "PACKAGE_CHANGED the top level");
}

#[test]
fn a_change_in_a_reference_counts_if_a_field_uses_it() {
    let with = |used: &str, unused: &str| {
        let text = proto3(&format!("package q; message Used {{ {used} a = 1; }} message Unused {{ {unused} a = 1; }}"));
        parse_with(&proto3("import 'q'; message A { map<bool, q.Used> m = 1; }"), &[SchemaSource::new("q", &text)])
    };
    assert_eq!(verdict(&with("int32", "int32"), &with("int32", "string")), "");
    assert_eq!(verdict(&with("int32", "int32"), &with("string", "int32")), "FIELD_SCALAR_KIND_CHANGED q.Used.a");
}

/// The label and type of fields 1 to 3, for each of the messages `A`, `B` and `C`.
type Shape = [[(&'static str, &'static str); 3]; 3];

fn random_field(random: &mut StdRng, message: usize) -> (&'static str, &'static str) {
    let labels = ["none", "optional", "optional", "required", "repeated", "map", "oneof x", "oneof x", "oneof y"];
    let scalars =
        "double float int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string bytes E";
    let kinds: Vec<_> = scalars
        .split(' ')
        .chain(["B", "C", "B", "C"].into_iter().filter(|kind| message == 0 || (message, *kind) == (1, "C")))
        .collect();
    (labels.choose(random).unwrap(), kinds.choose(random).unwrap())
}

fn text_of(shape: &Shape, is_proto3: bool) -> String {
    let mut text = format!("syntax = 'proto{}'; enum E {{ X = 0; Y = 1; }}", 2 + u8::from(is_proto3));
    for (name, fields) in ["A", "B", "C"].iter().zip(shape) {
        let with = |wanted: &str, prefix: &str| -> String {
            let chosen = (1..).zip(fields).filter(|(_, (label, _))| *label == wanted);
            chosen.map(|(n, (_, kind))| format!("{} f{n} = {n};", prefix.replace('T', kind))).collect()
        };
        text += &format!("message {name} {{ {}", with("required", if is_proto3 { "T" } else { "required T" }));
        text += &(with("optional", "optional T") + &with("repeated", "repeated T") + &with("map", "map<int32, T>"));
        for oneof in ["oneof x", "oneof y"].into_iter().filter(|oneof| !with(oneof, "T").is_empty()) {
            text += &format!("{oneof} {{ {} }}", with(oneof, "T"));
        }
        text += "}";
    }
    text
}

/// Numbers are 1, which every width keeps, so that a changed value shows a changed encoding.
fn random_record(random: &mut StdRng, message: &MessageDescriptor) -> DynamicMessage {
    let mut record = DynamicMessage::new(message.clone());
    for field in message.fields() {
        if !field.is_required() && random.random_bool(0.3) {
            continue;
        }
        let kind = if field.is_map() {
            field.kind().as_message().unwrap().map_entry_value_field().kind()
        } else {
            field.kind()
        };
        let item = match Value::default_value(&kind) {
            Value::Bool(_) => Value::Bool(true),
            Value::I32(_) => Value::I32(1),
            Value::I64(_) => Value::I64(1),
            Value::U32(_) => Value::U32(1),
            Value::U64(_) => Value::U64(1),
            Value::F32(_) => Value::F32(1.0),
            Value::F64(_) => Value::F64(1.0),
            Value::EnumNumber(_) => Value::EnumNumber(1),
            Value::String(_) => Value::String("text".to_owned()),
            Value::Bytes(_) => Value::Bytes(vec![0xff].into()),
            _ => Value::Message(random_record(random, kind.as_message().unwrap())),
        };
        let value = match field.kind() {
            Kind::Message(_) if field.is_map() => Value::Map([(prost_reflect::MapKey::I32(1), item)].into()),
            _ if field.is_list() => Value::List(vec![item]),
            _ => item,
        };
        record.set_field(&field, value);
    }
    record
}

/// Whether the reader has its required fields, and each written value that it has a field for.
fn keeps(read: &Value, written: &Value) -> bool {
    let plain = |value: &Value| match value {
        Value::String(text) => text.clone(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Bool(flag) => u8::from(*flag).to_string(),
        number => format!("{number:?}").split_once('(').unwrap().1.replace(')', ""),
    };
    match (read, written) {
        (Value::List(items), _) => items.len() == 1 && keeps(&items[0], written),
        (_, Value::List(items)) => keeps(read, &items[0]),
        (Value::Map(read), Value::Map(written)) => {
            written.iter().all(|(key, value)| read.get(key).is_some_and(|read| keeps(read, value)))
        }
        (Value::Message(read), Value::Message(written)) => read.descriptor().fields().all(|field| {
            match written.fields().find(|(other, _)| other.number() == field.number()) {
                Some((_, value)) => read.has_field(&field) && keeps(&read.get_field(&field), value),
                None => !field.is_required(),
            }
        }),
        _ => plain(read) == plain(written),
    }
}

#[test]
fn a_compatible_reader_reads_what_the_writer_wrote() {
    let (mut compatible_count, mut unreadable_count) = (0, 0);
    for seed in 0..400 {
        let random = &mut StdRng::seed_from_u64(seed);
        let before: Shape = std::array::from_fn(|message| std::array::from_fn(|_| random_field(random, message)));
        let mut after = before;
        while after == before || random.random_bool(0.3) {
            let (message, at) = (random.random_range(0..3), random.random_range(0..3));
            let (label, kind) = random_field(random, message);
            let field = &mut after[message][at];
            *field = if random.random_bool(0.6) { (label, field.1) } else { (field.0, kind) };
        }
        let is_proto3 = random.random_bool(0.5);
        let texts = [text_of(&before, is_proto3), text_of(&after, is_proto3 != random.random_bool(0.1))];
        let [writer, reader] = texts.each_ref().map(|text| parse(text));
        let [writer_pool, reader_pool] = texts.each_ref().map(|text| library_pool(text));
        let is_compatible = reader.incompatibilities(&writer).is_empty();
        let mut is_readable = true;
        for (index, name) in (0..).zip(["A", "B", "C"]).cycle().take(9) {
            let record = random_record(random, &writer_pool.get_message_by_name(name).unwrap());
            let bytes = record.encode_to_vec();
            let payload = [&[2, index * 2], &bytes[..]].concat();

            let again = writer.encode(&writer.to_json(&payload).unwrap(), Some(name)).unwrap();
            assert_eq!(again[if index == 0 { 1 } else { 2 }..], bytes, "seed {seed}");
            assert!(!is_compatible || reader.to_json(&payload).is_ok(), "seed {seed}");
            let read = DynamicMessage::decode(reader_pool.get_message_by_name(name).unwrap(), &bytes[..]);
            is_readable &= read.is_ok_and(|read| keeps(&Value::Message(read), &Value::Message(record)));
        }
        assert!(is_readable || !is_compatible, "seed {seed}: {texts:#?}");
        compatible_count += usize::from(is_compatible);
        unreadable_count += usize::from(!is_readable);
    }
    assert!(compatible_count > 120 && unreadable_count > 120, "{compatible_count} {unreadable_count}");
}
