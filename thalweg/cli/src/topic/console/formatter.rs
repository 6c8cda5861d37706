//! Prints records as Kafka's `DefaultMessageFormatter` does.

use std::collections::BTreeMap;
use std::io::Write;

use thalweg_admin::failure::Failure;
use thalweg_client::Record;
use thalweg_common::terminal::Escaping;
use thalweg_model::TopicPartition;
use thalweg_model::topic_config::TimestampType;

use super::Properties;

#[derive(Clone, Debug)]
pub(crate) struct Formatter {
    /// In the order of printing.
    fields: Vec<Field>,
    field_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    /// A record that cannot be printed is named in a warning, and still counts.
    pub skips_errors: bool,
}

#[derive(Clone, Copy, Debug)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Headers(Encoding),
    Key(Encoding),
    Value(Encoding),
}

/// One of Kafka's deserializers. Numbers are big-endian.
#[derive(Clone, Copy, Debug)]
enum Encoding {
    Bytes,
    String,
    Short,
    Integer,
    Long,
    Double,
}

impl Formatter {
    pub(crate) fn new(properties: BTreeMap<String, String>) -> Result<Formatter, Failure> {
        let mut properties = Properties(properties);
        let mut encoding =
            |key: &str| properties.0.remove(key).map_or(Ok(Encoding::Bytes), |class| Encoding::of(&class));
        let all = [
            ("print.timestamp", Field::Timestamp),
            ("print.partition", Field::Partition),
            ("print.offset", Field::Offset),
            ("print.headers", Field::Headers(encoding("headers.deserializer")?)),
            ("print.key", Field::Key(encoding("key.deserializer")?)),
            ("print.value", Field::Value(encoding("value.deserializer")?)),
        ];
        let mut fields = Vec::new();
        for (key, field) in all {
            if properties.flag(key, matches!(field, Field::Value(_)))? {
                fields.push(field);
            }
        }
        for key in ["print.delivery", "print.epoch"] {
            if properties.flag(key, false)? {
                return Err(Failure::usage(format!("{key} is not supported; remove it")));
            }
        }

        let formatter = Formatter {
            fields,
            field_separator: properties.text("key.separator", "\t"),
            line_separator: properties.text("line.separator", "\n"),
            headers_separator: properties.text("headers.separator", ","),
            null_literal: properties.text("null.literal", "null"),
            skips_errors: false,
        };
        properties.note_unused();
        Ok(formatter)
    }

    /// # Errors
    /// A part of the record does not have the size of the number that its deserializer reads.
    pub(crate) fn print(
        &self,
        out: &mut Vec<u8>,
        is_terminal: bool,
        tp: &TopicPartition,
        record: &Record,
        timestamp_type: TimestampType,
    ) -> Result<(), Failure> {
        let out = &mut Escaping::buffered(out, is_terminal);
        let at_record = |failure: Failure| failure.at(&format!("offset {} of {tp}", record.offset));
        for (index, field) in self.fields.iter().enumerate() {
            match *field {
                Field::Timestamp if record.timestamp.0 < 0 => out.write_all(b"NO_TIMESTAMP")?,
                Field::Timestamp => {
                    let kind = match timestamp_type {
                        TimestampType::CreateTime => "CreateTime",
                        TimestampType::LogAppendTime => "LogAppendTime",
                    };
                    write!(out, "{kind}:{}", record.timestamp.0)?;
                }
                Field::Partition => write!(out, "Partition:{}", tp.partition.0)?,
                Field::Offset => write!(out, "Offset:{}", record.offset.0)?,
                Field::Headers(_) if record.headers.is_empty() => out.write_all(b"NO_HEADERS")?,
                Field::Headers(encoding) => self.print_headers(out, record, encoding).map_err(at_record)?,
                Field::Key(encoding) => self.print_part(out, record.key.as_deref(), encoding).map_err(at_record)?,
                Field::Value(encoding) => self.print_part(out, record.value.as_deref(), encoding).map_err(at_record)?,
            }
            let is_last = index + 1 == self.fields.len();
            out.write_unescaped(if is_last { &self.line_separator } else { &self.field_separator }.as_bytes())?;
        }
        Ok(())
    }

    fn print_headers(
        &self,
        out: &mut Escaping<impl Write>,
        record: &Record,
        encoding: Encoding,
    ) -> Result<(), Failure> {
        for (index, header) in record.headers.iter().enumerate() {
            if index > 0 {
                out.write_unescaped(self.headers_separator.as_bytes())?;
            }
            out.write_all(&header.key)?;
            out.write_all(b":")?;
            self.print_part(out, header.value.as_deref(), encoding)?;
        }
        Ok(())
    }

    fn print_part(
        &self,
        out: &mut Escaping<impl Write>,
        part: Option<&[u8]>,
        encoding: Encoding,
    ) -> Result<(), Failure> {
        match (part, encoding) {
            (None, _) => out.write_all(self.null_literal.as_bytes())?,
            (Some(bytes), Encoding::Bytes) => out.write_all(bytes)?,
            (Some(bytes), Encoding::String) => out.write_all(String::from_utf8_lossy(bytes).as_bytes())?,
            (Some(bytes), Encoding::Short) => write!(out, "{}", i16::from_be_bytes(exact(bytes)?))?,
            (Some(bytes), Encoding::Integer) => write!(out, "{}", i32::from_be_bytes(exact(bytes)?))?,
            (Some(bytes), Encoding::Long) => write!(out, "{}", i64::from_be_bytes(exact(bytes)?))?,
            (Some(bytes), Encoding::Double) => write!(out, "{}", java_double(f64::from_be_bytes(exact(bytes)?)))?,
        }
        Ok(())
    }
}

impl Encoding {
    fn of(class: &str) -> Result<Encoding, Failure> {
        match class.trim().strip_prefix(PACKAGE) {
            Some("StringDeserializer") => Ok(Encoding::String),
            Some("ShortDeserializer") => Ok(Encoding::Short),
            Some("IntegerDeserializer") => Ok(Encoding::Integer),
            Some("LongDeserializer") => Ok(Encoding::Long),
            Some("DoubleDeserializer") => Ok(Encoding::Double),
            _ => Err(Failure::usage(format!(
                "the deserializer {class} is not supported; use {PACKAGE}StringDeserializer, or that for Short, Integer, \
                 Long or Double; `thalweg topic consume TOPIC --decode` reads records with schemas"
            ))),
        }
    }
}

fn exact<const N: usize>(bytes: &[u8]) -> Result<[u8; N], Failure> {
    bytes
        .try_into()
        .map_err(|_| Failure::failed(format!("the deserializer reads {N} bytes, and the record has {}", bytes.len())))
}

/// As Java's `Double.toString`: `1024.0`, `1.048576E7`.
pub(crate) fn java_double(number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().replace("inf", "Infinity");
    }
    let is_plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    let text = if is_plain { number.to_string() } else { format!("{number:E}") };
    let (digits, exponent) = text.split_at(text.find('E').unwrap_or(text.len()));
    format!("{digits}{}{exponent}", if digits.contains('.') { "" } else { ".0" })
}

const PACKAGE: &str = "org.apache.kafka.common.serialization.";
