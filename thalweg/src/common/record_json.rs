//! A record as one line of JSON, for `topic consume --json`, `export` and the console's download.

use std::io::{self, Write};

use serde::Serialize;
use thalweg_client::RecordHeaders;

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
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    payload: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

pub fn print_json(out: &mut impl Write, record: &Printed) -> io::Result<()> {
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
        key: as_text(record.key),
        key_base64: as_base64(record.key),
        payload: as_text(record.value),
        payload_base64: as_base64(record.value),
    };
    serde_json::to_writer(&mut *out, &json).map_err(io::Error::from)?;
    out.write_all(b"\n")
}
