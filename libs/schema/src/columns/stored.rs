//! The columns that a directory or a table has, and which field each of them holds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Column, Leaf, Shape};

/// A column, a list's element or a map's value. Once it is stored, it only gains fields or gets a wider type.
#[derive(Clone, Debug, PartialEq)]
pub struct Slot {
    pub name: String,
    /// Given by the caller. 0 in a new slot.
    pub id: i32,
    pub form: Form,
    /// `None` if the writer did not record it.
    pub role: Option<Role>,
    pub origin: Option<Origin>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Form {
    /// Never [`Leaf::Json`], which is stored as a string and has [`Role::Json`].
    Leaf(Leaf),
    List(Box<Slot>),
    Map {
        key_id: i32,
        value: Box<Slot>,
    },
    Struct(Vec<Slot>),
    /// A type that no export writes.
    Other,
}

/// What the stored type does not tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Plain,
    Json,
    /// A struct with a field for each branch.
    Union,
    /// A struct of `time` and `extra_nanos`.
    Timestamp,
}

/// A field, by its name in the newest schema that had it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub schema_id: i32,
    pub field: String,
}

/// Decides which changes leave the earlier rows readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Readers match columns by name.
    Files,
    /// Readers match columns by id, as in Iceberg. Others may add columns.
    Table,
}

/// What a user must know about a change of the columns. Each is a sentence that starts with a column's path.
#[derive(Debug, Default)]
pub struct Findings {
    pub remarks: Vec<String>,
    /// Columns of others that have a field's name but cannot hold it. With any, the layout must not be used.
    pub conflicts: Vec<String>,
}

impl Slot {
    pub fn new(name: &str, form: Form, role: Option<Role>) -> Slot {
        Slot { name: name.to_owned(), id: 0, form, role, origin: None }
    }

    pub fn leaf(name: &str, leaf: Leaf) -> Slot {
        let (leaf, role) = if leaf == Leaf::Json { (Leaf::String, Role::Json) } else { (leaf, Role::Plain) };
        Slot::new(name, Form::Leaf(leaf), Some(role))
    }

    /// Whether new files have this field of a struct.
    pub fn is_written(&self, target: Target) -> bool {
        self.form != Form::Other && (target == Target::Files || self.role.is_some())
    }

    /// Visits this slot and then those within it.
    pub fn visit(&mut self, visit: &mut dyn FnMut(&mut Slot)) {
        visit(self);
        match &mut self.form {
            Form::List(inner) | Form::Map { value: inner, .. } => inner.visit(visit),
            Form::Struct(slots) => slots.iter_mut().for_each(|slot| slot.visit(visit)),
            Form::Leaf(_) | Form::Other => {}
        }
    }

    fn shape(&self, target: Target) -> Option<Shape> {
        Some(match &self.form {
            Form::Leaf(_) if self.role == Some(Role::Json) => Shape::Leaf(Leaf::Json),
            Form::Leaf(leaf) => Shape::Leaf(*leaf),
            Form::List(element) => Shape::List(Box::new(element.shape(target)?)),
            Form::Map { value, .. } => Shape::Map(Box::new(value.shape(target)?)),
            Form::Struct(slots) => Shape::Struct(columns(slots, target)),
            Form::Other => return None,
        })
    }

    fn unite(&mut self, other: Slot) {
        match (&mut self.form, other.form) {
            (Form::Struct(slots), Form::Struct(others)) => unite(slots, others),
            (Form::List(inner), Form::List(other))
            | (Form::Map { value: inner, .. }, Form::Map { value: other, .. }) => inner.unite(*other),
            (Form::Leaf(leaf), Form::Leaf(found)) if *leaf != found => {
                let wider = Slot::leaf("", leaf.widen(found));
                (self.form, self.role) = (wider.form, wider.role);
            }
            (Form::Leaf(_), Form::Leaf(_)) => {}
            _ => return,
        }
        self.role = self.role.or(other.role);
        self.origin = self.origin.take().or(other.origin);
    }
}

/// Adds the columns of an earlier file, as a reader does that matches them by name.
pub fn unite(slots: &mut Vec<Slot>, others: Vec<Slot>) {
    let positions: BTreeMap<String, usize> = slots.iter().map(|slot| slot.name.to_lowercase()).zip(0..).collect();
    for other in others {
        match positions.get(&other.name.to_lowercase()) {
            Some(position) => slots[*position].unite(other),
            None => slots.push(other),
        }
    }
}

pub(super) fn columns(slots: &[Slot], target: Target) -> Vec<Column> {
    let written = slots.iter().filter(|slot| slot.is_written(target));
    written.filter_map(|slot| Some(Column { name: slot.name.clone(), shape: slot.shape(target)? })).collect()
}
