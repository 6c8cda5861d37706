//! Decides one partition's ISR, ELR and leader, without side effects (REPLICATION 3.4).
//!
//! A new leader must hold every committed record, because the other replicas truncate their logs to match its log. Two
//! sets of replicas qualify:
//! - The ISR, because a record is committed only when every member has it.
//! - The ELR (eligible leader replicas, KIP-966): the replica whose departure took the ISR below min ISR members, and
//!   those that left after it. The high watermark does not advance in that state, so they miss no committed record.
//!
//! For example, take replicas 1, 2 and 3 and a min ISR of 2. Broker 3 fails and leaves the ISR. Brokers 1 and 2 go on
//! committing, so 3 does not enter the ELR. Then broker 2 fails, and then broker 1. Both enter the ELR, and the first
//! of them to return leads. If one returns with an empty disk, it moves from the ELR to the lost set, and the partition
//! waits for the other.
//!
//! Only [`Partition::recover`], the unclean election, chooses a leader outside these two sets.

use thalweg_model::{LeaderEpoch, NodeId, PartitionEpoch, mutant};
use thalweg_proto::v1::PartitionRecord;

/// A partition as the coordinator sees it (REPLICATION 3.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// In order of preference: the first is the preferred leader. Never empty.
    pub replicas: Vec<NodeId>,
    /// Invariant: sorted; contains the leader when there is one.
    pub isr: Vec<NodeId>,
    /// Replicas outside the ISR that may lead, because they hold every committed record (KIP-966).
    ///
    /// Invariant: sorted; disjoint from `isr`; empty when `isr` has at least min ISR members.
    pub elr: Vec<NodeId>,
    /// Replicas that are barred from the ELR because their logs may be incomplete. Invariant: sorted.
    pub lost: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// Rises when the leader or the replica list changes, and when a replica is withdrawn.
    pub leader_epoch: LeaderEpoch,
    /// Rises with every change. A leader's ISR proposal must name the current value.
    pub partition_epoch: PartitionEpoch,
    /// The current leader, or the most recent one while the partition has none.
    pub last_leader: Option<NodeId>,
    /// The replicas that a reassignment adds. Invariant: a subset of `replicas`; empty without a reassignment.
    pub adding: Vec<NodeId>,
    /// The replicas that a reassignment removes once the added ones are in sync. Invariant: a subset of `replicas`.
    ///
    /// A replica is also in `adding` only if it was leading when its move was cancelled or redirected. It then belongs
    /// to neither the origin nor the target.
    pub removing: Vec<NodeId>,
    /// The leader won an unclean election, and has not reported the end of its recovery yet. Until then it is the only
    /// member of the ISR.
    pub recovering: bool,
    /// The replica to which the leader is asked to hand over (REPLICATION H1).
    pub successor: Option<NodeId>,
}

/// The inputs of an election that are not part of the partition's own state.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    /// `min.insync.replicas`, at least 1.
    pub min_isr: usize,
    /// Whether a broker may lead and enter the ISR: unfenced and not shutting down.
    pub is_eligible: &'a dyn Fn(NodeId) -> bool,
}

/// Whether a change may replace a leader that stays in the ISR. A failed leader leaves the ISR, and is always replaced at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Immediate,
    /// The leader stays, and a move that removes it stays open, until it has handed over (H1).
    AfterHandover,
}

/// The reason for refusing a requested ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("broker {0} is not a replica")]
    NotAReplica(NodeId),
    #[error("broker {0} is fenced or shutting down")]
    Ineligible(NodeId),
}

impl Partition {
    /// A new partition on live brokers. All replicas are in sync, and the first one leads.
    pub fn new(replicas: Vec<NodeId>) -> Partition {
        let leader = replicas.first().copied();
        let isr = sorted(replicas.iter().copied());
        Partition {
            replicas,
            isr,
            elr: Vec::new(),
            lost: Vec::new(),
            leader,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            last_leader: leader,
            adding: Vec::new(),
            removing: Vec::new(),
            recovering: false,
            successor: None,
        }
    }

    /// Returns the partition with a new ISR, and with the ELR and the leader that follow from it. The change also
    /// completes a reassignment that was waiting for this ISR.
    ///
    /// The leader epoch rises if the replica list or the leader changed, including a change to no leader. The partition
    /// epoch rises if anything changed.
    ///
    /// # Errors
    /// A member of `isr` is not a replica, or would join the ISR without being eligible.
    ///
    /// Source: REPLICATION 3.4, KIP-497, KIP-966.
    pub fn change(&self, isr: &[NodeId], rules: Rules<'_>) -> Result<Partition, ChangeError> {
        self.change_losing(isr, &[], rules)
    }

    /// Like [`Partition::change`], but also marks the `doubtful` replicas as lost, because their disks are wiped,
    /// corrupt or may have dropped unsynced records (B3). They leave the ISR and the ELR, and win no clean election
    /// until they are in sync again.
    ///
    /// # Errors
    /// As [`Partition::change`].
    pub fn change_losing(
        &self,
        isr: &[NodeId],
        doubtful: &[NodeId],
        rules: Rules<'_>,
    ) -> Result<Partition, ChangeError> {
        self.change_with(isr, doubtful, rules, Succession::Immediate)
    }

    /// [`Partition::change_losing`] with a choice of when the leader is replaced.
    pub(super) fn change_with(
        &self,
        isr: &[NodeId],
        doubtful: &[NodeId],
        rules: Rules<'_>,
        succession: Succession,
    ) -> Result<Partition, ChangeError> {
        let isr = sorted(isr.iter().copied().filter(|id| !doubtful.contains(id)));
        for id in &isr {
            if !self.replicas.contains(id) {
                return Err(ChangeError::NotAReplica(*id));
            }
            if !self.isr.contains(id) && !(rules.is_eligible)(*id) {
                return Err(ChangeError::Ineligible(*id));
            }
        }

        let mut next = self.clone();
        next.lost = sorted(self.lost.iter().chain(doubtful).copied());
        next.set_isr(isr, rules.min_isr);
        next.settle(rules, succession);
        next.count_changes_since(self);
        Ok(next)
    }

    /// Whether a reassignment is in progress.
    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas after the reassignment; the current ones if there is none.
    pub fn target(&self) -> Vec<NodeId> {
        apart(&self.replicas, &self.removing)
    }

    /// The replicas before the reassignment; the current ones if there is none.
    pub fn origin(&self) -> Vec<NodeId> {
        apart(&self.replicas, &self.adding)
    }

    /// The replication factor that caps `min.insync.replicas`: the smaller of the replica counts before and after a
    /// reassignment, and at least 1.
    ///
    /// A move from broker 1 to broker 2 lists two replicas. If that count applied, a topic with a minimum of 2 would
    /// refuse `acks=all` until broker 2 had caught up, although it accepts such writes before and after the move.
    pub fn factor(&self) -> usize {
        self.replicas.len() - self.adding.len().max(self.removing.len()).min(self.replicas.len().saturating_sub(1))
    }

    /// Completes a reassignment that is ready, and elects a leader if one is needed. Runs after a change of the ISR.
    pub(super) fn settle(&mut self, rules: Rules<'_>, succession: Succession) {
        match self.kept_leader(succession) {
            // Completing the move would remove the leader, so the move waits for its handover.
            Some(leader) if self.removing.contains(&leader) => {}
            Some(_) => self.complete_reassignment(rules),
            None => {
                self.complete_reassignment(rules);
                self.elect(rules);
            }
        }
    }

    /// The leader, if only its handover can replace it.
    pub(super) fn kept_leader(&self, succession: Succession) -> Option<NodeId> {
        let is_in_sync = |leader: &NodeId| self.isr.contains(leader) || mutant!("handover-not-for-failures");
        self.leader.filter(|leader| succession == Succession::AfterHandover && is_in_sync(leader))
    }

    /// Completes the reassignment if all added replicas are in sync, at least min ISR members would remain, and one of
    /// those may lead. The removed replicas leave every set in this one step.
    ///
    /// No committed record is lost, because the remaining ISR members have them all.
    ///
    /// Source: REPLICATION 3.4 (reassignment), KIP-455.
    fn complete_reassignment(&mut self, rules: Rules<'_>) {
        if !self.is_moving() || self.recovering {
            return;
        }

        let target = self.target();
        let isr: Vec<NodeId> = self.isr.iter().copied().filter(|id| target.contains(id)).collect();
        let is_there =
            apart(&self.adding, &self.removing).iter().all(|id| isr.contains(id)) || mutant!("move-awaits-all");
        let suffices = isr.len() >= rules.min_isr.max(1) || mutant!("move-keeps-min-isr");

        if is_there && suffices && isr.iter().any(|id| (rules.is_eligible)(*id)) {
            self.replicas = target;
            self.adding.clear();
            self.removing.clear();
            self.set_isr(isr, rules.min_isr);
        }
    }

    /// Elects the preferred replica. Returns `None` if it leads already, is out of sync or not eligible, or if the ISR
    /// is below min ISR.
    pub fn prefer(&self, rules: Rules<'_>) -> Option<Partition> {
        let preferred = *self.replicas.first()?;
        if self.leader == Some(preferred)
            || !self.isr.contains(&preferred)
            || !(rules.is_eligible)(preferred)
            || self.isr.len() < rules.min_isr
        {
            return None;
        }

        let mut next = self.clone();
        next.leader = Some(preferred);
        next.count_changes_since(self);
        Some(next)
    }

    /// Holds an unclean election, which may lose acknowledged records.
    ///
    /// A clean election is tried first. If it finds no leader, the first eligible replica in replica order leads, and
    /// replicas that a move is adding come last. The former ISR and ELR members become lost, because their logs may
    /// differ from the new leader's. That leader is the only ISR member until it reports the end of its recovery.
    ///
    /// With `doubted_last`, a lost replica leads only if no other is eligible, because its disk may be empty.
    ///
    /// Returns `None` if the partition has a leader, or if no replica is eligible.
    ///
    /// Source: REPLICATION 3.4 (recovery), KIP-460.
    pub fn recover(&self, rules: Rules<'_>, doubted_last: bool) -> Option<Partition> {
        if self.leader.is_some() {
            return None;
        }

        let mut next = self.clone();
        next.elect(rules);
        if next.leader.is_none() {
            // A replica that a move is adding may have copied only a part of the log.
            let settled = self.replicas.iter().filter(|id| !self.adding.contains(id));
            let alive = settled.chain(&self.adding).copied().filter(|id| (rules.is_eligible)(*id));
            let left = alive.min_by_key(|id| doubted_last && self.lost.contains(id))?;
            next.lost = sorted(self.lost.iter().chain(&self.isr).chain(&self.elr).copied());
            next.elr.clear();
            next.set_isr(vec![left], rules.min_isr);
            next.leader = Some(left);
            next.recovering = true;
        }

        next.count_changes_since(self);
        Some(next)
    }

    /// [`Partition::recover`], limited to the ELR if one of its members is eligible.
    ///
    /// A clean election waits for the ISR to become empty. Without this rule: 1. the only ISR member is shutting down,
    /// so the partition has no leader; 2. an operator asks for an unclean election; 3. a replica that lags comes first in
    /// replica order and wins, although a live ELR member holds every committed record.
    pub(super) fn recover_from_elr_first(&self, rules: Rules<'_>) -> Option<Partition> {
        let is_complete = |id| (self.isr.contains(&id) || self.elr.contains(&id)) && (rules.is_eligible)(id);
        self.recover(Rules { is_eligible: &is_complete, ..rules }, true).or_else(|| self.recover(rules, true))
    }

    /// Replaces the ISR, and updates the ELR and the lost set.
    ///
    /// With min ISR members, the leader commits records that the other replicas lack, so the ELR is cleared. Below min
    /// ISR it commits nothing, so the departing members enter the ELR unless they are lost.
    pub(super) fn set_isr(&mut self, isr: Vec<NodeId>, min_isr: usize) {
        if isr.len() >= min_isr.max(1) {
            self.elr.clear();
            self.lost.clear();
        } else {
            self.lost.retain(|id| !isr.contains(id));
            let lost = &self.lost;
            let candidates = self.elr.iter().chain(&self.isr).copied();
            let stays = |id: &NodeId| !isr.contains(id) && !lost.contains(id) && !mutant!("elr-kept");
            self.elr = sorted(candidates.filter(stays));
        }
        self.isr = isr;
    }

    /// Keeps an eligible leader that is in the ISR. Otherwise elects the first eligible ISR member in replica order or,
    /// if the ISR is empty, the first eligible ELR member. The partition may be left without a leader.
    fn elect(&mut self, rules: Rules<'_>) {
        let eligible = |id: &NodeId| (rules.is_eligible)(*id) || mutant!("elect-the-unfenced");
        if self.leader.is_some_and(|leader| self.isr.contains(&leader) && eligible(&leader)) {
            return;
        }

        self.leader = self.replicas.iter().copied().find(|id| self.isr.contains(id) && eligible(id));
        if self.leader.is_none() && self.isr.is_empty() {
            let candidate = |id: &NodeId| self.elr.contains(id) || mutant!("elect-the-eligible");
            self.leader = self.replicas.iter().copied().find(|id| candidate(id) && eligible(id));
            if let Some(leader) = self.leader {
                self.set_isr(vec![leader], rules.min_isr);
            }
        }
    }

    /// Sets the epochs and `last_leader` according to what has changed since `before`.
    pub(super) fn count_changes_since(&mut self, before: &Partition) {
        if self.leader != before.leader || self.replicas != before.replicas {
            self.leader_epoch = LeaderEpoch(before.leader_epoch.0.saturating_add(1));
        }
        if let Some(leader) = self.leader {
            self.last_leader = Some(leader);
        }
        if self != before {
            self.partition_epoch = PartitionEpoch(before.partition_epoch.0.saturating_add(1));
        }
    }

    /// The record of a change. It has no successor, because `handover::name_successors` decides on one anew for each change.
    pub fn to_record(&self, topic_id: &[u8], partition: i32) -> PartitionRecord {
        PartitionRecord {
            topic_id: bytes::Bytes::copy_from_slice(topic_id),
            partition,
            replicas: numbers(&self.replicas),
            isr: numbers(&self.isr),
            elr: numbers(&self.elr),
            lost: numbers(&self.lost),
            leader: self.leader.unwrap_or(NodeId::NONE).0,
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch.0,
            last_leader: self.last_leader.unwrap_or(NodeId::NONE).0,
            adding: numbers(&self.adding),
            removing: numbers(&self.removing),
            recovering: self.recovering,
            successor: None,
        }
    }

    pub fn from_record(record: &PartitionRecord) -> Partition {
        Partition {
            replicas: ids(&record.replicas),
            isr: ids(&record.isr),
            elr: ids(&record.elr),
            lost: ids(&record.lost),
            leader: node(record.leader),
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            last_leader: node(record.last_leader),
            adding: ids(&record.adding),
            removing: ids(&record.removing),
            recovering: record.recovering,
            successor: record.successor.map(NodeId),
        }
    }
}

/// `ids` without `gone`.
pub fn without(ids: &[NodeId], gone: NodeId) -> Vec<NodeId> {
    ids.iter().copied().filter(|id| *id != gone).collect()
}

/// `ids` without all of `gone`, in order.
pub(super) fn apart(ids: &[NodeId], gone: &[NodeId]) -> Vec<NodeId> {
    ids.iter().copied().filter(|id| !gone.contains(id)).collect()
}

fn sorted(ids: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = ids.collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

fn numbers(ids: &[NodeId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

fn ids(numbers: &[i32]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

fn node(number: i32) -> Option<NodeId> {
    (number >= 0).then_some(NodeId(number))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn nodes(numbers: &[i32]) -> Vec<NodeId> {
        ids(numbers)
    }

    fn all(_: NodeId) -> bool {
        true
    }

    fn rules(min_isr: usize, is_eligible: &dyn Fn(NodeId) -> bool) -> Rules<'_> {
        Rules { min_isr, is_eligible }
    }

    /// (isr, elr, lost, leader, leader epoch, partition epoch)
    type Seen = (Vec<i32>, Vec<i32>, Vec<i32>, i32, i32, i32);

    fn seen(p: &Partition) -> Seen {
        let r = p.to_record(&[], 0);
        (r.isr, r.elr, r.lost, r.leader, r.leader_epoch, r.partition_epoch)
    }

    #[test]
    fn losing_the_leader_elects_the_first_replica_in_sync() {
        let p = Partition::new(nodes(&[3, 1, 2]));
        assert_eq!(seen(&p), (vec![1, 2, 3], vec![], vec![], 3, 0, 0));
        let alive = |id| id != NodeId(3);
        let p = p.change(&nodes(&[1, 2]), rules(2, &alive)).unwrap();
        assert_eq!(seen(&p), (vec![1, 2], vec![], vec![], 1, 1, 1));
    }

    #[test]
    fn a_follower_leaving_does_not_move_the_leader_epoch() {
        let p = Partition::new(nodes(&[1, 2, 3]));
        let p = p.change(&nodes(&[1, 2]), rules(2, &all)).unwrap();
        assert_eq!(seen(&p), (vec![1, 2], vec![], vec![], 1, 0, 1));
        assert_eq!(p.change(&nodes(&[2, 1]), rules(2, &all)).unwrap(), p, "nothing changed, so no epoch moves");
    }

    #[test]
    fn replicas_that_leave_below_min_isr_enter_the_elr() {
        let p = Partition::new(nodes(&[1, 2, 3]));
        let alive = |id| id == NodeId(1);
        let p = p.change(&nodes(&[1]), rules(2, &alive)).unwrap();
        assert_eq!(seen(&p), (vec![1], vec![2, 3], vec![], 1, 0, 1));
        let none = |_| false;
        let p = p.change(&[], rules(2, &none)).unwrap();
        assert_eq!(seen(&p), (vec![], vec![1, 2, 3], vec![], -1, 1, 2));
        let back = |id| id == NodeId(3);
        let p = p.change(&[], rules(2, &back)).unwrap();
        assert_eq!(seen(&p), (vec![3], vec![1, 2], vec![], 3, 2, 3));
        assert_eq!(p.last_leader, Some(NodeId(3)));
    }

    #[test]
    fn a_doubtful_disk_is_not_elected_until_it_is_in_sync_again() {
        let p = Partition::new(nodes(&[1, 2]));
        let p = p.change_losing(&nodes(&[1, 2]), &nodes(&[1]), rules(2, &all)).unwrap();
        assert_eq!(seen(&p), (vec![2], vec![], vec![1], 2, 1, 1));
        let only_1 = |id| id == NodeId(1);
        let p = p.change(&[], rules(2, &only_1)).unwrap();
        assert_eq!(seen(&p), (vec![], vec![2], vec![1], -1, 2, 2));
        let p = p.change(&[], rules(2, &all)).unwrap();
        assert_eq!(p.leader, Some(NodeId(2)));
        let p = p.change(&nodes(&[1, 2]), rules(2, &all)).unwrap();
        assert_eq!(seen(&p), (vec![1, 2], vec![], vec![], 2, 3, 4));
    }

    #[test]
    fn a_sole_replica_leads_again_when_it_comes_back() {
        let p = Partition::new(nodes(&[1]));
        let dead = |_| false;
        let p = p.change(&[], rules(1, &dead)).unwrap();
        assert_eq!(seen(&p), (vec![], vec![1], vec![], -1, 1, 1));
        let p = p.change(&[], rules(1, &all)).unwrap();
        assert_eq!(seen(&p), (vec![1], vec![], vec![], 1, 2, 2));
    }

    /// Goal: an unclean election keeps the records that remain. Method: the first replica comes back with an empty
    /// disk, the second, which lagged, holds the rest, and the third, with everything, is dead.
    #[test]
    fn an_unclean_election_takes_an_empty_disk_only_where_there_is_no_other() {
        let no_3 = |id| id != NodeId(3);
        let p = Partition::new(nodes(&[1, 2, 3]));
        let p = p.change(&nodes(&[1, 3]), rules(2, &all)).unwrap();
        let p = p.change_losing(&nodes(&[3]), &nodes(&[1]), rules(2, &all)).unwrap();
        let p = p.change(&[], rules(2, &no_3)).unwrap();
        assert_eq!(seen(&p), (vec![], vec![3], vec![1], -1, 2, 3));
        let leader = |doubted_last, is_eligible: &dyn Fn(NodeId) -> bool| {
            p.recover(rules(2, is_eligible), doubted_last).and_then(|next| next.leader)
        };
        assert_eq!(leader(true, &no_3), Some(NodeId(2)));
        assert_eq!(leader(false, &no_3), Some(NodeId(1)));
        assert_eq!(leader(true, &|id| id == NodeId(1)), Some(NodeId(1)));
    }

    #[test]
    fn an_unclean_election_prefers_the_elr_while_the_last_isr_member_shuts_down() {
        let no_1 = |id| id != NodeId(1);
        let p = Partition::new(nodes(&[1, 2, 3])).change(&nodes(&[1, 3]), rules(2, &all)).unwrap();
        let p = p.change(&nodes(&[1]), rules(2, &no_1)).unwrap();
        assert_eq!((p.leader, &p.elr), (None, &nodes(&[3])));

        assert_eq!(p.recover(rules(2, &no_1), true).unwrap().leader, Some(NodeId(2)), "the rule below level 15");
        assert_eq!(p.recover_from_elr_first(rules(2, &no_1)).unwrap().leader, Some(NodeId(3)));
        assert_eq!(p.recover_from_elr_first(rules(2, &|id| id == NodeId(2))).unwrap().leader, Some(NodeId(2)));
    }

    #[test]
    fn non_replicas_and_fenced_brokers_do_not_enter_the_isr() {
        let p = Partition::new(nodes(&[1, 2])).change(&nodes(&[1]), rules(1, &all)).unwrap();
        assert_eq!(p.change(&nodes(&[1, 7]), rules(1, &all)), Err(ChangeError::NotAReplica(NodeId(7))));
        let alive = |id| id == NodeId(1);
        assert_eq!(p.change(&nodes(&[1, 2]), rules(1, &alive)), Err(ChangeError::Ineligible(NodeId(2))));
    }

    #[test]
    fn the_preferred_replica_leads_only_from_the_isr() {
        let p = Partition::new(nodes(&[1, 2]));
        let no_1 = |id| id != NodeId(1);
        let moved = p.change(&nodes(&[2]), rules(1, &no_1)).unwrap();
        assert_eq!(moved.prefer(rules(1, &all)), None);
        let back = moved.change(&nodes(&[1, 2]), rules(1, &all)).unwrap();
        let preferred = back.prefer(rules(1, &all)).unwrap();
        assert_eq!((preferred.leader, preferred.leader_epoch.0), (Some(NodeId(1)), back.leader_epoch.0 + 1));
        assert_eq!(preferred.prefer(rules(1, &all)), None);
    }

    proptest! {
        /// Goal: REPLICATION 3.10 rules 6 and 10 hold whatever happens. Method: random sets of live brokers and ISRs.
        #[test]
        fn sets_keep_their_shape_and_epochs_only_grow(
            steps in proptest::collection::vec((0u8..16, 0u8..16, 0u8..16), 1..40),
            min_isr in 1usize..4,
        ) {
            let mut p = Partition::new(nodes(&[2, 0, 3, 1]));
            for (alive, wanted, doubtful) in steps {
                let is_alive = |id: NodeId| alive >> id.0 & 1 == 1;
                let pick = |bits: u8| (0..4).filter(|i| bits >> i & 1 == 1).map(NodeId).collect::<Vec<_>>();
                let wanted: Vec<_> =
                    pick(wanted).into_iter().filter(|id| is_alive(*id)).collect();
                let next = p.change_losing(&wanted, &pick(doubtful & !alive), rules(min_isr, &is_alive)).unwrap();
                prop_assert!(next.leader.is_none_or(|l| next.isr.contains(&l) && is_alive(l)));
                prop_assert!(next.isr.iter().all(|id| !next.elr.contains(id) && is_alive(*id)));
                prop_assert!(next.lost.iter().all(|id| !next.elr.contains(id) && !next.isr.contains(id)));
                prop_assert!(next.isr.len() < min_isr || next.elr.is_empty());
                prop_assert_eq!(next.leader_epoch > p.leader_epoch, next.leader != p.leader);
                prop_assert_eq!(next.partition_epoch > p.partition_epoch, next != p);
                prop_assert_eq!(&Partition::from_record(&next.to_record(&[1], 0)), &next);
                p = next;
            }
        }
    }
}
