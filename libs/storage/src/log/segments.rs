//! The segments of a log, as its writer holds them.

use std::io;
use std::ops::{Deref, Range};
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_model::Offset;

use crate::partition_dir::PartitionDir;
use crate::segment::Segment;
use crate::segment::swap::Swap;
use crate::view::ReadView;

/// Never empty; ascending; the last is the active one. Each change is published to the readers.
#[derive(Debug)]
pub(super) struct SegmentList {
    segments: Vec<Arc<Segment>>,
    view: Arc<ReadView>,
    /// Files of deleted segments that still take space.
    retired: Vec<PathBuf>,
    revision: u64,
}

impl Deref for SegmentList {
    type Target = [Arc<Segment>];

    fn deref(&self) -> &[Arc<Segment>] {
        &self.segments
    }
}

impl SegmentList {
    /// `view` shows these segments already.
    pub(super) fn new(segments: Vec<Arc<Segment>>, retired: Vec<PathBuf>, view: &Arc<ReadView>) -> SegmentList {
        SegmentList { segments, view: Arc::clone(view), retired, revision: 0 }
    }

    /// The offset at which the files on this disk begin.
    pub(super) fn first_base(&self) -> Offset {
        self.segments[0].base_offset
    }

    /// Changes with every change of the list but [`SegmentList::push`].
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// The position of the segment that begins at `offset`.
    pub(super) fn position_of(&self, offset: Offset) -> Option<usize> {
        self.segments.binary_search_by_key(&offset, |segment| segment.base_offset).ok()
    }

    /// Adds the new active segment, without visiting the others.
    pub(super) fn push(&mut self, segment: Arc<Segment>) {
        self.segments.push(Arc::clone(&segment));
        self.view.publish_roll(segment);
    }

    /// Puts one segment in the place of `positions`; returns the base offsets of those.
    pub(super) fn replace(&mut self, positions: Range<usize>, segment: Arc<Segment>) -> Vec<Offset> {
        let replaced = self.segments.splice(positions, [segment]).map(|old| old.base_offset).collect();
        self.publish();
        replaced
    }

    /// Takes the segments that recovery found after a truncation.
    pub(super) fn reload(&mut self, segments: Vec<Arc<Segment>>, retired: Vec<PathBuf>) {
        (self.segments, self.retired) = (segments, retired);
        self.publish();
    }

    /// Closes the files of the sealed segments. Reads in progress keep theirs.
    pub(super) fn close_sealed(&mut self) {
        let sealed_count = self.segments.len() - 1;
        let mut has_changed = false;
        for segment in &mut self.segments[..sealed_count] {
            // A reopened segment would forget that its index must be rebuilt.
            if segment.is_open() && !segment.is_index_damaged() {
                *segment = Arc::new(segment.reopened());
                has_changed = true;
            }
        }
        if has_changed {
            self.publish();
        }
    }

    /// Takes the oldest `count` segments out of the list and leaves their files. Returns their base offsets.
    pub(super) fn take_oldest(&mut self, count: usize) -> Vec<Offset> {
        let bases = self.segments.drain(..count).map(|segment| segment.base_offset).collect();
        self.publish();
        bases
    }

    /// Renames the files after [`SegmentList::replace`], and retires those that were replaced.
    pub(super) fn run_swap(&mut self, swap: &mut Swap, partition_dir: &PartitionDir) -> io::Result<()> {
        swap.run(partition_dir, &mut self.retired)
    }

    pub(super) fn retired_mut(&mut self) -> &mut Vec<PathBuf> {
        &mut self.retired
    }

    pub(super) fn take_retired(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.retired)
    }

    fn publish(&mut self) {
        self.revision += 1;
        self.view.publish_segments(&self.segments);
    }
}
