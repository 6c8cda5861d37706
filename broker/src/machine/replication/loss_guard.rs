//! Keeps a leader that has lost records from truncating the good copies (REPLICATION L10, F7).
//!
//! The protocol assumes that a disk keeps what was synced. But a log can be shortened, or replaced by an older copy, in
//! a way that its own broker cannot detect. For example: 1. all brokers stop, and brokers 1 and 2 are in the
//! ELR; 2. broker 1 loses the end of its log; 3. it starts first and is elected; 4. broker 2 truncates committed
//! records to match it.
//!
//! Two checks prevent that. A leader that was elected from the ELR first compares its log with those of the other
//! members. And a follower refuses to truncate below its high watermark, unless an unclean election may have given
//! those records up.

use thalweg_model::{LeaderEpoch, MonoTime, NodeId, Offset};

use super::follower::{FetchPosition, FollowerAction};

/// The coordinator's record of a partition's unclean elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AcceptedLoss {
    #[default]
    Never,
    /// The last unclean election began this leader epoch.
    At(LeaderEpoch),
}

impl AcceptedLoss {
    /// Whether a log whose last record is of `last_epoch` may hold committed records that were given up.
    pub fn may_cover(self, last_epoch: LeaderEpoch) -> bool {
        match self {
            AcceptedLoss::Never => false,
            AcceptedLoss::At(epoch) => last_epoch < epoch,
        }
    }
}

/// The first committed offset that a follower would lose by `action`. `log_start_offset` is the higher of its own and its leader's:
/// records below it were deleted on purpose.
pub fn first_committed_lost(
    action: FollowerAction,
    log_start_offset: Offset,
    high_watermark: Offset,
) -> Option<Offset> {
    let from = match action {
        FollowerAction::TruncateTo(offset) => offset.max(log_start_offset),
        FollowerAction::StartAt(_) => log_start_offset,
        FollowerAction::Ignore | FollowerAction::Append { .. } | FollowerAction::Wait(_) => return None,
    };
    (from < high_watermark).then_some(from)
}

/// Compares a leader's log with its followers' logs. It applies to a leader that was elected before it had been in sync
/// with another replica since its start.
///
/// Every member of the ELR should hold all committed records. If one has lost some, its log is the shorter one. So the leader serves
/// nothing until each member has fetched or the deadline has passed, and a member with a longer log takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaderCheck {
    /// The leader's log end offset when it was elected.
    log_end_offset: Offset,
    /// The epoch of its last record at that time.
    last_epoch: LeaderEpoch,
    /// Members of the ELR whose logs may be longer.
    unheard: Vec<NodeId>,
    /// The end of the wait for `unheard`; `None` if the leader does not wait, or no longer does.
    deadline: Option<MonoTime>,
}

/// The result of comparing a follower's fetch with the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Nothing,
    /// The follower is eligible and has a longer log.
    HandOver,
    /// The follower knows of committed records from this offset on, which the leader lacks.
    Lacks(Offset),
}

impl LeaderCheck {
    pub(crate) fn new(
        log_end_offset: Offset,
        last_epoch: LeaderEpoch,
        elr: &[NodeId],
        deadline: Option<MonoTime>,
    ) -> LeaderCheck {
        LeaderCheck { log_end_offset, last_epoch, unheard: elr.to_vec(), deadline }
    }

    /// Whether the leader must not serve clients or followers yet.
    pub(crate) fn is_waiting(&self) -> bool {
        self.deadline.is_some() && !self.unheard.is_empty()
    }

    /// Whether the check has ended. Once the leader has committed records of its own, replacing it would lose those.
    pub(crate) fn is_over(&self, high_watermark: Offset) -> bool {
        high_watermark > self.log_end_offset
    }

    pub(crate) fn tick(&mut self, now: MonoTime) {
        self.deadline.take_if(|deadline| *deadline <= now);
    }

    /// Whether the log lacks uploaded records, or has others in their place, while an eligible replica may have later ones.
    /// Uploaded records are committed, so the loss is certain, and no deadline may end the wait for that replica.
    pub(crate) fn is_loss_shown_by_bucket(&self, uploaded_end: Offset, conflicts: bool) -> bool {
        (conflicts || self.log_end_offset < uploaded_end) && !self.unheard.is_empty()
    }

    /// The leader waited for the bucket, so no follower could fetch, and its log may have been replaced.
    pub(crate) fn resumed(&mut self, log_end_offset: Offset, uploaded_epoch: LeaderEpoch, deadline: Option<MonoTime>) {
        (self.log_end_offset, self.deadline) = (log_end_offset, deadline);
        self.last_epoch = self.last_epoch.max(uploaded_epoch);
    }

    pub(crate) fn elr_changed(&mut self, elr: &[NodeId]) {
        self.unheard.retain(|id| elr.contains(id));
    }

    /// As [`Self::fetched`], for a follower that the leader cannot reach. That follower never takes over, because the coordinator
    /// would take the lead from it again. The probe's result may be outdated, so its longer log is kept until the wait ends.
    pub(crate) fn fetched_by_unreached(
        &mut self,
        follower: NodeId,
        fetch: &FetchPosition,
        log_end_offset: Offset,
        accepted: AcceptedLoss,
    ) -> Finding {
        let finding = self.fetched(follower, fetch, log_end_offset, accepted);
        if finding != Finding::HandOver {
            return finding;
        }
        if !self.is_waiting() {
            self.unheard.retain(|id| *id != follower);
        }
        Finding::Nothing
    }

    /// Compares a follower's fetch with the leader's log, which now ends at `log_end_offset`.
    pub(crate) fn fetched(
        &mut self,
        follower: NodeId,
        fetch: &FetchPosition,
        log_end_offset: Offset,
        accepted: AcceptedLoss,
    ) -> Finding {
        let epoch = fetch.last_fetched_epoch;
        let is_unheard = self.unheard.contains(&follower);
        if fetch.high_watermark.min(fetch.fetch_offset) > self.log_end_offset
            && (is_unheard || !accepted.may_cover(epoch))
        {
            return Finding::Lacks(self.log_end_offset);
        }

        // A longer log is normal after a crash. It is no reason to give up the leader's newer records, which may have
        // been acknowledged with `acks=1`.
        let has_newer = log_end_offset > self.log_end_offset || (epoch != LeaderEpoch::NONE && epoch < self.last_epoch);
        if is_unheard && fetch.fetch_offset > log_end_offset && !has_newer {
            return Finding::HandOver;
        }
        self.unheard.retain(|id| *id != follower);
        Finding::Nothing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check() -> LeaderCheck {
        LeaderCheck::new(Offset(10), LeaderEpoch(3), &[NodeId(2)], Some(MonoTime(100)))
    }

    fn fetch(end: i64, high_watermark: i64) -> FetchPosition {
        FetchPosition {
            leader_epoch: LeaderEpoch(5),
            fetch_offset: Offset(end),
            last_fetched_epoch: LeaderEpoch(3),
            counted: Offset(end),
            log_start_offset: Offset::ZERO,
            high_watermark: Offset(high_watermark),
        }
    }

    #[test]
    fn the_wait_ends_when_the_elr_has_fetched_or_is_empty_or_time_is_up() {
        let [mut heard, mut emptied, mut late] = [check(), check(), check()];
        assert_eq!(heard.fetched(NodeId(3), &fetch(12, 0), Offset(10), AcceptedLoss::Never), Finding::Nothing);
        late.tick(MonoTime(99));
        assert!(heard.is_waiting() && late.is_waiting());
        assert_eq!(heard.fetched(NodeId(2), &fetch(10, 10), Offset(10), AcceptedLoss::Never), Finding::Nothing);
        emptied.elr_changed(&[]);
        late.tick(MonoTime(100));
        assert!(!heard.is_waiting() && !emptied.is_waiting() && !late.is_waiting());
    }

    #[test]
    fn a_longer_eligible_log_takes_over_unless_only_new_records_would_be_lost() {
        let finding = |fetch, end| check().fetched(NodeId(2), &fetch, Offset(end), AcceptedLoss::Never);
        assert_eq!(finding(fetch(12, 0), 10), Finding::HandOver);
        assert_eq!(finding(fetch(12, 0), 11), Finding::Nothing);
        assert_eq!(finding(fetch(12, 12), 20), Finding::Lacks(Offset(10)));
        assert_eq!(finding(FetchPosition { last_fetched_epoch: LeaderEpoch(2), ..fetch(12, 0) }, 10), Finding::Nothing);
    }

    #[test]
    fn a_log_that_lacked_uploaded_records_leads_only_as_the_last_eligible_one() {
        let mut check = check();
        assert_eq!([10, 11].map(|end| check.is_loss_shown_by_bucket(Offset(end), false)), [false, true]);
        assert!(check.is_loss_shown_by_bucket(Offset(10), true));
        check.elr_changed(&[]);
        assert!(!check.is_loss_shown_by_bucket(Offset(11), true));
    }

    #[test]
    fn an_unreachable_replica_does_not_take_over_but_can_prove_a_loss() {
        let mut check = check();
        let mut finding = |fetch| check.fetched_by_unreached(NodeId(2), &fetch, Offset(10), AcceptedLoss::Never);
        assert_eq!([finding(fetch(12, 10)), finding(fetch(12, 11))], [Finding::Nothing, Finding::Lacks(Offset(10))]);
    }

    #[test]
    fn a_longer_log_takes_over_if_its_broker_is_reached_before_the_wait_ends() {
        for (now, expected) in [(99, Finding::HandOver), (100, Finding::Nothing)] {
            let mut check = check();
            check.tick(MonoTime(now));
            check.fetched_by_unreached(NodeId(2), &fetch(12, 10), Offset(10), AcceptedLoss::Never);
            assert_eq!(check.is_waiting(), now < 100);
            assert_eq!(check.fetched(NodeId(2), &fetch(12, 10), Offset(10), AcceptedLoss::Never), expected);
        }
    }

    #[test]
    fn a_followers_high_watermark_proves_a_loss_unless_it_was_accepted_later() {
        let finding = |accepted| check().fetched(NodeId(3), &fetch(12, 11), Offset(10), accepted);
        assert_eq!(finding(AcceptedLoss::Never), Finding::Lacks(Offset(10)));
        assert_eq!(finding(AcceptedLoss::At(LeaderEpoch(3))), Finding::Lacks(Offset(10)));
        assert_eq!(finding(AcceptedLoss::At(LeaderEpoch(4))), Finding::Nothing);
    }

    #[test]
    fn only_records_between_log_start_and_high_watermark_count_as_lost() {
        let lost = |action, start| first_committed_lost(action, Offset(start), Offset(10));
        assert_eq!(lost(FollowerAction::TruncateTo(Offset(10)), 0), None);
        assert_eq!(lost(FollowerAction::TruncateTo(Offset(9)), 0), Some(Offset(9)));
        assert_eq!(lost(FollowerAction::StartAt(Offset(0)), 4), Some(Offset(4)));
        assert_eq!(lost(FollowerAction::StartAt(Offset(10)), 10), None);
    }
}
