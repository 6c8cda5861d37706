//! A walk over a registry that takes several steps of the session, so that leases and heartbeats are served in between.

use std::ops::Bound;

/// The position of a walk in a table that is sorted by name. Entries may come and go between two slices.
#[derive(Debug, Default, PartialEq)]
pub(super) enum Walk {
    #[default]
    Start,
    After(String),
    Done,
}

impl Walk {
    /// The next entries, until their `row_count` reaches [`SLICE_ROWS`]. `entries` gives the table from a bound on.
    pub(super) fn slice<'a, T, I: Iterator<Item = (&'a str, T)>>(
        &mut self,
        entries: impl FnOnce(Bound<String>) -> I,
        row_count: impl Fn(&str, &T) -> usize,
    ) -> Vec<(&'a str, T)> {
        let from = match std::mem::replace(self, Walk::Done) {
            Walk::Start => Bound::Unbounded,
            Walk::After(name) => Bound::Excluded(name),
            Walk::Done => return Vec::new(),
        };
        let (mut slice, mut rows) = (Vec::new(), 0);
        for (name, entry) in entries(from) {
            rows += row_count(name, &entry) + name.len() / ROW_BYTES;
            slice.push((name, entry));
            if rows >= SLICE_ROWS {
                *self = Walk::After(name.to_owned());
                break;
            }
        }
        slice
    }
}

/// A few milliseconds of work.
const SLICE_ROWS: usize = 10_000;
const ROW_BYTES: usize = 256;
/// Between two slices.
pub(super) const PAUSE_MS: u64 = 10;
