//! Merges the types of all versions into one shape, and plans how each version's values fill it.

use std::ops::Range;

use super::chunk::Chunk;
use super::matching::{column_names, histories};
use super::{Column, Leaf, Shape};
use crate::{Field, TimeUnit, Type, Value};

/// How a value of one version fills a part of the merged shape.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The indexes of the part's leaves.
    pub chunks: Range<usize>,
    pub action: Action,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// The version has no value here.
    Null,
    Convert,
    /// The first leaf gets the whole microseconds of a timestamp, and the second the remaining nanoseconds.
    SplitTimestamp,
    /// The version's type supplies the names of fields.
    WriteJson(Box<Type>),
    List(Box<Plan>),
    /// The first leaf holds the keys.
    Map(Box<Plan>),
    /// One entry for each column.
    Struct(Vec<(Source, Plan)>),
}

#[derive(Clone, Debug)]
pub(super) enum Source {
    Field(usize),
    Default(Value<'static>),
}

/// What encloses a part.
#[derive(Clone, Copy, Default)]
pub(super) struct Depth {
    /// The definition level at which all of it exists.
    definition: i16,
    is_repeated: bool,
}

#[derive(Default)]
pub(super) struct Merger {
    chunks: Vec<Chunk>,
    field_count: usize,
}

impl Merger {
    /// Returns a plan for each of `types`, which start with the oldest.
    pub(super) fn merge(&mut self, types: &[&Type], depth: Depth) -> (Shape, Vec<Plan>) {
        let first = self.chunks.len();
        let present: Vec<&Type> = types.iter().copied().filter(|kind| **kind != Type::Null).collect();
        let (shape, actions) = self.nested(&present, depth).unwrap_or_else(|| self.leaf(&present, depth));
        let mut actions = actions.into_iter();
        let plans = types.iter().map(|kind| {
            let action = if **kind == Type::Null { None } else { actions.next() };
            Plan { chunks: first..self.chunks.len(), action: action.unwrap_or(Action::Null) }
        });
        (shape, plans.collect())
    }

    pub(super) fn into_chunks(self) -> Vec<Chunk> {
        self.chunks
    }

    /// `None` unless all types are lists, all are maps, or all are records that can become a struct.
    fn nested(&mut self, types: &[&Type], depth: Depth) -> Option<(Shape, Vec<Action>)> {
        if depth.definition >= NESTING_MAX {
            return None;
        }
        let entries = Depth { definition: depth.definition + 2, is_repeated: true };
        if let Some(elements) = all(types, |kind| if let Type::List(inner) = kind { Some(&**inner) } else { None }) {
            let (shape, plans) = self.merge(&elements, entries);
            return Some((Shape::List(Box::new(shape)), plans.into_iter().map(Box::new).map(Action::List).collect()));
        }
        if let Some(values) = all(types, |kind| if let Type::Map(inner) = kind { Some(&**inner) } else { None }) {
            self.chunks.push(Chunk::new(Leaf::String, entries.definition, true));
            let (shape, plans) = self.merge(&values, entries);
            return Some((Shape::Map(Box::new(shape)), plans.into_iter().map(Box::new).map(Action::Map).collect()));
        }
        let records = all(types, |kind| if let Type::Record(fields) = kind { Some(fields.as_slice()) } else { None })?;
        self.record(&records, Depth { definition: depth.definition + 1, ..depth })
    }

    /// `None` for a record without fields, which Parquet cannot store, and above [`Type::COLUMNS_MAX`].
    fn record(&mut self, versions: &[&[Field]], depth: Depth) -> Option<(Shape, Vec<Action>)> {
        let histories = histories(versions);
        if histories.is_empty() || self.field_count + histories.len() > Type::COLUMNS_MAX {
            return None;
        }
        self.field_count += histories.len();
        let mut columns = Vec::new();
        let mut entries: Vec<Vec<(Source, Plan)>> = vec![Vec::new(); versions.len()];
        for (history, name) in histories.iter().zip(column_names(&histories)) {
            let types: Vec<&Type> = history.0.iter().map(|occurrence| &occurrence.field.kind).collect();
            let (shape, plans) = self.merge(&types, depth);
            columns.push(Column { name, shape });
            let (newest, newest_plan) = (history.newest(), plans[plans.len() - 1].clone());
            let mut occurrences = history.0.iter().zip(plans).peekable();
            for (version, entries) in entries.iter_mut().enumerate() {
                entries.push(match occurrences.next_if(|(occurrence, _)| occurrence.version == version) {
                    Some((occurrence, plan)) => (Source::Field(occurrence.position), plan),
                    // A default is for records from before the field existed, not from after its removal.
                    None if version < newest.version && newest.field.default != Value::Null => {
                        (Source::Default(newest.field.default.clone()), newest_plan.clone())
                    }
                    None => (
                        Source::Default(Value::Null),
                        Plan { chunks: newest_plan.chunks.clone(), action: Action::Null },
                    ),
                });
            }
        }
        Some((Shape::Struct(columns), entries.into_iter().map(Action::Struct).collect()))
    }

    fn leaf(&mut self, types: &[&Type], depth: Depth) -> (Shape, Vec<Action>) {
        let leaf = Leaf::holding(types);
        let has_nanos = |kind: &&Type| matches!(kind, Type::Timestamp { unit: TimeUnit::Nanos, .. });
        // PyIceberg refuses Parquet's timestamp in nanoseconds, which also ends in the year 2262.
        if leaf != Leaf::Json && types.iter().any(has_nanos) {
            let parts = [("time", leaf), ("extra_nanos", Leaf::Int32)];
            self.chunks.extend(parts.map(|(_, leaf)| Chunk::new(leaf, depth.definition + 2, depth.is_repeated)));
            let columns = parts.map(|(name, leaf)| Column { name: name.to_owned(), shape: Shape::Leaf(leaf) });
            return (Shape::Struct(columns.into()), vec![Action::SplitTimestamp; types.len()]);
        }
        self.chunks.push(Chunk::new(leaf, depth.definition + 1, depth.is_repeated));
        let action = |kind: &Type| match leaf {
            Leaf::Json => Action::WriteJson(Box::new(kind.clone())),
            _ => Action::Convert,
        };
        (Shape::Leaf(leaf), types.iter().copied().map(action).collect())
    }
}

/// `None` if there are no types, or `part` finds nothing in one of them.
fn all<'a, T>(types: &[&'a Type], part: impl Fn(&'a Type) -> Option<T>) -> Option<Vec<T>> {
    types.iter().copied().map(part).collect::<Option<Vec<T>>>().filter(|parts| !parts.is_empty())
}

/// Parquet readers limit the depth of a schema. A list or map counts twice.
const NESTING_MAX: i16 = 64;
