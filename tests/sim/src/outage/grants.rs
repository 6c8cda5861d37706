//! Drives [`FollowerLease`] as a broker does.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_broker::machine::node::lease::HeartbeatAnswer;
use thalweg_broker::machine::replication::follower_lease::{Claim, FollowerLease, Renewal, Reply};
use thalweg_model::{MonoTime, NodeId, Offset, mutant};

use crate::checker::node;
use crate::message::{Body, Node, ProcessRun, Timer};
use crate::world::World;

/// A process's machine, and the checker's own record of its inputs.
#[derive(Default)]
pub struct Grants {
    lease: FollowerLease,
    /// Heartbeats since the last response.
    sent_count: u32,
    /// `None` after a fencing.
    pub(super) renewed_at: Option<MonoTime>,
    /// For each broker, when the claims of its newest reply were sent, and whether it was in contact.
    pub(super) replies: BTreeMap<Node, (MonoTime, bool)>,
    /// By partition.
    queries: BTreeMap<usize, Query>,
}

/// A request for the latest offset, and what was true when it arrived.
#[derive(Clone, Copy)]
pub(super) struct Query {
    arrived: MonoTime,
    pub claim: Claim,
    pub committed: Offset,
    pub was_replaced: bool,
}

impl Grants {
    pub(super) fn is_unanswered(&self) -> bool {
        self.sent_count > 1
    }
}

impl World {
    /// A heartbeat has failed when the next one is due.
    pub fn note_heartbeat(&mut self, broker: usize) {
        let Some(grants) = self.grants(broker) else { return };
        grants.sent_count += 1;
        if grants.is_unanswered() {
            grants.lease.unanswered();
        }
    }

    pub fn note_heartbeat_answer(&mut self, broker: usize, sent: MonoTime, answer: HeartbeatAnswer) {
        let outage_max = self.outage.as_ref().map(|outage| outage.outage_max);
        let Some((grants, outage_max)) = self.grants(broker).zip(outage_max) else { return };
        (grants.sent_count, grants.renewed_at) = (0, None);
        grants.replies.clear();
        match answer {
            HeartbeatAnswer::Granted { lease_ms } => {
                grants.renewed_at = Some(sent);
                grants.lease.renewed(Renewal { sent, lease_time: Duration::from_millis(lease_ms.into()), outage_max });
            }
            HeartbeatAnswer::Fenced | HeartbeatAnswer::StaleBrokerEpoch => grants.lease.fenced(),
        }
    }

    pub fn send_claims(&mut self, broker: usize) {
        let sent = self.local(broker);
        let Some(grants) = self.grants(broker) else { return };
        let Some(interval) = grants.lease.round_interval(sent) else {
            return self.timer(broker, self.plan.heartbeat / 2, Timer::Claims);
        };
        self.timer(broker, interval.as_nanos() as u64, Timer::Claims);

        let Some(process) = &self.brokers[broker].process else { return };
        let led = (0..self.parts.count()).filter_map(|partition| self.claim(broker, partition));
        let (process_run, claims) = (process.process_run, FollowerLease::claims(node(broker), &process.image, led));
        for (to, claims) in claims {
            self.send(Node(broker + 1), Node(to.0 as usize), Body::Claims { process_run, sent, claims });
        }
        (0..self.parts.count()).for_each(|partition| self.query_latest(broker, partition));
    }

    pub fn claims_received(
        &mut self,
        broker: usize,
        from: Node,
        process_run: ProcessRun,
        sent: MonoTime,
        claims: &[Claim],
    ) {
        self.note_following(broker, claims);
        let Some(process) = &self.brokers[broker].process else { return };
        if let Some(reply) = process.grants.lease.reply(self.local(broker), &process.image, claims) {
            self.send(Node(broker + 1), from, Body::ClaimsAnswer { process_run, sent, reply });
        }
    }

    pub fn claims_answered(&mut self, broker: usize, from: Node, sent: MonoTime, reply: Reply) {
        let sent = if mutant!("grant-from-send") { self.local(broker) } else { sent };
        let Some(grants) = self.grants(broker) else { return };
        let newest = grants.replies.entry(from).or_default();
        if newest.0 <= sent {
            *newest = (sent, reply == Reply::InContact);
        }
        grants.lease.replied(NodeId(from.0 as i32), sent, reply);
    }

    /// Whether the leader admits a request by its followers' grants alone.
    pub fn is_granted(&mut self, broker: usize, partition: usize) -> bool {
        let Some((process, claim)) = self.brokers[broker].process.as_ref().zip(self.claim(broker, partition)) else {
            return false;
        };
        let is_granted =
            !self.may_lead(broker) && process.grants.lease.covers(self.local(broker), &process.image, claim);
        if is_granted {
            self.check_granted(broker, partition, claim);
        }
        is_granted
    }

    /// A client always has a request for the latest offset waiting at each leader that depends on grants.
    fn query_latest(&mut self, broker: usize, partition: usize) {
        let now = self.local(broker);
        let waiting = self.grants(broker).and_then(|grants| grants.queries.remove(&partition));
        let Some(claim) = self.claim(broker, partition).filter(|_| self.is_granted(broker, partition)) else { return };
        let query = waiting.filter(|query| query.claim == claim).unwrap_or(Query {
            arrived: now,
            claim,
            committed: self.checker.committed(partition),
            was_replaced: self.is_replaced(broker, partition),
        });

        let Some(process) = &mut self.brokers[broker].process else { return };
        if process.grants.lease.is_confirmed(now, &process.image, claim, query.arrived) {
            self.check_latest(broker, partition, query);
        } else {
            process.grants.queries.insert(partition, query);
        }
    }

    fn claim(&self, broker: usize, partition: usize) -> Option<Claim> {
        let (part, leader) = (self.parts.get(partition), self.replica(broker, partition)?.leader()?);
        Some(Claim { topic_id: part.topic, partition: part.index, leader_epoch: leader.epoch() })
    }

    /// `None` for the silent broker, and in the worlds of other scenarios.
    fn grants(&mut self, broker: usize) -> Option<&mut Grants> {
        self.outage.as_ref().filter(|outage| outage.silent_broker != Some(broker))?;
        Some(&mut self.brokers[broker].process.as_mut()?.grants)
    }
}
