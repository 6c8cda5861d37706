//! Protobuf schemas as source code and as descriptors, and the records of a schema.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use thalweg_schema::{Format, Schema};

/// The input is a schema, then optionally a line `---` and a record, as a payload or as JSON.
/// Every form of an accepted schema parses to the same schema, and a record's JSON encodes to the same record.
pub fn protobuf_schema(data: &[u8]) {
    let (text, record) = match data.windows(5).position(|window| window == b"\n---\n") {
        Some(at) => (&data[..at], &data[at + 5..]),
        None => (data, &[][..]),
    };
    for text in [String::from_utf8_lossy(text).into_owned(), BASE64_STANDARD.encode(text)] {
        let Ok(schema) = Schema::parse(Format::Protobuf, &text, &[]) else { continue };
        let parse =
            |text: &str| Schema::parse(Format::Protobuf, text, &[]).unwrap_or_else(|error| panic!("{error}: {text}"));
        assert_eq!(parse(&schema.text()).identity(), schema.identity());
        let normalized = parse(&schema.normalized_text());
        assert_eq!(normalized.normalized_text(), schema.normalized_text());
        for other in [normalized, parse(&schema.serialized().unwrap())] {
            assert_eq!(other.incompatibilities(&schema), []);
        }
        protobuf_record(&schema, record);
    }
}

pub fn protobuf_record(schema: &Schema, record: &[u8]) {
    let encoded = schema.encode(&String::from_utf8_lossy(record), None);
    for payload in [record].into_iter().chain(encoded.as_deref()) {
        let _ = schema.to_value(payload);
        let Ok(json) = schema.to_json(payload) else { continue };
        let name = &schema.message_names()[schema.message_of(payload).unwrap()];
        let again = schema.encode(&json, Some(&format!(".{name}"))).unwrap_or_else(|error| panic!("{error}: {json}"));
        // The index of a nested message after a map can be ambiguous.
        if again[0] <= 2 || schema.message_of(&again).is_ok() {
            assert_eq!(schema.to_json(&again), Ok(json));
        }
    }
}
