//! Encodes the JSON of a key or value with the latest version of a subject.

use bytes::Bytes;
use thalweg_schema::Frame;
use thalweg_schema_registry::client::{Resolver, Version};

use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};
use crate::schemas::Schemas;

pub(super) struct Encoder {
    /// `key` or `value`.
    part: &'static str,
    subject: String,
    /// A Protobuf message other than the file's first.
    message: Option<String>,
}

impl Encoder {
    pub(super) fn new(part: &'static str, subject: Option<String>, message: Option<String>) -> Result<Option<Encoder>> {
        if subject.is_none() && message.is_some() {
            return Err(ApiError::invalid(format!("{part}_message needs {part}_schema")));
        }
        Ok(subject.map(|subject| Encoder { part, subject, message }))
    }

    /// Also adds its flags to `line`.
    pub(super) async fn encode(&self, schemas: &Schemas, json: &str, line: &mut CommandLine) -> Result<Bytes> {
        let Encoder { part, subject, message } = self;
        let client = schemas.client_for(subject)?;
        let latest = client.version(subject, Version::Latest, false).await?;
        let schema = Resolver::new(client).parse(&latest.definition).await?;
        let payload = schema.encode(json, message.as_deref()).map_err(|error| {
            ApiError::invalid(format!("the {part} does not fit version {} of {subject}: {error}", latest.version))
        })?;
        // The command gives another meaning to a colon and to the word `topic`.
        let is_ambiguous = subject.contains(':') || subject == "topic";
        let name = if is_ambiguous { format!("{subject}:{}", latest.version) } else { subject.clone() };
        line.option(&format!("--{part}-schema"), [name]);
        line.option(&format!("--{part}-message"), message);
        Ok(Frame::new(latest.id, &payload).to_bytes().into())
    }
}
