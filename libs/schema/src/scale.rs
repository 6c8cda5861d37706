//! What a stored number counts. A reader with another scale decodes it without an error, and gets another value.

use std::fmt;

use crate::columns::conversion::Conversion;
use crate::{Incompatibility, TimeUnit};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Scale {
    /// Digits after the point.
    Decimal(u32),
    /// Each value holds its own scale.
    BigDecimal,
    Days,
    TimeOfDay(TimeUnit),
    Timestamp {
        unit: TimeUnit,
        is_utc: bool,
    },
    Duration(TimeUnit),
}

impl Scale {
    /// `name` is that of a schema of Kafka Connect, and `parameter` the `scale` among its `connect.parameters`.
    pub(crate) fn of_connect(name: &str, parameter: Option<&str>) -> Option<Scale> {
        Some(match name {
            "org.apache.kafka.connect.data.Decimal" => Scale::Decimal(parameter?.parse().ok()?),
            "io.debezium.time.MicroDuration" => Scale::Duration(TimeUnit::Micros),
            "io.debezium.time.NanoDuration" => Scale::Duration(TimeUnit::Nanos),
            _ => match Conversion::of_connect(name)? {
                Conversion::Date => Scale::Days,
                Conversion::Timestamp { unit, is_utc } => Scale::Timestamp { unit, is_utc },
                Conversion::TimeAsText(unit) => Scale::TimeOfDay(unit),
                Conversion::ZonedTimestamp => return None,
            },
        })
    }

    /// The rule and the message for a reader with this scale.
    pub(crate) fn describe_change(self, written: Scale) -> (&'static str, String) {
        let rule = match self {
            Scale::Decimal(_) | Scale::BigDecimal => DECIMAL_RULE,
            Scale::Days | Scale::TimeOfDay(_) | Scale::Timestamp { .. } | Scale::Duration(_) => TIME_RULE,
        };
        let message = format!(
            "the reader would take the writer's {written} for {self}; use a new field, or, if every consumer decodes \
             with the writer's schema, set the subject's compatibility to NONE for this version"
        );
        (rule, message)
    }
}

impl fmt::Display for Scale {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, unit) = match *self {
            Scale::Decimal(scale) => return write!(formatter, "decimals of scale {scale}"),
            Scale::BigDecimal => return formatter.write_str("big-decimals"),
            Scale::Days => return formatter.write_str("days"),
            Scale::TimeOfDay(unit) => ("times of day", unit),
            Scale::Timestamp { unit, is_utc: true } => ("UTC timestamps", unit),
            Scale::Timestamp { unit, is_utc: false } => ("local timestamps", unit),
            Scale::Duration(unit) => ("durations", unit),
        };
        let unit = match unit {
            TimeUnit::Millis => "milliseconds",
            TimeUnit::Micros => "microseconds",
            TimeUnit::Nanos => "nanoseconds",
        };
        write!(formatter, "{kind} in {unit}")
    }
}

impl Incompatibility {
    /// Whether the reader would get another value, instead of an error.
    pub fn is_changed_scale(&self) -> bool {
        [DECIMAL_RULE, TIME_RULE].contains(&self.rule)
    }
}

const DECIMAL_RULE: &str = "DECIMAL_SCALE_CHANGED";
const TIME_RULE: &str = "TIME_UNIT_CHANGED";
