//! A position in a log, such as an offset or a time, and its offset in each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use thalweg_client::{Client, Isolation, ListedOffset, OffsetSpec};
use thalweg_common::{time, values};
use thalweg_model::collect::CollectTree;
use thalweg_model::{Offset, Timestamp, TopicPartition};

use crate::failure::Failure;

/// The value of `--to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Earliest,
    Latest,
    At(Offset),
    /// Records forward, or back.
    By(i64),
    Time(Timestamp),
    /// Milliseconds before now.
    Ago(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        let unknown = || {
            format!(
                "'{text}' is not a position; use earliest, latest, an offset (123, -10), a time (2026-01-31T12:00, \
                 @1767225600000) or an age (90s, 1h30m, 7d)"
            )
        };
        match text.to_ascii_lowercase().as_str() {
            "earliest" | "beginning" | "start" | "oldest" => return Ok(Position::Earliest),
            "latest" | "end" | "newest" => return Ok(Position::Latest),
            _ => {}
        }
        if let Some(time) = text.strip_prefix('@') {
            let as_ms = time.parse::<i64>().ok().map(|seconds| seconds.saturating_mul(1_000));
            if let Some(ms) = as_ms.filter(|ms| plausible_ms(time::now()).contains(ms)) {
                return Err(format!("@ takes milliseconds, and {time} looks like seconds; for that time use @{ms}"));
            }
            let ago = time.strip_prefix('-').and_then(values::duration_ms).map(Position::Ago);
            return ago.or_else(|| time::parse(time).map(Position::Time)).ok_or_else(unknown);
        }
        if text.starts_with(['+', '-']) {
            return text.parse().map(Position::By).map_err(|_| unknown());
        }
        if let Ok(offset) = text.parse::<i64>() {
            return Ok(Position::At(Offset(offset)));
        }
        let ago = values::duration_ms(text.trim_end_matches(" ago")).map(Position::Ago);
        ago.or_else(|| time::parse(text).map(Position::Time)).ok_or_else(unknown)
    }
}

impl Position {
    /// The time that it stands for at `now`, if it is a time or an age.
    pub fn time(self, now: Timestamp) -> Option<Timestamp> {
        match self {
            Position::Time(time) => Some(time),
            Position::Ago(ms) => Some(Timestamp(now.0.saturating_sub(ms).max(0))),
            Position::Earliest | Position::Latest | Position::At(_) | Position::By(_) => None,
        }
    }
}

/// The offsets that resolve one position in each of several partitions.
#[derive(Debug)]
pub struct LogOffsets {
    position: Position,
    starts: BTreeMap<TopicPartition, ListedOffset>,
    ends: BTreeMap<TopicPartition, ListedOffset>,
    /// Only for a position in time.
    at_time: BTreeMap<TopicPartition, ListedOffset>,
}

impl LogOffsets {
    /// # Errors
    /// A partition whose leader does not answer.
    pub async fn ask(
        client: &Client,
        partitions: &BTreeSet<TopicPartition>,
        position: Position,
        isolation: Isolation,
    ) -> Result<LogOffsets, Failure> {
        let ask = |spec: OffsetSpec| {
            let specs: BTreeMap<TopicPartition, OffsetSpec> =
                partitions.iter().map(|tp| (tp.clone(), spec)).collect_tree();
            async move { client.list_offsets(&specs, isolation).await }
        };
        // Read the end first. Else: 1. no record is as new as the time; 2. records are appended; 3. the end, which then
        // stands for the time, lies after them; 4. a trim deletes records that are newer than the time.
        let ends = ask(OffsetSpec::Latest).await?;
        let at_time = match position.time(time::now()) {
            Some(time) => ask(OffsetSpec::AtTime(time)).await?,
            None => BTreeMap::new(),
        };
        Ok(LogOffsets { position, starts: ask(OffsetSpec::Earliest).await?, ends, at_time })
    }

    /// The first readable offset.
    pub fn start(&self, tp: &TopicPartition) -> Option<Offset> {
        Some(self.starts.get(tp)?.offset)
    }

    /// Where the next record will be.
    pub fn end(&self, tp: &TopicPartition) -> Option<Offset> {
        Some(self.ends.get(tp)?.offset)
    }

    /// The position, within the log. `None` if it counts from `from` and that is not known, or the log is not.
    pub fn resolve(&self, tp: &TopicPartition, from: Option<Offset>) -> Option<Offset> {
        let (start, end) = (self.start(tp)?, self.end(tp)?);
        let wanted = match self.position {
            Position::Earliest => start,
            Position::Latest => end,
            Position::At(offset) => offset,
            Position::By(count) => Offset(from?.0.saturating_add(count)),
            // Nothing is as late as that: what comes next is.
            Position::Time(_) | Position::Ago(_) => {
                self.at_time.get(tp).map(|found| found.offset).filter(|offset| *offset >= Offset::ZERO).unwrap_or(end)
            }
        };
        Some(wanted.max(start).min(end))
    }

    /// Whether [`LogOffsets::resolve`] has to cut the position back to the log end. A past time never counts as beyond the end.
    pub fn beyond_end(&self, tp: &TopicPartition, from: Option<Offset>, now: Timestamp) -> Option<BeyondEnd> {
        let end = self.end(tp)?;
        let (what, time_meant) = match self.position {
            Position::At(offset) if offset > end => (format!("offset {offset}"), as_time(offset.0, now)),
            Position::By(0) if from? > end => (format!("offset {}", from?), None),
            Position::By(count) if from?.0.saturating_add(count) > end.0 => {
                (format!("offset {}{count:+}", from?), None)
            }
            Position::Time(at) if at > now && self.resolve(tp, from) == Some(end) => {
                (format!("a time {} in the future (the command line's times are UTC)", time::span(at.0 - now.0)), None)
            }
            Position::Earliest
            | Position::Latest
            | Position::At(_)
            | Position::By(_)
            | Position::Time(_)
            | Position::Ago(_) => {
                return None;
            }
        };
        Some(BeyondEnd { problem: format!("{what} is beyond the end of {tp}, which is offset {end}"), time_meant })
    }
}

/// A position after the last record of a partition.
#[derive(Debug)]
pub struct BeyondEnd {
    pub problem: String,
    /// How to write it as a time, if it is an offset that reads as a date or a Unix time.
    pub time_meant: Option<String>,
}

impl BeyondEnd {
    /// The error for the value of `flag`.
    pub fn refusal(&self, flag: &str) -> Failure {
        let time =
            self.time_meant.as_ref().map(|time| format!("for that time use {flag} {time}, ")).unwrap_or_default();
        Failure::failed(format!("{}; nothing was changed: {time}for the end use {flag} latest", self.problem))
    }
}

/// Reads `YYYYMMDD`, Unix seconds or Unix milliseconds, from 2010 to a year from now.
pub fn as_time(number: i64, now: Timestamp) -> Option<String> {
    let date = format!("{}-{:02}-{:02}", number / 10_000, number / 100 % 100, number % 100);
    let plausible = plausible_ms(now);
    if time::parse(&date).is_some_and(|at| plausible.contains(&at.0)) {
        return Some(date);
    }
    [number, number.saturating_mul(1_000)].into_iter().find(|ms| plausible.contains(ms)).map(|ms| format!("@{ms}"))
}

fn plausible_ms(now: Timestamp) -> std::ops::Range<i64> {
    START_OF_2010_MS..now.0.saturating_add(YEAR_MS)
}

const START_OF_2010_MS: i64 = 1_262_304_000_000;
const YEAR_MS: i64 = 366 * 86_400_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_outside_the_log_is_its_nearest_end() {
        let tp = thalweg_client::consumer::topic_partition("t", 0).unwrap();
        let listed = |offset| {
            let (timestamp, leader_epoch) = (Timestamp::NONE, thalweg_model::LeaderEpoch(0));
            [(tp.clone(), ListedOffset { offset: Offset(offset), timestamp, leader_epoch })].into()
        };
        let to = |position, from: Option<i64>, at_time| {
            let logs = LogOffsets { position, starts: listed(10), ends: listed(20), at_time: listed(at_time) };
            logs.resolve(&tp, from.map(Offset)).map(|offset| offset.0)
        };
        assert_eq!(to(Position::At(Offset(5)), None, -1), Some(10));
        assert_eq!(to(Position::By(i64::MAX), Some(15), -1), Some(20));
        assert_eq!(to(Position::By(-3), Some(15), -1), Some(12));
        assert_eq!(to(Position::By(1), None, -1), None);
        assert_eq!(to(Position::Ago(1), None, -1), Some(20), "later than every record");
        assert_eq!(to(Position::Ago(1), None, 13), Some(13));
    }

    #[test]
    fn places_are_read() {
        for (text, position) in [
            ("earliest", Position::Earliest),
            ("end", Position::Latest),
            ("123", Position::At(Offset(123))),
            ("-10", Position::By(-10)),
            ("+10", Position::By(10)),
            ("@5", Position::Time(Timestamp(5))),
            ("1970-01-02", Position::Time(Timestamp(86_400_000))),
            ("@-1m", Position::Ago(60_000)),
            ("2 minutes ago", Position::Ago(120_000)),
            ("90s", Position::Ago(90_000)),
            ("2d", Position::Ago(172_800_000)),
        ] {
            assert_eq!(text.parse(), Ok(position), "{text}");
        }
        for text in ["", "x", "-", "1.5", "5y", "@", "-1h"] {
            assert!(text.parse::<Position>().unwrap_err().contains("earliest"), "{text}");
        }
    }
}
