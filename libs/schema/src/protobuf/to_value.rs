//! Records as typed values.

use std::borrow::Cow;

use super::model::{self, Kind, Label, Model, Shape};
use super::record::{Budget, Outcome};
use super::to_json;
use super::wire::{Content, Fields, Item};
use crate::{Field, TimeUnit, Type, Value};

pub(super) fn type_of(model: &Model, message: usize) -> Type {
    Expansion { model, enclosing: Vec::new(), columns_left: Type::COLUMNS_MAX }.message(message)
}

struct Expansion<'a> {
    model: &'a Model,
    enclosing: Vec<usize>,
    columns_left: usize,
}

impl Expansion<'_> {
    fn message(&mut self, index: usize) -> Type {
        let message = &self.model.messages[index];
        match message.shape {
            Shape::Timestamp => return Type::Timestamp { unit: TimeUnit::Nanos, is_utc: true },
            Shape::Wrapper => return self.kind(message.fields[0].kind),
            Shape::Any | Shape::Collection | Shape::Value => return Type::Json,
            Shape::Plain | Shape::MapEntry | Shape::Duration | Shape::FieldMask => {}
        }
        let is_too_large = message.fields.len() > self.columns_left || self.enclosing.len() == RECORD_DEPTH_MAX;
        if is_too_large || self.enclosing.contains(&index) {
            return Type::Json;
        }
        self.columns_left -= message.fields.len();
        self.enclosing.push(index);
        let fields = message.fields.iter().map(|field| self.field(field)).collect();
        self.enclosing.pop();
        Type::Record(fields)
    }

    fn field(&mut self, field: &model::Field) -> Field {
        let (kind, default) = match self.model.entry(field) {
            Some((_, value)) => (Type::Map(Box::new(self.kind(value.kind))), Value::Map(Vec::new())),
            None if field.label == Label::Repeated => {
                (Type::List(Box::new(self.kind(field.kind))), Value::List(Vec::new()))
            }
            None if field.label == Label::Implicit => (self.kind(field.kind), zero(self.model, field.kind)),
            None => (self.kind(field.kind), Value::Null),
        };
        Field { number: Some(field.number), default, ..Field::new(field.name.trim_matches(['[', ']']), kind) }
    }

    fn kind(&mut self, kind: Kind) -> Type {
        match kind {
            Kind::Double => Type::Double,
            Kind::Float => Type::Float,
            Kind::Int32 | Kind::SInt32 | Kind::SFixed32 => Type::Int32,
            Kind::Int64 | Kind::SInt64 | Kind::SFixed64 | Kind::UInt32 | Kind::Fixed32 => Type::Int64,
            Kind::UInt64 | Kind::Fixed64 => Type::UInt64,
            Kind::Bool => Type::Bool,
            Kind::String | Kind::Enum(_) => Type::String,
            Kind::Bytes => Type::Bytes,
            Kind::Message(index) | Kind::Group(index) => self.message(index),
        }
    }
}

fn zero(model: &Model, kind: Kind) -> Value<'static> {
    scalar(Item::zero(model, kind), |index, number| symbol(model, index, number).into_owned().into())
}

/// An unknown number is kept in decimal, which no symbol can be.
fn symbol(model: &Model, index: usize, number: i32) -> Cow<'_, str> {
    model.enums[index].symbols.get(&number).map_or_else(|| number.to_string().into(), Cow::from)
}

fn scalar<'a>(item: Item<'a>, symbol_of: impl Fn(usize, i32) -> Cow<'a, str>) -> Value<'a> {
    match item {
        Item::Bool(value) => Value::Bool(value),
        Item::Small(value) | Item::Int(value) => Value::Int(value),
        Item::UInt(value) => Value::UInt(value),
        Item::Float(value) => Value::Float(value),
        Item::Double(value) => Value::Double(value),
        Item::String(value) => Value::String(value.into()),
        Item::Bytes(value) => Value::Bytes(value.into()),
        Item::Enum { index, number } => Value::String(symbol_of(index, number)),
        Item::Message(..) => Value::Null,
    }
}

/// `kind` is the result of [`type_of`] for the message.
pub(super) fn decode<'a>(model: &'a Model, message: usize, kind: &Type, body: &'a [u8]) -> Outcome<Value<'a>> {
    Decoder { model, budget: Budget::for_input(body.len()) }.message(message, kind, &[body])
}

struct Decoder<'a> {
    model: &'a Model,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn message(&mut self, index: usize, kind: &Type, parts: &[&'a [u8]]) -> Outcome<Value<'a>> {
        if matches!(kind, Type::Json) {
            return Ok(Value::Json(to_json::exact(self.model, index, parts, &mut self.budget)?.into()));
        }
        let message = &self.model.messages[index];
        self.budget.enter(message.fields.len())?;
        let fields = Fields::split(self.model, message, parts, true)?;
        let value = match kind {
            Type::Record(columns) => {
                let mut values = Vec::with_capacity(columns.len());
                for (field, column) in message.fields.iter().zip(columns) {
                    let value = fields.content(field).and_then(|content| self.content(content, &column.kind));
                    values.push(value.map_err(|fault| fault.in_field(&field.name))?);
                }
                Value::Record(values)
            }
            Type::Timestamp { unit, is_utc } => {
                let (seconds, nanos) = to_json::check_timestamp(fields.seconds_and_nanos(message)?)?;
                let count = i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
                Value::Timestamp { count, unit: *unit, is_utc: *is_utc }
            }
            wrapped => self.item(fields.or_zero(&message.fields[0])?, wrapped)?,
        };
        self.budget.leave();
        Ok(value)
    }

    fn content(&mut self, content: Content<'a>, kind: &Type) -> Outcome<Value<'a>> {
        let kind = if let Type::List(element) | Type::Map(element) = kind { element } else { kind };
        match content {
            Content::Absent => Ok(Value::Null),
            Content::One(item) => self.item(item, kind),
            Content::List(items) => (items.into_iter().enumerate())
                .map(|(index, item)| self.item(item, kind).map_err(|fault| fault.in_item(index)))
                .collect::<Outcome<_>>()
                .map(Value::List),
            Content::Map(entries) => (entries.into_iter())
                .map(|(key, item)| self.item(item, kind).map_err(|fault| fault.in_item(&key)).map(|value| (key, value)))
                .collect::<Outcome<_>>()
                .map(Value::Map),
        }
    }

    fn item(&mut self, item: Item<'a>, kind: &Type) -> Outcome<Value<'a>> {
        let model = self.model;
        match item {
            Item::Message(index, parts) => self.message(index, kind, &parts),
            item => Ok(scalar(item, |index, number| symbol(model, index, number))),
        }
    }
}

/// Deeper messages are JSON. Parquet readers limit the nesting of columns, and a list or map adds two levels.
const RECORD_DEPTH_MAX: usize = 30;
