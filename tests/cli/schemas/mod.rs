//! `thalweg schema`, and records that have a schema.

mod import;
mod logins;
mod records;
mod verbs;

use serde_json::{Value, json};
use thalweg_tests::{Cli, Node};

/// A user of the node's broker and registry.
fn user_of(node: &Node) -> Cli {
    Cli::at(node.addr()).with_variables(vec![("THALWEG_SCHEMA_REGISTRY".to_owned(), node.registry_url())])
}

/// An Avro record whose fields have no defaults.
fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields: Vec<Value> = fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    json!({"type": "record", "name": name, "fields": fields}).to_string()
}

/// Registers an Avro schema, and returns its id. `words` starts with the subject.
fn register(cli: &Cli, words: &str, schema: &str) -> i32 {
    cli.ok_with(&format!("schema register {words} - --type avro"), schema.as_bytes()).out.trim().parse().unwrap()
}
