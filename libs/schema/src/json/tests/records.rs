use serde_json::json;

use super::{JsonSchema, parse};
use crate::{Field, Type, Value};

#[test]
fn printing_keeps_numbers_and_key_order() {
    let schema = parse(&json!({"type": "string"}));
    let printed =
        schema.to_json(b" {\"z\": 1.10,\n \"a\": [1e400, 123456789012345678901234567890, \"a \\\\\", \" \"]}\n");
    assert_eq!(printed.unwrap(), r#"{"z":1.10,"a":[1e400,123456789012345678901234567890,"a \\"," "]}"#);
    for broken in [&b""[..], b"{\"a\":}", b"1 2", b"\"\xff\""] {
        assert!(schema.to_json(broken).is_err());
    }
}

#[test]
fn encoding_names_the_invalid_field() {
    let item = json!({"properties": {"price": {"type": "number", "multipleOf": 0.01}}, "additionalProperties": false});
    let schema = parse(&json!({"properties": {"items": {"items": {"anyOf": [{"type": "null"}, item]}}}}));
    assert_eq!(schema.encode(r#"{"items": [{"price": 19.990}]}"#).unwrap(), br#"{"items":[{"price":19.990}]}"#);
    let fault = |json| schema.encode(json).unwrap_err().to_string();
    assert_eq!(fault(r#"{"items":[null,{"price":"1"}]}"#), "at items[1].price: want number, but got string");
    assert_eq!(fault(r#"{"items":[{"cost":1}]}"#), "at items[0]: additionalProperties 'cost' not allowed");
}

fn order() -> JsonSchema {
    let text = r##"{"type":"object","properties":{
        "id":{"type":"integer"},
        "price":{"oneOf":[{"type":"null"},{"type":"number"}]},
        "serial":{"type":"integer","minimum":0,"maximum":18446744073709551615},
        "tags":{"type":"array","items":{"enum":["a","b"]}},
        "flags":{"type":"object","additionalProperties":{"type":"boolean"}},
        "to":{"type":"object","properties":{"city":{"type":["string","null"]}},"additionalProperties":false},
        "parent":{"$ref":"#"},
        "_extra":{"type":["string","integer"]}}}"##;
    JsonSchema::parse(text, &[]).unwrap()
}

#[test]
fn fixed_types_get_fields_and_nothing_is_lost() {
    let fields = [
        ("id", Type::Int64),
        ("price", Type::Double),
        ("serial", Type::UInt64),
        ("tags", Type::List(Box::new(Type::String))),
        ("flags", Type::Map(Box::new(Type::Bool))),
        ("to", Type::Record(vec![Field::new("city", Type::String)])),
        ("parent", Type::Json),
        ("_extra", Type::Json),
        ("__extra", Type::Json),
    ];
    let schema = order();
    assert_eq!(schema.value_type(), Type::Record(fields.map(|(name, kind)| Field::new(name, kind)).into()));
    let record = br#"{"z": 1.0, "id": 9007199254740993.0, "price": 0.10000000000000001, "serial": 18446744073709551615,
        "tags": ["\u0061"], "flags": {"x": true}, "to": {}, "parent": {"id": 1e30}, "y": null}"#;
    let values = vec![
        Value::Int(9_007_199_254_740_993),
        Value::Double(0.1),
        Value::UInt(u64::MAX),
        Value::List(vec![Value::String("a".into())]),
        Value::Map(vec![("x".into(), Value::Bool(true))]),
        Value::Record(vec![Value::Null]),
        Value::Json(r#"{"id":1e30}"#.into()),
        Value::Null,
        Value::Json(r#"{"z":1.0,"y":null}"#.into()),
    ];
    assert_eq!(schema.to_value(record), Ok(Value::Record(values)));
}

#[test]
fn a_value_that_its_field_cannot_keep_is_an_error() {
    for (record, expected) in [
        (r#"{"id":9223372036854775808}"#, "at id: 9223372036854775808 is not a signed 64-bit integer"),
        (r#"{"id":1.5}"#, "at id: 1.5 is not a signed 64-bit integer"),
        (r#"{"price":9007199254740993}"#, "at price: 9007199254740993 would be rounded in a double"),
        (r#"{"price":1e-400}"#, "at price: 1e-400 would be rounded in a double"),
        (r#"{"tags":["a",1]}"#, "at tags[1]: 1 is not a string"),
        (r#"{"to":{"zip":1}}"#, "at to.zip: the schema does not allow this property"),
        (r#"{"id":1,"id":2}"#, "at id: the property appears twice"),
        ("[]", "at the top level: [] is not an object"),
    ] {
        assert_eq!(order().to_value(record.as_bytes()).unwrap_err().to_string(), expected);
    }
}
