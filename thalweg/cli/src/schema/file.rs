//! The schema file of `register` and `check`, with its type and references.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument::input_name;
use thalweg_common::schema_input::{reference, saved_version};
use thalweg_common::text_file;
use thalweg_schema::Format;
use thalweg_schema::limits::SCHEMA_BYTES_MAX;
use thalweg_schema_registry::client::{Definition, Reference};

#[derive(Debug, Args)]
pub(super) struct SchemaFile {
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
    pub(super) fn read(&self) -> Result<Definition, Failure> {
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
