//! Protobuf schemas, in proto2 and proto3.
//!
//! `protox` parses source code and `prost-reflect` resolves names. A file descriptor is printed as source code and
//! parsed again, so that both forms get the same checks and the same identity.

mod builtin;
mod check;
mod compatibility;
mod descriptor;
mod from_json;
mod hints;
mod indexes;
mod link;
mod literal;
mod model;
mod normalize;
mod options;
mod print;
mod record;
mod scan;
mod similar_names;
mod source;
#[cfg(test)]
mod tests;
mod to_json;
mod to_value;
mod wire;

use std::sync::OnceLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;

use self::descriptor::File;
use self::indexes::CountedEntries;
use self::link::Imports;
use self::model::Model;
use self::options::OptionTexts;
use self::source::Parsed;
use crate::columns::hint::Hint;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::{Error, Incompatibility, Result, SchemaSource, Type, Value};

pub(crate) struct ProtobufSchema {
    text: String,
    /// Has full type names and interpreted options.
    file: File,
    options: OptionTexts,
    model: Model,
    counted: CountedEntries,
    /// One for each message of the file.
    types: Vec<OnceLock<Type>>,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, references: &[SchemaSource<'_>]) -> Result<ProtobufSchema> {
        let mut words_left = scan::WORDS_MAX;
        let parsed = source::parse(text, &mut words_left)?;
        let imports = Imports::load(&parsed.file, references, &mut words_left)?;
        if !parsed.is_descriptor {
            return ProtobufSchema::compile(text.to_owned(), parsed, imports);
        }
        let given = ProtobufSchema::compile(String::new(), parsed, imports.clone())?;
        let text = print::source(&given.file, &given.options, &given.counted);
        drop((given.file, given.options));
        let printed = source::parse(&text, &mut words_left)
            .and_then(|parsed| ProtobufSchema::compile(text, parsed, imports))
            .map_err(|error| invalid(format!("the file descriptor is not valid as source code: {error}")))?;
        if printed.model != given.model {
            return Err(invalid("no source code compiles to this file descriptor; send the .proto file"));
        }
        Ok(printed)
    }

    fn compile(text: String, parsed: Parsed, imports: Imports) -> Result<ProtobufSchema> {
        let counted = indexes::counted_entries(&parsed);
        let (mut file, pool, model) = imports.link(parsed)?;
        let options = options::interpret(&mut file, &pool)?;
        let types = vec![OnceLock::new(); model.own().len()];
        Ok(ProtobufSchema { text, file, options, model, counted, types })
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn identity(&self) -> Vec<u8> {
        print::source(&self.file, &self.options, &CountedEntries::new()).into_bytes()
    }

    pub(crate) fn numbered_identity(&self) -> Option<Vec<u8>> {
        (!self.counted.is_empty()).then(|| print::source(&self.file, &self.options, &self.counted).into_bytes())
    }

    pub(crate) fn normalized_text(&self) -> String {
        let text = print::source(&normalize::sorted(self.file.clone()), &self.options, &self.counted);
        // Full type names can take a text past the limit, and a stored text must parse.
        if text.len() > SCHEMA_BYTES_MAX { self.text() } else { text }
    }

    pub(crate) fn serialized(&self) -> String {
        let mut file = self.file.clone();
        file.name = Some("default".to_owned());
        options::remove_uninterpreted(&mut file);
        BASE64_STANDARD.encode(file.encode_to_vec())
    }

    pub(crate) fn incompatibilities(&self, writer: &ProtobufSchema) -> Vec<Incompatibility> {
        compatibility::compare(&self.model, &writer.model)
    }

    pub(crate) fn to_json(&self, payload: &[u8]) -> Result<String> {
        let (message, body) = indexes::split(&self.model, &self.counted, payload)?;
        to_json::lenient(&self.model, message, body).map_err(|fault| fault.into_error(&self.model, message))
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>> {
        let message = record::message_named(&self.model, message)?;
        let mut payload = indexes::encode(&self.model, &self.counted, message);
        from_json::encode(&self.model, message, json, &mut payload)
            .map_err(|fault| fault.into_error(&self.model, message))?;
        Ok(payload)
    }

    pub(crate) fn message_of(&self, payload: &[u8]) -> Result<usize> {
        Ok(indexes::split(&self.model, &self.counted, payload)?.0 - self.model.own().start)
    }

    pub(crate) fn message_names(&self) -> Vec<String> {
        self.model.messages[self.model.own()].iter().map(|message| message.name.clone()).collect()
    }

    pub(crate) fn value_type(&self, message: usize) -> Option<Type> {
        Some(to_value::type_of(&self.model, self.model.own().nth(message)?))
    }

    pub(crate) fn hint(&self, message: usize, kind: &Type) -> Hint {
        hints::of(&self.model, self.file.clone(), &self.options, self.model.own().start + message, kind)
    }

    pub(crate) fn to_value<'a>(&'a self, payload: &'a [u8]) -> Result<Value<'a>> {
        let (message, body) = indexes::split(&self.model, &self.counted, payload)?;
        let kind = self.types[message - self.model.own().start].get_or_init(|| to_value::type_of(&self.model, message));
        to_value::decode(&self.model, message, kind, body).map_err(|fault| fault.into_error(&self.model, message))
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::InvalidSchema(message.into())
}

/// Shortens outside text for an error message.
fn excerpt(text: &str) -> String {
    match text.char_indices().nth(300) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
