//! A value as JSON text, for a column whose versions have no common type.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use serde::Serialize;

use super::chunk::{Misfit, WRONG_TYPE};
use super::shred::{ROW_BYTES_MAX, TOO_LARGE};
use crate::{Type, Value};

/// Bytes become base64. Decimals, times and numbers that are not finite become strings.
pub(super) fn write(out: &mut Vec<u8>, kind: &Type, value: &Value<'_>) -> Result<(), Misfit> {
    match (value, kind) {
        (Value::Null, _) => scalar(out, &()),
        (Value::Bool(flag), _) => scalar(out, flag),
        (Value::Int(number), _) => scalar(out, number),
        (Value::UInt(number), _) => scalar(out, number),
        (Value::Float(number), _) if number.is_finite() => scalar(out, number),
        (Value::Double(number), _) if number.is_finite() => scalar(out, number),
        (Value::Float(number), _) => scalar(out, &not_finite((*number).into())),
        (Value::Double(number), _) => scalar(out, &not_finite(*number)),
        (Value::String(text), _) => scalar(out, text),
        (Value::Bytes(bytes), _) => scalar(out, &STANDARD.encode(bytes)),
        (Value::Decimal { unscaled, scale }, _) => scalar(out, &decimal(*unscaled, *scale as usize)),
        (Value::Date(days), _) => scalar(out, &civil(i128::from(*days) * DAY_NANOS)?.date().to_string()),
        (Value::Time(micros), _) => match i128::from(*micros) * 1_000 {
            nanos @ 0..DAY_NANOS => scalar(out, &civil(nanos)?.time().to_string()),
            _ => Err(OUT_OF_RANGE),
        },
        (Value::Timestamp { count, unit, is_utc }, _) => {
            let nanos = count.saturating_mul(unit.nanoseconds());
            scalar(out, &format!("{}{}", civil(nanos)?, if *is_utc { "Z" } else { "" }))
        }
        (Value::Json(text), _) => {
            out.extend_from_slice(text.as_bytes());
            Ok(())
        }
        (Value::List(values), Type::List(kind)) => {
            members(out, *b"[]", values.iter().map(|value| (None, &**kind, value)))
        }
        (Value::Map(entries), Type::Map(kind)) => {
            members(out, *b"{}", entries.iter().map(|(key, value)| (Some(&**key), &**kind, value)))
        }
        (Value::Record(values), Type::Record(fields)) if values.len() == fields.len() => {
            let named = fields.iter().zip(values).map(|(field, value)| (Some(field.name.as_str()), &field.kind, value));
            members(out, *b"{}", named)
        }
        (Value::List(_) | Value::Map(_) | Value::Record(_), _) => Err(WRONG_TYPE),
    }
}

fn members<'a>(
    out: &mut Vec<u8>,
    [open, close]: [u8; 2],
    members: impl Iterator<Item = (Option<&'a str>, &'a Type, &'a Value<'a>)>,
) -> Result<(), Misfit> {
    out.push(open);
    for (index, (name, kind, value)) in members.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        if let Some(name) = name {
            scalar(out, &name)?;
            out.push(b':');
        }
        write(out, kind, value)?;
        if out.len() > ROW_BYTES_MAX {
            return Err(TOO_LARGE);
        }
    }
    out.push(close);
    Ok(())
}

fn scalar(out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), Misfit> {
    serde_json::to_writer(out, value).map_err(|_| WRONG_TYPE)
}

fn not_finite(number: f64) -> &'static str {
    match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

fn decimal(unscaled: i128, scale: usize) -> String {
    let digits = unscaled.unsigned_abs().to_string();
    let digits = "0".repeat((scale + 1).saturating_sub(digits.len())) + &digits;
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    format!("{}{whole}{}{fraction}", if unscaled < 0 { "-" } else { "" }, if scale > 0 { "." } else { "" })
}

/// The date and time at `nanos` after 1970-01-01T00:00.
fn civil(nanos: i128) -> Result<DateTime, Misfit> {
    let seconds = i64::try_from(nanos.div_euclid(SECOND_NANOS)).map_err(|_| OUT_OF_RANGE)?;
    let since = SignedDuration::new(seconds, nanos.rem_euclid(SECOND_NANOS) as i32);
    date(1970, 1, 1).at(0, 0, 0, 0).checked_add(since).map_err(|_| OUT_OF_RANGE)
}

const OUT_OF_RANGE: Misfit = "a date or time is outside the range of its column";
const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;
