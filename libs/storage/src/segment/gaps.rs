//! Distinguishes offsets that compaction removed from records that were lost.
//!
//! Before a log gets its first gap, an empty file `<offset>.gaps` is created in its directory. It outlives `cleanup.policy`, and
//! recovery needs no topic configuration to read it. This cleaner keeps the last batch of each segment, so a segment that does
//! not reach the next one is still damage. Kafka's cleaner gives no such guarantee; the offset in the name is the end of the last
//! segment that was already short when the file was created.

use thalweg_model::Offset;

use crate::partition_dir::{self, GAPS};

/// Where a log may lack offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gaps {
    None,
    /// There is no marker, but Kafka may have cleaned the log below this offset.
    Possible(Offset),
    /// With the offset of the marker.
    Marked(Offset),
}

impl Gaps {
    /// `cleaned_offset`: from `cleaner-offset-checkpoint`.
    pub(crate) fn unmarked(is_compacted: bool, cleaned_offset: Offset) -> Gaps {
        let gaps = if cleaned_offset > Offset::ZERO { Gaps::Possible(cleaned_offset) } else { Gaps::None };
        gaps.with_policy(is_compacted)
    }

    pub(crate) fn with_marker<'a>(self, names: impl Iterator<Item = &'a String>) -> Gaps {
        find_marker(names).map_or(self, Gaps::Marked)
    }

    pub(crate) fn with_policy(self, is_compacted: bool) -> Gaps {
        if is_compacted && !matches!(self, Gaps::Marked(_)) { Gaps::Possible(Offset::MAX) } else { self }
    }

    /// Whether offsets may be missing before a batch.
    pub(crate) fn are_allowed(self) -> bool {
        self != Gaps::None
    }

    /// Whether the last batch of a segment may end before `segment_end`.
    pub(crate) fn may_end_before(self, segment_end: Offset) -> bool {
        match self {
            Gaps::None => false,
            Gaps::Possible(below) | Gaps::Marked(below) => segment_end <= below,
        }
    }
}

pub(crate) fn find_marker<'a>(names: impl Iterator<Item = &'a String>) -> Option<Offset> {
    names.filter_map(|name| partition_dir::offset_of(name, GAPS)).max()
}
