//! A record as one line of JSON, for `topic consume --json`, `export` and the console's download, and back.

use std::collections::BTreeMap;
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::ser::{self, SerializeMap};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use thalweg_client::{Header, ProducerRecord, RecordHeaders, Timestamp};
use thalweg_schema_registry::client::Decoded;

use super::text::{as_base64, as_text};

/// A record to print.
pub struct Printed<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a RecordHeaders,
}

/// kcat's names. Bytes that are no UTF-8 come as base64 under a name of their own; of headers' values, which are a list
/// with names between, at the same places of a list of their own.
#[derive(Serialize)]
struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    ts: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Option<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers_base64: Vec<Option<String>>,
    #[serde(flatten)]
    key: Part<'a>,
    #[serde(flatten)]
    payload: Part<'a>,
}

/// The fields for a key or a value.
struct Part<'a> {
    /// Of the content, its base64, its schema id and its error.
    names: [&'static str; 4],
    bytes: Option<&'a [u8]>,
    decoded: &'a Decoded,
}

impl Serialize for Part<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let [name, base64_name, id_name, error_name] = self.names;
        let mut fields = serializer.serialize_map(None)?;
        if let Decoded::Json { id, json } = self.decoded {
            fields.serialize_entry(name, serde_json::from_str::<&RawValue>(json).map_err(ser::Error::custom)?)?;
            fields.serialize_entry(id_name, id)?;
            return fields.end();
        }
        fields.serialize_entry(name, &as_text(self.bytes))?;
        if let Some(encoded) = as_base64(self.bytes) {
            fields.serialize_entry(base64_name, &encoded)?;
        }
        if let Decoded::Raw { reason, .. } = self.decoded {
            fields.serialize_entry(error_name, reason)?;
        }
        fields.end()
    }
}

pub fn print_json(out: &mut impl Write, record: &Printed) -> io::Result<()> {
    print_decoded_json(out, record, &Decoded::Unframed, &Decoded::Unframed)
}

/// A decoded key or value is printed as JSON with its schema id. One that failed keeps its bytes and gets the reason.
pub fn print_decoded_json(out: &mut impl Write, record: &Printed, key: &Decoded, value: &Decoded) -> io::Result<()> {
    let headers = record.headers.iter().flat_map(|header| {
        let value = as_text(header.value.as_deref()).map(str::to_owned);
        [Some(header.key_text().into_owned()), value]
    });
    let mut headers_base64: Vec<Option<String>> =
        record.headers.iter().flat_map(|header| [None, as_base64(header.value.as_deref())]).collect();
    if headers_base64.iter().all(Option::is_none) {
        headers_base64.clear();
    }
    let json = JsonRecord {
        topic: record.topic,
        partition: record.partition,
        offset: record.offset,
        ts: record.timestamp,
        headers: headers.collect(),
        headers_base64,
        key: Part { names: KEY_FIELDS, bytes: record.key, decoded: key },
        payload: Part { names: PAYLOAD_FIELDS, bytes: record.value, decoded: value },
    };
    serde_json::to_writer(&mut *out, &json).map_err(io::Error::from)?;
    out.write_all(b"\n")
}

/// Unknown keys are refused, because a record would silently lose what they hold.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object as `topic consume --json` prints it")]
struct SavedRecord {
    topic: Option<String>,
    partition: Option<i32>,
    ts: Option<i64>,
    headers: Option<Vec<Option<String>>>,
    headers_base64: Option<Vec<Option<String>>>,
    key: Option<String>,
    key_base64: Option<String>,
    /// The outer `None` is a missing key, which must not be taken for a tombstone.
    #[serde(default, deserialize_with = "present")]
    payload: Option<Option<String>>,
    payload_base64: Option<String>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "key_error")]
    _key_error: Option<IgnoredAny>,
    #[serde(rename = "payload_error")]
    _payload_error: Option<IgnoredAny>,
    /// kcat prints this and the next.
    #[serde(rename = "tstype")]
    _tstype: Option<IgnoredAny>,
    #[serde(rename = "broker")]
    _broker: Option<IgnoredAny>,
}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(from).map(Some)
}

/// Reads a line of [`print_json`]. Only the payload is required; a missing topic is empty.
pub fn parse(line: &[u8]) -> Result<ProducerRecord, String> {
    // serde would also read the fields from an array.
    if !line.starts_with(b"{") {
        return Err("expected one JSON object on each line, as `topic consume --json` prints them".to_owned());
    }
    let saved: SavedRecord = serde_json::from_slice(line).map_err(|error| {
        if is_decoded(line) {
            return "the record was printed with --decode, and lacks its bytes; print it without, or give only the \
                    values to `thalweg topic produce --value-schema SCHEMA TOPIC`"
                .to_owned();
        }
        let hint = if error.is_eof() { "; each record must be complete and on one line" } else { "" };
        error.to_string().replace(" at line 1 column ", " at column ") + hint
    })?;
    if saved.payload.is_none() && saved.payload_base64.is_none() {
        return Err(r#"the record has no payload; write "payload":null for a tombstone"#.to_owned());
    }
    if saved.ts.is_some_and(|ms| ms < Timestamp::NONE.0) {
        return Err("ts is negative; only -1 stands for a record without a timestamp".to_owned());
    }
    Ok(ProducerRecord {
        topic: saved.topic.unwrap_or_default(),
        partition: saved.partition,
        key: bytes("key", saved.key, saved.key_base64)?,
        value: bytes("payload", saved.payload.flatten(), saved.payload_base64)?,
        headers: headers(saved.headers.unwrap_or_default(), saved.headers_base64.unwrap_or_default())?,
        timestamp: saved.ts.map(Timestamp),
    })
}

fn is_decoded(line: &[u8]) -> bool {
    let fields = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(line);
    fields.is_ok_and(|fields| fields.keys().any(|name| name.ends_with("_schema_id")))
}

fn headers(texts: Vec<Option<String>>, encoded: Vec<Option<String>>) -> Result<Vec<Header>, String> {
    if !encoded.is_empty() && encoded.len() != texts.len() {
        return Err("headers_base64 must be as long as headers".to_owned());
    }
    let mut entries = texts.into_iter().zip(encoded.into_iter().chain(std::iter::repeat(None)));
    let mut headers = Vec::new();
    while let Some(name) = entries.next() {
        let ((Some(key), None), Some((text, encoded))) = (name, entries.next()) else {
            return Err("headers must list a name as text and then its value, for each header".to_owned());
        };
        headers.push(Header { key, value: bytes("headers", text, encoded)? });
    }
    Ok(headers)
}

fn bytes(name: &str, text: Option<String>, encoded: Option<String>) -> Result<Option<Bytes>, String> {
    match (text, encoded) {
        (text, None) => Ok(text.map(Bytes::from)),
        (None, Some(encoded)) => match STANDARD.decode(encoded) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(format!("{name}_base64 is not base64: {error}")),
        },
        (Some(_), Some(_)) => Err(format!("{name} and {name}_base64 both have a value; set one to null")),
    }
}

const KEY_FIELDS: [&str; 4] = ["key", "key_base64", "key_schema_id", "key_error"];
const PAYLOAD_FIELDS: [&str; 4] = ["payload", "payload_base64", "payload_schema_id", "payload_error"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_release_is_read() {
        let line = br#"{"topic":"t","partition":3,"offset":4,"ts":5,"headers":["a",null,"a",null,"",""],"headers_base64":[null,null,null,"/w==",null,null],"key":"","payload":null,"payload_base64":"//4="}"#;
        let mut expected = ProducerRecord::new("t").partition(3).timestamp(Timestamp(5)).key("").value(vec![255, 254]);
        expected.headers.push(Header { key: "a".into(), value: None });
        assert_eq!(parse(line), Ok(expected.header("a", vec![255]).header("", "")));
        assert_eq!(parse(br#"{"tstype":"create","broker":1,"payload":null}"#), Ok(ProducerRecord::default()));
    }

    #[test]
    fn a_line_that_could_be_misread_is_refused() {
        for (line, expected) in [
            (r#"{"key":"k"}"#, "no payload"),
            (r#"{"value":"v"}"#, "unknown field `value`"),
            (r#"{"payload":{"a":1}}"#, "expected a string"),
            (r#"{"payload":"a","payload_base64":"YQ=="}"#, "both have a value"),
            (r#"{"payload":"a","payload_schema_id":1}"#, "printed with --decode"),
            (r#"{"payload_base64":"?"}"#, "not base64"),
            (r#"{"payload":"a","headers":["a"]}"#, "a name as text"),
            (r#"{"payload":"a","headers_base64":[null,"YQ=="]}"#, "as long as"),
            (r#"{"payload":"a","ts":-2}"#, "negative"),
            (r#"{"payload":"a"#, "on one line"),
            ("[null]", "one JSON object"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
