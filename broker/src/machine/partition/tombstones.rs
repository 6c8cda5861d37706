//! Keeps a replica from missing a tombstone or a transaction marker that it needs (REPLICATION C1 to C5).
//!
//! A log at one moment is consistent: the cleaner removes a tombstone only after the values that it deletes, and a marker only
//! after it has resolved the transaction's batches. A log that is joined from two sources, or from two moments of one source, may
//! not be: its first part may hold a value whose tombstone the second part lacks.
//!
//! [`TombstoneGuard`] forbids such joins, and safety rests on it alone. [`removal_offset`] delays removals so that a replica which
//! was merely away never has to be copied again; stale metadata there costs only such a copy.

use thalweg_model::{LeaderEpoch, NodeId, Offset, mutant};
use thalweg_storage::RemovalState;

use crate::machine::image::PartitionImage;
use crate::machine::replication::loss_guard::AcceptedLoss;

/// One replica's state. The driver makes [`TombstoneGuard::state`] durable before it changes the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TombstoneGuard {
    state: RemovalState,
    /// Counts removals in this process. A leader epoch never outlasts its leader's process.
    version: i32,
    /// The leader epoch and version at which this log was last emptied.
    source: Option<(LeaderEpoch, i32)>,
}

/// What a leader sends with its records. It must be taken after they were read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovalMark {
    /// See [`RemovalState::removed_offset`].
    pub removed_offset: Offset,
    /// Changes with each removal.
    pub version: i32,
}

/// A replica's log and standing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalLog {
    pub log_end_offset: Offset,
    /// Of the last record; `None` for an empty log.
    pub last_epoch: Option<LeaderEpoch>,
    /// The replica is in the ISR or the ELR.
    pub is_eligible: bool,
}

/// What a follower does with its leader's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyAction {
    Append,
    /// Drop them, empty the log, call [`TombstoneGuard::restarted`] and fetch from the leader's log start.
    Restart,
    /// Drop them and repair the replica (B6), which withdraws it and keeps its files until the new copy is in sync.
    Rebuild,
}

impl TombstoneGuard {
    pub fn new(state: RemovalState) -> TombstoneGuard {
        TombstoneGuard { state, ..TombstoneGuard::default() }
    }

    pub fn state(&self) -> RemovalState {
        self.state
    }

    pub fn mark(&self) -> RemovalMark {
        RemovalMark { removed_offset: self.state.removed_offset, version: self.version }
    }

    /// The cleaner is about to remove tombstones or markers below `end` (C2).
    pub fn removing(&mut self, end: Offset) {
        self.state.removed_offset = self.state.removed_offset.max(end);
        if !mutant!("removal-version") {
            self.version = self.version.wrapping_add(1);
        }
    }

    /// Nothing will be missing from `log_end_offset` on. Ends an unfinished copy, whose removed offset lies beyond its log.
    pub fn continues_at(&mut self, log_end_offset: Offset) {
        self.state.removed_offset = self.state.removed_offset.min(log_end_offset);
    }

    /// Decides whether records from the leader of `epoch` may follow this log (C3).
    pub fn records_arrived(&mut self, epoch: LeaderEpoch, leader: RemovalMark, log: LocalLog) -> CopyAction {
        if log.log_end_offset >= leader.removed_offset || mutant!("late-replica-copies") {
            self.continues_at(log.log_end_offset);
            return CopyAction::Append;
        }
        let is_same = |(source, version)| (source == epoch || mutant!("copy-source")) && version == leader.version;
        if self.source.is_some_and(is_same) {
            if !mutant!("removal-inherited") {
                self.state.removed_offset = leader.removed_offset;
            }
            return CopyAction::Append;
        }
        let is_unfinished_copy = log.last_epoch.is_none() || log.log_end_offset < self.state.removed_offset;
        if is_unfinished_copy && !log.is_eligible { CopyAction::Restart } else { CopyAction::Rebuild }
    }

    /// The log was emptied after [`CopyAction::Restart`].
    pub fn restarted(&mut self, epoch: LeaderEpoch, leader: RemovalMark) {
        self.source = Some((epoch, leader.version));
    }

    /// Whether the log may be kept after the partition's last unclean election (C5).
    ///
    /// Truncation is not enough for a compacted log: this replica or the new leader may have removed values in favour of records
    /// that the election gave up.
    pub fn survives(&mut self, accepted: AcceptedLoss, log: LocalLog, is_compacted: bool) -> bool {
        let AcceptedLoss::At(election) = accepted else { return true };
        let is_older = self.state.election < election && log.last_epoch.is_some_and(|last| last < election);
        if is_compacted && is_older && !log.is_eligible && !mutant!("copy-after-unclean") {
            return false;
        }
        self.state.election = election;
        true
    }
}

/// The offset below which expired tombstones and markers may be removed (C1).
pub fn removal_offset(partition: &PartitionImage, high_watermark: Offset) -> Offset {
    if awaited_replicas(partition).next().is_none() || mutant!("removal-awaits-replicas") {
        high_watermark
    } else {
        Offset::ZERO
    }
}

/// The replicas that delay removals.
pub(crate) fn awaited_replicas(partition: &PartitionImage) -> impl Iterator<Item = NodeId> {
    partition.replicas.iter().copied().filter(|id| !partition.isr.contains(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);
    const MARK: RemovalMark = RemovalMark { removed_offset: Offset(10), version: 1 };

    fn log(end: i64) -> LocalLog {
        LocalLog { log_end_offset: Offset(end), last_epoch: (end > 0).then_some(LeaderEpoch(0)), is_eligible: false }
    }

    fn copying() -> TombstoneGuard {
        let mut guard = TombstoneGuard::default();
        assert_eq!(guard.records_arrived(EPOCH, MARK, log(0)), CopyAction::Restart);
        guard.restarted(EPOCH, MARK);
        assert_eq!(guard.records_arrived(EPOCH, MARK, log(0)), CopyAction::Append);
        guard
    }

    #[test]
    fn a_log_that_ends_below_a_removed_tombstone_is_rebuilt() {
        assert_eq!(TombstoneGuard::default().records_arrived(EPOCH, MARK, log(9)), CopyAction::Rebuild);
        assert_eq!(TombstoneGuard::default().records_arrived(EPOCH, MARK, log(10)), CopyAction::Append);
    }

    #[test]
    fn a_copy_restarts_when_its_source_changes() {
        assert_eq!(copying().records_arrived(EPOCH, MARK, log(5)), CopyAction::Append);
        assert_eq!(copying().records_arrived(LeaderEpoch(4), MARK, log(5)), CopyAction::Restart);
        assert_eq!(copying().records_arrived(EPOCH, RemovalMark { version: 2, ..MARK }, log(5)), CopyAction::Restart);
        assert_eq!(TombstoneGuard::new(copying().state()).records_arrived(EPOCH, MARK, log(5)), CopyAction::Restart);
    }

    #[test]
    fn a_copy_inherits_the_removed_offset_as_far_as_it_got() {
        let mut guard = copying();
        assert_eq!(guard.mark().removed_offset, Offset(10));
        assert_eq!(guard.records_arrived(LeaderEpoch(4), RemovalMark::default(), log(5)), CopyAction::Append);
        assert_eq!(guard.mark().removed_offset, Offset(5));
    }

    #[test]
    fn an_eligible_replica_is_never_emptied_in_place() {
        let eligible = LocalLog { is_eligible: true, ..log(5) };
        assert_eq!(copying().records_arrived(LeaderEpoch(4), MARK, eligible), CopyAction::Rebuild);
    }

    #[test]
    fn an_unclean_election_costs_a_compacted_follower_one_copy() {
        let (mut guard, accepted) = (TombstoneGuard::default(), AcceptedLoss::At(EPOCH));
        assert!(!guard.survives(accepted, log(5), true));
        assert!(guard.survives(accepted, log(0), true));
        assert!(guard.survives(accepted, log(5), true));
        assert!(TombstoneGuard::default().survives(accepted, log(5), false));
    }
}
