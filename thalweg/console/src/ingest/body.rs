//! Splits a request's body into the values of records. A value keeps the bytes that were sent.

use std::fmt;
use std::io::Read;

use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use serde::de::{self, Deserializer, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::{ApiError, Result};
use crate::guard;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Encoding {
    /// NDJSON, in which a bad line does not hide the next one.
    has_lines: bool,
    is_gzip: bool,
}

pub(super) type Record = std::result::Result<Bytes, Refusal>;

/// Why a part of the body cannot become a record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Refusal {
    /// Lines count from 1.
    NotJson {
        line: usize,
    },
    TooLarge,
}

impl Encoding {
    /// # Errors
    /// Any other type, and above all those that a form of another site can send.
    pub(crate) fn of(headers: &HeaderMap) -> Result<Encoding> {
        let unsupported = |message: &str| Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
        let has_lines = LINE_TYPES.iter().any(|name| guard::has_media_type(headers, name));
        if !has_lines && !guard::is_json(headers) {
            return unsupported("send JSON with Content-Type: application/x-ndjson or application/json");
        }

        let coding = headers.get(header::CONTENT_ENCODING).map(|value| value.as_bytes().to_ascii_lowercase());
        match coding.as_deref() {
            None | Some(b"" | b"identity") => Ok(Encoding { has_lines, is_gzip: false }),
            Some(b"gzip" | b"x-gzip") => Ok(Encoding { has_lines, is_gzip: true }),
            Some(_) => unsupported("compress the body with gzip, or not at all"),
        }
    }

    /// The size of the text. Gzip ends with that of its last member (RFC 1952), so the text may turn out larger.
    pub(crate) fn expected_text_bytes(self, body: &[u8]) -> usize {
        let declared = body.last_chunk().filter(|_| self.is_gzip).map(|size| u32::from_le_bytes(*size) as usize);
        declared.unwrap_or(body.len()).min(DECOMPRESSED_BYTES_MAX)
    }

    /// `None` if the text needs more than `room` bytes, and a larger one is allowed.
    ///
    /// # Errors
    /// The body is too large, or it is not clear where its records end.
    pub(crate) fn records(self, body: Bytes, room: usize) -> Result<Option<Vec<Record>>> {
        let body = if self.is_gzip { decompress(&body, room)? } else { body };
        if body.len() > DECOMPRESSED_BYTES_MAX {
            return Err(too_large(&format!("the decompressed body is larger than {DECOMPRESSED_BYTES_MAX} bytes")));
        }
        if body.len() > room {
            return Ok(None);
        }
        if body.starts_with(GZIP_MAGIC) {
            return Err(ApiError::invalid("the body is compressed; send it with Content-Encoding: gzip"));
        }
        let text = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&body[..]);
        let record = |value: &RawValue| match value.get().as_bytes() {
            bytes if bytes.len() > VALUE_BYTES_MAX => Err(Refusal::TooLarge),
            bytes => Ok(body.slice_ref(bytes)),
        };

        // Each way stops one record after the limit.
        let records: Vec<Record> = if self.has_lines {
            let lines = text.split(|byte| *byte == b'\n').zip(1..).filter(|(bytes, _)| !bytes.trim_ascii().is_empty());
            let parse = |(bytes, line)| serde_json::from_slice(bytes).map_or(Err(Refusal::NotJson { line }), record);
            lines.take(RECORDS_MAX + 1).map(parse).collect()
        } else {
            let invalid = |error| ApiError::invalid(format!("the body is not JSON, so no record was stored: {error}"));
            values(text).map_err(invalid)?.into_iter().map(record).collect()
        };
        if records.len() > RECORDS_MAX {
            return Err(too_large(&format!("the body has more than {RECORDS_MAX} records")));
        }
        Ok(Some(records))
    }
}

pub(super) fn too_large(cause: &str) -> ApiError {
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, format!("{cause}, so no record was stored; send smaller batches"))
}

/// Stops one byte after `room`.
fn decompress(body: &[u8], room: usize) -> Result<Bytes> {
    let mut text = Vec::with_capacity(room + 1);
    MultiGzDecoder::new(body)
        .take(room as u64 + 1)
        .read_to_end(&mut text)
        .map_err(|error| ApiError::invalid(format!("the body is not valid gzip, so no record was stored: {error}")))?;
    Ok(text.into())
}

/// The elements of an array, or else the values that follow each other.
fn values(text: &[u8]) -> serde_json::Result<Vec<&RawValue>> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    if !text.trim_ascii_start().starts_with(b"[") {
        return parser.into_iter().take(RECORDS_MAX + 1).collect();
    }
    let mut elements = Vec::new();
    let result = parser.deserialize_seq(Elements(&mut elements)).and_then(|()| parser.end());
    if elements.len() > RECORDS_MAX { Ok(elements) } else { result.map(|()| elements) }
}

/// Collects the elements of an array, and fails once it has too many.
struct Elements<'list, 'text>(&'list mut Vec<&'text RawValue>);

impl<'text> Visitor<'text> for Elements<'_, 'text> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'text>>(self, mut array: A) -> std::result::Result<(), A::Error> {
        while let Some(element) = array.next_element()? {
            self.0.push(element);
            if self.0.len() > RECORDS_MAX {
                return Err(de::Error::custom("too many elements"));
            }
        }
        Ok(())
    }
}

pub(super) const VALUE_BYTES_MAX: usize = 4 << 20;
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;
pub(super) const RECORDS_MAX: usize = 100_000;
const LINE_TYPES: [&str; 3] = ["application/x-ndjson", "application/ndjson", "application/jsonl"];
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

#[cfg(test)]
mod tests {
    use std::io::Write;

    use axum::http::HeaderValue;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    const JSON: Encoding = Encoding { has_lines: false, is_gzip: false };
    const LINES: Encoding = Encoding { has_lines: true, is_gzip: false };
    const GZIP_LINES: Encoding = Encoding { has_lines: true, is_gzip: true };

    fn split(encoding: Encoding, body: impl AsRef<[u8]>) -> std::result::Result<Vec<Record>, u16> {
        let records = encoding.records(Bytes::copy_from_slice(body.as_ref()), DECOMPRESSED_BYTES_MAX);
        records.map(Option::unwrap).map_err(|error| error.status.as_u16())
    }

    fn value(text: &'static str) -> Record {
        Ok(Bytes::from(text))
    }

    fn gzip(text: impl AsRef<[u8]>) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text.as_ref()).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn only_types_that_a_form_cannot_send_are_accepted() {
        for (media_type, coding, expected) in [
            ("application/json; charset=utf-8", "identity", Some(JSON)),
            ("Application/X-NDJSON", "GZIP", Some(GZIP_LINES)),
            ("application/x-ndjson", "zstd", None),
            ("text/plain; application/json", "", None),
            ("application/x-www-form-urlencoded", "", None),
            ("multipart/form-data", "", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding));
            assert_eq!(Encoding::of(&headers).ok(), expected, "{media_type} {coding}");
        }
        assert!(Encoding::of(&HeaderMap::new()).is_err());
    }

    #[test]
    fn values_keep_their_bytes() {
        let (first, second) = (r#"{"b": 1.10, "a": "\u00fc,\n"}"#, "[18446744073709551616]");
        for (encoding, body) in [
            (JSON, format!(" [{first} ,\n{second}]\n")),
            (JSON, format!("{first}{second}")),
            (LINES, format!("\u{feff}{first}\r\n\n {second}")),
        ] {
            assert_eq!(split(encoding, &body), Ok(vec![value(first), value(second)]), "{body}");
        }
        for (encoding, body) in [(JSON, "[]"), (JSON, ""), (LINES, "\n")] {
            assert_eq!(split(encoding, body), Ok(Vec::new()));
        }
    }

    #[test]
    fn a_bad_line_costs_only_itself_and_a_bad_array_everything() {
        let bad = |line| Err(Refusal::NotJson { line });
        let expected = vec![value("1"), bad(3), bad(4), bad(5), value("2")];
        assert_eq!(split(LINES, b"1\n\n{\"cut\n\"\xff\"\n{} {}\n2\n"), Ok(expected));
        for body in ["[1, 2", "[1] [2]", "[1,]", "{} text", &"[".repeat(100_000)] {
            assert_eq!(split(JSON, body), Err(400), "{body:.20}");
        }
    }

    #[test]
    fn gzip_is_read_to_its_end_and_checked() {
        let members = [gzip("1\n"), gzip("2\n")].concat();
        assert_eq!(split(GZIP_LINES, &members), Ok(vec![value("1"), value("2")]));
        assert_eq!(split(GZIP_LINES, &members[..members.len() - 1]), Err(400));
        assert_eq!(split(GZIP_LINES, "1\n"), Err(400));
        assert_eq!(split(LINES, &members), Err(400));
    }

    #[test]
    fn limits_are_exact() {
        for (extra, expected) in [(0, Ok(RECORDS_MAX)), (1, Err(413))] {
            let lines = "1\n".repeat(RECORDS_MAX + extra);
            let array = format!("[{}]", lines.trim_end().replace('\n', ","));
            for (encoding, body) in [(LINES, &lines), (JSON, &lines), (JSON, &array)] {
                assert_eq!(split(encoding, body).map(|records| records.len()), expected);
            }
        }

        let string = |size: usize| format!("\"{}\"\n", "x".repeat(size - 2));
        let mut text = string(VALUE_BYTES_MAX) + &string(VALUE_BYTES_MAX + 1);
        text += &" ".repeat(DECOMPRESSED_BYTES_MAX - text.len());
        let sizes = |text: &str| -> std::result::Result<Vec<_>, u16> {
            Ok(split(GZIP_LINES, gzip(text))?.into_iter().map(|record| record.map(|value| value.len())).collect())
        };
        assert_eq!(sizes(&text), Ok(vec![Ok(VALUE_BYTES_MAX), Err(Refusal::TooLarge)]));
        assert_eq!(sizes(&(text + " ")), Err(413));
    }
}
