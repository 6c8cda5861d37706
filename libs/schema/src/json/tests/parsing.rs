use serde_json::json;

use super::{DRAFT_2020, JsonSchema, parse, refusal};
use crate::SchemaSource;

#[test]
fn the_text_keeps_the_key_order_and_the_identity_ignores_it() {
    let first =
        JsonSchema::parse("{ \"type\": \"number\",\n \"title\": \"a \\\" é\", \"maximum\": 1.50e1 }", &[]).unwrap();
    assert_eq!(first.text(), r#"{"type":"number","title":"a \" é","maximum":1.50e1}"#);
    assert_eq!(first.identity(), r#"{"maximum":15,"title":"a \" é","type":"number"}"#.as_bytes());
    let identity = |text: &str| String::from_utf8(JsonSchema::parse(text, &[]).unwrap().identity()).unwrap();
    assert_eq!(identity(r#"{"maximum":15,"title":"a \u0022 \u00e9","type":"number"}"#).as_bytes(), first.identity());
    assert_eq!(
        identity(r#"{"x":[-0.0,100,0.0010,1e-9,-12.50,1e21,100000000000000000000001]}"#),
        r#"{"x":[0,100,0.001,1e-9,-12.5,1e21,100000000000000000000001]}"#
    );
}

#[test]
fn an_invalid_schema_is_refused_with_the_place() {
    for (text, expected) in [
        ("{", "is not JSON"),
        ("[]", "must be an object"),
        (r#"{"properties":{"a":{"type":"text"}}}"#, "at #/properties/a: type must be"),
        (r#"{"allOf":[{},{"required":true}]}"#, "at #/allOf/1: required must be an array"),
        (r#"{"definitions":{"unused":{"minLength":-1}}}"#, "minLength must be"),
        (r#"{"pattern":"(a"}"#, "not a regular expression"),
        (r#"{"multipleOf":0}"#, "above 0"),
        (r#"{"title":"\ud800"}"#, "not Unicode"),
        (r##"{"$ref":"#/definitions/none"}"##, "points to nothing"),
        (r##"{"anyOf":[{"$ref":"#"}]}"##, "cycle"),
    ] {
        assert!(refusal(text).contains(expected), "{text}: {}", refusal(text));
    }
}

#[test]
fn no_file_is_read() {
    let file = format!("file://{}/../../tests/fuzz/corpus/json_schema/order", env!("CARGO_MANIFEST_DIR"));
    assert!(refusal(&json!({"$ref": file}).to_string()).contains("is not among the references"));
    assert!(parse(&json!({"$schema": file, "type": "null"})).encode("null").is_ok());
}

#[test]
fn references_resolve_by_name_by_url_and_by_their_own_id() {
    let id = r##"{"$id":"https://example.com/types/id.json","definitions":{"a/b":{"$id":"#id","type":"integer"}}}"##;
    for (base, name, reference) in [
        ("", "id.json", "id.json#/definitions/a~1b"),
        ("", "id.json", "./id.json#id"),
        ("", "my id", "my id#id"),
        ("urn:example:order", "id.json", "id.json#id"),
        ("https://example.com/a/order.json", "https://example.com/b/id.json", "../b/id.json#id"),
        ("https://example.com/a/order.json", "id.json", "https://example.com/a/id.json#id"),
        ("https://example.com/order.json", "Id", "types/id.json#id"),
    ] {
        let text = json!({"$id": base, "items": {"$ref": reference}}).to_string();
        let schema = JsonSchema::parse(&text, &[SchemaSource::new(name, id)]).unwrap();
        assert!(schema.encode("[1]").is_ok() && schema.encode("[true]").is_err(), "{text}");
    }
}

#[test]
fn each_reference_gets_the_version_that_precedes_it() {
    let references = [
        SchemaSource::new("id.json", r#"{"type":"integer"}"#),
        SchemaSource::new("old/user.json", r#"{"$ref":"id.json"}"#),
        SchemaSource::new("id.json", r#"{"type":"string"}"#),
    ];
    let schema = JsonSchema::parse(r#"{"items":[{"$ref":"old/user.json"},{"$ref":"id.json"}]}"#, &references).unwrap();
    assert!(schema.encode(r#"[1,"a"]"#).is_ok());
}

#[test]
fn each_draft_has_its_own_keywords() {
    let draft_4 = "http://json-schema.org/draft-04/schema#";
    let tree = json!({"$id": "tree", "$dynamicAnchor": "node", "items": {"$dynamicRef": "#node"}});
    for (schema, valid, invalid) in [
        (json!({"$schema": draft_4, "minimum": 1, "exclusiveMinimum": true, "const": 5}), "2", "1"),
        (json!({"$ref": "#/$defs/a", "maximum": 1, "$defs": {"a": {"type": "integer"}}}), "2", "1.5"),
        (json!({"$schema": DRAFT_2020, "$ref": "#/$defs/a", "maximum": 1, "$defs": {"a": {}}}), "1", "2"),
        (json!({"format": "date"}), r#""2024-02-29""#, r#""2023-02-29""#),
        (json!({"$schema": DRAFT_2020, "format": "date", "type": "string"}), r#""soon""#, "1"),
        (
            json!({"$schema": DRAFT_2020, "$dynamicAnchor": "node", "$ref": "tree", "maxItems": 1, "$defs": {"t": tree}}),
            "[[[]]]",
            "[[[],[]]]",
        ),
    ] {
        let parsed = parse(&schema);
        assert!(parsed.encode(valid).is_ok() && parsed.encode(invalid).is_err(), "{schema}");
    }
}

#[test]
fn patterns_have_the_meaning_of_ecmascript() {
    for (pattern, valid, invalid) in [
        (r"^\d+$", "12", "١٢"),
        (r"^[\w-.]+$", "a-b.c", "é"),
        (r"^[.-\w]+$", "a-.", "/"),
        (r"^[[\]&&]\/\<$", "[/<", "a/<"),
        (r"^[^]\s\S$", "\n x", "\n  "),
        (r"^.{1,1024}$", "é", ""),
    ] {
        let schema = parse(&json!({"pattern": pattern}));
        let accepts = |text| schema.encode(&json!(text).to_string()).is_ok();
        assert!(accepts(valid) && !accepts(invalid), "{pattern}");
    }
}
