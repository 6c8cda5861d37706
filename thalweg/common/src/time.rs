//! Parses and formats points in time and spans.

use std::borrow::Cow;

use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, ZonedDateTime};
use thalweg_model::Timestamp;
use thalweg_world::Clock;

/// Reads milliseconds since 1970, or an ISO 8601 date with an optional time, fraction, offset and `[Zone/Name]`. The
/// default zone is UTC.
pub fn parse(text: &str) -> Option<Timestamp> {
    let ms = text.parse().ok().or_else(|| i64::try_from(since_epoch(text.trim())?.as_millis()).ok())?;
    (ms >= 0).then_some(Timestamp(ms))
}

/// Reads a date as [`parse`] does, to the nanosecond and also before 1970.
pub(crate) fn since_epoch(text: &str) -> Option<SignedDuration> {
    if text.ends_with(']') {
        return Some(text.parse::<ZonedDateTime>().ok()?.timestamp().as_duration());
    }
    let text = text.strip_suffix('Z').or(text.strip_suffix(" UTC")).unwrap_or(text);
    let mut text = Cow::Borrowed(text);
    if text.contains(' ') {
        text = text.replace(" +", "+").replace(" -", "-").replace(' ', "T").into();
    }
    // RFC 3339 allows a fraction of any length, and jiff one of nanoseconds.
    if let Some(start) = text.find(['.', ',']).map(|point| point + 1) {
        let digit_count = text[start..].bytes().take_while(u8::is_ascii_digit).count();
        if digit_count > 9 {
            text.to_mut().replace_range(start + 9..start + digit_count, "");
        }
    }
    let (civil, offset_s) = match Pieces::parse(&*text) {
        Ok(pieces) => (
            DateTime::from_parts(pieces.date(), pieces.time().unwrap_or(Time::MIN)),
            pieces.to_numeric_offset().map_or(0, |offset| offset.seconds()),
        ),
        // These formats allow fields without a leading zero.
        Err(_) => (["%FT%T", "%FT%R", "%F"].iter().find_map(|format| DateTime::strptime(format, &*text).ok())?, 0),
    };
    let since_epoch = civil.duration_since(jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0));
    Some(since_epoch - SignedDuration::from_secs(offset_s.into()))
}

/// This machine's clock.
pub fn now() -> Timestamp {
    Clock::real().wall()
}

/// `2026-01-31T13:05:09Z`, or `@MILLISECONDS` beyond the year 9999.
pub fn format(time: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(time.0).map_or_else(|_| format!("@{}", time.0), |time| format!("{time:.0}"))
}

/// As [`format()`], with milliseconds: `2026-01-31T13:05:09.250Z`.
pub fn format_ms(time: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(time.0).map_or_else(|_| format!("@{}", time.0), |time| format!("{time:.3}"))
}

/// A span as people say it: `850 ms`, `3.2 s`, `4 min 10 s`, `2 h 5 min`, `3 d 4 h`.
pub fn span(ms: i64) -> String {
    let seconds = ms / 1_000;
    match ms {
        ..=999 => format!("{ms} ms"),
        1_000..=59_999 => format!("{}.{} s", seconds, ms / 100 % 10),
        60_000..=3_599_999 => format!("{} min {} s", seconds / 60, seconds % 60),
        3_600_000..=86_399_999 => format!("{} h {} min", seconds / 3_600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3_600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::duration_ms;

    #[test]
    fn dates_and_milliseconds_are_read() {
        for (text, ms) in [
            ("0", 0),
            ("1970-1-2 0:1", 86_460_000),
            ("1970-1-2Z", 86_400_000),
            ("1970-01-01T00:00:01.250", 1_250),
            ("1970-01-01 00:00:01,250 UTC", 1_250),
            ("1970-01-01T01:00:01+01:00", 1_000),
            ("1970-01-01 00:00:00 -0100", 3_600_000),
            ("1970-01-01T00:01[UTC]", 60_000),
            ("9999-12-31", 253_402_214_400_000),
            ("1700000000123", 1_700_000_000_123),
            ("1970-01-01", 0),
            ("2000-03-01", 951_868_800_000),
            ("2024-02-29T12:34:56Z", 1_709_210_096_000),
            ("2026-12-31 23:59", 1_798_761_540_000),
        ] {
            assert_eq!(parse(text), Some(Timestamp(ms)), "{text}");
        }
    }

    #[test]
    fn times_are_written_as_they_are_read() {
        for text in ["1970-01-01T00:00:00Z", "2000-02-29T23:59:59Z", "2024-12-31T00:00:01Z", "2026-01-01T12:00:00Z"] {
            assert_eq!(format(parse(text).unwrap()), text);
        }
    }

    #[test]
    fn durations_are_read_and_spans_said() {
        assert_eq!(
            ["500ms", "90s", "15m", "6h", "2d"].map(duration_ms),
            [500, 90_000, 900_000, 21_600_000, 172_800_000].map(Some)
        );
        assert_eq!(["", "5", "h", "-5s", "1,5h", "99999999999999999d"].map(duration_ms), [None; 6]);
        let spans = [0, 999, 3_249, 250_000, 7_500_000, 273_600_000].map(span);
        assert_eq!(spans, ["0 ms", "999 ms", "3.2 s", "4 min 10 s", "2 h 5 min", "3 d 4 h"]);
    }

    #[test]
    fn an_invalid_time_is_none() {
        for text in ["", "-5", "yesterday", "2023-02-29", "2023-13-01", "2023-01-01T24:00", "2023-1", "2023-01-01T"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
