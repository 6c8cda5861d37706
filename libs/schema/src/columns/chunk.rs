//! The entries of one leaf column.

use super::Leaf;
use crate::{TimeUnit, Value};

/// The entries of one leaf column for a run of rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Chunk {
    /// Only of the entries that are not null.
    pub values: Values,
    pub definition_levels: Vec<i16>,
    /// `None` outside lists and maps.
    pub repetition_levels: Option<Vec<i16>>,
    leaf: Leaf,
    /// The definition level of an entry with a value.
    defined: i16,
    row_count: usize,
}

/// By Parquet's physical type. Closed, because a writer must handle every variant.
#[derive(Clone, Debug, PartialEq)]
pub enum Values {
    Bool(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    /// Parquet stores them as 16 big-endian bytes.
    Int128(Vec<i128>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    /// Each value ends at its position in `ends`, and the next starts there.
    Bytes {
        data: Vec<u8>,
        ends: Vec<usize>,
    },
}

/// Why a column cannot hold a value exactly.
pub(super) type Misfit = &'static str;

impl Values {
    /// No values, of the physical type of `leaf`.
    pub fn of(leaf: Leaf) -> Values {
        match leaf {
            Leaf::Bool => Values::Bool(Vec::new()),
            Leaf::Int32 | Leaf::Date | Leaf::Decimal { precision: ..=9, .. } => Values::Int32(Vec::new()),
            Leaf::Int64 | Leaf::Time | Leaf::Timestamp { .. } | Leaf::Decimal { precision: 10..=18, .. } => {
                Values::Int64(Vec::new())
            }
            Leaf::Decimal { .. } => Values::Int128(Vec::new()),
            Leaf::Float => Values::Float(Vec::new()),
            Leaf::Double => Values::Double(Vec::new()),
            Leaf::String | Leaf::Bytes | Leaf::Json => Values::Bytes { data: Vec::new(), ends: Vec::new() },
        }
    }

    fn pop(&mut self) {
        match self {
            Values::Bool(values) => _ = values.pop(),
            Values::Int32(values) => _ = values.pop(),
            Values::Int64(values) => _ = values.pop(),
            Values::Int128(values) => _ = values.pop(),
            Values::Float(values) => _ = values.pop(),
            Values::Double(values) => _ = values.pop(),
            Values::Bytes { data, ends } => {
                ends.pop();
                data.truncate(ends.last().copied().unwrap_or(0));
            }
        }
    }
}

impl Chunk {
    pub(super) fn new(leaf: Leaf, defined: i16, is_repeated: bool) -> Chunk {
        let repetition_levels = is_repeated.then(Vec::new);
        Chunk {
            values: Values::of(leaf),
            definition_levels: Vec::new(),
            repetition_levels,
            leaf,
            defined,
            row_count: 0,
        }
    }

    /// Adds an entry's levels. Alone, that is a null or an empty list.
    #[inline]
    pub(super) fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definition_levels.push(definition);
        if let Some(levels) = &mut self.repetition_levels {
            levels.push(repetition);
        }
        self.row_count += usize::from(repetition == 0);
    }

    /// Returns about the bytes that the value takes. An error leaves the chunk unchanged.
    #[inline]
    pub(super) fn push(&mut self, value: &Value<'_>, repetition: i16) -> Result<usize, Misfit> {
        match (&mut self.values, self.leaf, value) {
            (_, _, Value::String(text) | Value::Json(text)) => return self.push_bytes(text.as_bytes(), repetition),
            (_, Leaf::Bytes, Value::Bytes(bytes)) => return self.push_bytes(bytes, repetition),
            (Values::Int64(values), Leaf::Int64, Value::Int(number)) => values.push(*number),
            (Values::Int32(values), Leaf::Int32, Value::Int(number)) => values.push(narrow((*number).into())?),
            (Values::Bool(values), _, Value::Bool(flag)) => values.push(*flag),
            (Values::Float(values), _, Value::Float(number)) => values.push(*number),
            (Values::Double(values), _, Value::Double(number)) => values.push(*number),
            (Values::Double(values), _, Value::Float(number)) => values.push((*number).into()),
            (Values::Double(values), _, Value::Int(number)) => values.push(narrow::<i32>((*number).into())?.into()),
            (Values::Int32(values), Leaf::Date, Value::Date(days)) => values.push(*days),
            (Values::Int64(values), Leaf::Time, Value::Time(micros @ 0..DAY_MICROS)) => values.push(*micros),
            (_, Leaf::Time, Value::Time(_)) => return Err("a time of day is not within 24 hours"),
            (Values::Int64(values), Leaf::Timestamp { .. }, Value::Timestamp { count, unit, .. }) => {
                values.push(micros(*count, *unit)?);
            }
            (values, Leaf::Decimal { precision, scale }, _) => match (values, unscaled(value, precision, scale)?) {
                (Values::Int32(values), number) => values.push(narrow(number)?),
                (Values::Int64(values), number) => values.push(narrow(number)?),
                (Values::Int128(values), number) => values.push(number),
                _ => return Err(WRONG_TYPE),
            },
            _ => return Err(WRONG_TYPE),
        }
        self.push_levels(self.defined, repetition);
        Ok(ENTRY_BYTES)
    }

    #[inline]
    pub(super) fn push_bytes(&mut self, bytes: &[u8], repetition: i16) -> Result<usize, Misfit> {
        let Values::Bytes { data, ends } = &mut self.values else { return Err(WRONG_TYPE) };
        data.extend_from_slice(bytes);
        ends.push(data.len());
        self.push_levels(self.defined, repetition);
        Ok(ENTRY_BYTES + bytes.len())
    }

    /// Removes the entries after the first `row_count` rows.
    pub(super) fn truncate(&mut self, row_count: usize) {
        while self.row_count > row_count {
            if self.definition_levels.pop() == Some(self.defined) {
                self.values.pop();
            }
            let repetition = self.repetition_levels.as_mut().and_then(Vec::pop).unwrap_or(0);
            self.row_count -= usize::from(repetition == 0);
        }
    }
}

fn narrow<T: TryFrom<i128>>(number: i128) -> Result<T, Misfit> {
    T::try_from(number).map_err(|_| "a number is too large for its column")
}

fn micros(count: i128, unit: TimeUnit) -> Result<i64, Misfit> {
    let micros = match unit {
        TimeUnit::Millis => count.saturating_mul(1_000),
        TimeUnit::Micros => count,
        TimeUnit::Nanos => return Err(WRONG_TYPE),
    };
    i64::try_from(micros).map_err(|_| "a timestamp is outside the range of its column")
}

fn unscaled(value: &Value<'_>, precision: u32, scale: u32) -> Result<i128, Misfit> {
    let (number, own_scale) = match *value {
        Value::Decimal { unscaled, scale } => (unscaled, scale),
        Value::Int(number) => (number.into(), 0),
        Value::UInt(number) => (number.into(), 0),
        _ => return Err(WRONG_TYPE),
    };
    let scaled = scale.checked_sub(own_scale).and_then(|digits| number.checked_mul(10_i128.pow(digits)));
    scaled
        .filter(|number| number.unsigned_abs() < 10_u128.pow(precision))
        .ok_or("a decimal has more digits than its schema allows")
}

pub(super) const WRONG_TYPE: Misfit = "a value does not have the type of its field";
pub(super) const LEVEL_BYTES: usize = 4;
const ENTRY_BYTES: usize = LEVEL_BYTES + 8;
const DAY_MICROS: i64 = 86_400_000_000;
