//! Makes a damaged log usable again after an operator has accepted the loss.
//!
//! Every intact batch is kept at its offset. Lost offsets are covered by batches without records, which consumers skip as they do
//! after compaction. So the log gets no gaps, and offsets below the recovery point are not assigned twice. The unreadable bytes are
//! kept in a `.lost` file beside their segment. An interrupted salvage can be run again.

mod bad_sectors;

use std::io;
use std::ops::Range;

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::batch::{self, BATCH_HEADER_BYTES, HeaderBytes};
use thalweg_world::disk::{DiskFile, OpenMode};

use self::bad_sectors::SkipBadSectors;
use crate::epochs;
use crate::partition_dir::start_marker;
use crate::partition_dir::{
    self, DAMAGE_MARKER, LOG, LOG_START, LOST, OFFSET_INDEX, PartitionDir, SALVAGE_MARKER, TIME_INDEX,
};
use crate::segment::batch_reader::{BatchReader, copy};
use crate::segment::damage;
use crate::segment::gaps::Gaps;

/// What is left of a damaged log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// From the log start to the end that the log is known to have had.
    pub offsets: Range<Offset>,
    /// Ascending, within `offsets`.
    pub lost: Vec<Range<Offset>>,
}

/// A survey, and the files to write.
pub(crate) struct Salvage<'a> {
    partition_dir: &'a PartitionDir,
    gaps: Gaps,
    /// The epoch in which the log is going to lead.
    leader_epoch: LeaderEpoch,
    survey: Survey,
    /// Of the last intact batch.
    last_epoch: LeaderEpoch,
    last_timestamp: Timestamp,
    /// New contents by base offset.
    segments: Vec<(Offset, Vec<Piece>)>,
    stale_marker: Option<Offset>,
}

enum Piece {
    /// Intact bytes of the old file.
    Keep(Range<u64>),
    /// Damaged bytes of the old file.
    Drop(Range<u64>),
    Header(HeaderBytes),
}

impl<'a> Salvage<'a> {
    /// Reads the whole log and changes nothing. `known`: the checkpointed log start and recovery point.
    pub(crate) fn plan(
        partition_dir: &'a PartitionDir,
        known: Range<Offset>,
        gaps: Gaps,
        leader_epoch: LeaderEpoch,
    ) -> io::Result<Salvage<'a>> {
        let entries = match partition_dir.disk.list(&partition_dir.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            other => other?,
        };
        let bases: Vec<Offset> =
            entries.iter().filter_map(|entry| partition_dir::offset_of(&entry.name, LOG)).collect();
        let gaps = gaps.with_marker(entries.iter().map(|entry| &entry.name));
        let marker = start_marker::find(entries.iter().map(|entry| &entry.name));
        let start = marker.unwrap_or(known.start.max(bases.first().copied().unwrap_or(Offset::ZERO)));
        let first_base = bases.first().copied().unwrap_or(known.end.max(start));
        let mut salvage = Salvage {
            partition_dir,
            gaps,
            leader_epoch,
            survey: Survey { offsets: start..start, lost: Vec::new() },
            last_epoch: LeaderEpoch::NONE,
            last_timestamp: Timestamp::NONE,
            segments: Vec::new(),
            stale_marker: marker.filter(|marker| *marker < first_base),
        };
        salvage.lose(start..first_base);
        if bases.is_empty() {
            salvage.segments.push((first_base, Vec::new()));
        }
        let mut end = first_base;
        for (number, base) in bases.iter().enumerate() {
            let next_base = bases.get(number + 1).copied();
            end = salvage.plan_segment(*base, next_base.unwrap_or(Offset::MAX))?;
            if let Some(next_base) = next_base.filter(|next_base| !gaps.may_end_before(*next_base)) {
                salvage.fill_segments(end..next_base, salvage.last_epoch);
            }
        }
        // In the new epoch, so that a replica with other records at these offsets sees that it has diverged.
        salvage.fill_segments(end..known.end, leader_epoch);
        salvage.survey.offsets.end = end.max(known.end).max(start);
        Ok(salvage)
    }

    pub(crate) fn into_survey(self) -> Survey {
        self.survey
    }

    /// Returns the offset after the segment's last intact batch.
    fn plan_segment(&mut self, base: Offset, next_base: Offset) -> io::Result<Offset> {
        let file = SkipBadSectors(self.partition_dir.open(base, LOG, OpenMode::Read)?);
        let len = file.len()?;
        let limit = next_base.min(base.plus(i64::from(i32::MAX)));
        let mut reader = BatchReader::new(&file, len);
        let (mut pieces, mut position, mut next) = (Vec::new(), 0, base);
        while position < len {
            let follows_damage = matches!(pieces.last(), Some(Piece::Drop(_)));
            let header = reader.verified(position)?.ok().filter(|header| {
                let may_skip = follows_damage || self.gaps.are_allowed();
                (header.base_offset == next || (may_skip && header.base_offset > next)) && header.next_offset() <= limit
            });
            let Some(header) = header else {
                let resume = next_batch(&mut reader, &file, position..len, next)?;
                pieces.push(Piece::Drop(position..resume));
                position = resume;
                continue;
            };
            let is_epoch_valid = (self.last_epoch..=self.leader_epoch).contains(&header.leader_epoch);
            if is_epoch_valid {
                self.last_epoch = header.leader_epoch;
            }
            if follows_damage && header.base_offset > next {
                pieces.push(self.fill(next..header.base_offset, self.last_epoch));
            }
            let end = position + header.size_bytes() as u64;
            if !is_epoch_valid {
                let mut bytes = [0; BATCH_HEADER_BYTES];
                file.read_exact_at(&mut bytes, position)?;
                pieces.push(Piece::Header(batch::stamped(
                    &bytes,
                    header.base_offset,
                    self.last_epoch.max(LeaderEpoch(0)),
                )));
                position += BATCH_HEADER_BYTES as u64;
            }
            match pieces.last_mut() {
                Some(Piece::Keep(kept)) => kept.end = end,
                _ => pieces.push(Piece::Keep(position..end)),
            }
            (position, next, self.last_timestamp) = (end, header.next_offset(), header.max_timestamp);
        }
        if self.gaps.may_end_before(next_base)
            && next_base < Offset::MAX
            && matches!(pieces.last(), Some(Piece::Drop(_)))
        {
            self.lose(next..next_base);
        }
        if pieces.iter().any(|piece| !matches!(piece, Piece::Keep(_))) {
            self.segments.push((base, pieces));
        }
        Ok(next)
    }

    /// Covers lost offsets with segments of their own. A segment spans at most `i32::MAX` offsets.
    fn fill_segments(&mut self, offsets: Range<Offset>, epoch: LeaderEpoch) {
        for base in (offsets.start.0..offsets.end.0).step_by(i32::MAX as usize).take(FILL_SEGMENTS_MAX).map(Offset) {
            let piece = self.fill(base..offsets.end.min(base.plus(i64::from(i32::MAX))), epoch);
            self.segments.push((base, vec![piece]));
        }
    }

    fn fill(&mut self, offsets: Range<Offset>, epoch: LeaderEpoch) -> Piece {
        let delta = i32::try_from(offsets.end.since(offsets.start) - 1).unwrap_or(i32::MAX);
        let header = batch::without_records(offsets.start, delta, epoch.max(LeaderEpoch(0)), self.last_timestamp);
        self.lose(offsets);
        Piece::Header(header)
    }

    fn lose(&mut self, offsets: Range<Offset>) {
        let offsets = offsets.start.max(self.survey.offsets.start)..offsets.end;
        match self.survey.lost.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => self.survey.lost.push(offsets),
        }
    }

    /// Writes the planned files. Recovery rebuilds the indexes and the leader epochs.
    pub(crate) fn apply(&self) -> io::Result<()> {
        let partition_dir = self.partition_dir;
        if self.gaps.are_allowed() && !self.survey.lost.is_empty() {
            partition_dir.disk.open(&partition_dir.path.join(SALVAGE_MARKER), OpenMode::CreateOrWrite)?;
            partition_dir.sync_dir()?;
        }
        partition_dir.remove_named(epochs::FILE_NAME)?;
        if let Some(marker) = self.stale_marker {
            partition_dir.remove(marker, LOG_START)?;
        }
        for (base, pieces) in &self.segments {
            partition_dir.remove(*base, OFFSET_INDEX)?;
            partition_dir.remove(*base, TIME_INDEX)?;
            partition_dir.sync_dir()?;
            partition_dir.replace_log(*base, |new| self.write(*base, pieces, new))?;
        }
        partition_dir.sync_dir()?;
        partition_dir.remove_named(DAMAGE_MARKER)?;
        partition_dir.sync_dir()
    }

    fn write(&self, base: Offset, pieces: &[Piece], new: &dyn DiskFile) -> io::Result<()> {
        let old = || self.partition_dir.open(base, LOG, OpenMode::Read).map(SkipBadSectors);
        for piece in pieces {
            match piece {
                Piece::Keep(range) => copy(&old()?, range.clone(), new, new.len()?)?,
                Piece::Header(bytes) => new.write_at(bytes, new.len()?)?,
                Piece::Drop(range) => {
                    let lost = self.partition_dir.open(base, LOST, OpenMode::CreateOrWrite)?;
                    copy(&old()?, range.clone(), &*lost, lost.len()?)?;
                    lost.sync_data()?;
                }
            }
        }
        Ok(())
    }
}

/// The position of the next intact batch after the damaged one at the start of `rest`; the end of `rest` if there is none.
fn next_batch(reader: &mut BatchReader<'_>, file: &dyn DiskFile, rest: Range<u64>, next: Offset) -> io::Result<u64> {
    // The damaged batch's length is tried first: a search could find a batch inside a record's value.
    if let Some(damaged) = reader.header(rest.start)? {
        let after = rest.start + damaged.size_bytes() as u64;
        let expected = next.plus(i64::from(damaged.last_offset_delta) + 1);
        if reader.verified(after)?.is_ok_and(|header| header.base_offset == expected) {
            return Ok(after);
        }
    }
    Ok(damage::next_valid_batch(file, rest.start + 1, rest.end, next)?.unwrap_or(rest.end))
}

/// Bounds the work that a wrong file name or checkpoint can cause.
const FILL_SEGMENTS_MAX: usize = 1024;
