//! Encodes the JSON keys and values of `topic produce` with a registry's schemas.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use clap::{ArgGroup, Args};
use thalweg_admin::failure::Failure;
use thalweg_client::ProducerRecord;
use thalweg_common::text::printable;
use thalweg_schema::{Frame, Schema};
use thalweg_schema_registry::client::{Resolver, Version};

use crate::shared::connection::Connection;
use crate::shared::registry::RegistryOptions;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("keys").args(["key", "key_delimiter"]).multiple(true)))]
pub(crate) struct EncodingOptions {
    /// Encode each value from JSON with this schema: SUBJECT, SUBJECT:VERSION, id:N, or topic for the subject TOPIC-value
    #[arg(long, value_name = "SCHEMA", conflicts_with = "saved")]
    value_schema: Option<SchemaName>,
    /// The same for keys; topic is the subject TOPIC-key
    #[arg(long, value_name = "SCHEMA", conflicts_with = "saved", requires = "keys")]
    key_schema: Option<SchemaName>,
    /// The Protobuf message of the values [default: the schema's first]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    value_message: Option<String>,
    /// The Protobuf message of the keys
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum SchemaName {
    Id(i32),
    /// `None` is the topic's own subject.
    Subject(Option<String>, Version),
}

/// The default leaves records unchanged.
#[derive(Default)]
pub(crate) struct Encoder {
    key: Option<PartEncoder>,
    value: Option<PartEncoder>,
}

struct PartEncoder {
    /// "key" or "value".
    part: &'static str,
    id: i32,
    schema: Arc<Schema>,
    message: Option<String>,
}

impl EncodingOptions {
    pub(crate) async fn open(
        &self,
        topic: &str,
        registry: &RegistryOptions,
        connection: &Connection,
    ) -> Result<Encoder, Failure> {
        if self.key_schema.is_none() && self.value_schema.is_none() {
            return match registry.is_given() {
                true => Err(Failure::usage("the --schema-registry flags need --value-schema or --key-schema")),
                false => Ok(Encoder::default()),
            };
        }
        let resolver = Resolver::new(registry.open(connection).await?);
        let load = async |part: &'static str, name: &Option<SchemaName>, message: &Option<String>| {
            let (id, definition) = match name {
                None => return Ok::<_, Failure>(None),
                Some(SchemaName::Id(id)) => (*id, resolver.client().schema(*id).await?),
                Some(SchemaName::Subject(subject, version)) => {
                    let subject = subject.clone().unwrap_or_else(|| format!("{topic}-{part}"));
                    let found = resolver.client().version(&subject, *version, false).await?;
                    (found.id, found.definition)
                }
            };
            Ok(Some(PartEncoder { part, id, schema: resolver.parse(&definition).await?, message: message.clone() }))
        };
        let key =
            load("key", &self.key_schema, &self.key_message).await.map_err(|failure| failure.at("--key-schema"))?;
        let value = load("value", &self.value_schema, &self.value_message).await;
        Ok(Encoder { key, value: value.map_err(|failure| failure.at("--value-schema"))? })
    }
}

impl Encoder {
    pub(crate) fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    /// A null key or value stays null.
    pub(crate) fn encode(&self, mut record: ProducerRecord) -> Result<ProducerRecord, Failure> {
        for (encoder, part) in [(&self.key, &mut record.key), (&self.value, &mut record.value)] {
            if let (Some(encoder), Some(bytes)) = (encoder, part) {
                *bytes = encoder.encode(bytes)?;
            }
        }
        Ok(record)
    }
}

impl PartEncoder {
    fn encode(&self, bytes: &[u8]) -> Result<Bytes, Failure> {
        let PartEncoder { part, id, schema, message } = self;
        if bytes.trim_ascii().is_empty() {
            return Err(Failure::failed(format!("the {part} is empty, which is not JSON; -Z sends it as null")));
        }
        let json = str::from_utf8(bytes).map_err(|_| Failure::failed(format!("the {part} is not UTF-8")))?;
        let payload = schema.encode(json, message.as_deref()).map_err(|error| {
            let cause = printable(&error.to_string().replace(" at line 1 column ", " at column "));
            Failure::failed(format!("the {part} does not fit schema {id}: {cause}"))
        })?;
        Ok(Frame::new(*id, &payload).to_bytes().into())
    }
}

impl FromStr for SchemaName {
    type Err = String;

    fn from_str(text: &str) -> Result<SchemaName, String> {
        if let Ok(id @ 0..) = text.strip_prefix("id:").unwrap_or(text).parse() {
            return Ok(SchemaName::Id(id));
        }
        // A subject may contain colons.
        let versioned = text.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
        match versioned.unwrap_or((text, Version::Latest)) {
            ("", _) => Err("expected SUBJECT, SUBJECT:VERSION, id:N or topic".to_owned()),
            (subject, version) => Ok(SchemaName::Subject((subject != "topic").then(|| subject.to_owned()), version)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_is_named_by_subject_or_id() {
        let subject = |name: &str, version| SchemaName::Subject(Some(name.to_owned()), version);
        for (text, expected) in [
            ("id:7", SchemaName::Id(7)),
            ("7", SchemaName::Id(7)),
            ("7:latest", subject("7", Version::Latest)),
            ("a:b", subject("a:b", Version::Latest)),
            ("a:b:2", subject("a:b", Version::Number(2))),
            ("topic:2", SchemaName::Subject(None, Version::Number(2))),
        ] {
            assert_eq!(text.parse(), Ok(expected));
        }
    }
}
