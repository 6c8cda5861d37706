//! The types of leaf columns, and the narrowest one that holds the values of several types exactly.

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
    /// `types` holds no [`Type::Null`].
    pub(super) fn holding(types: &[&Type]) -> Leaf {
        types.iter().copied().map(Leaf::of).reduce(Leaf::widen).unwrap_or(Leaf::Json)
    }

    fn of(kind: &Type) -> Leaf {
        match *kind {
            Type::Bool => Leaf::Bool,
            Type::Int32 => Leaf::Int32,
            Type::Int64 => Leaf::Int64,
            Type::UInt64 => Leaf::decimal(20, 0),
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

    fn widen(self, other: Leaf) -> Leaf {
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

const PRECISION_MAX: u32 = 38;
