//! Avro schemas, and the records that are decoded and encoded with them.

use thalweg_schema::{Format, Schema};

/// The first line is a schema. The second is a record in JSON. The rest is a binary record.
pub fn avro(data: &[u8]) {
    let mut parts = data.splitn(3, |&byte| byte == b'\n');
    let mut line = || String::from_utf8_lossy(parts.next().unwrap_or_default());
    let (text, json) = (line(), line());
    let Ok(schema) = Schema::parse(Format::Avro, &text, &[]) else { return };
    for printed in [schema.text(), schema.normalized_text()] {
        let again = Schema::parse(Format::Avro, &printed, &[]).unwrap();
        assert_eq!(again.identity(), schema.identity());
        let found = again.incompatibilities(&schema);
        assert!(found.iter().all(|found| ["AMBIGUOUS_FIELD_ALIAS", "SCHEMA_TOO_COMPLEX"].contains(&found.rule)));
    }
    if let Ok(payload) = schema.encode(&json, None) {
        assert!(decode(&schema, &payload));
    }
    decode(&schema, parts.next().unwrap_or_default());
}

/// Returns whether the payload is a record. Its JSON then encodes to a record with the same JSON.
fn decode(schema: &Schema, payload: &[u8]) -> bool {
    let _ = schema.to_value(payload);
    let Ok(json) = schema.to_json(payload) else { return false };
    match schema.encode(&json, None) {
        Ok(encoded) => assert_eq!(schema.to_json(&encoded).unwrap(), json),
        // A decimal above its precision is shown, but not written.
        Err(error) => assert!(error.to_string().contains("precision"), "{error} in {json}"),
    }
    true
}
