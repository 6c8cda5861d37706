//! Schemas and records that would exhaust time, memory or the 2 MB stack of a test's thread.

use serde_json::{Map, Value, json};

use super::{JsonSchema, differences, parse, refusal};
use crate::Type;
use crate::json::compatibility::compare;
use crate::limits::DEPTH_MAX;

/// `length` definitions, each made by `link` from a `$ref` to the next one, and then `last`.
fn chain(length: usize, link: impl Fn(Value) -> Value, last: Value) -> Value {
    let to = |index: usize| json!({"$ref": format!("#/definitions/{index}")});
    let mut definitions: Map<_, _> = (0..length).map(|index| (index.to_string(), link(to(index + 1)))).collect();
    definitions.insert(length.to_string(), last);
    json!({"allOf": [to(0)], "definitions": definitions})
}

fn nested(levels: usize) -> String {
    "[".repeat(levels) + &"]".repeat(levels)
}

#[test]
fn nesting_is_limited() {
    let schema = |levels| r#"{"type":"array","items":"#.repeat(levels) + "true" + &"}".repeat(levels);
    assert!(refusal(&schema(50_000)).contains("nested more than 100 levels"));
    let deepest = JsonSchema::parse(&schema(DEPTH_MAX), &[]).unwrap();
    // Each depth near the change to a thread with its own stack.
    for levels in (20..30).chain([DEPTH_MAX]) {
        let payload = deepest.encode(&nested(levels)).unwrap();
        deepest.to_value(&payload).unwrap();
    }
    assert!(deepest.to_json(nested(DEPTH_MAX + 1).as_bytes()).is_err());
    assert!(refusal(&chain(2_000, |next| next, json!({})).to_string()).contains("chain of more than"));
}

#[test]
fn recursion_through_long_chains_is_validated_or_refused() {
    let schema = parse(&chain(45, |next| json!({"anyOf": [false, next]}), json!({"items": {"$ref": "#"}})));
    assert!(schema.encode(&nested(10)).is_ok());
    assert!(schema.encode(&nested(20)).unwrap_err().to_string().contains("would nest"));
}

#[test]
fn exponential_validation_is_refused() {
    let schema = parse(&chain(40, |next| json!({"anyOf": [next, next]}), json!({"type": "null"})));
    assert!(schema.encode("1").unwrap_err().to_string().contains("too many steps"));
}

#[test]
fn long_and_branching_chains_are_compared() {
    let plain = |kind| chain(1_000, |next| json!({"properties": {"a": next, "b": next}}), json!({"type": kind}));
    assert_eq!(differences(&plain("number"), &plain("integer")), [""; 0]);
    assert!(differences(&plain("integer"), &plain("number"))[0].starts_with("TYPE_NARROWED a.a.a"));
    let unions = |kind| {
        let link = |next| json!({"anyOf": [{"items": next, "minItems": 1}, {"items": next, "maxItems": 5}]});
        parse(&chain(2 * DEPTH_MAX, link, json!({"type": kind})))
    };
    assert_eq!(compare(&unions("number"), &unions("integer"), 500_000)[0].rule, "SCHEMA_TOO_COMPLEX");
    assert_eq!(compare(&unions("number"), &unions("number"), 0), []);
    let negations = |kind| chain(2 * DEPTH_MAX, |next| json!({"not": {"items": next}}), json!({"type": kind}));
    assert_eq!(differences(&negations("number"), &negations("integer")).len(), 1);
}

#[test]
fn a_comparison_with_exponentially_many_cases_ends() {
    let choice = |index| json!({"anyOf": [{"required": [format!("a{index}")]}, {"required": [format!("b{index}")]}]});
    let writer = parse(&json!({"allOf": (0..40).map(choice).collect::<Value>()}));
    assert_eq!(compare(&parse(&json!({"required": ["c"]})), &writer, 100_000)[0].rule, "SCHEMA_TOO_COMPLEX");
}

#[test]
fn columns_are_limited() {
    fn columns(kind: &Type) -> usize {
        if let Type::Record(fields) = kind { fields.iter().map(|field| 1 + columns(&field.kind)).sum() } else { 0 }
    }
    let link = |next| json!({"type": "object", "properties": {"a": next, "b": next}});
    let count = columns(&parse(&chain(40, link, json!({}))).value_type());
    assert!((Type::COLUMNS_MAX - 3..=Type::COLUMNS_MAX).contains(&count), "{count}");
}

#[test]
fn patterns_that_cannot_be_compiled_are_skipped_but_prove_nothing() {
    for pattern in [r"^(?=.*\d)", r"(a)\1", "((a{1000}){1000}){1000}", &r"\d".repeat(50_000)] {
        let schema = json!({"type": "string", "pattern": pattern});
        assert!(parse(&schema).encode("\"b\"").is_ok());
        assert_eq!(differences(&schema, &json!({"const": "b"})), ["VALUE_REMOVED the top level"]);
    }
    let names = json!({"patternProperties": {"^(?!a)": {"type": "null"}}, "additionalProperties": false});
    assert!(parse(&names).encode(r#"{"b":null}"#).is_ok());
}

#[test]
fn wide_objects_and_unions_are_validated() {
    let name = |index| format!("a/b~0 %41#é{index}");
    let properties: Map<_, _> = (0..200).map(|index| (name(index), json!({"const": index}))).collect();
    let branches: Value = (0..200).map(|index| json!({"required": [name(index)]})).collect();
    let schema = parse(&json!({"properties": properties, "oneOf": branches}));
    let accepts = |record: Value| schema.encode(&record.to_string()).is_ok();
    assert!(accepts(json!({name(7): 7})) && !accepts(json!({name(7): 8})) && !accepts(json!({})));
}
