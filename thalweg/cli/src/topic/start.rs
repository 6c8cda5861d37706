//! Where to start and stop reading, as people write it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::str::FromStr;

use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::Gaps;
use thalweg_admin::position::{Position, as_time};
use thalweg_client::{Client, ClientError, Isolation, OffsetSpec, StartAt};
use thalweg_common::time;
use thalweg_model::collect::CollectTree;
use thalweg_model::{Offset, Timestamp, TopicPartition};

use crate::shared::output::note;

/// `-o` and `--to`: a place in every partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartPoint {
    Beginning,
    End,
    /// The group's committed offset.
    Stored,
    At(Offset),
    /// So many records before the end.
    BeforeEnd(i64),
    Time(Timestamp),
}

impl FromStr for StartPoint {
    type Err = String;

    fn from_str(text: &str) -> Result<StartPoint, String> {
        if matches!(text, "stored" | "committed") {
            return Ok(StartPoint::Stored);
        }
        // kcat writes a time as s@MILLISECONDS.
        let text = text.strip_prefix('s').filter(|rest| rest.starts_with('@')).unwrap_or(text);
        Ok(match text.parse()? {
            Position::Earliest => StartPoint::Beginning,
            Position::Latest => StartPoint::End,
            Position::At(offset) => StartPoint::At(offset),
            Position::By(count) if text.starts_with('-') => StartPoint::BeforeEnd(count.saturating_neg()),
            Position::By(offset) => StartPoint::At(Offset(offset)),
            Position::Time(time) => StartPoint::Time(time),
            Position::Ago(ms) => StartPoint::Time(Timestamp(time::now().0.saturating_sub(ms).max(0))),
        })
    }
}

impl StartPoint {
    pub(super) fn parse_end(text: &str) -> Result<StartPoint, String> {
        if text == "now" {
            return Ok(StartPoint::End);
        }
        match text.parse()? {
            StartPoint::Stored => Err("a committed offset can only be the start".to_owned()),
            _ if text.starts_with('+') => Err("to stop after a number of records, use -n".to_owned()),
            point => Ok(point),
        }
    }

    pub(super) fn time(self) -> Option<Timestamp> {
        if let StartPoint::Time(time) = self { Some(time) } else { None }
    }

    /// Whether it lies after `other` whatever the log holds.
    pub(super) fn is_after(self, other: StartPoint) -> bool {
        matches!((self, other), (StartPoint::Time(a), StartPoint::Time(b)) if a > b)
            || matches!((self, other), (StartPoint::At(a), StartPoint::At(b)) if a > b)
            || matches!((self, other), (StartPoint::BeforeEnd(a), StartPoint::BeforeEnd(b)) if a < b)
    }

    /// As the value of `--to`: its offset in each of `logs`, at most the log's end.
    pub(super) async fn offsets(
        self,
        client: &Client,
        logs: &BTreeMap<TopicPartition, Range<Offset>>,
        isolation: Isolation,
        gaps: &mut Gaps,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let (mut offsets, mut asked) = (BTreeMap::new(), None);
        for (tp, log) in logs {
            let at = self.resolve(log.start, log.end);
            offsets.insert(tp.clone(), if let StartAt::Offset(offset) = at { offset } else { log.end });
            if let StartAt::Spec(spec) = at {
                asked = Some(spec);
            }
        }
        let Some(spec) = asked else { return Ok(offsets) };

        let partitions = logs.keys().cloned().collect_tree();
        let mut found = gaps.offsets(client, &partitions, spec, isolation).await?;
        for (tp, offset) in &mut found {
            // A negative offset says that no record is as late as the time.
            *offset = if *offset < Offset::ZERO { offsets[tp] } else { offsets[tp].min(*offset) };
        }
        Ok(found)
    }

    /// Warns of an offset beyond the end of a log, and refuses one that looks like a date or a Unix time.
    pub(super) fn check(self, logs: &BTreeMap<TopicPartition, Range<Offset>>, flag: &str) -> Result<(), Failure> {
        let StartPoint::At(offset) = self else { return Ok(()) };
        let Some((tp, log)) = logs.iter().find(|(_, log)| offset > log.end) else { return Ok(()) };
        let problem = format!("offset {offset} is beyond the end of {tp}, which is offset {}", log.end);
        if let Some(time) = as_time(offset.0, time::now()) {
            return Err(Failure::failed(format!("{problem}; for that time use {flag} {time}")));
        }
        note(&format!("warning: {problem}; using the end"));
        Ok(())
    }

    /// The consumer's words for it, in a partition whose log is `start..end`.
    pub(super) fn resolve(self, start: Offset, end: Offset) -> StartAt {
        match self {
            StartPoint::Beginning => StartAt::Spec(OffsetSpec::Earliest),
            StartPoint::End => StartAt::Offset(end),
            StartPoint::Stored => StartAt::Committed,
            StartPoint::At(offset) => StartAt::Offset(offset.min(end)),
            StartPoint::BeforeEnd(count) => StartAt::Offset(end.plus(count.saturating_neg()).max(start)),
            StartPoint::Time(time) => StartAt::Spec(OffsetSpec::AtTime(time)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starting_points_are_read() {
        for (text, point) in [
            ("beginning", StartPoint::Beginning),
            ("end", StartPoint::End),
            ("stored", StartPoint::Stored),
            ("0", StartPoint::At(Offset(0))),
            ("17", StartPoint::At(Offset(17))),
            ("-5", StartPoint::BeforeEnd(5)),
            ("@1700000000000", StartPoint::Time(Timestamp(1_700_000_000_000))),
            ("s@0", StartPoint::Time(Timestamp(0))),
            ("@1970-01-02", StartPoint::Time(Timestamp(86_400_000))),
        ] {
            assert_eq!(text.parse(), Ok(point), "{text}");
        }
        for text in ["", "x", "@", "@x", "1.5", "--1"] {
            assert!(text.parse::<StartPoint>().unwrap_err().contains("earliest"), "{text}");
        }
    }

    #[test]
    fn the_last_records_of_a_short_log_are_all_of_it() {
        assert_eq!(StartPoint::BeforeEnd(5).resolve(Offset(2), Offset(4)), StartAt::Offset(Offset(2)));
        assert_eq!(StartPoint::BeforeEnd(5).resolve(Offset(2), Offset(40)), StartAt::Offset(Offset(35)));
    }
}
