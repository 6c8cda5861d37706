//! Measures a range of a log.

use std::io;
use std::path::PathBuf;

use thalweg_model::Offset;

use super::{ReadView, starting_at};
use crate::error::ReadError;
use crate::partition_dir::LOG;
use crate::retention::SegmentAge;
use crate::segment::{Segment, SegmentEnd};

impl ReadView {
    /// The offsets and sizes of all segments, oldest first and without their times. Reads no file.
    pub fn segment_extents(&self) -> Vec<SegmentAge> {
        self.segments.load().iter().map(|segment| extent_of(segment)).collect()
    }

    /// [`ReadView::segment_extents`], each with the path of its records.
    pub fn segment_files(&self) -> Vec<(SegmentAge, PathBuf)> {
        let path = |segment: &Segment| segment.partition_dir.file_path(segment.base_offset, LOG);
        self.segments.load().iter().map(|segment| (extent_of(segment), path(segment))).collect()
    }

    /// The bytes from the batch that holds `from` up to the batch that holds `to`. Reads at most two indexes.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn bytes_between(&self, from: Offset, to: Offset) -> Result<u64, ReadError> {
        self.across_swaps(|| {
            let segments = self.segments.load();
            let mut bytes = 0;
            for segment in starting_at(&segments, from).take_while(|segment| from < to && segment.base_offset < to) {
                let end = segment.end();
                bytes += position(segment, end, to)?.saturating_sub(position(segment, end, from)?);
            }
            Ok(bytes)
        })
    }
}

pub(crate) fn extent_of(segment: &Segment) -> SegmentAge {
    let end = segment.end();
    let (base_offset, next_offset) = (segment.base_offset, end.next_offset);
    SegmentAge { base_offset, next_offset, size_bytes: u64::from(end.size), newest: None }
}

fn position(segment: &Segment, end: SegmentEnd, offset: Offset) -> io::Result<u64> {
    if offset <= segment.base_offset {
        return Ok(0);
    }
    let found = if offset < end.next_offset { segment.find(offset, end)? } else { None };
    Ok(found.map_or(u64::from(end.size), |found| found.position))
}
