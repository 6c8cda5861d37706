use serde_json::{Value, json};

use super::{DRAFT_2020, JsonSchema, differences};
use crate::SchemaSource;

fn object(properties: Value, rest: Value) -> Value {
    json!({"type": "object", "properties": properties, "additionalProperties": rest})
}

fn event(kind: &str, amount: &str) -> Value {
    json!({"type": "object", "required": ["kind"], "properties": {"kind": {"const": kind}, "amount": {"type": amount}}})
}

/// Each case is a schema, a wider one, and the difference when the first is the reader.
fn assert_widened(cases: Vec<(Value, Value, &str)>) {
    for (narrow, wide, expected) in cases {
        assert_eq!(differences(&wide, &narrow), [""; 0], "{wide} reads {narrow}");
        assert_eq!(differences(&narrow, &wide), [expected.replace("TOP", "the top level")], "{narrow} reads {wide}");
    }
}

#[test]
fn a_time_of_connect_keeps_its_unit() {
    let time = |name: &str| json!({"type": "integer", "title": format!("io.debezium.time.{name}")});
    let optional = |name| json!({"properties": {"at": {"oneOf": [{"type": "null"}, time(name)]}}});
    assert_eq!(differences(&time("MicroTimestamp"), &time("Timestamp")), ["TIME_UNIT_CHANGED the top level"]);
    assert_eq!(differences(&optional("MicroTimestamp"), &optional("Timestamp")).len(), 1);
    assert_eq!(differences(&time("Timestamp"), &json!({"type": "integer"})), [""; 0]);
    assert_eq!(differences(&time("NanoDuration"), &time("MicroDuration")), ["TIME_UNIT_CHANGED the top level"]);
}

#[test]
fn a_decimal_of_connect_keeps_its_scale() {
    let title = "org.apache.kafka.connect.data.Decimal";
    let decimal = |scale: &str| json!({"type": "number", "title": title, "connect.parameters": {"scale": scale}});
    assert_eq!(differences(&decimal("4"), &decimal("2")), ["DECIMAL_SCALE_CHANGED the top level"]);
    assert_eq!(differences(&decimal("2"), &decimal("2")), [""; 0]);
}

#[test]
fn scalars_may_only_widen() {
    assert_widened(vec![
        (json!({"type": "integer"}), json!({"type": "number"}), "TYPE_NARROWED TOP"),
        (json!({"enum": [1, "a"]}), json!({"enum": ["b", "a", 1.0]}), "VALUE_REMOVED TOP"),
        (json!({"enum": ["ab"]}), json!({"type": "string", "pattern": "^a"}), "ENUM_ADDED TOP"),
        (json!({"exclusiveMinimum": 1}), json!({"minimum": 1}), "RANGE_NARROWED TOP"),
        (json!({"maximum": 9007199254740992u64}), json!({"maximum": 9007199254740993u64}), "RANGE_NARROWED TOP"),
        (json!({"multipleOf": 0.3}), json!({"multipleOf": 0.1}), "MULTIPLE_CHANGED TOP"),
        (json!({"maxLength": 3}), json!({"maxLength": 4}), "SIZE_NARROWED TOP"),
        (json!({"pattern": "^(?!x)"}), json!({}), "PATTERN_CHANGED TOP"),
        (json!({"format": "uuid"}), json!({"format": "int32"}), "FORMAT_CHANGED TOP"),
    ]);
}

#[test]
fn properties_follow_the_content_model() {
    let (text, open, closed) = (|| json!({"type": "string"}), || json!(true), || json!(false));
    let patterns = |patterns| json!({"patternProperties": patterns, "additionalProperties": false});
    let sealed = |own| json!({"$schema": DRAFT_2020, "allOf": [{"properties": own}], "unevaluatedProperties": false});
    assert_widened(vec![
        (object(json!({"a": text()}), open()), object(json!({}), open()), "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL a"),
        (
            object(json!({}), closed()),
            object(json!({"a": text()}), closed()),
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL a",
        ),
        (object(json!({}), text()), object(json!({"a": {"type": ["string", "null"]}}), text()), "TYPE_NARROWED a"),
        (object(json!({}), closed()), object(json!({}), open()), "ADDITIONAL_PROPERTIES_NARROWED *"),
        (
            patterns(json!({"^s_": text()})),
            patterns(json!({"^s_": text(), "^i_": {"type": "integer"}})),
            "ADDITIONAL_PROPERTIES_NARROWED /^i_/",
        ),
        (sealed(json!({"a": {}})), sealed(json!({"a": {}, "b": {}})), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL b"),
        (json!({"required": ["a", "b"]}), json!({"required": ["a"]}), "REQUIRED_PROPERTY_ADDED b"),
        (json!({"dependencies": {"a": ["b", "c"]}}), json!({"dependencies": {"a": ["b"]}}), "DEPENDENCY_ADDED a"),
        (json!({"propertyNames": {"maxLength": 1}}), json!({}), "PROPERTY_NAMES_NARROWED TOP"),
    ]);
}

#[test]
fn items_follow_the_content_model() {
    let tuple = |items, rest| json!({"items": items, "additionalItems": rest});
    assert_widened(vec![
        (json!({"items": event("a", "integer")}), json!({"items": event("a", "number")}), "TYPE_NARROWED [].amount"),
        (tuple(json!([{}]), false), tuple(json!([{}, {}]), false), "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL [1]"),
        (tuple(json!([{}, {"type": "null"}]), true), tuple(json!([{}]), true), "ITEM_ADDED_TO_OPEN_CONTENT_MODEL [1]"),
        (json!({"uniqueItems": true}), json!({}), "UNIQUE_ITEMS_ADDED TOP"),
        (json!({"contains": {"const": 1}}), json!({"contains": {"type": "integer"}}), "CONTAINS_CHANGED TOP"),
    ]);
}

#[test]
fn combinations_and_recursion_are_compared_by_meaning() {
    let list = |kind| {
        object(json!({"value": {"type": kind}, "next": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}}), false.into())
    };
    let (a, b) = (event("a", "integer"), event("b", "integer"));
    let untagged = |name| json!({"type": "object", "required": [name]});
    let condition = |required| json!({"if": {"required": ["a"]}, "then": {"required": required}});
    assert_widened(vec![
        (list("integer"), list("number"), "TYPE_NARROWED value"),
        (json!({"oneOf": [a, b]}), json!({"oneOf": [b, event("c", "null"), a]}), "BRANCH_REMOVED TOP"),
        (json!({"oneOf": [a, b]}), json!({"oneOf": [b, event("a", "number")]}), "TYPE_NARROWED amount"),
        (
            json!({"oneOf": [untagged("a"), untagged("b")]}),
            json!({"oneOf": [untagged("b"), untagged("a"), {"type": "null"}]}),
            "VALUE_REMOVED TOP",
        ),
        (
            json!({"oneOf": [untagged("a"), untagged("b")]}),
            json!({"anyOf": [untagged("a"), untagged("b")]}),
            "ONE_OF_BRANCHES_OVERLAP TOP",
        ),
        (
            json!({"type": ["string", "array"]}),
            json!({"anyOf": [{"type": "array"}, {"type": "string"}, {"type": "integer"}]}),
            "TYPE_NARROWED TOP",
        ),
        (json!({"allOf": [a, untagged("x")]}), a.clone(), "REQUIRED_PROPERTY_ADDED x"),
        (json!({"not": {"type": "number"}}), json!({"not": {"type": "integer"}}), "NOT_EXTENDED TOP"),
        (condition(json!(["b", "c"])), condition(json!(["b"])), "REQUIRED_PROPERTY_ADDED c"),
    ]);
}

#[test]
fn unchanged_parts_and_annotations_are_compatible() {
    let schema = |title, id| {
        let hard = json!({"title": title, "default": title, "pattern": "(?<=a)b", "unevaluatedProperties": false,
            "oneOf": [{"required": ["a"]}, {"not": {"$ref": "http://json-schema.org/draft-07/schema#"}}]});
        json!({"$schema": DRAFT_2020, "properties": {"hard": hard, "id": {"type": id}}})
    };
    assert_eq!(differences(&schema("new", "number"), &schema("old", "integer")), [""; 0]);
}

#[test]
fn a_change_in_a_reference_is_found() {
    let with =
        |id| JsonSchema::parse(r#"{"properties":{"id":{"$ref":"id"}}}"#, &[SchemaSource::new("id", id)]).unwrap();
    let found = with(r#"{"type":"string"}"#).incompatibilities(&with(r#"{"type":"integer"}"#));
    let expected =
        "TYPE_NARROWED at id: the writer allows integer and the reader does not; add that to the reader's types";
    assert_eq!(found.iter().map(ToString::to_string).collect::<Vec<_>>(), [expected]);
}
