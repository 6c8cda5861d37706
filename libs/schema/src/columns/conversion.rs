//! Dates and times whose columns have another type than their decoded values.
//!
//! Source: "Temporal types" in the documentation of Debezium's connectors.

use super::Leaf;
use super::chunk::{Misfit, WRONG_TYPE};
use crate::{TimeUnit, Type, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Conversion {
    /// From days since 1970.
    Date,
    /// From units since 1970.
    Timestamp { unit: TimeUnit, is_utc: bool },
    /// From ISO 8601 with an offset. It loses the offset, so a further column keeps the text.
    ZonedTimestamp,
    /// From units since midnight, to text. MySQL's times can be negative or exceed a day, and Spark has no type for any.
    TimeAsText(TimeUnit),
}

impl Conversion {
    /// `name` is that of a schema of Kafka Connect.
    pub(crate) fn of_connect(name: &str) -> Option<Conversion> {
        let debezium = name.strip_prefix("io.debezium.time.");
        let timestamp = |unit| Conversion::Timestamp { unit, is_utc: debezium.is_none() };
        Some(match debezium.or_else(|| name.strip_prefix("org.apache.kafka.connect.data."))? {
            "Date" => Conversion::Date,
            "Timestamp" => timestamp(TimeUnit::Millis),
            "MicroTimestamp" => timestamp(TimeUnit::Micros),
            "NanoTimestamp" => timestamp(TimeUnit::Nanos),
            "ZonedTimestamp" => Conversion::ZonedTimestamp,
            "Time" => Conversion::TimeAsText(TimeUnit::Millis),
            "MicroTime" => Conversion::TimeAsText(TimeUnit::Micros),
            "NanoTime" => Conversion::TimeAsText(TimeUnit::Nanos),
            _ => return None,
        })
    }

    /// Whether a name can mean this on a field of that type.
    pub(crate) fn reads(self, kind: &Type) -> bool {
        if self == Conversion::ZonedTimestamp {
            *kind == Type::String
        } else {
            matches!(kind, Type::Int32 | Type::Int64)
        }
    }

    pub(super) fn leaf(self) -> Leaf {
        match self {
            Conversion::Date => Leaf::Date,
            Conversion::Timestamp { is_utc, .. } => Leaf::Timestamp { is_utc },
            Conversion::ZonedTimestamp => Leaf::Timestamp { is_utc: true },
            Conversion::TimeAsText(_) => Leaf::String,
        }
    }

    pub(super) fn has_nanos(self) -> bool {
        matches!(self, Conversion::Timestamp { unit: TimeUnit::Nanos, .. })
    }

    pub(super) fn apply(self, value: &Value<'_>) -> Result<Value<'static>, Misfit> {
        Ok(match (self, value) {
            (Conversion::Date, &Value::Int(days)) => {
                Value::Date(days.try_into().map_err(|_| "a date is outside the range of its column")?)
            }
            (Conversion::Timestamp { unit, is_utc }, &Value::Int(count)) => {
                let unit = if INFINITIES.contains(&count) { unit.max(TimeUnit::Micros) } else { unit };
                Value::Timestamp { count: count.into(), unit, is_utc }
            }
            (Conversion::ZonedTimestamp, Value::String(text)) => match text.parse::<jiff::Timestamp>() {
                Ok(time) => {
                    let count = time.as_nanosecond().div_euclid(1_000);
                    Value::Timestamp { count, unit: TimeUnit::Micros, is_utc: true }
                }
                Err(_) => Value::Null,
            },
            (Conversion::TimeAsText(unit), &(Value::Int(count) | Value::Time(count))) => {
                Value::String(time_text(count, unit).into())
            }
            _ => return Err(WRONG_TYPE),
        })
    }
}

/// The times of one day have one length, so they sort as text.
fn time_text(count: i64, unit: TimeUnit) -> String {
    let nanos = (i128::from(count) * unit.nanoseconds()).abs();
    let (seconds, fraction) = (nanos / 1_000_000_000, nanos % 1_000_000_000);
    let (fraction, digits) = if unit == TimeUnit::Nanos { (fraction, 9) } else { (fraction / 1_000, 6) };
    let sign = if count < 0 { "-" } else { "" };
    format!("{sign}{:02}:{:02}:{:02}.{fraction:0digits$}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// Debezium sends these for PostgreSQL's infinite timestamps in any unit. As milliseconds, they would overflow the column.
const INFINITIES: [i64; 2] = [-9_223_372_036_832_400_000, 9_223_372_036_825_200_000];
