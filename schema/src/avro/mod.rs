//! PLACEHOLDER: replaced by the format's implementation.
#![allow(clippy::unimplemented, unused_variables)]

use crate::{Incompatibility, Result, Source, Type, Value};

pub(crate) struct AvroSchema;

impl AvroSchema {
    pub(crate) fn parse(text: &str, references: &[Source<'_>]) -> Result<AvroSchema> {
        unimplemented!()
    }
    pub(crate) fn text(&self) -> String {
        unimplemented!()
    }
    pub(crate) fn identity(&self) -> Vec<u8> {
        unimplemented!()
    }
    pub(crate) fn normalized_text(&self) -> String {
        unimplemented!()
    }
    pub(crate) fn incompatibilities(&self, writer: &AvroSchema) -> Vec<Incompatibility> {
        unimplemented!()
    }
    pub(crate) fn to_json(&self, payload: &[u8]) -> Result<String> {
        unimplemented!()
    }
    pub(crate) fn to_value<'a>(&'a self, payload: &'a [u8]) -> Result<Value<'a>> {
        unimplemented!()
    }
    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>> {
        unimplemented!()
    }
    pub(crate) fn value_type(&self) -> Type {
        unimplemented!()
    }
}
