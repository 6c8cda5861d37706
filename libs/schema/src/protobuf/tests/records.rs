//! Records as JSON and as typed values.

use super::{PROTO2, PROTO3, parse, proto3};
use crate::{Schema, TimeUnit, Type, Value};

/// Each line has a message's name, its bytes in hex as Google's Python library writes them, and its JSON.
#[test]
fn records_match_the_reference_implementation() {
    let schemas = [parse(PROTO2), parse(PROTO3)];
    for line in include_str!("records.txt").lines() {
        let [name, hex, json] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let schema = &schemas[usize::from(name.starts_with("shop.v3"))];
        let payload = schema.encode(json, Some(name)).unwrap();
        let body = &payload[1 + usize::from(payload[0] / 2)..];
        assert_eq!(body.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), hex, "{line}");
        assert_eq!(schema.to_json(&payload).unwrap(), json);
        assert_eq!(schema.message_names()[schema.message_of(&payload).unwrap()], name);
    }
}

#[test]
fn message_indexes_are_zigzag_positions() {
    let schema = parse(PROTO3);
    assert_eq!(schema.encode("{}", None).unwrap(), [0]);
    assert_eq!(schema.encode("{}", Some("Known")).unwrap(), [2, 4]);
    assert_eq!(schema.encode("{}", Some("Order.Line")).unwrap(), [4, 2, 0]);
    assert_eq!(schema.message_of(&[2, 0]), Ok(0));
    assert_eq!(schema.message_of(&[4, 2, 0]), schema.message_of(&[4, 2, 2]), "a client that counts the entry");
    for invalid in [&[][..], &[1], &[2], &[2, 6], &[4, 0, 0], &[0xfe, 0xff, 0xff, 0x7f, 0]] {
        assert!(schema.message_of(invalid).is_err(), "{invalid:?}");
    }
    assert!(schema.encode("{}", Some("Nope")).unwrap_err().to_string().ends_with("Scalars, Order, Order.Line, Known"));
    assert_eq!(schema.value_type(schema.message_names().len()), None);
}

#[test]
fn a_message_after_a_map_is_never_read_as_its_neighbour() {
    let nested = "message A { int32 a = 1; } message B { int32 b = 1; } message C { string c = 2; }";
    let source = parse(&proto3(&format!("message E {{ map<string, string> m = 1; {nested} }}")));
    assert_eq!(source.encode("{}", Some("E.B")).unwrap(), [4, 0, 2]);
    assert!(source.to_json(&[4, 0, 2, 8, 5]).unwrap_err().to_string().contains("E.B or E.A"));
    assert_eq!(source.to_json(&[4, 0, 4, 8, 5]).unwrap(), r#"{"b":5}"#);
    assert_eq!(source.to_json(&[4, 0, 4, 18, 1, b'x']).unwrap(), r#"{"c":"x"}"#);
    assert_eq!(source.numbered_identity(), None);

    let generated = parse(&source.serialized().unwrap());
    for schema in [parse(&generated.text()), parse(&generated.normalized_text())] {
        assert!(schema.text().contains("message MEntry"), "{}", schema.text());
        assert_eq!(schema.encode("{}", Some("E.B")).unwrap(), [4, 0, 4]);
        assert_eq!(schema.to_json(&[4, 0, 2, 8, 5]).unwrap(), r#"{"a":5}"#);
        assert!(schema.numbered_identity().is_some() && schema.identity() == source.identity());
    }
}

#[test]
fn encoding_takes_the_other_spellings_of_the_mapping() {
    let schema = parse(PROTO3);
    for (name, given, shown) in [
        ("Scalars", r#"{"c": "-1e3", "d": 9007199254740993, "e": 2.0}"#, r#""c":-1000,"d":"9007199254740993","e":2,"#),
        ("Scalars", r#"{"o": "-_8", "n": null}"#, r#""n":"","o":"+/8=""#),
        ("Order", r#"{"buyerName": "", "state": 1}"#, r#""buyer_name":"","state":"PAID""#),
        ("Known", r#"{"at": "2030-01-01T01:00:00+01:00"}"#, r#""at":"2030-01-01T00:00:00Z""#),
        (
            "Known",
            r#"{"extras": [{"@bytes": "CAE=", "@type": "x/y.Z"}, {}]}"#,
            r#"[{"@type":"x/y.Z","@bytes":"CAE="},{}]"#,
        ),
    ] {
        let json = schema.to_json(&schema.encode(given, Some(name)).unwrap()).unwrap();
        assert!(json.contains(shown), "{json}");
    }
}

#[test]
fn json_that_does_not_fit_names_the_field() {
    let schema = parse(PROTO3);
    for (name, json, reason) in [
        ("Order", r#"{"lines": [{}, {"counts": [1, 2.5]}]}"#, "Order.lines[1].counts[1]: expected a value of sint32"),
        ("Order", r#"{"tags": {"a": 2147483648}}"#, "Order.tags[a]: expected"),
        ("Order", r#"{"card": "1", "cash": {}}"#, "one oneof"),
        ("Order", r#"{"parent": {"nope": 1}}"#, "Order.parent: shop.v3.Order has no field `nope`"),
        ("Order", r#"{"buyerName": "", "buyer_name": ""}"#, "two names"),
        ("Order", r#"{"state": "LOST"}"#, "Order.state"),
        ("Order", "{} {}", "the JSON is invalid"),
        ("Scalars", r#"{"b": 1e39}"#, "Scalars.b"),
        ("Scalars", r#"{"f": -1}"#, "Scalars.f"),
        ("Known", r#"{"at": "2030-01-01T00:00:00"}"#, "Known.at"),
        ("Known", r#"{"extras": [{"@type": "x/y.Z", "a": 1}]}"#, "does not import"),
    ] {
        let error = schema.encode(json, Some(name)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(
        parse(PROTO2).encode("{}", Some("Order")).unwrap_err().to_string(),
        "Order.id: the required field is missing"
    );
}

#[test]
fn a_field_that_occurs_twice_merges_or_replaces() {
    let schema = parse(PROTO3);
    let merged = |parts: &[&str]| {
        let bodies = parts.iter().flat_map(|json| schema.encode(json, Some("Order")).unwrap().split_off(2));
        schema.to_json(&[2, 2].into_iter().chain(bodies).collect::<Vec<u8>>()).unwrap()
    };
    let (one, two) =
        (r#"{"cash": {"counts": [1]}, "tags": {"a": 1}}"#, r#"{"cash": {"counts": [2]}, "tags": {"a": 2}}"#);
    assert_eq!(merged(&[one, two]), merged(&[r#"{"cash": {"counts": [1, 2]}, "tags": {"a": 2}}"#]));
    assert_eq!(merged(&[one, r#"{"card": "x"}"#, two]), merged(&[two]));
}

fn columns(schema: &Schema, payload: &[u8]) -> Vec<crate::Field> {
    let Some(Type::Record(fields)) = schema.value_type(schema.message_of(payload).unwrap()) else { panic!() };
    fields
}

#[test]
fn values_are_exact_and_absent_fields_are_null() {
    let schema = parse(PROTO3);
    let payload = schema.encode(r#"{"tags": {"a": 1}, "card": "", "state": 7, "parent": {}}"#, Some("Order")).unwrap();
    let parent = r#"{"by_flag":{},"tags":{},"state":"NEW","lines":[]}"#;
    let string = |text: &'static str| Value::String(text.into());
    let (map, list) = (Value::Map(Vec::new()), Value::List(Vec::new()));
    let tags = Value::Map(vec![("a".into(), Value::Int(1))]);
    let values = [
        map.clone(),
        tags,
        Value::Null,
        Value::Null,
        string(""),
        string("7"),
        list.clone(),
        Value::Json(parent.into()),
    ];
    assert_eq!(schema.to_value(&payload), Ok(Value::Record(values.to_vec())));
    let fields = columns(&schema, &payload);
    let defaults = [map.clone(), map, Value::Null, Value::Null, Value::Null, string("NEW"), list, Value::Null];
    assert_eq!(fields.iter().map(|field| field.default.clone()).collect::<Vec<_>>(), defaults);
    assert_eq!((&*fields[2].name, fields[2].number, &fields[7].kind), ("buyer_name", Some(3), &Type::Json));

    let json = r#"{"at": "1969-12-31T23:59:59.999999999Z", "count": "18446744073709551615", "details": {"a": [null]}}"#;
    let payload = schema.encode(json, Some("Known")).unwrap();
    let Ok(Value::Record(values)) = schema.to_value(&payload) else { panic!() };
    let at = Value::Timestamp { count: -1, unit: TimeUnit::Nanos, is_utc: true };
    assert_eq!(values[..4], [at, Value::Null, Value::UInt(u64::MAX), Value::Json(r#"{"a":[null]}"#.into())]);
    assert_eq!(columns(&schema, &payload)[2].kind, Type::UInt64);
    let payload = schema.encode(r#"{"at": "9999-12-31T23:59:59.999999999Z"}"#, Some("Known")).unwrap();
    let Ok(Value::Record(values)) = schema.to_value(&payload) else { panic!() };
    assert_eq!(values[0], Value::Timestamp { count: 253_402_300_799_999_999_999, unit: TimeUnit::Nanos, is_utc: true });
}

#[test]
fn an_unknown_field_is_an_error_for_values_at_any_level() {
    let reader = parse(&proto3("message A { B b = 1; A a = 2; } message B {}"));
    let writer = parse(&proto3("message A { B b = 1; A a = 2; int32 n = 9; } message B { int32 n = 9; }"));
    for (json, path) in [(r#"{"n": 1}"#, "A"), (r#"{"b": {"n": 1}}"#, "A.b"), (r#"{"a": {"a": {"n": 1}}}"#, "A.a.a")] {
        let payload = writer.encode(json, None).unwrap();
        let error = reader.to_value(&payload).unwrap_err();
        assert_eq!(error.to_string(), format!("{path}: the record has a field 9, which its schema lacks"));
        assert!(!reader.to_json(&payload).unwrap().contains('n'));
    }
}
