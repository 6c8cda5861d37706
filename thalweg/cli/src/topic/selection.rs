//! Turns the records of one poll into the text of those that the search selects, a bounded part at a time.

use std::collections::VecDeque;
use std::ops::Range;

use thalweg_admin::failure::Failure;
use thalweg_client::RecordSet;
use thalweg_common::search::Findings;
use thalweg_model::{Offset, Timestamp, TopicPartition};

use super::view::View;

pub(super) struct Selection {
    pub(super) tp: TopicPartition,
    /// `None` once it has no further record for this command.
    set: Option<RecordSet>,
    /// Exclusive.
    end: Option<Offset>,
    /// The set has a record at or beyond `end`.
    pub(super) has_reached_end: bool,
    /// No record below it is left in `set`.
    unexamined: Offset,
    text: Vec<u8>,
    lines: VecDeque<Line>,
    pub(super) findings: Option<Findings>,
    /// It follows the last of `lines`.
    pub(super) failure: Option<Failure>,
}

/// A selected record.
pub(super) struct Line {
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    pub(super) warnings: Vec<String>,
    /// Its place in [`Selection::text`].
    bytes: Range<usize>,
}

impl Selection {
    pub(super) fn new(set: RecordSet, end: Option<Offset>) -> Selection {
        let (tp, unexamined, text, lines) = (set.tp.clone(), set.first_offset(), Vec::new(), VecDeque::new());
        Selection {
            tp,
            set: Some(set),
            end,
            has_reached_end: false,
            unexamined,
            text,
            lines,
            findings: None,
            failure: None,
        }
    }

    /// Selects up to `count_max` records, or about `bytes_max`, because a small set can decompress to gigabytes.
    ///
    /// The earlier lines must have been taken. If the future is dropped, only [`Selection::next_offset`] stays valid.
    pub(super) async fn fill(&mut self, view: &View, count_max: u64, bytes_max: usize) {
        let Some(mut set) = self.set.take() else { return };
        let findings = self.findings.get_or_insert_default();
        self.text.clear();
        self.failure = loop {
            if self.lines.len() as u64 >= count_max
                || self.text.len() + self.lines.len() * size_of::<Line>() >= bytes_max
            {
                self.set = Some(set);
                break None;
            }
            let record = match set.next() {
                None => break None,
                Some(Ok(record)) => record,
                Some(Err(error)) => break Some(error.into()),
            };
            self.unexamined = record.offset;
            if self.end.is_some_and(|end| record.offset >= end) {
                self.has_reached_end = true;
                break None;
            }

            let (offset, timestamp, start) = (record.offset, record.timestamp, self.text.len());
            let printed = match &view.formatter {
                Some(formatter) => formatter
                    .print(&mut self.text, view.is_terminal, &self.tp, &record, set.timestamp_type())
                    .map(|()| Some(Vec::new())),
                None => view.print(&mut self.text, &self.tp, &record, findings).await,
            };
            match printed {
                Ok(Some(warnings)) => {
                    self.lines.push_back(Line { offset, timestamp, warnings, bytes: start..self.text.len() });
                }
                Ok(None) => {}
                Err(failure) if view.formatter.as_ref().is_some_and(|formatter| formatter.skips_errors) => {
                    let warnings = vec![format!("warning: skipped {}", failure.message())];
                    self.text.truncate(start);
                    self.lines.push_back(Line { offset, timestamp, warnings, bytes: start..start });
                }
                Err(failure) => break Some(failure),
            }
            self.unexamined = offset.plus(1);
        };
    }

    pub(super) fn can_fill(&self) -> bool {
        self.set.is_some()
    }

    pub(super) fn peek(&self) -> Option<&Line> {
        self.lines.front()
    }

    pub(super) fn take(&mut self) -> Option<(Line, &[u8])> {
        let line = self.lines.pop_front()?;
        let text = &self.text[line.bytes.clone()];
        Some((line, text))
    }

    /// Each record below it was taken or left out.
    pub(super) fn next_offset(&self) -> Offset {
        self.peek().map_or(self.unexamined, |line| line.offset)
    }
}

/// For [`Selection::fill`], unless the reader of the output sets the pace.
pub(super) const FILL_BYTES: usize = 4 << 20;
