//! The types of leaf columns, and the narrowest one that holds the values of several types exactly.

use super::hint::PRECISION_MAX;
use super::matching::Part;
use super::stored::Target;
use crate::Type;

/// The types that both DuckDB and version 2 of Iceberg read exactly. Closed, because a writer must handle every variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaf {
    Bool,
    Int32,
    Int64,
    Float,
    Double,
    String,
    Bytes,
    /// Also unsigned 64-bit integers. Stored in 32 bits up to 9 digits, in 64 bits up to 18, and else in 16 bytes.
    Decimal {
        precision: u32,
        scale: u32,
    },
    Date,
    /// Microseconds.
    Time,
    /// Microseconds.
    Timestamp {
        is_utc: bool,
    },
    /// JSON text.
    Json,
}

impl Leaf {
    /// `parts` holds no [`Type::Null`].
    pub(super) fn holding(parts: &[Part<'_>], numbers_as_text: bool) -> Leaf {
        let leaves = parts
            .iter()
            .map(|part| if numbers_as_text && part.number().is_some() { Leaf::String } else { Leaf::of(*part) });
        let scale = leaves.clone().try_fold(0, |scale: u32, leaf| Some(scale.max(leaf.digits()?.1)));
        match scale.filter(|_| parts.iter().copied().any(is_unbounded)) {
            Some(scale) => Leaf::Decimal { precision: PRECISION_MAX, scale },
            None => leaves.reduce(Leaf::widen).unwrap_or(Leaf::Json),
        }
    }

    /// Widens a stored column for `part`, if readers then still get the earlier rows exactly.
    ///
    /// Source: "Schema Evolution" in the Iceberg specification, and DuckDB's `union_by_name`. That reads numbers as
    /// text, but fails on a string that it must read as bytes.
    pub(super) fn promoted(self, part: Part<'_>, target: Target) -> Leaf {
        let wider = self.widen(Leaf::of(part));
        let is_allowed = match (self, wider) {
            (Leaf::Int32, Leaf::Int64) | (Leaf::Float, Leaf::Double) => true,
            (Leaf::Decimal { scale, .. }, Leaf::Decimal { scale: next, .. }) => {
                scale == next || target == Target::Files
            }
            (Leaf::Bool | Leaf::Int32 | Leaf::Int64 | Leaf::Float | Leaf::Double | UNSIGNED, _) => {
                target == Target::Files
            }
            _ => false,
        };
        if is_allowed { wider } else { self }
    }

    pub(super) fn of(part: Part<'_>) -> Leaf {
        if let Some(number) = part.number() {
            return Leaf::Decimal { precision: number.precision.unwrap_or(PRECISION_MAX), scale: number.scale };
        }
        match *part.kind {
            Type::Bool => Leaf::Bool,
            Type::Int32 => Leaf::Int32,
            Type::Int64 => Leaf::Int64,
            Type::UInt64 => UNSIGNED,
            Type::Float => Leaf::Float,
            Type::Double => Leaf::Double,
            Type::String => Leaf::String,
            Type::Bytes => Leaf::Bytes,
            Type::Decimal { precision, scale } => Leaf::decimal(precision.saturating_sub(scale), scale),
            Type::Date => Leaf::Date,
            Type::Time => Leaf::Time,
            Type::Timestamp { is_utc, .. } => Leaf::Timestamp { is_utc },
            Type::Null | Type::List(_) | Type::Map(_) | Type::Record(_) | Type::Json => Leaf::Json,
        }
    }

    pub(super) fn widen(self, other: Leaf) -> Leaf {
        match (self, other) {
            _ if self == other => self,
            (Leaf::Int32 | Leaf::Int64, Leaf::Int32 | Leaf::Int64) => Leaf::Int64,
            (Leaf::Int32 | Leaf::Float | Leaf::Double, Leaf::Int32 | Leaf::Float | Leaf::Double) => Leaf::Double,
            (Leaf::String | Leaf::Bytes, Leaf::String | Leaf::Bytes) => Leaf::Bytes,
            _ => match self.digits().zip(other.digits()) {
                Some((a, b)) => Leaf::decimal(a.0.max(b.0), a.1.max(b.1)),
                None => Leaf::Json,
            },
        }
    }

    /// Before and after the decimal point.
    fn digits(self) -> Option<(u32, u32)> {
        match self {
            Leaf::Int32 => Some((10, 0)),
            Leaf::Int64 => Some((19, 0)),
            Leaf::Decimal { precision, scale } => Some((precision - scale, scale)),
            _ => None,
        }
    }

    fn decimal(whole_digits: u32, scale: u32) -> Leaf {
        match whole_digits.saturating_add(scale).max(1) {
            precision @ ..=PRECISION_MAX => Leaf::Decimal { precision, scale },
            _ => Leaf::Json,
        }
    }
}

fn is_unbounded(part: Part<'_>) -> bool {
    part.number().is_some_and(|number| number.precision.is_none())
}

const UNSIGNED: Leaf = Leaf::Decimal { precision: 20, scale: 0 };
