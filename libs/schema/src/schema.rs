//! One interface to the three formats.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::avro::AvroSchema;
use crate::columns::hint::Hint;
use crate::json::JsonSchema;
use crate::limits::{INCOMPATIBILITIES_MAX, REFERENCES_MAX, SCHEMA_BYTES_MAX, SOURCE_BYTES_MAX};
use crate::protobuf::ProtobufSchema;
use crate::{Error, Result, Type, Value};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum Format {
    #[default]
    Avro,
    Protobuf,
    Json,
}

impl Format {
    pub const ALL: &[Format] = &[Format::Avro, Format::Protobuf, Format::Json];

    /// The `schemaType` of the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(name: &str) -> Result<Format> {
        let found = Format::ALL.iter().copied().find(|format| format.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| Error::InvalidSchema("the schema type must be AVRO, PROTOBUF or JSON".to_owned()))
    }
}

/// A referenced schema, under the type name, import path or `$ref` by which another schema names it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct SchemaSource<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

impl<'a> SchemaSource<'a> {
    pub fn new(name: &'a str, text: &'a str) -> SchemaSource<'a> {
        SchemaSource { name, text }
    }
}

/// A reason why a reader may fail on a writer's records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incompatibility {
    /// Such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The field, by names, such as `Order.items[].price`.
    pub path: String,
    /// One sentence about "the reader" and "the writer", with the way out.
    pub message: String,
}

impl Incompatibility {
    pub(crate) fn new(rule: &'static str, path: impl Into<String>, message: impl Into<String>) -> Incompatibility {
        Incompatibility { rule, path: path.into(), message: message.into() }
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} at {}: {}", self.rule, self.path, self.message)
    }
}

/// A parsed schema with its references.
pub struct Schema(Parsed);

enum Parsed {
    Avro(Box<AvroSchema>),
    Protobuf(Box<ProtobufSchema>),
    Json(Box<JsonSchema>),
}

macro_rules! in_any_format {
    ($schema:expr, $parsed:ident => $call:expr) => {
        match &$schema.0 {
            Parsed::Avro($parsed) => $call,
            Parsed::Protobuf($parsed) => $call,
            Parsed::Json($parsed) => $call,
        }
    };
}

impl Schema {
    /// `references` holds the indirect references too, each before the schemas that use it. A text may appear under several names.
    /// A Protobuf text is source code, or a file descriptor in base64.
    ///
    /// # Errors
    /// A text is invalid or above a limit, or names a schema that is not in `references`.
    pub fn parse(format: Format, text: &str, references: &[SchemaSource<'_>]) -> Result<Schema> {
        let total_bytes = text.len() + references.iter().map(|source| source.text.len()).sum::<usize>();
        for (what, count, limit) in [
            ("bytes", text.len(), SCHEMA_BYTES_MAX),
            ("references", references.len(), REFERENCES_MAX),
            ("bytes with its references", total_bytes, SOURCE_BYTES_MAX),
        ] {
            if count > limit {
                return Err(Error::InvalidSchema(format!("the schema has {count} {what}; the limit is {limit}")));
            }
        }
        let text = without_byte_order_mark(text);
        let references = &Vec::from_iter(
            references.iter().map(|source| SchemaSource::new(source.name, without_byte_order_mark(source.text))),
        );
        Ok(Schema(match format {
            Format::Avro => Parsed::Avro(Box::new(AvroSchema::parse(text, references)?)),
            Format::Protobuf => Parsed::Protobuf(Box::new(ProtobufSchema::parse(text, references)?)),
            Format::Json => Parsed::Json(Box::new(JsonSchema::parse(text, references)?)),
        }))
    }

    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that a registry stores and returns. It parses to the same schema. For Protobuf it is source code.
    pub fn text(&self) -> String {
        in_any_format!(self, parsed => parsed.text())
    }

    /// Equal for texts that differ only in layout or in the way that a client library prints them. Such texts share an id.
    /// Its digest is stored, so it must stay the same in later releases.
    pub fn identity(&self) -> Vec<u8> {
        in_any_format!(self, parsed => parsed.identity())
    }

    /// Replaces [`Schema::identity`] for a Protobuf text whose declared map entries shift the indexes of nested messages.
    /// Java's serializers number the same file with `map<>` differently, so the two need separate ids.
    pub fn numbered_identity(&self) -> Option<Vec<u8>> {
        if let Parsed::Protobuf(parsed) = &self.0 { parsed.numbered_identity() } else { None }
    }

    /// Like [`Schema::text`], with everything whose order has no meaning sorted.
    pub fn normalized_text(&self) -> String {
        in_any_format!(self, parsed => parsed.normalized_text())
    }

    /// The file descriptor in base64. `None` for formats other than Protobuf.
    pub fn serialized(&self) -> Option<String> {
        if let Parsed::Protobuf(parsed) = &self.0 { Some(parsed.serialized()) } else { None }
    }

    /// Empty if this schema can read every record of `writer`.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        let mut found = match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities(writer),
            _ => {
                let message = format!("the reader is {} and the writer is {}", self.format(), writer.format());
                vec![Incompatibility::new("SCHEMA_TYPE_CHANGED", "the top level", message)]
            }
        };
        found.truncate(INCOMPATIBILITIES_MAX);
        found
    }

    /// Whether a comparison with this schema can find [a changed scale](Incompatibility::is_changed_scale).
    pub fn has_scales(&self) -> bool {
        match &self.0 {
            Parsed::Avro(parsed) => parsed.has_scales(),
            Parsed::Protobuf(_) => false,
            Parsed::Json(parsed) => parsed.has_scales(),
        }
    }

    /// The payload as JSON on one line, which [`Schema::encode`] accepts.
    ///
    /// # Errors
    /// The payload is not a record of this schema.
    pub fn to_json(&self, payload: &[u8]) -> Result<String> {
        in_any_format!(self, parsed => parsed.to_json(payload))
    }

    /// Returns the payload. `message` names a Protobuf message other than the file's first.
    ///
    /// # Errors
    /// The JSON does not fit the schema.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>> {
        match &self.0 {
            Parsed::Protobuf(parsed) => parsed.encode(json, message),
            _ if message.is_some() => Err(Error::InvalidRecord(format!(
                "a message name needs a PROTOBUF schema, and this is {}",
                self.format()
            ))),
            Parsed::Avro(parsed) => parsed.encode(json),
            Parsed::Json(parsed) => parsed.encode(json),
        }
    }

    /// Identifies the Protobuf message of the payload. It is 0 for the file's first message, and in the other formats.
    ///
    /// # Errors
    /// The schema has no such message.
    pub fn message_of(&self, payload: &[u8]) -> Result<usize> {
        if let Parsed::Protobuf(parsed) = &self.0 { parsed.message_of(payload) } else { Ok(0) }
    }

    /// The full names of the Protobuf messages, as [`Schema::message_of`] numbers them, with the entries of maps.
    /// Empty in the other formats.
    pub fn message_names(&self) -> Vec<String> {
        if let Parsed::Protobuf(parsed) = &self.0 { parsed.message_names() } else { Vec::new() }
    }

    /// The type of [`Schema::to_value`] for payloads of that message. `None` if the schema has no such message.
    pub fn value_type(&self, message: usize) -> Option<Type> {
        match &self.0 {
            Parsed::Protobuf(parsed) => parsed.value_type(message),
            _ if message > 0 => None,
            Parsed::Avro(parsed) => Some(parsed.value_type()),
            Parsed::Json(parsed) => Some(parsed.value_type()),
        }
    }

    /// `kind` is the [`Schema::value_type`] of the message.
    pub(crate) fn hint(&self, message: usize, kind: &Type) -> Hint {
        match &self.0 {
            Parsed::Avro(parsed) => parsed.hint(kind),
            Parsed::Protobuf(parsed) => parsed.hint(message, kind),
            Parsed::Json(parsed) => parsed.hint(),
        }
    }

    /// # Errors
    /// The payload is not a record of this schema, or holds something that the type cannot keep exactly.
    pub fn to_value<'a>(&'a self, payload: &'a [u8]) -> Result<Value<'a>> {
        in_any_format!(self, parsed => parsed.to_value(payload))
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Schema({})", self.format())
    }
}

/// A client that reads a schema from a file may send the mark as part of the text.
pub(crate) fn without_byte_order_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}
