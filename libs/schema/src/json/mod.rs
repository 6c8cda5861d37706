//! JSON Schema, drafts 4 to 2020-12. A payload is the JSON text of a record.

mod build;
mod canonical;
mod compatibility;
mod graph;
mod number;
mod pattern;
mod resolve;
mod shape;
#[cfg(test)]
mod tests;
mod validate;

use std::collections::HashMap;
use std::sync::OnceLock;

use self::graph::{Budget, Graph, NodeId};
use self::shape::Shape;
use self::validate::{Validator, Verdict};
use crate::columns::hint::Hint;
use crate::json_budget::JsonBudget;
use crate::json_tree::{Tree, excerpt};
use crate::schema::without_byte_order_mark;
use crate::{Error, Incompatibility, Result, SchemaSource, Type, Value};

/// For the validation of one record, which gets two more for each of its bytes.
const VALIDATION_STEPS: usize = 500_000;

pub(crate) struct JsonSchema {
    text: String,
    graph: Graph,
    validator: OnceLock<std::result::Result<Validator, String>>,
    shape: OnceLock<Shape>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, references: &[SchemaSource<'_>]) -> Result<JsonSchema> {
        let mut budget = JsonBudget::new();
        budget.spend(text).map_err(Error::InvalidSchema)?;
        let invalid = |reason| Error::InvalidSchema(format!("the schema {reason}"));
        // Subschemas are told apart by their addresses, so a reference must not share its text with the root.
        let own_text = Tree::parse(text).map_err(invalid)?.compact().into_owned();
        let root = Tree::parse(&own_text).map_err(Error::InvalidSchema)?;
        let (mut documents, mut by_text) = (Vec::new(), HashMap::new());
        for source in references {
            let index = *by_text.entry(source.text).or_insert(documents.len());
            if index == documents.len() {
                budget.spend(source.text).map_err(Error::InvalidSchema)?;
                let invalid = |reason| Error::InvalidSchema(format!("the reference {} {reason}", excerpt(source.name)));
                documents.push((Vec::new(), Tree::parse(source.text).map_err(invalid)?));
            }
            documents[index].0.push(source.name);
        }
        let graph = build::build(&root, &documents).map_err(Error::InvalidSchema)?;
        Ok(JsonSchema { text: own_text, graph, validator: OnceLock::new(), shape: OnceLock::new() })
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn identity(&self) -> Vec<u8> {
        self.normalized_text().into_bytes()
    }

    pub(crate) fn normalized_text(&self) -> String {
        Tree::parse(&self.text).map_or_else(|_| self.text(), |tree| tree.canonical())
    }

    pub(crate) fn incompatibilities(&self, writer: &JsonSchema) -> Vec<Incompatibility> {
        compatibility::compare(self, writer, compatibility::STEPS)
    }

    pub(crate) fn has_scales(&self) -> bool {
        !self.graph.scales.is_empty()
    }

    pub(crate) fn to_json(&self, payload: &[u8]) -> Result<String> {
        Ok(record(payload)?.compact().into_owned())
    }

    pub(crate) fn to_value<'a>(&'a self, payload: &'a [u8]) -> Result<Value<'a>> {
        self.shape().read(&record(payload)?).map_err(|(path, reason)| Error::InvalidRecord(fault_at(&path, &reason)))
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let tree = record(json.as_bytes())?;
        match self.validate(self.graph.root, &tree, &mut Budget(VALIDATION_STEPS + 2 * json.len())) {
            Ok(Verdict { fault: None, .. }) => Ok(tree.compact().into_owned().into_bytes()),
            Ok(Verdict { fault: Some(fault), .. }) => Err(Error::InvalidRecord(fault)),
            Err(reason) => Err(Error::InvalidRecord(format!("the record cannot be validated: {reason}"))),
        }
    }

    pub(crate) fn value_type(&self) -> Type {
        self.shape().to_type()
    }

    pub(crate) fn hint(&self) -> Hint {
        self.shape().hint()
    }

    fn shape(&self) -> &Shape {
        self.shape.get_or_init(|| Shape::of(&self.graph))
    }

    fn validate(&self, node: NodeId, value: &Tree<'_>, budget: &mut Budget) -> std::result::Result<Verdict, String> {
        let validator = self.validator.get_or_init(|| Validator::new(&self.graph)).as_ref()?;
        validator.validate(&self.graph, node, value, budget)
    }
}

fn record(payload: &[u8]) -> Result<Tree<'_>> {
    let text = std::str::from_utf8(payload).map_err(|error| format!("is not UTF-8: {error}"));
    let tree = text.map(without_byte_order_mark).and_then(Tree::parse);
    tree.map_err(|reason| Error::InvalidRecord(format!("the record {reason}")))
}

/// `path` is empty, or such as `.items[2].price`.
fn place_name(path: &str) -> String {
    if path.is_empty() { "the top level".to_owned() } else { excerpt(path.strip_prefix('.').unwrap_or(path)).into() }
}

fn fault_at(path: &str, reason: &str) -> String {
    format!("at {}: {reason}", place_name(path))
}
