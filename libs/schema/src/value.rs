//! Decoded records and their types, in terms that are the same for all formats.

use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Value<'a> {
    Null,
    Bool(bool),
    /// For [`Type::Int32`] and [`Type::Int64`].
    Int(i64),
    UInt(u64),
    Float(f32),
    Double(f64),
    /// Also an enum's symbol and a UUID.
    String(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Decimal {
        unscaled: i128,
        scale: u32,
    },
    /// Days since 1970-01-01.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    /// Units since 1970-01-01T00:00.
    Timestamp {
        count: i128,
        unit: TimeUnit,
        is_utc: bool,
    },
    List(Vec<Value<'a>>),
    Map(Vec<(Cow<'a, str>, Value<'a>)>),
    /// One value for each field of its [`Type::Record`], in that order.
    Record(Vec<Value<'a>>),
    /// The text for [`Type::Json`].
    Json(Cow<'a, str>),
}

/// A value of any type may be [`Value::Null`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Type {
    Null,
    Bool,
    Int32,
    Int64,
    UInt64,
    Float,
    Double,
    String,
    Bytes,
    /// At most 38 digits. A longer decimal is a string.
    Decimal {
        precision: u32,
        scale: u32,
    },
    Date,
    Time,
    Timestamp {
        unit: TimeUnit,
        is_utc: bool,
    },
    List(Box<Type>),
    /// Keys are strings.
    Map(Box<Type>),
    /// An Avro union of several types other than null is a record with a field for each, of which one is set.
    Record(Vec<Field>),
    /// A part without a fixed structure: a recursive type, or one that would exceed [`Type::COLUMNS_MAX`].
    Json,
}

impl Type {
    /// Fields at all levels of one type. Named types can expand exponentially.
    pub const COLUMNS_MAX: usize = 10_000;

    /// Fields at all levels.
    pub fn field_count(&self) -> usize {
        match self {
            Type::List(inner) | Type::Map(inner) => inner.field_count(),
            Type::Record(fields) => fields.iter().map(|field| 1 + field.kind.field_count()).sum(),
            _ => 0,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum TimeUnit {
    Millis,
    Micros,
    Nanos,
}

#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Field {
    pub name: String,
    pub kind: Type,
    /// Avro: earlier names of the field.
    pub aliases: Vec<String>,
    /// Protobuf: identifies the field when its name changes.
    pub number: Option<u32>,
    /// The value that a reader gives the field in a record of a version without it.
    pub default: Value<'static>,
}

impl Field {
    pub fn new(name: impl Into<String>, kind: Type) -> Field {
        Field { name: name.into(), kind, aliases: Vec::new(), number: None, default: Value::Null }
    }
}

impl TimeUnit {
    pub(crate) fn nanoseconds(self) -> i128 {
        match self {
            TimeUnit::Millis => 1_000_000,
            TimeUnit::Micros => 1_000,
            TimeUnit::Nanos => 1,
        }
    }
}
