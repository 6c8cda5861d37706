//! The writer's work as a leader: it handles the fetches of followers.

use thalweg_model::{BrokerEpoch, ErrorCode, MonoTime};

use super::{PartitionWriter, fail_all};
use crate::machine::replication::follower::FetchPosition;
use crate::machine::replication::isr::{IsrProposal, ProposalAnswer};
use crate::machine::replication::leader::{FetchVerdict, FollowerId, Leader};
use crate::partition::replication::isr_queue::Outgoing;

impl PartitionWriter {
    /// Checks and records a follower's position. An accepted fetch may advance the high watermark and change the ISR.
    ///
    /// # Errors
    /// As [`crate::machine::replication::replica::Replica::follower_fetched`].
    pub fn follower_fetched(
        &mut self,
        now: MonoTime,
        follower: FollowerId,
        position: &FetchPosition,
    ) -> Result<FetchVerdict, ErrorCode> {
        if self.is_held() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.guard_fetch(follower.id, position)?;

        let view = self.partition.view();
        let log_start_offset = view.log_start_offset();
        let end_of_epoch = |epoch| view.epoch_end_offset(epoch);
        let verdict = self.replica.follower_fetched(now, follower, position, log_start_offset, end_of_epoch)?;

        self.count_repeats(follower.id, position.fetch_offset);
        self.advance();
        if self.replica.leader().is_some_and(|leader| !leader.is_complete()) {
            self.consider_isr(now);
        }
        Ok(verdict)
    }

    /// Checks the lease and the ISR, and does periodic upkeep. Also runs when brokers join or leave.
    pub fn tick(&mut self, now: MonoTime) {
        if self.replica.leader().is_some() && !self.env.lease.may_lead(now) && !self.is_granted(now) {
            // Another broker may lead by now, unknown to this one, so waiting producers must look for the leader.
            fail_all(&mut self.by_high_watermark, ErrorCode::NotLeaderOrFollower);
        }

        self.guard_tick(now);
        self.footer_tick();
        self.torn_tick(now);
        self.consider_isr(now);

        let ends = super::ends_of(&self.partition);
        self.partition.publish_replica_lag(self.replica.leader().map_or(0, |leader| leader.replica_lag(ends)));

        self.verifications.expire(now);
        self.partition.batch_order().expire(now);
        self.inbox.shrink_to_fit();
        self.by_counted.rest();
        self.by_high_watermark.rest();
    }

    /// Whether the followers' lease covers this leader (REPLICATION B10).
    pub(super) fn is_granted(&self, now: MonoTime) -> bool {
        let Some((leader, claim)) = self.replica.leader().zip(self.partition.claim()) else { return false };
        let image = self.env.image.load();
        // The replica learns of a smaller ISR before this image does.
        let partition_epoch = claim.registration(&image).map(|registration| registration.partition_epoch);
        partition_epoch == Some(leader.isr().partition_epoch()) && self.env.lease.followers().covers(now, &image, claim)
    }

    pub fn proposal_answered(&mut self, asked: &IsrProposal, answer: ProposalAnswer) {
        self.replica.proposal_answered(asked, answer);
        self.consider_isr(self.env.clock.mono());
    }

    pub(super) fn consider_isr(&mut self, now: MonoTime) {
        self.consider_handover(now, false);

        // No follower can fetch from a held leader.
        if self.replica.leader().is_none() || self.is_held() || !self.env.lease.may_lead(now) {
            return;
        }

        self.replica.set_silent(|follower| self.partition.connectivity().contacts().is_silent(now, follower));
        let image = self.env.image.load();
        let broker_epoch = image.brokers.get(&self.replica.node()).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        self.replica.set_slow_brokers(now, image.slow_brokers());

        let awaited_rejoin = self.replica.awaits_rejoin();
        if let Some(proposal) = self.replica.proposal(now, broker_epoch, &image.brokers) {
            self.send_proposal(proposal);
        }
        if let Some(id) = self.replica.leader().and_then(Leader::lagging_follower) {
            self.partition.connectivity().copy_times().note_lagging(now, id);
        }
        if awaited_rejoin {
            self.advance();
        }
    }

    pub(super) fn send_proposal(&self, proposal: IsrProposal) {
        // Fails only during the broker's shutdown.
        let _ = self.env.proposals.send(Outgoing { partition: self.partition.clone(), proposal });
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::{NodeId, Timestamp};

    use crate::machine::partition::traffic::Counted;
    use crate::partition::writer::testing::{enqueue_one, led_by_us, writer};
    use crate::partition::writer::{Moment, RequiredAcks};

    use super::*;

    /// Goal: a leader that replays old metadata acknowledges nothing by it (REPLICATION B10).
    #[tokio::test]
    async fn without_a_lease_a_smaller_isr_fails_the_waiting_writes() {
        let (_dir, mut writer) = writer();
        let mut registration = led_by_us(&[NodeId(2), NodeId(3)]);
        writer.registered(&registration, None);
        let acks = enqueue_one(&mut writer, RequiredAcks::All).await;
        writer.write(Moment { mono: MonoTime(1), wall: Timestamp(1), may_lead: true });

        registration.isr.retain(|id| Some(*id) == registration.leader);
        registration.partition_epoch.0 += 1;
        writer.registered(&registration, None);

        assert_eq!(acks.take(ErrorCode::None)[0].error, ErrorCode::NotLeaderOrFollower);
    }

    /// Method: the first epoch is not 0, as in a topic that was created again.
    #[tokio::test]
    async fn only_the_first_leader_of_a_log_knows_its_traffic_at_once() {
        let (_dir, mut writer) = writer();
        let knows = |writer: &PartitionWriter| {
            writer.partition().leader_traffic(Counted::Lasting, std::time::Duration::MAX).is_some()
        };
        let mut registration = led_by_us(&[NodeId(2)]);
        writer.registered(&registration, None);
        enqueue_one(&mut writer, RequiredAcks::Leader).await;
        writer.write(Moment { mono: MonoTime(1), wall: Timestamp(1), may_lead: true });
        assert!(knows(&writer));

        registration.leader_epoch.0 += 1;
        registration.partition_epoch.0 += 1;
        writer.registered(&registration, None);
        assert!(!knows(&writer));
    }

    /// Goal: a producer does not wait for a leader that is cut off until its connection returns (REPLICATION B4).
    #[tokio::test]
    async fn writes_that_wait_for_followers_fail_when_the_lease_ends() {
        let (_dir, mut writer) = writer();
        writer.registered(&led_by_us(&[NodeId(2), NodeId(3)]), None);
        let acks = enqueue_one(&mut writer, RequiredAcks::All).await;
        let until = MonoTime(100);
        writer.env.lease.set(until);
        writer.write(Moment { mono: MonoTime(1), wall: Timestamp(1), may_lead: true });
        writer.tick(MonoTime(99));
        assert!(!acks.is_done(), "the follower may still come");
        writer.tick(until);
        assert!(acks.is_done());
        assert_eq!(acks.take(ErrorCode::None)[0].error, ErrorCode::NotLeaderOrFollower);
    }
}
