//! The checker for transactional runs.
//!
//! A commit with an unknown outcome counts as committed if any reader got any of its records. All rules then apply to it.

pub mod history;
mod ledger;
mod offsets;
mod reads;

use std::collections::BTreeMap;
use std::fmt;

pub use history::History;

use crate::check::kinds;
use ledger::Ledger;

kinds! {
    AbortedRead "aborted-read" "a read_committed consumer got a record of a transaction that did not commit",
    DirtyRead "dirty-read" "a read_committed consumer got a record before its commit was requested",
    Torn "torn-transaction" "the final log has only some records of a committed transaction",
    LostCommit "lost-commit" "the final log has no record of a committed transaction",
    Duplicate "duplicate" "a consumer got a record twice",
    Misplaced "misplaced" "a record was read at another partition or offset than it was written or read at before",
    Reordered "reordered" "a consumer's offsets went back",
    Skipped "skipped" "a consumer passed a committed record without getting it",
    Phantom "phantom" "a consumer got a record that was never sent",
    ZombieCommit "zombie-commit" "a fenced producer committed",
    OffsetsNotAtomic "offsets-not-atomic" "a group's offset is not that of its last committed transaction",
    StuckLso "stuck-lso" "the last stable offset stays below the high watermark after all transactions have timed out",
    WrongLastValue "wrong-last-value" "a key of a compacted partition does not have its last committed value",
    NotReadOut "not-read-out" "a partition was not read to its end after the run",
}

#[derive(Debug, Default)]
pub struct Report {
    pub anomalies: BTreeMap<Kind, Vec<String>>,
    pub committed_count: usize,
    aborted_count: usize,
    unknown_count: usize,
    fenced_count: usize,
    read_count: usize,
    offset_count: usize,
    key_count: usize,
    /// The most committed records that compaction has removed from one final read.
    compacted_count: usize,
}

/// Checks all histories of one run together.
pub fn check(histories: &[History]) -> Report {
    let mut report = Report::default();
    let mut ledger = Ledger::new(histories, &mut report);
    reads::check(histories, &mut ledger, &mut report);
    for history in histories {
        offsets::check(history, &ledger, &mut report);
    }
    report
}

impl Report {
    fn add(&mut self, kind: Kind, evidence: String) {
        self.anomalies.entry(kind).or_default().push(evidence);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} transactions: {} committed, {} aborted ({} fenced), {} unknown; checked {} reads, {} offsets, {} keys \
             ({} records compacted); {} anomalies",
            self.committed_count + self.aborted_count + self.unknown_count,
            self.committed_count,
            self.aborted_count,
            self.fenced_count,
            self.unknown_count,
            self.read_count,
            self.offset_count,
            self.key_count,
            self.compacted_count,
            self.anomalies.values().map(Vec::len).sum::<usize>()
        )
    }
}
