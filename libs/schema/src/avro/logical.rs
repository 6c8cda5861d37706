//! Logical types: which ones are valid, and their text. The specification says to ignore an unknown or invalid one.

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use super::binary::{Fault, Input};
use super::decimal::DIGITS_MAX;
use super::model::{Content, Temporal, Unit};
use crate::decimal::Decimal;
use crate::json_tree::{Kind, Tree};

pub(super) fn of_int(json: &Tree<'_>) -> Option<Temporal> {
    match json.text_of("logicalType")? {
        "date" => Some(Temporal::Date),
        "time-millis" => Some(Temporal::Time(Unit::Millis)),
        _ => None,
    }
}

pub(super) fn of_long(json: &Tree<'_>) -> Option<Temporal> {
    let name = json.text_of("logicalType")?;
    let unit = match name.strip_prefix("local-").unwrap_or(name) {
        "timestamp-millis" => Unit::Millis,
        "timestamp-micros" => Unit::Micros,
        "timestamp-nanos" => Unit::Nanos,
        _ => return (name == "time-micros").then_some(Temporal::Time(Unit::Micros)),
    };
    Some(Temporal::Timestamp { unit, is_utc: !name.starts_with("local-") })
}

/// Debezium marks dates and times only with `connect.name`. Looks into unions, arrays and maps.
///
/// `read` gets that name, and the `scale` among the `connect.parameters`.
pub(super) fn of_connect<T>(json: &Tree<'_>, read: fn(&str, Option<&str>) -> Option<T>) -> Option<T> {
    if let Some(branches) = json.as_array() {
        return branches.iter().find_map(|branch| of_connect(branch, read));
    }
    match json.member("items").or_else(|| json.member("values")) {
        Some(content) => of_connect(content, read),
        None => {
            read(json.text_of("connect.name")?, json.member("connect.parameters").and_then(|all| all.text_of("scale")))
        }
    }
}

/// `size` is that of a fixed.
pub(super) fn of_bytes(json: &Tree<'_>, size: Option<usize>) -> Content {
    match (json.text_of("logicalType"), size) {
        (Some("decimal"), _) => decimal(json, size).unwrap_or(Content::Opaque),
        (Some("big-decimal"), None) => Content::BigDecimal,
        (Some("uuid"), Some(16)) => Content::Uuid,
        (Some("duration"), Some(12)) => Content::Duration,
        _ => Content::Opaque,
    }
}

fn decimal(json: &Tree<'_>, size: Option<usize>) -> Option<Content> {
    let precision = count_of(json, "precision")?;
    let scale = if json.member("scale").is_some() { count_of(json, "scale")? } else { 0 };
    let fits = size.is_none_or(|size| f64::from(precision) <= (8.0 * size as f64 - 1.0) * std::f64::consts::LOG10_2);
    ((1..=DIGITS_MAX).contains(&precision) && scale <= precision && fits)
        .then_some(Content::Decimal { precision, scale })
}

/// A member that is an int and not negative.
pub(super) fn count_of(json: &Tree<'_>, key: &str) -> Option<u32> {
    let Tree { text: digits, kind: Kind::Number } = json.member(key)? else { return None };
    i32::try_from(Decimal::parse(digits)?.to_i64()?).ok()?.try_into().ok()
}

impl Temporal {
    /// ISO 8601. `None` outside the years 1 to 9999, or outside a day.
    pub(super) fn print(self, count: i64) -> Option<String> {
        let nanoseconds = i128::from(count) * i128::from(self.nanoseconds());
        let seconds = i64::try_from(nanoseconds.div_euclid(1_000_000_000)).ok()?;
        let duration = SignedDuration::new(seconds, nanoseconds.rem_euclid(1_000_000_000) as i32);
        let moment = EPOCH.checked_add(duration).ok().filter(|moment| moment.year() >= 1)?;
        match self {
            Temporal::Date => Some(moment.date().to_string()),
            Temporal::Time(_) => (moment.date() == EPOCH.date()).then(|| moment.time().to_string()),
            Temporal::Timestamp { is_utc, .. } => Some(format!("{moment}{}", if is_utc { "Z" } else { "" })),
        }
    }

    /// `None` also if the text says more than the type can hold: a finer unit, a time of day or an offset.
    pub(super) fn parse(self, text: &str) -> Option<i64> {
        let duration = match self {
            Temporal::Time(_) if text.contains(['+', '-', '[']) || !text.contains(':') => return None,
            Temporal::Time(_) => text.parse::<Time>().ok()?.duration_since(Time::MIN),
            Temporal::Date | Temporal::Timestamp { .. } => {
                let pieces = Pieces::parse(text).ok()?;
                let offset = pieces.to_numeric_offset();
                if offset.is_some() != matches!(self, Temporal::Timestamp { is_utc: true, .. }) {
                    return None;
                }
                let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::MIN)).duration_since(EPOCH);
                local - SignedDuration::from_secs(offset.map_or(0, |offset| offset.seconds().into()))
            }
        };
        let (nanoseconds, unit) = (duration.as_nanos(), i128::from(self.nanoseconds()));
        i64::try_from(nanoseconds / unit).ok().filter(|_| nanoseconds % unit == 0)
    }

    pub(super) fn example(self) -> String {
        let (what, nanoseconds) = match self {
            Temporal::Date => ("a date", 1_706_704_496_123_456_789),
            Temporal::Time(_) => ("a time", 45_296_123_456_789),
            Temporal::Timestamp { .. } => ("a timestamp", 1_706_704_496_123_456_789),
        };
        format!("{what} such as \"{}\"", self.print(nanoseconds / self.nanoseconds()).unwrap_or_default())
    }

    fn nanoseconds(self) -> i64 {
        match self {
            Temporal::Date => 86_400_000_000_000,
            Temporal::Time(unit) | Temporal::Timestamp { unit, .. } => unit.nanoseconds(),
        }
    }
}

/// The unscaled value as Avro bytes, then the scale as an int.
pub(super) fn big_decimal(bytes: &[u8]) -> Result<Decimal, Fault> {
    let mut input = Input(bytes);
    let number = Decimal::from_bytes(input.bytes()?, input.int()?.into())?;
    if input.0.is_empty() { Ok(number) } else { Err(Fault::new("a big-decimal has bytes after its scale")) }
}

/// Months, days and milliseconds.
pub(super) fn duration(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().map(|&part| u32::from_le_bytes(part))
}

/// `bytes` are those of a fixed of size 16.
pub(super) fn print_uuid(bytes: &[u8]) -> String {
    Uuid::from_slice(bytes).unwrap_or_default().to_string()
}

pub(super) fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    Some(text.parse::<Hyphenated>().ok()?.into_uuid().into_bytes())
}

pub(super) const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];
const EPOCH: DateTime = Date::constant(1970, 1, 1).at(0, 0, 0, 0);
