//! Invariants 54 and 55.

use std::time::Duration;

use thalweg_broker::machine::image::PartitionImage;
use thalweg_broker::machine::replication::follower_lease::Claim;
use thalweg_broker::machine::replication::replica::Replica;
use thalweg_model::{LeaderEpoch, NodeId};

use super::grants::Query;
use crate::checker::node;
use crate::hosting::{Granted, Waiting};
use crate::message::Node;
use crate::world::World;

impl World {
    pub fn note_takeover(&mut self, broker: usize, partition: usize, epoch: LeaderEpoch) {
        if let Some(outage) = &mut self.outage {
            outage.takeovers.insert((partition, epoch), broker);
        }
    }

    pub(super) fn note_following(&mut self, broker: usize, claims: &[Claim]) {
        let is_cut_off = self.brokers[broker].process.as_ref().is_some_and(|process| process.grants.is_unanswered());
        for claim in claims.iter().filter(|_| is_cut_off) {
            if let Some(partition) = self.parts.number(claim.topic_id, claim.partition)
                && let Some(epoch) = self.replica(broker, partition).and_then(Replica::known_epoch)
                && let Some(outage) = &mut self.outage
            {
                outage.followed_at.insert((broker, partition, epoch), self.now);
            }
        }
    }

    /// `None` unless the leader admits a write by its followers' grants alone.
    pub fn granted_write(&mut self, broker: usize, partition: usize) -> Option<Granted> {
        self.is_granted(broker, partition).then(|| Granted { was_replaced: self.is_replaced(broker, partition) })
    }

    /// 54: a leader acknowledges no record that it took after it was replaced.
    pub fn check_granted_ack(&mut self, broker: usize, partition: usize, waiting: &Waiting) {
        let Some(granted) = waiting.granted else { return };
        self.counts.outages.acked += 1;
        if granted.was_replaced {
            let what = format!("acknowledges offset {}, which its successor lacks", waiting.base);
            self.checker.fail(54, format!("partition {partition}, broker {}: {what}", broker + 1));
        }
    }

    /// 54: the latest offset covers all that was committed when the request arrived.
    pub(super) fn check_latest(&mut self, broker: usize, partition: usize, query: Query) {
        let Some(replica) = self.replica(broker, partition).filter(|replica| replica.knows_latest()) else { return };
        let latest = replica.high_watermark();
        let is_old = latest < query.committed && !self.checker.losses(partition).may_concern(query.claim.leader_epoch);
        self.counts.outages.confirmed += 1;
        if is_old || query.was_replaced {
            let what =
                format!("names {latest} as the latest offset after it was replaced; committed: {}", query.committed);
            self.checker.fail(54, format!("partition {partition}, broker {}: {what}", broker + 1));
        }
    }

    /// 55, for each request that is admitted by grants.
    pub(super) fn check_granted(&mut self, broker: usize, partition: usize, claim: Claim) {
        if let Some(why) = self.reason_to_stop(broker, partition) {
            self.checker.fail(55, format!("partition {partition}, broker {}: serves although {why}", broker + 1));
        }

        let is_replaced = self.is_replaced(broker, partition);
        let is_lossy = self.checker.losses(partition).may_concern(claim.leader_epoch);
        let registrations = self.partition(partition).zip(self.known_registration(broker, partition));
        let is_moved = registrations.is_some_and(|(current, known)| current.replicas != known.replicas);
        let reached = &mut self.counts.outages;
        reached.replaced += u64::from(is_replaced);
        reached.replaced_uncleanly += u64::from(is_replaced && is_lossy);
        reached.moved += u64::from(is_moved);
        reached.deleted += u64::from(!self.parts.is_live(partition));
    }

    fn reason_to_stop(&self, broker: usize, partition: usize) -> Option<&'static str> {
        let (outage, grants) = (self.outage.as_ref()?, &self.brokers[broker].process.as_ref()?.grants);
        let (now, known) = (self.local(broker), self.known_registration(broker, partition)?);
        let grant_time = Duration::from_millis(self.plan.lease_ms.into()) / 2;
        let has_followed = |id: &NodeId| {
            let at = outage.followed_at.get(&(id.0 as usize - 1, partition, known.leader_epoch));
            at.is_some_and(|at| now.since(self.brokers[broker].clock.read(*at)) < grant_time)
        };

        let registered = &self.brokers[broker].process.as_ref()?.image.brokers;
        let is_cut_off = |id: &NodeId| {
            let reply = grants.replies.get(&Node(id.0 as usize));
            reply.is_some_and(|(sent, is_in_contact)| !is_in_contact && now.since(*sent) < grant_time)
        };

        let Some(renewed_at) = grants.renewed_at else { return Some("it was told that it is fenced") };
        if now.since(renewed_at) >= outage.outage_max {
            Some("its metadata may be older than the limit")
        } else if known.replicas.len() == 1 {
            Some("it has no follower")
        } else if !known.replicas.iter().filter(|id| **id != node(broker)).all(has_followed) {
            Some("a replica has not recently been cut off in its epoch")
        } else if !registered.keys().filter(|id| **id != node(broker)).all(is_cut_off) {
            Some("another broker may reach the coordinators")
        } else {
            None
        }
    }

    /// Whether another broker has led in a later epoch. A move followed by an unclean election can pass over all the replicas that
    /// the leader knows, and then only the expiry of the replies stops it.
    pub(super) fn is_replaced(&self, broker: usize, partition: usize) -> bool {
        let Some((outage, known)) = self.outage.as_ref().zip(self.known_registration(broker, partition)) else {
            return false;
        };
        let is_lossy = self.checker.losses(partition).may_concern(known.leader_epoch);
        let mut later = outage.takeovers.range((partition, known.leader_epoch)..=(partition, LeaderEpoch(i32::MAX)));
        later.any(|(_, other)| *other != broker && (!is_lossy || known.replicas.contains(&node(*other))))
    }

    fn known_registration(&self, broker: usize, partition: usize) -> Option<&PartitionImage> {
        let part = self.parts.get(partition);
        self.brokers[broker].process.as_ref()?.image.topic_by_id(part.topic)?.partitions.get(&part.index)
    }
}
