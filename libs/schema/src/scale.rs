//! What a stored number counts. A reader with another scale decodes it without an error, and gets another value.

use std::fmt;

use crate::TimeUnit;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scale {
    /// Digits after the point.
    Decimal(u32),
    /// Each value holds its own scale.
    BigDecimal,
    Days,
    Time(TimeUnit),
}

impl Scale {
    /// The rule and the message for a reader with this scale.
    pub(crate) fn describe_change(self, written: Scale) -> (&'static str, String) {
        let rule = match self {
            Scale::Decimal(_) | Scale::BigDecimal => "DECIMAL_SCALE_CHANGED",
            Scale::Days | Scale::Time(_) => "TIME_UNIT_CHANGED",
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
        formatter.write_str(match self {
            Scale::Decimal(scale) => return write!(formatter, "decimals of scale {scale}"),
            Scale::BigDecimal => "big-decimals",
            Scale::Days => "days",
            Scale::Time(TimeUnit::Millis) => "milliseconds",
            Scale::Time(TimeUnit::Micros) => "microseconds",
            Scale::Time(TimeUnit::Nanos) => "nanoseconds",
        })
    }
}
