//! Avro schemas and their binary records.
//!
//! Source: the Apache Avro specification, 1.12. Where Apache Avro for Java accepts more, so does this module, because
//! registries hold such schemas.

mod binary;
mod canonical;
mod columns;
mod compatibility;
mod decimal;
mod decode;
mod encode;
mod hints;
mod json;
mod logical;
mod model;
mod parse;
#[cfg(test)]
mod tests;

use std::sync::OnceLock;

use self::canonical::Numbers;
use self::decode::Decoder;
use self::model::Model;
use crate::columns::hint::Hint;
use crate::json_tree::Tree;
use crate::{Error, Incompatibility, Result, SchemaSource, Type, Value};

pub(crate) struct AvroSchema {
    /// Without white space and comments.
    text: Box<str>,
    model: Model,
    value_type: OnceLock<Type>,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, references: &[SchemaSource<'_>]) -> Result<AvroSchema> {
        let (text, model) = parse::parse(text, references).map_err(Error::InvalidSchema)?;
        Ok(AvroSchema { text: text.into(), model, value_type: OnceLock::new() })
    }

    pub(crate) fn text(&self) -> String {
        self.text.to_string()
    }

    pub(crate) fn identity(&self) -> Vec<u8> {
        canonical::print(&self.text, &self.model, Numbers::ByValue).into_bytes()
    }

    pub(crate) fn normalized_text(&self) -> String {
        canonical::print(&self.text, &self.model, Numbers::AsWritten)
    }

    pub(crate) fn incompatibilities(&self, writer: &AvroSchema) -> Vec<Incompatibility> {
        compatibility::compare(&self.model, &writer.model)
    }

    pub(crate) fn has_scales(&self) -> bool {
        compatibility::has_scales(&self.model)
    }

    pub(crate) fn to_json(&self, payload: &[u8]) -> Result<String> {
        let decoded = Decoder::new(&self.model, payload).whole(|decoder| decoder.json(self.model.root, 0));
        decoded.map_err(|fault| self.invalid_record(&fault))
    }

    pub(crate) fn to_value<'a>(&'a self, payload: &'a [u8]) -> Result<Value<'a>> {
        let kind = self.cached_value_type();
        let decoded = Decoder::new(&self.model, payload).whole(|decoder| decoder.value(self.model.root, kind, 0));
        decoded.map_err(|fault| self.invalid_record(&fault))
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let record = Tree::parse(json).map_err(|reason| Error::InvalidRecord(format!("the record {reason}")))?;
        let mut payload =
            encode::record(&self.model, &record, json.len()).map_err(|fault| self.invalid_record(&fault))?;
        if self.model.is_bare_bytes() {
            payload = binary::Input(&payload).bytes().map_err(|fault| self.invalid_record(&fault))?.to_vec();
        }
        // Defaults can make a record deeper or larger than the decoder's limits.
        self.to_json(&payload)?;
        Ok(payload)
    }

    pub(crate) fn value_type(&self) -> Type {
        self.cached_value_type().clone()
    }

    pub(crate) fn hint(&self, kind: &Type) -> Hint {
        hints::of(&self.model, kind)
    }

    fn cached_value_type(&self) -> &Type {
        self.value_type.get_or_init(|| columns::value_type(&self.model))
    }

    fn invalid_record(&self, fault: &binary::Fault) -> Error {
        Error::InvalidRecord(fault.describe(self.model.root_name()))
    }
}
