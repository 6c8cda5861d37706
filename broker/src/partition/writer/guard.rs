//! Applies [`crate::machine::replication::loss_guard`] to one replica, and reports signs of damage.

use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime, NodeId, Offset};
use thalweg_proto::v1::WithdrawnReplica;
use tracing::{debug, error, info};

use super::PartitionWriter;
use crate::machine::image::PartitionImage;
use crate::machine::replication::follower::{FetchPosition, FollowerAction};
use crate::machine::replication::loss_guard::{AcceptedLoss, Finding, LeaderCheck, first_committed_lost};
use crate::partition::replication::integrity::Cause;

#[derive(Debug, Default)]
pub(super) struct LossGuard {
    accepted: AcceptedLoss,
    /// The replica is in the ISR or the ELR.
    pub is_eligible: bool,
    /// Set until the log has been in sync with another replica: how long it waits for the ELR if it is elected.
    unverified: Option<Duration>,
    check: Option<Box<LeaderCheck>>,
    is_ahead: bool,
    /// For each follower: its fetch offset, and how often in a row it has asked for the records there.
    repeats: Vec<(NodeId, Offset, u32)>,
}

impl LossGuard {
    /// Whether the replica has been elected and must not serve yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.check.as_ref().is_some_and(|check| check.is_waiting())
    }
}

impl PartitionWriter {
    /// The log was opened from disk. `wait`: see [`LeaderCheck`].
    pub(crate) fn set_unverified(&mut self, wait: Duration) {
        self.guard.unverified = Some(wait);
    }

    /// Comes before the registration of the same image.
    pub(crate) fn set_accepted_loss(&mut self, accepted: AcceptedLoss) {
        self.guard.accepted = accepted;
        self.mark_log_start();
    }

    /// The leader epoch of the last unclean election.
    pub(super) fn loss_epoch(&self) -> Option<LeaderEpoch> {
        if let AcceptedLoss::At(epoch) = self.guard.accepted { Some(epoch) } else { None }
    }

    pub(super) fn mark_log_start(&mut self) {
        if let Err(error) = self.log.mark_log_start() {
            debug!(tp = %self.partition.tp(), %error, "no log start marker until the partition's next change");
        }
    }

    /// Stops serving this replica and has it repaired.
    pub(crate) fn take_out_of_service(&mut self, cause: Cause) {
        self.partition.publish_offline();
        self.partition.integrity().failed(self.partition.tp(), cause);
        self.fail();
    }

    /// Takes a newly opened log out of service if it has records of a leader epoch that the partition has not reached (REPLICATION P4). New
    /// records would lower the epoch, which recovery takes for a torn write and followers refuse.
    pub(super) fn refuses_foreign_epochs(&mut self, registration: &PartitionImage) -> bool {
        let (current, is_first) = (registration.leader_epoch, self.replica.known_epoch().is_none());
        let Some(last) = self.last_epoch().filter(|last| is_first && *last > current) else { return false };
        let tp = self.partition.tp();
        self.take_out_of_service(Cause::Damage(format!(
            "its log has leader epoch {last}, but the partition is at {current}, so it comes from another cluster; if no other \
             replica has the records, adopt it with `thalweg partition elect --unclean {}:{}`",
            tp.topic, tp.partition
        )));
        true
    }

    pub(super) fn guard_registered(&mut self, registration: &PartitionImage, now: MonoTime) {
        let last_epoch = self.last_epoch().unwrap_or(LeaderEpoch::NONE);
        let (guard, node) = (&mut self.guard, self.replica.node());
        guard.is_eligible = registration.isr.contains(&node) || registration.elr.contains(&node);
        let is_alone = registration.isr.len() == 1 && registration.replicas.len() > 1;
        if registration.isr.contains(&node) && (!is_alone || registration.recovering) {
            guard.unverified = None;
        }
        match (guard.unverified.filter(|_| self.replica.leader().is_some()), &mut guard.check) {
            (None, _) => guard.check = None,
            (Some(_), Some(check)) => check.elr_changed(&registration.elr),
            (Some(wait), None) => {
                let deadline = (!wait.is_zero()).then(|| now.plus(wait));
                guard.check = Some(Box::new(LeaderCheck::new(
                    self.replica.log_end_offset(),
                    last_epoch,
                    &registration.elr,
                    deadline,
                )));
            }
        }
    }

    /// Takes a leader out of service that must not restart at the bucket's `end`. A restart would erase the evidence of its loss.
    pub(super) fn refuses_restart(&mut self, end: Offset, conflicts: bool) -> bool {
        if !self.guard.check.as_ref().is_some_and(|check| check.is_loss_shown_by_bucket(end, conflicts)) {
            return false;
        }
        let cause = format!("its log lacks committed records below offset {end}, which the bucket has");
        self.take_out_of_service(Cause::Damage(cause));
        true
    }

    /// The leader's wait for the bucket is over, and the comparison with the ELR begins.
    pub(super) fn guard_resumed(&mut self, now: MonoTime, uploaded_epoch: LeaderEpoch) {
        if let Some(check) = &mut self.guard.check {
            let deadline = self.guard.unverified.filter(|wait| !wait.is_zero()).map(|wait| now.plus(wait));
            check.resumed(self.replica.log_end_offset(), uploaded_epoch, deadline);
        }
    }

    /// The bucket has overruled this leader's log. Followers with the same records prove no loss.
    pub(super) fn end_leader_check(&mut self) {
        (self.guard.check, self.guard.unverified) = (None, None);
    }

    pub(super) fn guard_tick(&mut self, now: MonoTime) {
        if let Some(check) = &mut self.guard.check {
            check.tick(now);
            self.publish_leader();
        }
    }

    /// Whether the leader may serve this fetch.
    pub(super) fn guard_fetch(&mut self, follower: NodeId, fetch: &FetchPosition) -> Result<(), ErrorCode> {
        if self.guard.check.take_if(|check| check.is_over(self.replica.high_watermark())).is_some() {
            self.guard.unverified = None;
        }
        let is_current = self.replica.leader().is_some_and(|leader| leader.epoch() == fetch.leader_epoch);
        let Some(check) = self.guard.check.as_mut().filter(|_| is_current) else { return Ok(()) };
        let (end, accepted) = (self.replica.log_end_offset(), self.guard.accepted);
        let finding = if self.partition.connectivity().reach().is_unreached(follower) {
            check.fetched_by_unreached(follower, fetch, end, accepted)
        } else {
            check.fetched(follower, fetch, end, accepted)
        };
        match finding {
            Finding::Nothing if check.is_waiting() => {}
            Finding::Nothing => {
                self.publish_leader();
                return Ok(());
            }
            Finding::HandOver => {
                info!(tp = %self.partition.tp(), %follower, "an eligible replica has a longer log; handing the lead to it");
                let handover = WithdrawnReplica {
                    topic_id: self.partition.topic_id.0.to_vec().into(),
                    partition: self.partition.index.0,
                    leader_epoch: fetch.leader_epoch.0,
                    successor: Some(follower.0),
                };
                self.partition.integrity().state().handovers.insert(self.partition.tp(), handover);
                self.partition.integrity().repair_wanted.notify_one();
            }
            Finding::Lacks(from) => self.take_out_of_service(Cause::Damage(format!(
                "its log ends at offset {from}, and broker {follower} has committed records up to {}",
                fetch.high_watermark
            ))),
        }
        Err(ErrorCode::NotLeaderOrFollower)
    }

    /// A follower that asks for the same records again and again may be rejecting their checksum.
    pub(super) fn count_repeats(&mut self, follower: NodeId, offset: Offset) {
        if offset >= self.replica.log_end_offset() {
            return;
        }
        match self.guard.repeats.iter_mut().find(|(id, ..)| *id == follower) {
            Some((_, last, count)) if *last == offset => {
                *count = count.wrapping_add(1);
                if *count >= REPEATS_MIN && count.is_power_of_two() {
                    self.partition.integrity().suspect(self.partition.tp(), offset);
                }
            }
            Some(entry) => *entry = (follower, offset, 0),
            None => self.guard.repeats.push((follower, offset, 0)),
        }
    }

    /// Whether an operator may have given up committed records that this log holds, or the bucket overrules them (S7).
    fn may_lose_committed(&self) -> bool {
        let is_accepted = self.guard.accepted.may_cover(self.last_epoch().unwrap_or(LeaderEpoch::NONE));
        (!self.guard.is_eligible && is_accepted) || !self.agrees_with_bucket()
    }

    /// Whether consumers may have been served records from `offset` on. After a restart the high watermark is only a lower bound.
    pub(super) fn may_have_served(&self, offset: Offset) -> bool {
        offset < self.replica.high_watermark() || self.may_lose_committed()
    }

    /// Whether the follower must not carry out `action`. Reports it once.
    pub(super) fn refuses(&mut self, action: FollowerAction, leader_start: Offset) -> bool {
        let (start, high_watermark) = (self.log.log_start_offset().max(leader_start), self.replica.high_watermark());
        let lost = first_committed_lost(action, start, high_watermark);
        let Some(from) = lost.filter(|_| !self.may_lose_committed()) else { return false };
        if !std::mem::replace(&mut self.guard.is_ahead, true) {
            let reason = format!("the leader lacks the committed offsets {from} to {}", high_watermark.plus(-1));
            error!(tp = %self.partition.tp(), reason, "refusing to truncate; see thalweg cluster health");
            self.partition.integrity().state().ahead.insert(self.partition.tp(), reason);
        }
        true
    }

    pub(super) fn end_refusal(&mut self) {
        if std::mem::take(&mut self.guard.is_ahead) {
            self.partition.integrity().state().ahead.remove(&self.partition.tp());
        }
    }
}

const REPEATS_MIN: u32 = 4;
