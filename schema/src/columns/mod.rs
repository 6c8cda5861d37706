//! Records as typed columns, in Parquet's data model, across the versions of their schema.
//!
//! A [`Layout`] merges the types of all versions, and keeps a plan for each. A [`Batch`] follows these plans to split
//! records into leaf columns with definition and repetition levels.

mod batch;
mod chunk;
mod json_text;
mod leaf;
mod matching;
mod merge;
mod shred;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::batch::{Batch, Outcome};
pub use self::chunk::{Chunk, Values};
pub use self::leaf::Leaf;
use self::merge::{Merger, Plan};
use crate::Type;

/// The columns of a topic's keys or values.
///
/// The column `NAME` holds the decoded record, and is absent without versions. It is followed by `NAME_schema_id`.
/// A record that does not fit `NAME` has its bytes in `NAME_raw`, the reason in `NAME_error` and, if its schema can
/// decode it, JSON text in `NAME_json`. A null key or value is null in all of them.
#[derive(Debug)]
pub struct Layout {
    columns: Vec<Column>,
    /// An empty chunk for each leaf, depth first.
    chunks: Vec<Chunk>,
    /// By schema id and message.
    plans: BTreeMap<(i32, usize), Plan>,
}

/// One version of a subject.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Version {
    pub id: i32,
    /// See [`crate::Schema::message_of`].
    pub message: usize,
    pub kind: Type,
}

/// Every column, list element and map value is optional.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Column {
    /// Differs from the names of its siblings by more than case.
    pub name: String,
    pub shape: Shape,
}

/// Closed, because a writer must handle every variant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    Leaf(Leaf),
    /// Parquet's three-level `LIST`.
    List(Box<Shape>),
    /// Parquet's `MAP`, with required string keys.
    Map(Box<Shape>),
    /// Never empty.
    Struct(Vec<Column>),
}

impl Layout {
    /// `versions` starts with the oldest.
    pub fn new(name: &str, versions: &[Version]) -> Layout {
        let mut merger = Merger::default();
        let (mut columns, mut plans) = (Vec::new(), BTreeMap::new());
        if !versions.is_empty() {
            let types: Vec<&Type> = versions.iter().map(|version| &version.kind).collect();
            let (shape, merged) = merger.merge(&types, merge::Depth::default());
            columns.push(Column { name: name.to_owned(), shape });
            plans.extend(versions.iter().map(|version| (version.id, version.message)).zip(merged));
        }
        let mut chunks = merger.into_chunks();
        for (suffix, leaf) in EXTRA_COLUMNS {
            columns.push(Column { name: format!("{name}_{suffix}"), shape: Shape::Leaf(leaf) });
            chunks.push(Chunk::new(leaf, 1, false));
        }
        Layout { columns, chunks, plans }
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }
}

impl Version {
    pub fn new(id: i32, message: usize, kind: Type) -> Version {
        Version { id, message, kind }
    }
}

const EXTRA_COLUMNS: [(&str, Leaf); 4] =
    [("schema_id", Leaf::Int32), ("raw", Leaf::Bytes), ("json", Leaf::Json), ("error", Leaf::String)];
