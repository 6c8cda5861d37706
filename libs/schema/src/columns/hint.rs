//! What columns need to know about a type beyond its [`Type`].

use std::sync::Arc;

use super::conversion::Conversion;
use crate::decimal::Decimal;
use crate::{Type, Value};

/// Has the structure of the type that it describes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hint {
    /// Avro: the type's name as the branch of a union, and then its other names.
    pub names: Option<Arc<[String]>>,
    pub meaning: Meaning,
    /// For the fields of a record, or the content of a list or map.
    pub parts: Vec<Hint>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Meaning {
    #[default]
    Plain,
    /// A record with a field for each branch.
    Union,
    /// A Protobuf message whose field numbers are positions, and so identify no field.
    Positional,
    Number(Number),
    /// A number or string that Kafka Connect names as a date or time.
    Time(Conversion),
}

/// A decimal that decodes as a string or a record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Number {
    /// `None` if a value may have more digits than a column, before or after the point.
    pub precision: Option<u32>,
    pub scale: u32,
    /// In a record: the positions of the unscaled bytes and of the scale.
    pub fields: Option<(usize, usize)>,
}

impl Hint {
    pub(crate) fn part(&self, position: usize) -> &Hint {
        static PLAIN: Hint = Hint { names: None, meaning: Meaning::Plain, parts: Vec::new() };
        self.parts.get(position).unwrap_or(&PLAIN)
    }

    pub(super) fn drop_conversions(&mut self) {
        if matches!(self.meaning, Meaning::Time(_)) {
            self.meaning = Meaning::Plain;
        }
        self.parts.iter_mut().for_each(Hint::drop_conversions);
    }

    pub(crate) fn names(&self) -> &[String] {
        self.names.as_deref().unwrap_or(&[])
    }
}

impl Number {
    /// `None` unless `kind` has just the fields of Debezium's `VariableScaleDecimal` or Confluent's `Decimal`.
    pub(crate) fn of_record(kind: &Type) -> Option<Number> {
        let Type::Record(fields) = kind else { return None };
        let find = |name: &str, kind: Type| fields.iter().position(|field| field.name == name && field.kind == kind);
        let positions = (find("value", Type::Bytes)?, find("scale", Type::Int32)?);
        let has_no_more = fields.iter().filter(|field| field.name != "precision").count() == 2;
        has_no_more.then_some(Number { precision: None, scale: UNDECLARED_SCALE, fields: Some(positions) })
    }

    pub(crate) fn read(self, value: &Value<'_>) -> Option<Decimal> {
        match (value, self.fields) {
            (Value::String(text), None) => Decimal::parse(text),
            (Value::Record(values), Some((bytes, scale))) => match (values.get(bytes)?, values.get(scale)?) {
                (Value::Bytes(bytes), Value::Int(scale)) => Decimal::from_unscaled(bytes, *scale),
                _ => None,
            },
            _ => None,
        }
    }
}

/// The most digits of a decimal column.
pub(crate) const PRECISION_MAX: u32 = 38;
/// Leaves room for every 64-bit integer.
const UNDECLARED_SCALE: u32 = 18;
