//! Notes the records that arrive after their timestamps, so that old timestamps cannot make them expire early (REPLICATION W8).
//!
//! The file `thalweg.late` exists while the log has such records, and becomes durable with the first of them. It lists them up to
//! some offset. When the log is opened, all records above that offset count as late and as just arrived. So later versions of the
//! file need no sync: an older or a damaged one only makes records last longer.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use thalweg_model::clock::TOLERANCE_MS;
use thalweg_model::late::{self, LateRange};
use thalweg_model::{Offset, Timestamp};
use thalweg_wire::batch::BatchHeader;
use thalweg_world::disk::{DiskFile, OpenMode};
use tracing::{debug, warn};

use crate::checkpoint;
use crate::log::PartitionLog;

/// What is known of the arrival of batches that are appended.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchArrivals<'a> {
    /// Those of the log that they are copied from.
    pub late: &'a [LateRange],
    /// The others arrive now. Otherwise they are a backlog, which ages by its timestamps.
    pub is_live: bool,
}

/// The writer's state of the file. The view has the ranges.
#[derive(Debug, Default)]
pub(super) struct LateFile {
    is_enabled: bool,
    /// The offset up to which the file lists the log; `None` while there is no file.
    listed_end: Option<Offset>,
}

impl PartitionLog {
    /// From now on, the log notes late batches of clients and links. A follower always notes those that its leader names.
    pub fn enable_late_ranges(&mut self) {
        self.arrivals.late.is_enabled = true;
    }

    /// Dates the records that the file did not list when the log was opened. `now` is the latest time that may be true.
    pub fn date_unlisted(&mut self, now: Timestamp) {
        if self.arrivals.late.listed_end.is_some() {
            self.view.late.change(|ranges| {
                ranges.iter_mut().filter(|range| range.arrived_at == UNKNOWN).for_each(|range| range.arrived_at = now);
            });
        }
    }

    /// The arrival of a batch, if it is late. `is_replica`: a leader has decided that.
    pub(in crate::log) fn late_arrival(
        &self,
        header: &BatchHeader,
        known: BatchArrivals<'_>,
        is_replica: bool,
        now: Timestamp,
    ) -> Option<Timestamp> {
        if header.record_count == 0 || !(is_replica || self.arrivals.late.is_enabled) {
            return None;
        }
        // Batching and clock skew delay every record a little. That costs it a small part of its retention, and no file.
        let delay_ms_max = match self.config.retention_ms {
            ..0 => TOLERANCE_MS,
            retention_ms => (retention_ms / 100).clamp(DELAY_MS_MIN, TOLERANCE_MS),
        };
        // The cleaner may remove the record with the largest timestamp, and leave much older ones to retention.
        let may_become_late = self.config.compact && self.config.delete && header.record_count > 1;
        let is_late = known.is_live && (may_become_late || now.ms_since(header.max_timestamp) > delay_ms_max);
        late::last_arrival(known.late, header.base_offset..header.next_offset()).or(is_late.then_some(now))
    }

    /// Precedes a late batch. The flush of that batch makes the file durable.
    pub(in crate::log) fn create_late_file(&mut self) -> io::Result<()> {
        if self.arrivals.late.listed_end.is_none() {
            // An empty file would count as damaged.
            let file = self.write_late_file().inspect_err(|_| drop(self.partition_dir.remove_named(FILE_NAME)))?;
            self.flush.add_files([file]);
            self.flush.names_changed();
        }
        Ok(())
    }

    pub(in crate::log) fn add_late(&mut self, range: LateRange, now: Timestamp) {
        self.arrivals.appended(range.arrived_at, now);
        self.view.late.change(|ranges| late::push(ranges, range, self.active.segment.base_offset));
    }

    /// When the last late record within `offsets` arrived, unless the topic goes by timestamps alone.
    pub(in crate::log) fn counted_arrival(&self, offsets: Range<Offset>) -> Option<Timestamp> {
        self.config.counts_arrival.then(|| self.view.last_arrival(offsets)).flatten()
    }

    /// Forgets the deleted records, and lists the new ones.
    pub(super) fn update_late_file(&mut self, now: Timestamp) {
        if self.arrivals.late.listed_end.is_none() || self.dir.is_offline() {
            return;
        }
        self.date_unlisted(now);
        let start = self.log_start_offset();
        let is_empty = self.view.late.change(|ranges| {
            ranges.retain(|range| range.next_offset > start);
            // The cleaner merges segments.
            for segment in self.segments.iter() {
                late::merge_within(ranges, segment.base_offset..segment.end().next_offset);
            }
            ranges.is_empty()
        });
        if is_empty && self.partition_dir.remove_named(FILE_NAME).is_ok() {
            self.arrivals.late.listed_end = None;
        }
        self.list_new_records();
    }

    /// Makes the file list the whole log, if there is a file.
    pub(in crate::log) fn list_new_records(&mut self) {
        if self.arrivals.late.listed_end.is_some_and(|end| end < self.view.log_end_offset())
            && let Err(error) = self.write_late_file()
        {
            debug!(tp = %self.tp, %error, "late records are listed at the next check of retention");
        }
    }

    pub(in crate::log) fn load_late_file(&mut self) -> io::Result<()> {
        let path = self.partition_dir.path.join(FILE_NAME);
        let decoded = match checkpoint::read_small(&*self.partition_dir.disk, &path) {
            Ok(None) => return Ok(()),
            Ok(Some(bytes)) => decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            Err(error) => return Err(error),
        };
        let (listed_end, mut listed) = decoded.unwrap_or_else(|| {
            warn!(path = %path.display(), "the file is damaged; the age of this log's records counts from now");
            (Offset::ZERO, Vec::new())
        });
        late::truncate(&mut listed, listed_end);
        let unlisted = listed_end.max(self.log_start_offset())..self.log_end_offset();
        listed.extend((!unlisted.is_empty()).then(|| LateRange::new(unlisted, UNKNOWN)));
        self.view.late.change(|ranges| *ranges = listed);
        self.arrivals.late.listed_end = Some(listed_end);
        self.truncate_late()
    }

    /// Follows a log that has become shorter. Durable on return, because the file must not speak for the next records at those offsets.
    pub(in crate::log) fn truncate_late(&mut self) -> io::Result<()> {
        let end = self.log_end_offset();
        self.view.late.change(|ranges| late::truncate(ranges, end));
        match self.arrivals.late.listed_end {
            Some(listed_end) if listed_end > end => self.write_late_file()?.sync_data(),
            Some(_) | None => Ok(()),
        }
    }

    /// Overwrites the file and never shortens it, so a crash or a full disk rarely leaves neither version.
    fn write_late_file(&mut self) -> io::Result<Arc<dyn DiskFile>> {
        let listed_end = self.view.log_end_offset();
        let text = encode(listed_end, &self.view.late_ranges(Offset::ZERO..listed_end));
        let file = self.partition_dir.disk.open(&self.partition_dir.path.join(FILE_NAME), OpenMode::CreateOrWrite)?;
        let (overwritten, added) = text.as_bytes().split_at(file.len()?.min(text.len() as u64) as usize);
        for (bytes, position) in [(added, overwritten.len()), (overwritten, 0)] {
            if !bytes.is_empty() {
                file.write_at(bytes, position as u64)?;
            }
        }
        self.arrivals.late.listed_end = Some(listed_end);
        Ok(file)
    }
}

/// The format version and the listed end, a line for each range, and a CRC.
fn encode(listed_end: Offset, ranges: &[LateRange]) -> String {
    let line = |range: &LateRange| format!("{} {} {}\n", range.base_offset, range.next_offset, range.arrived_at);
    let text = format!("0 {listed_end}\n{}", String::from_iter(ranges.iter().map(line)));
    format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes()))
}

/// The rest of a longer version may follow the CRC.
fn decode(bytes: &[u8]) -> Option<(Offset, Vec<LateRange>)> {
    let range = |line: &str| {
        let mut fields = line.split(' ').map(|field| field.parse::<i64>().ok());
        Some(LateRange::new(Offset(fields.next()??)..Offset(fields.next()??), Timestamp(fields.next()??)))
    };
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.lines();
    let listed_end = Offset(lines.next()?.strip_prefix("0 ")?.parse().ok()?);
    let ranges = late::checked(lines.map_while(range));
    bytes.starts_with(encode(listed_end, &ranges).as_bytes()).then_some((listed_end, ranges))
}

const FILE_NAME: &str = "thalweg.late";
/// A log is opened without a clock.
const UNKNOWN: Timestamp = Timestamp(i64::MAX);
const DELAY_MS_MIN: i64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_or_missing_byte_is_detected_and_an_older_rest_is_ignored() {
        let ranges = [(2, 5), (9, 60)].map(|(base, next)| LateRange::new(Offset(base)..Offset(next), Timestamp(77)));
        let good = encode(Offset(70), &ranges).into_bytes();
        assert_eq!(decode(&[&good[..], b"1 2 3\n"].concat()), Some((Offset(70), ranges.to_vec())));
        for position in 0..good.len() {
            let mut changed = good.clone();
            changed[position] ^= 1;
            assert_eq!((decode(&changed), decode(&good[..position])), (None, None));
        }
    }
}
