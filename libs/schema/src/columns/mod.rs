//! Records as typed columns, in Parquet's data model, across the versions of their schema.
//!
//! A [`Layout`] merges the types of all versions, and keeps a plan for each. A [`Batch`] follows these plans to split
//! records into leaf columns with definition and repetition levels.

mod batch;
mod chunk;
pub(crate) mod conversion;
mod fields;
pub(crate) mod hint;
mod json_text;
mod leaf;
mod matching;
mod merge;
mod naming;
mod shred;
pub mod stored;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::batch::{Batch, Outcome};
pub use self::chunk::{Chunk, Values};
use self::hint::Hint;
pub use self::leaf::Leaf;
use self::matching::{History, Part};
use self::merge::{Action, Depth, Merger, Plan};
use self::stored::{Findings, Slot, Target};
use crate::{Schema, Type};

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

/// A version with what its schema says beyond its type.
#[derive(Clone, Debug)]
pub struct Described {
    pub version: Version,
    hint: Hint,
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
        let described = versions.iter().map(|version| Described { version: version.clone(), hint: Hint::default() });
        Layout::continuing(name, &described.collect::<Vec<_>>(), &mut Vec::new(), Target::Files).0
    }

    /// Extends the typed columns in `slots`, so that they hold all `versions` and their earlier rows stay readable.
    /// The layout has the written ones, and then those of [`Layout::extra_slots`].
    pub fn continuing(name: &str, versions: &[Described], slots: &mut Vec<Slot>, target: Target) -> (Layout, Findings) {
        let members = versions.iter().enumerate().map(|(index, Described { version, hint })| {
            Part { schema_id: version.id, kind: &version.kind, hint }.as_member(index, name)
        });
        let whole = (!versions.is_empty()).then(|| History(members.collect()));
        let mut merger = Merger::new(target);
        let rows = merger.fields(slots, whole.as_slice(), versions.len(), Depth::default());
        let Merger { mut chunks, findings, .. } = merger;
        let plans = rows.into_iter().map(|row| Plan { chunks: 0..chunks.len(), action: Action::Row(row) });
        let plans = versions.iter().map(|one| (one.version.id, one.version.message)).zip(plans).collect();
        let mut columns = stored::columns(slots, target);
        for (suffix, leaf) in EXTRA_COLUMNS {
            columns.push(Column { name: format!("{name}_{suffix}"), shape: Shape::Leaf(leaf) });
            chunks.push(Chunk::new(leaf, 1, false));
        }
        (Layout { columns, chunks, plans }, findings)
    }

    pub fn extra_slots(name: &str) -> [Slot; 4] {
        EXTRA_COLUMNS.map(|(suffix, leaf)| Slot::leaf(&format!("{name}_{suffix}"), leaf))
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

impl Described {
    /// `None` if the schema has no such message.
    pub fn new(id: i32, message: usize, schema: &Schema) -> Option<Described> {
        let kind = schema.value_type(message)?;
        Some(Described { hint: schema.hint(message, &kind), version: Version::new(id, message, kind) })
    }

    /// Leaves Kafka Connect's dates and times the numbers and strings that they are encoded as.
    pub fn ignore_time_names(&mut self) {
        self.hint.drop_conversions();
    }
}

const EXTRA_COLUMNS: [(&str, Leaf); 4] =
    [("schema_id", Leaf::Int32), ("raw", Leaf::Bytes), ("json", Leaf::Json), ("error", Leaf::String)];
