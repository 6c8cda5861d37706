//! The schema file of `register` and `check`, with its type and references.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Map, Value};
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument::input_name;
use thalweg_common::text_file;
use thalweg_schema::Format;
use thalweg_schema::limits::SCHEMA_BYTES_MAX;
use thalweg_schema_registry::client::{Definition, Reference};

#[derive(Debug, Args)]
pub struct SchemaFile {
    /// The schema, a version saved from a registry, or - for stdin
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// avro, protobuf or json [default: by the extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE")]
    schema_type: Option<Format>,
    /// A registered schema that this one uses; NAME is its type name, import path or $ref. May be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    references: Vec<Reference>,
}

impl SchemaFile {
    pub fn read(&self) -> Result<Definition, Failure> {
        let name = input_name(&self.file);
        // UTF-16 doubles the size. The registry applies the exact limit.
        let text = text_file::read_at_most(&self.file, 2 * SCHEMA_BYTES_MAX as u64 + 2);
        let text = text.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?;
        if let Some(mut saved) = saved_version(&text) {
            saved.format = self.schema_type.unwrap_or(saved.format);
            if !self.references.is_empty() {
                saved.references.clone_from(&self.references);
            }
            return Ok(saved);
        }
        let format = self.schema_type.or_else(|| format_of(&self.file, &text));
        let format = format.ok_or_else(|| Failure::usage(format!("{name} needs --type avro, protobuf or json")))?;
        // An editor's line endings must not change a comment, or end one late.
        Ok(Definition::new(format, text.replace("\r\n", "\n").replace('\r', "\n"), self.references.clone()))
    }
}

/// A request or response of a registry. As a JSON Schema, it would accept every record.
fn saved_version(text: &str) -> Option<Definition> {
    let fields: Map<String, Value> = serde_json::from_str(text).ok()?;
    let is_schema = ["type", "$schema", "$ref", "properties"].iter().any(|keyword| fields.contains_key(*keyword));
    if is_schema { None } else { serde_json::from_value(Value::Object(fields)).ok() }
}

fn format_of(path: &Path, text: &str) -> Option<Format> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" | "avro" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        // Avro schemas are often named .json. JSON Schema has none of these types.
        "json" => match serde_json::from_str::<Value>(text).unwrap_or_default()["type"].as_str() {
            Some("record" | "enum" | "fixed") => Some(Format::Avro),
            _ => Some(Format::Json),
        },
        _ => None,
    }
}

fn reference(text: &str) -> Result<Reference, String> {
    let parts = text.rsplit_once(':').and_then(|(rest, version)| Some((rest.rsplit_once('=')?, version.parse().ok()?)));
    match parts {
        Some(((name, subject), version @ 1..)) if !name.is_empty() && !subject.is_empty() => {
            Ok(Reference::new(name, subject, version))
        }
        _ => Err("expected NAME=SUBJECT:VERSION with a version number, such as money.proto=money:1".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_version_gives_the_schema_inside() {
        let saved = saved_version(r#"{"subject": "s", "version": 1, "id": 7, "schema": "\"int\""}"#);
        assert_eq!(saved, Some(Definition::new(Format::Avro, r#""int""#, Vec::new())));
        assert_eq!(saved_version(r#"{"schemaType": "JSON", "schema": "{}"}"#).unwrap().format, Format::Json);
        for schema in [r#"{"type": "object", "schema": "sales"}"#, r#"["AVRO", "int"]"#, "{}"] {
            assert_eq!(saved_version(schema), None, "{schema}");
        }
    }

    #[test]
    fn the_name_of_a_reference_may_be_a_url() {
        assert_eq!(reference("http://a/b?c=d=money:2"), Ok(Reference::new("http://a/b?c=d", "money", 2)));
        for text in ["money:1", "a=money", "a=money:0", "a=money:latest", "=money:1", "a=:1"] {
            assert!(reference(text).is_err(), "{text}");
        }
    }
}
