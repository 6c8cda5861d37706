//! Follows an operator's requests to remove from the bucket what compaction has removed from a log.

/// Requests are numbered from 1. Each needs a replacement that begins after it, and then a sweep.
///
/// Invariant: `done <= replaced <= replacing <= wanted`.
#[derive(Clone, Debug, Default)]
pub(super) struct Purges {
    wanted: u64,
    replacing: u64,
    replaced: u64,
    /// Of the replacement that served `replaced`.
    commit: u64,
    done: u64,
}

impl Purges {
    pub(super) fn want(&mut self, number: u64) {
        self.wanted = self.wanted.max(number);
    }

    pub(super) fn needs_replacement(&self) -> bool {
        self.wanted > self.replaced
    }

    pub(super) fn needs_sweep(&self) -> bool {
        self.replaced > self.done
    }

    pub(super) fn replacement_began(&mut self) {
        self.replacing = self.wanted;
    }

    pub(super) fn replacement_committed(&mut self, commit: u64) {
        (self.replaced, self.commit) = (self.replacing, commit);
    }

    /// The garbage of the footer with this commit number is gone.
    pub(super) fn swept(&mut self, commit: u64) {
        if commit >= self.commit {
            self.done = self.replaced;
        }
    }

    pub(super) fn done(&self) -> u64 {
        self.done
    }
}
