//! The position that a table stores, and where the next round starts from it. Pure.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use thalweg_iceberg::history::Stored;
use thalweg_model::{LeaderEpoch, Offset};

/// Stored as JSON with each commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TablePosition {
    pub source: Source,
    /// By index. `None`: nothing is exported yet, and the partition starts wherever its log then does.
    pub partitions: Vec<Option<Mark>>,
    /// See [`crate::export::tombstones`]. Only those beyond their partition's mark.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checked_offsets: BTreeMap<i32, i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    pub cluster_id: String,
    pub topic: String,
    pub topic_id: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, i32)", into = "(i64, i32)")]
pub struct Mark {
    pub next: Offset,
    /// Of the batch before `next`, if the export has read it.
    pub epoch: LeaderEpoch,
}

/// A partition's log, as its leader has just described it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Log {
    pub start: Offset,
    /// The last stable offset.
    pub end: Offset,
    /// Where `--from` points. `None` for the log's start.
    pub from: Option<Offset>,
    /// Where the log parts from the exported records, if it has lost some of them.
    pub divergence: Option<Mark>,
}

/// What the user allows if the stored position does not fit the topic.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Consent {
    pub reset: bool,
    pub keep_offsets: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The records from `first` to before `end` are neither in the table nor in the log.
    Deleted { first: Offset, end: Offset },
    /// The table is ahead of the log. An open transaction or a stale leader can cause this for a while.
    Ahead { next: Offset, end: Offset },
}

/// The marks that apply to `source`. `None` if the export starts at `--from`.
///
/// # Errors
/// Why going on could skip or repeat records, with the way out.
pub(super) fn stored_marks(
    stored: Stored,
    source: &Source,
    consent: Consent,
) -> Result<Option<Vec<Option<Mark>>>, String> {
    let unless_reset = |why: &str| match consent.reset {
        true => Ok(None),
        false => {
            Err(format!("{why}; give another --table, or run once with --reset to add the records from --from on"))
        }
    };
    let text = match stored {
        Stored::Nothing => return Ok(None),
        Stored::Unknown => return unless_reset("its history does not show which records it holds"),
        Stored::Position(text) => text,
    };
    let Ok(TablePosition { source: earlier, partitions, .. }) = serde_json::from_str::<TablePosition>(text) else {
        return unless_reset("its thalweg.position is damaged, or is from a later release");
    };
    if earlier == *source {
        Ok(Some(partitions))
    } else if earlier.topic != source.topic {
        Err(format!("it holds the topic {}; give another --table", earlier.topic))
    } else if consent.keep_offsets {
        Ok(Some(partitions.into_iter().map(|mark| Some(Mark::at(mark?.next))).collect()))
    } else if earlier.cluster_id != source.cluster_id {
        unless_reset(&format!(
            "it holds records of the cluster {}; if a link copied the topic from there, run once with --keep-offsets",
            earlier.cluster_id
        ))
    } else {
        unless_reset("the topic was deleted and recreated since its last export")
    }
}

pub(super) fn checked_offsets(stored: Stored) -> BTreeMap<i32, i64> {
    let Stored::Position(text) = stored else { return BTreeMap::new() };
    serde_json::from_str::<TablePosition>(text).map(|position| position.checked_offsets).unwrap_or_default()
}

/// Where partition `index` goes on.
pub(super) fn start(stored: Option<&[Option<Mark>]>, index: usize, log: &Log) -> Result<Option<Mark>, Obstacle> {
    let mark = match stored {
        None => log.from.map(Mark::at),
        // All records of an added partition are newer than the export's start.
        Some(marks) => log.divergence.or(marks.get(index).copied().unwrap_or(Some(Mark::at(Offset::ZERO)))),
    };
    match mark {
        Some(Mark { next, .. }) if next < log.start => Err(Obstacle::Deleted { first: next, end: log.start }),
        Some(Mark { next, .. }) if next > log.end => Err(Obstacle::Ahead { next, end: log.end }),
        mark => Ok(mark),
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Deleted { first, end } => {
                write!(formatter, "records {first} to {} were deleted before they were exported", end.plus(-1))
            }
            Obstacle::Ahead { next, end } => {
                write!(formatter, "the table is at offset {next}, but the log ends at {end}")
            }
        }
    }
}

impl Mark {
    pub fn at(next: Offset) -> Mark {
        Mark { next, epoch: LeaderEpoch::NONE }
    }
}

impl From<(i64, i32)> for Mark {
    fn from((next, epoch): (i64, i32)) -> Mark {
        Mark { next: Offset(next), epoch: LeaderEpoch(epoch) }
    }
}

impl From<Mark> for (i64, i32) {
    fn from(mark: Mark) -> (i64, i32) {
        (mark.next.0, mark.epoch.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(next: i64, epoch: i32) -> Option<Mark> {
        Some(Mark::from((next, epoch)))
    }

    #[test]
    fn a_position_of_another_source_needs_consent() {
        let text = r#"{"source":{"cluster_id":"c","topic":"t","topic_id":"i"},"partitions":[[7,2],null]}"#;
        let marks = |[cluster_id, topic, topic_id]: [&str; 3], reset, keep_offsets| {
            let source = Source { cluster_id: cluster_id.into(), topic: topic.into(), topic_id: topic_id.into() };
            stored_marks(Stored::Position(text), &source, Consent { reset, keep_offsets })
        };
        assert_eq!(marks(["c", "t", "i"], true, true), Ok(Some(vec![mark(7, 2), None])));
        assert!(marks(["c", "u", "j"], true, true).unwrap_err().contains("holds the topic t"));
        assert!(marks(["c", "t", "j"], false, false).unwrap_err().contains("recreated"));
        assert_eq!(marks(["c", "t", "j"], true, false), Ok(None));
        assert!(marks(["d", "t", "i"], false, false).unwrap_err().contains("--keep-offsets"));
        assert_eq!(marks(["d", "t", "j"], false, true), Ok(Some(vec![mark(7, -1), None])));
    }

    #[test]
    fn a_partition_goes_on_only_where_no_record_is_skipped() {
        let log = Log { start: Offset(5), end: Offset(9), from: Some(Offset(8)), divergence: None };
        let marks = [mark(5, 1), mark(4, 1), mark(10, 1), None];
        let of = |index, log: Log| start(Some(&marks), index, &log);
        assert_eq!(start(None, 0, &log), Ok(mark(8, -1)));
        assert_eq!(of(0, log), Ok(mark(5, 1)));
        assert_eq!(of(1, log), Err(Obstacle::Deleted { first: Offset(4), end: Offset(5) }));
        assert_eq!(of(2, log), Err(Obstacle::Ahead { next: Offset(10), end: Offset(9) }));
        assert_eq!(of(2, Log { divergence: mark(6, 0), ..log }), Ok(mark(6, 0)));
        assert_eq!(of(3, log), Ok(None));
        assert_eq!(of(4, log), Err(Obstacle::Deleted { first: Offset(0), end: Offset(5) }));
    }
}
