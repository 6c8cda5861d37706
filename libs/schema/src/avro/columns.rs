//! The [`Type`] of a schema's decoded records.

use std::borrow::Cow;
use std::collections::HashMap;

use super::decode::Decoder;
use super::logical::DURATION_PARTS;
use super::model::{Content, FieldDefault, Id, Model, Name, Node, Record, RecordField, Temporal, Union, split_name};
use crate::limits::DEPTH_MAX;
use crate::{Field, Type, Value};

pub(super) fn value_type(model: &Model) -> Type {
    let mut builder = Builder { model, enclosing: Vec::new(), columns_left: Type::COLUMNS_MAX, bytes_left: BYTES_MAX };
    builder.kind(model.root, 0)
}

struct Builder<'a> {
    model: &'a Model,
    /// The records around the current type.
    enclosing: Vec<Id>,
    columns_left: usize,
    /// Each use of a named type copies its names and defaults.
    bytes_left: usize,
}

impl Builder<'_> {
    fn kind(&mut self, id: Id, depth: usize) -> Type {
        let model = self.model;
        match &model[id] {
            Node::Null => Type::Null,
            Node::Boolean => Type::Bool,
            Node::Int(temporal) => temporal.map_or(Type::Int32, temporal_type),
            Node::Long(temporal) => temporal.map_or(Type::Int64, temporal_type),
            Node::Float => Type::Float,
            Node::Double => Type::Double,
            Node::String | Node::Enum(_) => Type::String,
            Node::Bytes(content) => self.content(*content),
            Node::Fixed(fixed) => self.content(fixed.content),
            Node::Union(union) if !union.is_tagged() => {
                let branch = union.branches.iter().find(|&&branch| model[branch] != Node::Null);
                branch.map_or(Type::Null, |&branch| self.kind(branch, depth))
            }
            _ if depth >= DEPTH_MAX || self.enclosing.contains(&id) || !self.reserve(0, size_of::<Type>()) => {
                Type::Json
            }
            Node::Array(item) => Type::List(Box::new(self.kind(*item, depth + 1))),
            Node::Map(item) => Type::Map(Box::new(self.kind(*item, depth + 1))),
            Node::Union(union) => self.union(union, depth + 1),
            Node::Record(record) => {
                self.enclosing.push(id);
                let kind = self.record(record, depth + 1);
                self.enclosing.pop();
                kind
            }
        }
    }

    fn content(&mut self, content: Content) -> Type {
        match content {
            Content::Opaque => Type::Bytes,
            Content::Decimal { precision: precision @ ..=38, scale } => Type::Decimal { precision, scale },
            Content::Decimal { .. } | Content::BigDecimal | Content::Uuid => Type::String,
            Content::Duration if self.reserve(DURATION_PARTS.len(), 0) => {
                Type::Record(DURATION_PARTS.map(|part| Field::new(part, Type::Int64)).into())
            }
            Content::Duration => Type::Json,
        }
    }

    fn record(&mut self, record: &Record, depth: usize) -> Type {
        let bytes = record.fields.iter().map(|field| {
            let default_bytes = if let FieldDefault::Encoded(bytes) = &field.default { bytes.len() } else { 0 };
            field.name.len() + alias_bytes(&field.aliases) + default_bytes
        });
        if !self.reserve(record.fields.len(), 0) || !self.reserve_all(bytes) {
            return Type::Json;
        }
        let columns = record.fields.iter().map(|field| {
            let mut column = Field::new(&*field.name, self.kind(field.node, depth));
            column.aliases = field.aliases.iter().map(|alias| alias.to_string()).collect();
            column.default = self.default(field, &column.kind);
            column
        });
        Type::Record(columns.collect())
    }

    /// A branch's column has its name without the namespace, unless another branch has that name too.
    fn union(&mut self, union: &Union, depth: usize) -> Type {
        let model = self.model;
        let branches = union.branches.iter().map(|&id| (id, &model[id])).filter(|(_, node)| **node != Node::Null);
        let bytes = branches.clone().filter_map(|(_, node)| node.name());
        let bytes = bytes.map(|name| name.full.len() + alias_bytes(&name.aliases));
        let count = union.branches.len() - usize::from(union.null_position.is_some());
        if !self.reserve(count, 0) || !self.reserve_all(bytes) {
            return Type::Json;
        }
        let mut uses: HashMap<&str, usize> = HashMap::new();
        for (_, node) in branches.clone() {
            *uses.entry(split_name(node.branch_name()).1).or_default() += 1;
        }
        let columns = branches.map(|(id, node)| {
            let short = split_name(node.branch_name()).1;
            let name = if uses[short] == 1 { short } else { node.branch_name() };
            let mut column = Field::new(name, self.kind(id, depth));
            let aliases = node.name().into_iter().flat_map(|name: &Name| &name.aliases);
            let aliases = aliases.map(|alias| split_name(alias).1).filter(|alias| !uses.contains_key(alias));
            column.aliases = aliases.map(str::to_owned).collect();
            column
        });
        Type::Record(columns.collect())
    }

    fn default(&mut self, field: &RecordField, kind: &Type) -> Value<'static> {
        let FieldDefault::Encoded(bytes) = &field.default else { return Value::Null };
        let mut decoder = Decoder::new(self.model, bytes);
        decoder.values_left = decoder.values_left.min(self.bytes_left / size_of::<Value<'_>>());
        let values_before = decoder.values_left;
        let value = decoder.value(field.node, kind, 0);
        self.bytes_left -= (values_before - decoder.values_left) * size_of::<Value<'_>>();
        value.ok().and_then(|value| self.owned(value)).unwrap_or(Value::Null)
    }

    fn owned(&mut self, value: Value<'_>) -> Option<Value<'static>> {
        Some(match value {
            Value::Null => Value::Null,
            Value::Bool(value) => Value::Bool(value),
            Value::Int(value) => Value::Int(value),
            Value::UInt(value) => Value::UInt(value),
            Value::Float(value) => Value::Float(value),
            Value::Double(value) => Value::Double(value),
            Value::Decimal { unscaled, scale } => Value::Decimal { unscaled, scale },
            Value::Date(days) => Value::Date(days),
            Value::Time(micros) => Value::Time(micros),
            Value::Timestamp { count, unit, is_utc } => Value::Timestamp { count, unit, is_utc },
            Value::Bytes(bytes) => Value::Bytes(bytes.into_owned().into()),
            Value::String(text) => Value::String(self.owned_text(text)?),
            Value::Json(text) => Value::Json(self.owned_text(text)?),
            Value::List(items) => Value::List(items.into_iter().map(|item| self.owned(item)).collect::<Option<_>>()?),
            Value::Record(items) => {
                Value::Record(items.into_iter().map(|item| self.owned(item)).collect::<Option<_>>()?)
            }
            Value::Map(entries) => {
                let entries = entries.into_iter().map(|(key, item)| Some((self.owned_text(key)?, self.owned(item)?)));
                Value::Map(entries.collect::<Option<_>>()?)
            }
        })
    }

    fn owned_text(&mut self, text: Cow<'_, str>) -> Option<Cow<'static, str>> {
        self.reserve_all([text.len()].into_iter()).then(|| text.into_owned().into())
    }

    /// A failure uses up all bytes, so that a large type is not measured again at each of its uses.
    fn reserve_all(&mut self, bytes: impl Iterator<Item = usize>) -> bool {
        let is_reserved = self.reserve(0, bytes.sum());
        if !is_reserved {
            self.bytes_left = 0;
        }
        is_reserved
    }

    fn reserve(&mut self, columns: usize, bytes: usize) -> bool {
        let fits = columns <= self.columns_left && bytes <= self.bytes_left;
        if fits {
            self.columns_left -= columns;
            self.bytes_left -= bytes;
        }
        fits
    }
}

fn alias_bytes(aliases: &[Box<str>]) -> usize {
    aliases.iter().map(|alias| size_of::<String>() + alias.len()).sum()
}

fn temporal_type(temporal: Temporal) -> Type {
    match temporal {
        Temporal::Date => Type::Date,
        Temporal::Time(_) => Type::Time,
        Temporal::Timestamp { unit, is_utc } => Type::Timestamp { unit: unit.public(), is_utc },
    }
}

const BYTES_MAX: usize = 8 << 20;
