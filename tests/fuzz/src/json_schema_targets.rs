//! JSON Schema: the parser, the compatibility check and the records.

use thalweg_schema::{Format, Schema, SchemaSource};

/// The lines are a schema, a second schema, a record, and a reference named `other.json`.
pub fn json_schema(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut lines = text.lines();
    let [first, second, record, other] = [(); 4].map(|()| lines.next().unwrap_or("true"));
    let references = [SchemaSource::new("other.json", other)];
    let parse = |text: &str| Schema::parse(Format::Json, text, &references);
    let Ok(writer) = parse(first) else { return };
    for printed in [writer.text(), writer.normalized_text()] {
        let again = parse(&printed).expect("a printed schema parses");
        assert_eq!(again.identity(), writer.identity());
        assert_eq!(again.incompatibilities(&writer), []);
    }
    assert!(writer.value_type(0).is_some());
    let _ = writer.to_value(record.as_bytes());
    if let Ok(payload) = writer.encode(record, None) {
        assert_eq!(writer.to_json(&payload).as_ref().map(String::as_bytes), Ok(&payload[..]));
        assert_eq!(writer.to_json(record.as_bytes()), writer.to_json(&payload));
    }
    if let Ok(reader) = parse(second) {
        reader.incompatibilities(&writer);
        writer.incompatibilities(&reader);
    }
}
