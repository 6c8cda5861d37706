//! Selects records by time, key, text and conditions, for `topic consume` and the console.

mod findings;
mod text;

use thalweg_client::{Record, Timestamp};
use thalweg_schema::naming::{Name, Side};

pub use self::findings::Findings;
pub use self::text::Text;
use crate::conditions::Conditions;
use crate::pattern::Pattern;
use crate::record_schema::named;

/// A record must pass all parts that are given.
#[derive(Clone, Debug, Default)]
pub struct Search {
    /// The earliest timestamp.
    pub from: Option<Timestamp>,
    /// Exclusive.
    pub to: Option<Timestamp>,
    pub key: Option<String>,
    /// In the key, the value or a header.
    pub text: Option<Text>,
    /// In the key, the value or a header.
    pub pattern: Option<Pattern>,
    pub conditions: Option<Conditions>,
}

/// What decoding has made of a key or a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoding<'a> {
    /// It names no schema, or was not given to a decoder.
    None,
    Json(&'a str),
    Failed,
}

impl Search {
    /// Whether it selects by more than time.
    pub fn reads_contents(&self) -> bool {
        self.key.is_some() || self.text.is_some() || self.pattern.is_some() || self.conditions.is_some()
    }

    pub fn has_pattern(&self) -> bool {
        self.pattern.is_some() || self.conditions.as_ref().is_some_and(Conditions::has_pattern)
    }

    /// The first test of a record, which needs no decoding.
    pub fn has_time(&self, record: &Record, findings: &mut Findings) -> bool {
        if record.timestamp.0 < 0 && (self.from.is_some() || self.to.is_some()) {
            findings.timeless_count += 1;
            return false;
        }
        self.from.is_none_or(|from| from <= record.timestamp) && self.to.is_none_or(|to| record.timestamp < to)
    }

    /// The second test, which needs only the decoded key.
    pub fn has_key(&self, record: &Record, key: Decoding, findings: &mut Findings) -> bool {
        let has_key = self.key.as_ref().is_none_or(|wanted| text::is_key(wanted, record.key.as_deref(), key.json()));
        findings.raw_key_count += u64::from(!has_key && has_raw_key(record, key));
        has_key
    }

    /// The last test. A decoded key or value counts as its JSON.
    pub fn has_contents(&self, record: &Record, key: Decoding, value: Decoding, findings: &mut Findings) -> bool {
        let (key_bytes, value_bytes) = (key.json_or(record.key.as_deref()), value.json_or(record.value.as_deref()));
        let is_in_record = |is_in: &dyn Fn(&[u8]) -> bool| {
            let header_fields = || record.headers.iter().flat_map(|header| [Some(header.key), header.value]).flatten();
            [value_bytes, key_bytes].into_iter().flatten().any(is_in)
                || (!record.headers.is_empty() && header_fields().any(|field| is_in(&field)))
        };
        let is_encoded = || value == Decoding::None && named(record, Side::Value).is_some();

        let has_text = self.text.as_ref().is_none_or(|text| is_in_record(&|field| text.is_in(field)))
            && self.pattern.as_ref().is_none_or(|pattern| is_in_record(&|field| text::has_pattern(field, pattern)));
        if !has_text {
            if value == Decoding::Failed {
                findings.undecodable_count += 1;
            } else if is_encoded() {
                findings.encoded_count += 1;
            } else if has_raw_key(record, key) {
                findings.raw_key_count += 1;
            }
            return false;
        }

        // Conditions cannot judge a value that failed to decode, so it is shown.
        let Some(conditions) = self.conditions.as_ref().filter(|_| value != Decoding::Failed) else { return true };
        let Some(json) = value_bytes else { return false };
        findings.judge(conditions, json).unwrap_or_else(|| {
            let count = if is_encoded() { &mut findings.encoded_count } else { &mut findings.not_json_count };
            *count += 1;
            false
        })
    }
}

/// Whether the key names a schema and was not decoded. Most integers start as such a key does, so they do not count.
fn has_raw_key(record: &Record, key: Decoding) -> bool {
    key.json().is_none() && named(record, Side::Key).is_some_and(|named| !matches!(named.name, Name::IdInNumber(..)))
}

impl<'a> Decoding<'a> {
    fn json(self) -> Option<&'a str> {
        if let Decoding::Json(json) = self { Some(json) } else { None }
    }

    pub fn json_or(self, raw: Option<&'a [u8]>) -> Option<&'a [u8]> {
        self.json().map(str::as_bytes).or(raw)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use thalweg_client::{Offset, RecordHeaders};

    use super::*;

    fn record(time_ms: i64, value: Option<&'static str>) -> Record {
        let (timestamp, value) = (Timestamp(time_ms), value.map(Bytes::from));
        Record { offset: Offset(0), timestamp, key: None, value, headers: RecordHeaders::default() }
    }

    /// Each value is searched apart, as by another thread.
    fn warnings(conditions: &str, values: &[Option<&'static str>]) -> Vec<String> {
        let search = Search { conditions: Some(conditions.parse().unwrap()), ..Search::default() };
        let mut all = Findings::default();
        for value in values {
            let mut findings = Findings::default();
            search.has_contents(&record(0, *value), Decoding::None, Decoding::None, &mut findings);
            all.add(&findings);
        }
        all.warnings(&search)
    }

    #[test]
    fn a_range_takes_each_record_by_its_own_time() {
        let search = Search { from: Some(Timestamp(5)), to: Some(Timestamp(7)), ..Search::default() };
        let mut findings = Findings::default();
        let taken = [4, 7, 5, -1, 6].map(|time_ms| search.has_time(&record(time_ms, None), &mut findings));
        assert_eq!(taken, [false, false, true, false, true]);
        assert_eq!(findings.warnings(&search), ["1 record(s) have no timestamp, so no range of times includes them"]);
        assert!(Search::default().has_time(&record(-1, None), &mut findings));
    }

    #[test]
    fn a_field_that_no_value_has_is_named_once() {
        let values = [Some(r#"{"a": 1}"#), Some(r#"{"b": 2}"#), None];
        assert_eq!(warnings("a == 5 and b == 5", &values), [""; 0]);
        assert_eq!(warnings("a == 1 or c.d < 1 or c.d > 2", &values), ["none of 2 JSON value(s) has the field c.d"]);
        assert_eq!(warnings("b != '2'", &values), ["none of 2 JSON value(s) has a string in the field b"]);
        assert_eq!(warnings("a == 1", &[]), [""; 0]);
    }

    #[test]
    fn an_operand_with_another_likely_meaning_is_quoted_if_nothing_passes() {
        let values = [Some(r#"{"a": "x", "url": "/?a=1&b=2"}"#)];
        for operand in ["x&b==2", "x|a==y", "x,y", "x*", "x)", "“x”", "NULL", "2026-01-31", r#""C:\temp""#] {
            let found = warnings(&format!("a=={operand}"), &values).concat();
            assert!(found.contains(&format!("has {operand} in the field a; ")), "{operand}: {found}");
        }
        assert_eq!(warnings("a=~x&b==2", &values).len(), 1);
        assert_eq!(warnings("url==/?a=1&b=2 or a=='x,y' or a==y-1.z or a=~y|z", &values), [""; 0]);
        assert!(warnings("a < 2026-01-31T12:00:00Z", &values)[0].contains("has a time such as"));
    }

    #[test]
    fn values_that_conditions_cannot_read_are_counted() {
        let found = warnings("a == 1", &[Some("text"), Some("{"), Some("\0\0\0\0\x01x")]);
        assert!(found.len() == 2 && found[0].starts_with("2 value(s) are not JSON"), "{found:?}");
        assert!(found[1].starts_with("1 value(s) start with a schema id"), "{found:?}");
    }
}
