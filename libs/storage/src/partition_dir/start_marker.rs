//! The log start marker: an empty file in a partition's directory whose name is the log start offset.
//!
//! The marker moves before segments are deleted, so recovery can tell retention from the loss of the oldest segments. Without it, a
//! leader that lost them would raise its log start, and its followers would delete their good copies. Moving it is a rename, which
//! needs no free space. A log of release 0.1.0 or of Kafka has none.

use thalweg_model::Offset;

use crate::partition_dir::{self, LOG_START};

/// The offset of the marker among these file names. A crash may leave two; the higher one is the later one.
pub(crate) fn find<'a>(names: impl Iterator<Item = &'a String>) -> Option<Offset> {
    names.filter_map(|name| partition_dir::offset_of(name, LOG_START)).max()
}
