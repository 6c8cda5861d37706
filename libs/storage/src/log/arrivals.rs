//! Arrival times of records, so that future and missing timestamps cannot stop expiry (REPLICATION W6). [`late`] has
//! those of records with old timestamps.
//!
//! File times cannot serve for this: a journal replay, a copy or a wrong clock sets them. The file `thalweg.arrivals` exists only
//! for logs with such timestamps. It is not synced, because its loss only makes records last longer.

pub(crate) mod late;

use std::io;

use thalweg_model::clock::{TOLERANCE_MS, TimeBounds};
use thalweg_model::{LeaderEpoch, MonoTime, Offset, Timestamp};
use thalweg_world::disk::OpenMode;
use tracing::debug;

use self::late::LateFile;
use super::PartitionLog;
use crate::checkpoint;
use crate::segment::Segment;

/// A few observations per segment: the first that covers any of it, and the first that covers all of it.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// Invariant: ascending by `end`.
    marks: Vec<Mark>,
    /// Of the last observation; `None` until the first, which reads the file.
    observed: Option<(Timestamp, MonoTime)>,
    /// The log has records that their timestamps cannot date.
    is_needed: bool,
    is_saved: bool,
    /// There was an observation since the last check of retention.
    is_fresh: bool,
    late: LateFile,
}

/// The records below `end` had arrived by this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    end: Offset,
    /// Of the last of them. Another epoch there means that the log was truncated since.
    epoch: LeaderEpoch,
    wall: Timestamp,
    /// For a mark from the file: when it was read.
    mono: MonoTime,
}

impl Arrivals {
    /// To be called for each appended batch.
    pub(super) fn appended(&mut self, max_timestamp: Timestamp, now: Timestamp) {
        self.is_needed |= !is_plausible(max_timestamp, now);
    }

    /// The time that a segment's age counts from. `largest` is its largest timestamp or late arrival, and `now` the time that it expires by.
    fn newest(&self, mark: Option<&Mark>, largest: Option<Timestamp>, now: Timestamp) -> Option<Timestamp> {
        let Some((mark, (latest, mono))) = mark.zip(self.observed) else { return largest };
        // The stored time may come from a clock that was behind, so a plausible timestamp wins over it.
        let dated = largest.filter(|largest| is_plausible(*largest, latest)).unwrap_or(mark.wall);
        let watched_ms = i64::try_from(mono.since(mark.mono).as_millis()).unwrap_or(i64::MAX);
        Some(dated.min(Timestamp(now.0.saturating_sub(watched_ms))))
    }

    /// The latest time that was possible at the last observation.
    pub(super) fn observed_at(&self) -> Option<Timestamp> {
        self.observed.map(|(latest, _)| latest)
    }

    /// The first mark that covers the records below `end`.
    fn covering(&self, end: Offset) -> Option<&Mark> {
        self.marks.get(self.marks.partition_point(|mark| mark.end < end))
    }
}

impl PartitionLog {
    /// Notes that the records below `high_watermark` have arrived. To be called before each check of retention.
    ///
    /// The notes outlast a restart.
    pub fn note_arrivals(&mut self, now: TimeBounds, mono: MonoTime, high_watermark: Offset) {
        self.update_marks(now, mono, high_watermark);
        if self.arrivals.is_needed && !self.arrivals.is_saved && !self.dir.is_offline() {
            match self.save_arrivals() {
                Ok(()) => self.arrivals.is_saved = true,
                Err(error) => debug!(tp = %self.tp, %error, "arrival times are stored at the next check of retention"),
            }
        }
    }

    fn update_marks(&mut self, now: TimeBounds, mono: MonoTime, high_watermark: Offset) {
        if self.arrivals.observed.replace((now.latest, mono)).is_none() {
            self.load_arrivals(mono);
        }
        self.update_late_file(now.latest);
        let (start, end) = (self.log_start_offset(), high_watermark.min(self.log_end_offset()));
        let mut marks = std::mem::take(&mut self.arrivals.marks);
        let before = marks.clone();
        marks.retain(|mark| mark.end > start && self.is_valid(mark));
        marks.iter_mut().for_each(|mark| mark.wall = mark.wall.min(now.latest));
        if end > marks.last().map_or(start, |last| last.end) {
            if let [.., previous, last] = marks[..] {
                let next = self.segments.partition_point(|segment| segment.base_offset < previous.end);
                if self.segments.get(next).is_none_or(|segment| segment.base_offset > last.end) {
                    marks.pop();
                }
            }
            let epoch = self.epochs.epoch_for(end.plus(-1)).unwrap_or(LeaderEpoch::NONE);
            marks.push(Mark { end, epoch, wall: now.latest, mono });
        }
        self.arrivals.is_saved &= marks == before;
        (self.arrivals.marks, self.arrivals.is_fresh) = (marks, true);
        // After a restart, `began` is the first batch's timestamp.
        let first = self.arrivals.covering(self.active.segment.base_offset.plus(1));
        self.active.began = self.active.began.map(|began| began.min(first.map_or(now.latest, |mark| mark.wall)));
    }

    /// For a caller of [`PartitionLog::apply_retention`] that does not note arrivals itself.
    pub(super) fn ensure_arrivals_noted(&mut self, now: Timestamp, high_watermark: Offset) {
        if !self.arrivals.is_fresh {
            let mono = self.arrivals.observed.map_or(MonoTime::ZERO, |(_, mono)| mono);
            self.update_marks(TimeBounds::exact(now), mono, high_watermark);
        }
        self.arrivals.is_fresh = false;
    }

    /// The time that the age of `segment` counts from, for a decision at `now`; `None` if nothing dates it yet.
    pub(super) fn dated(&self, segment: &Segment, now: Timestamp) -> io::Result<Option<Timestamp>> {
        let end = segment.end();
        let largest = segment.max_timestamp(end)?.filter(|largest| largest.0 >= 0);
        let mark = self.arrivals.covering(end.next_offset).filter(|mark| end.size > 0 && self.is_valid(mark));
        let arrival = self.counted_arrival(segment.base_offset..end.next_offset);
        let newest = |time| self.arrivals.newest(mark, time, now);
        Ok([largest, arrival].into_iter().filter(Option::is_some).map(newest).max().unwrap_or_else(|| newest(None)))
    }

    fn is_valid(&self, mark: &Mark) -> bool {
        mark.end <= self.log_end_offset()
            && self.epochs.epoch_for(mark.end.plus(-1)).unwrap_or(LeaderEpoch::NONE) == mark.epoch
    }

    fn load_arrivals(&mut self, mono: MonoTime) {
        let bytes =
            checkpoint::read_small(&*self.partition_dir.disk, &self.partition_dir.path.join(FILE_NAME)).ok().flatten();
        self.arrivals.is_needed |= bytes.is_some();
        self.arrivals.marks = bytes.and_then(|bytes| decode(&bytes, mono)).unwrap_or_default();
    }

    /// For a log that was opened with such records and without the file: retention calls this for the segment that it stops at.
    pub(super) fn check_plausible(&mut self, number: usize) -> io::Result<()> {
        let (Some(segment), Some((latest, _))) = (self.segments.get(number), self.arrivals.observed) else {
            return Ok(());
        };
        if !self.arrivals.is_needed
            && let Some(largest) = segment.max_timestamp(segment.end())?
        {
            let arrival = self.counted_arrival(segment.base_offset..segment.end().next_offset);
            self.arrivals.appended(arrival.map_or(largest, |arrival| arrival.max(largest)), latest);
        }
        Ok(())
    }

    fn save_arrivals(&self) -> io::Result<()> {
        let text = encode(&self.arrivals.marks);
        let file = self.partition_dir.disk.open(&self.partition_dir.path.join(FILE_NAME), OpenMode::CreateOrWrite)?;
        file.write_at(text.as_bytes(), 0)?;
        file.set_len(text.len() as u64)
    }
}

fn is_plausible(timestamp: Timestamp, now: Timestamp) -> bool {
    timestamp.0 >= 0 && timestamp.ms_since(now) <= TOLERANCE_MS
}

/// The format version, a line for each mark, and a CRC.
fn encode(marks: &[Mark]) -> String {
    let lines: Vec<String> = marks.iter().map(|mark| format!("{} {} {}\n", mark.end, mark.epoch, mark.wall)).collect();
    let text = format!("0\n{}", lines.concat());
    format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes()))
}

fn decode(bytes: &[u8], mono: MonoTime) -> Option<Vec<Mark>> {
    let mark = |line: &str| {
        let mut fields = line.split(' ');
        let (end, epoch) = (Offset(fields.next()?.parse().ok()?), LeaderEpoch(fields.next()?.parse().ok()?));
        Some(Mark { end, epoch, wall: Timestamp(fields.next()?.parse().ok()?), mono })
    };
    let marks: Vec<Mark> = str::from_utf8(bytes).ok()?.lines().filter_map(mark).collect();
    (encode(&marks).as_bytes() == bytes && marks.is_sorted_by_key(|mark| mark.end)).then_some(marks)
}

const FILE_NAME: &str = "thalweg.arrivals";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_or_missing_byte_is_detected() {
        let mark = |end| Mark { end: Offset(end), epoch: LeaderEpoch(3), wall: Timestamp(77), mono: MonoTime::ZERO };
        let good = encode(&[mark(5), mark(60)]).into_bytes();
        assert_eq!(decode(&good, MonoTime::ZERO), Some(vec![mark(5), mark(60)]));
        for position in 0..good.len() {
            let mut changed = good.clone();
            changed[position] ^= 1;
            assert_eq!((decode(&changed, MonoTime::ZERO), decode(&good[..position], MonoTime::ZERO)), (None, None));
        }
    }
}
