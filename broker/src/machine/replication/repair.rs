//! Decides the next step for a damaged replica (REPLICATION B6).

use thalweg_model::{LeaderEpoch, NodeId};

use crate::machine::image::PartitionImage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    /// The cluster may still count on the replica: ask the coordinator to remove it and to end this leader epoch.
    Withdraw(LeaderEpoch),
    /// There is no leader to copy from, and the files may be the best that is left.
    Wait,
    /// Set the files aside and copy the leader's log.
    Rebuild,
    /// An operator has elected this replica in this epoch: keep what is intact.
    Salvage(LeaderEpoch),
    /// The replica was moved away, or its topic was deleted.
    Release,
}

/// `active_epoch`: the last leader epoch in which the replica had a role in this process.
pub(crate) fn next_step(
    node: NodeId,
    partition: Option<&PartitionImage>,
    active_epoch: Option<LeaderEpoch>,
) -> RepairStep {
    let Some(partition) = partition.filter(|partition| partition.replicas.contains(&node)) else {
        return RepairStep::Release;
    };
    let epoch = partition.leader_epoch;
    let was_active = active_epoch.is_some_and(|active| active >= epoch);
    if partition.leader == Some(node) && partition.recovering && !was_active {
        RepairStep::Salvage(epoch)
    } else if was_active || partition.isr.contains(&node) || partition.elr.contains(&node) {
        RepairStep::Withdraw(epoch)
    } else if partition.leader.is_some() && !partition.recovering {
        RepairStep::Rebuild
    } else {
        RepairStep::Wait
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::PartitionEpoch;

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(5);

    /// The first member of the ISR leads.
    fn step(isr: &[i32], elr: &[i32], recovering: bool, active_epoch: Option<i32>) -> RepairStep {
        let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let partition = PartitionImage {
            replicas: ids(&[1, 2]),
            isr: ids(isr),
            elr: ids(elr),
            lost: Vec::new(),
            leader: isr.first().copied().map(NodeId),
            leader_epoch: EPOCH,
            partition_epoch: PartitionEpoch(9),
            adding: Vec::new(),
            removing: Vec::new(),
            recovering,
            has_successor: false,
        };
        next_step(NodeId(2), Some(&partition), active_epoch.map(LeaderEpoch))
    }

    #[test]
    fn files_are_replaced_only_when_nothing_counts_on_them_and_a_leader_serves() {
        assert_eq!(step(&[1, 2], &[], false, None), RepairStep::Withdraw(EPOCH));
        assert_eq!(step(&[1], &[2], false, None), RepairStep::Withdraw(EPOCH));
        assert_eq!(step(&[1], &[], false, Some(5)), RepairStep::Withdraw(EPOCH));
        assert_eq!(step(&[], &[1], false, Some(4)), RepairStep::Wait);
        assert_eq!(step(&[1], &[], true, Some(4)), RepairStep::Wait);
        assert_eq!(step(&[1], &[], false, Some(4)), RepairStep::Rebuild);
    }

    #[test]
    fn only_an_unclean_election_after_the_damage_allows_a_salvage() {
        assert_eq!(step(&[2], &[], true, Some(4)), RepairStep::Salvage(EPOCH));
        assert_eq!(step(&[2], &[], true, Some(5)), RepairStep::Withdraw(EPOCH));
        assert_eq!(step(&[2], &[], false, None), RepairStep::Withdraw(EPOCH));
    }
}
