//! Prints records by one of kcat's format strings, or as JSON, and names their columns in Parquet.

use std::io::{self, Write};

use thalweg_client::{RecordHeaders, Timestamp};
pub(crate) use thalweg_common::record_json::Printed;
use thalweg_common::record_json::print_json;
use thalweg_common::terminal::Escaping;
use thalweg_common::text::unescape;
use thalweg_common::time;

/// Writes records one way.
#[derive(Debug)]
pub(crate) enum Printer {
    Words(Vec<Word>),
    Json,
}

/// A piece of a format.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Word {
    Text(Vec<u8>),
    Value,
    ValueLength,
    ValueLengthBinary,
    Key,
    KeyLength,
    Headers,
    Topic,
    Partition,
    Offset,
    Timestamp,
    Time,
}

impl Printer {
    /// `%s` (or `%v`) value, `%S` its length, `%R` its length as 4 bytes, `%k` key, `%K` its length, `%h` headers,
    /// `%t` topic, `%p` partition, `%o` offset, `%T` timestamp in ms, `%I` in ISO 8601, `%%`;
    /// `\n`, `\t`, `\r`, `\0`, `\\`, `\xFF`.
    /// A length is -1 for null. `json` is one object a line.
    ///
    /// # Errors
    /// Names the word that is not known.
    pub(crate) fn new(format: &str) -> Result<Printer, String> {
        if format == "json" {
            return Ok(Printer::Json);
        }
        if matches!(format, "yaml" | "table" | "wide") {
            return Err(format!(r"records have no {format} format; use json, or a pattern such as '%k %s\n'"));
        }
        let mut words = Vec::new();
        let mut text = String::new();
        let mut characters = format.chars();
        while let Some(character) = characters.next() {
            if character != '%' {
                text.push(character);
                continue;
            }
            let word = match characters.next() {
                Some('s' | 'v') => Word::Value,
                Some('S' | 'V') => Word::ValueLength,
                Some('R') => Word::ValueLengthBinary,
                Some('k') => Word::Key,
                Some('K') => Word::KeyLength,
                Some('h') => Word::Headers,
                Some('t') => Word::Topic,
                Some('p') => Word::Partition,
                Some('o') => Word::Offset,
                Some('T' | 'd') => Word::Timestamp,
                Some('I') => Word::Time,
                Some('%') => {
                    text.push('%');
                    continue;
                }
                Some(other) => {
                    return Err(format!("%{other} is not known; known are %s %S %R %k %K %h %t %p %o %T %I %%"));
                }
                None => return Err("the format ends in a lone %; write %% for a percent sign".to_owned()),
            };
            if !text.is_empty() {
                words.push(Word::Text(unescape(&std::mem::take(&mut text))));
            }
            words.push(word);
        }
        if !text.is_empty() {
            words.push(Word::Text(unescape(&text)));
        }
        Ok(Printer::Words(words))
    }

    pub(crate) fn shows_key(&self) -> bool {
        match self {
            Printer::Words(words) => words.contains(&Word::Key),
            Printer::Json => true,
        }
    }

    pub(crate) fn print(&self, out: &mut Escaping<impl Write>, record: &Printed) -> io::Result<()> {
        match self {
            Printer::Words(words) => words.iter().try_for_each(|word| word.print(out, record)),
            Printer::Json => print_json(out, record),
        }
    }
}

impl Word {
    fn print(&self, out: &mut Escaping<impl Write>, record: &Printed) -> io::Result<()> {
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX));
        match self {
            Word::Text(text) => out.write_unescaped(text),
            Word::Value => out.write_all(record.value.unwrap_or_default()),
            Word::ValueLength => write!(out, "{}", length(record.value)),
            Word::ValueLengthBinary => {
                out.write_all(&i32::try_from(length(record.value)).unwrap_or(i32::MAX).to_be_bytes())
            }
            Word::Key => out.write_all(record.key.unwrap_or_default()),
            Word::KeyLength => write!(out, "{}", length(record.key)),
            Word::Headers => print_headers(out, record.headers),
            Word::Topic => out.write_all(record.topic.as_bytes()),
            Word::Partition => write!(out, "{}", record.partition),
            Word::Offset => write!(out, "{}", record.offset),
            Word::Timestamp => write!(out, "{}", record.timestamp),
            Word::Time if record.timestamp < 0 => out.write_all(b"-"),
            Word::Time => out.write_all(time::format_ms(Timestamp(record.timestamp)).as_bytes()),
        }
    }
}

/// `a=1,b=NULL`, as kcat writes them.
fn print_headers(out: &mut impl Write, headers: &RecordHeaders) -> io::Result<()> {
    for (i, header) in headers.iter().enumerate() {
        if i > 0 {
            out.write_all(b",")?;
        }
        out.write_all(&header.key)?;
        out.write_all(b"=")?;
        out.write_all(header.value.as_deref().unwrap_or(b"NULL"))?;
    }
    Ok(())
}

/// Keys and values are bytes: whether they are text is the topic's own matter.
pub(crate) const PARQUET_SCHEMA: &str = "
message record {
  REQUIRED BYTE_ARRAY topic (STRING);
  REQUIRED INT32 partition;
  REQUIRED INT64 offset;
  OPTIONAL INT64 timestamp (TIMESTAMP(MILLIS,true));
  OPTIONAL BYTE_ARRAY key;
  OPTIONAL BYTE_ARRAY value;
  REQUIRED GROUP headers (LIST) {
    REPEATED GROUP list {
      REQUIRED GROUP element {
        REQUIRED BYTE_ARRAY key (STRING);
        OPTIONAL BYTE_ARRAY value;
      }
    }
  }
}";
/// The most rows in a row group.
pub(crate) const PARQUET_GROUP_ROWS: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(format: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
        let record = Printed {
            topic: "t",
            partition: 3,
            offset: 42,
            timestamp: 1_700,
            key,
            value,
            headers: &RecordHeaders::default(),
        };
        let mut out = Vec::new();
        Printer::new(format).unwrap().print(&mut Escaping::buffered(&mut out, false), &record).unwrap();
        out
    }

    #[test]
    fn percent_words_are_kcats() {
        let out = printed(r"%t-%p@%o %T [%k:%K] %S=%s%%\n", Some(b"key"), Some(b"\xffv"));
        assert_eq!(out, b"t-3@42 1700 [key:3] 2=\xffv%\n");
        assert_eq!(printed("%R%s", None, Some(b"ab")), b"\0\0\0\x02ab");
        assert_eq!(printed("%S %K", None, None), b"-1 -1");
        assert_eq!(printed("%I", None, None), b"1970-01-01T00:00:01.700Z");
    }

    #[test]
    fn an_unknown_word_is_named() {
        assert!(Printer::new("%q").unwrap_err().contains("%q"));
        assert!(Printer::new("50%").is_err());
    }

    #[test]
    fn json_tells_null_text_and_bytes_apart() {
        let out = String::from_utf8(printed("json", None, Some(b"a\"b"))).unwrap();
        assert_eq!(
            out,
            "{\"topic\":\"t\",\"partition\":3,\"offset\":42,\"ts\":1700,\"key\":null,\"payload\":\"a\\\"b\"}\n"
        );
        let out = String::from_utf8(printed("json", Some(b""), Some(b"\xff\xfe"))).unwrap();
        assert!(out.contains("\"key\":\"\"") && out.contains("\"payload\":null,\"payload_base64\":\"//4=\""), "{out}");
    }
}
