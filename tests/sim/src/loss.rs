//! Loss that an operator accepts: more disks fail at once than replication can survive, and an unclean election chooses
//! a remaining replica (REPLICATION 3.4, recovery). The checks are that no replica leads before the operator's command,
//! and that all invariants hold again as soon as one does.

use thalweg_broker::machine::replication::replica::Replica;
use thalweg_coordinator::registry::election::Partition;
use thalweg_model::{LeaderEpoch, NodeId};
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;

use crate::coordinator::TOPIC;
use crate::log::SimRecord;
use crate::world::World;

/// What a partition has been through.
#[derive(Clone, Copy, Debug, Default)]
pub struct Losses {
    /// Too many disks are gone, and no replica has led since, so it is unknown which records are committed.
    is_open: bool,
    /// An operator has held an unclean election since.
    is_recovered: bool,
    /// The last epoch that began with a loss; what was read or heard in earlier ones may be lost.
    epoch: Option<LeaderEpoch>,
}

impl Losses {
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether what was exposed in this epoch may be lost by now.
    pub fn may_concern(&self, epoch: LeaderEpoch) -> bool {
        self.is_open || self.epoch.is_some_and(|lost| epoch < lost)
    }

    /// Detects an unclean election: the partition had no leader, and the new one was in neither the ISR nor the ELR.
    pub fn registered(&mut self, now: &Partition, before: Option<&Partition>) -> Result<(), &'static str> {
        let begins = now.leader.zip(before.filter(|before| before.leader.is_none())).is_some_and(|(leader, before)| {
            let mut candidates = before.isr.iter().chain(&before.elr);
            !candidates.any(|id| *id == leader)
        });
        if begins && !(self.is_open && now.recovering) {
            return Err("the leader may lack records, and nothing was lost");
        }
        if begins {
            self.is_recovered = true;
            self.epoch = Some(now.leader_epoch);
        }
        Ok(())
    }
}

impl World {
    /// Every electable replica loses its disk.
    pub fn lose(&mut self) -> bool {
        let Some(partition) = self.any_live() else { return false };
        let Some(registered) = self.partition(partition).cloned() else { return false };
        let is_quiet = |other: usize| !self.checker.losses(other).is_open && !self.is_any_hit(other);
        if !self.parts.live().all(is_quiet) || self.brokers.iter().any(|broker| broker.is_in_trouble()) {
            return false;
        }
        let victims: Vec<NodeId> = registered.isr.iter().chain(&registered.elr).copied().collect();
        for other in self.parts.live() {
            let is_hit = self.partition(other).is_some_and(|hit| victims.iter().any(|id| hit.replicas.contains(id)));
            if is_hit {
                *self.checker.losses_mut(other) =
                    Losses { is_open: true, is_recovered: false, ..self.checker.losses(other) };
            }
        }
        victims.iter().for_each(|id| self.replace_disk((id.0 - 1) as usize));
        true
    }

    fn is_any_hit(&self, partition: usize) -> bool {
        (0..self.brokers.len()).any(|broker| self.checker.is_damaged(partition, broker))
    }

    /// An operator looks whether a partition waits for records that are gone.
    pub fn accept_losses(&mut self) {
        for partition in self.parts.live() {
            let Some(registered) = self.partition(partition) else { continue };
            let waits = registered.leader.is_none() && registered.isr.is_empty() && registered.elr.is_empty();
            if waits && self.checker.losses(partition).is_open {
                self.elect_uncleanly(partition);
            }
        }
    }

    /// An operator does not wait for the eligible replicas, although they may still be running.
    pub fn give_up_on_absent_replicas(&mut self) {
        if self.brokers.iter().any(|broker| broker.is_in_trouble()) {
            return;
        }
        for partition in self.parts.live() {
            let losses = self.checker.losses(partition);
            if !losses.is_open && self.partition(partition).is_some_and(|registered| registered.leader.is_none()) {
                *self.checker.losses_mut(partition) = Losses { is_open: true, is_recovered: false, ..losses };
                // The winner has the only copy that counts until the others are in sync, so no fault may hit its disk.
                self.checker.watched[partition].damaged.fill(true);
                self.elect_uncleanly(partition);
            }
        }
    }

    fn elect_uncleanly(&mut self, partition: usize) {
        let index = self.parts.get(partition).index.0;
        let topics =
            vec![v1::TopicPartitions { topic: TOPIC.to_owned(), partitions: vec![index], ..Default::default() }];
        let election = v1::elect_leaders_request::Election::Unclean.into();
        let request = v1::ElectLeadersRequest { election, topics, ..v1::ElectLeadersRequest::default() };
        if self.ask_coordinator(Kind::ElectLeaders(request)) {
            self.trace(|_| format!("an operator lets anybody lead partition {partition}"));
        }
    }

    /// After an unclean election, the committed records are those that the new leader exposes. Without one, they are
    /// known again once all replicas are in sync, and then none may be lost (4). Returns whether the usual checks apply
    /// to this replica.
    pub fn settle_losses(&mut self, broker: usize, partition: usize) -> bool {
        let losses = self.checker.losses(partition);
        let this = &self.brokers[broker];
        let Some(replica) = self.replica(broker, partition) else { return false };
        if !losses.is_open {
            // One that has not heard of it goes by what was, and so does a follower that has not compared its log since.
            let last = this.disk.logs[partition].record(replica.high_watermark().plus(-1));
            let is_lost = |last: &SimRecord| !self.checker.is_committed(partition, replica.high_watermark(), last);
            // An emptied log has nothing but its place.
            let is_ahead = replica.high_watermark() > self.checker.committed(partition);
            return losses.epoch.is_none_or(|lost| {
                let is_old = last.map_or(is_ahead, |last| last.epoch < lost && is_lost(last));
                replica.known_epoch() >= Some(lost) && !(is_old && replica.leader().is_none())
            });
        }
        let Some(registered) = self.partition(partition) else { return false };
        let leads = replica.leader().is_some_and(|leader| leader.epoch() == registered.leader_epoch);
        let is_whole = registered.isr.len() == registered.replicas.len() && !registered.recovering;
        // A sync that is yet to fail has taken nothing so far.
        let is_doubted = |id: &NodeId| self.brokers[(id.0 - 1) as usize].doubt.is_some();
        let is_settled = losses.is_recovered || (is_whole && !registered.replicas.iter().any(is_doubted));
        if !leads || !is_settled {
            return false;
        }
        let (log, high_watermark) = (&this.disk.logs[partition], replica.high_watermark());
        // Until its watermark reaches its own epoch, a new leader may expose less than its predecessor did.
        if !losses.is_recovered && log.record(high_watermark).is_some_and(|next| next.epoch < registered.leader_epoch) {
            return false;
        }
        self.checker.losses_mut(partition).is_open = false;
        if let Err(what) = self.checker.begin_anew(partition, log, high_watermark, losses.is_recovered) {
            self.checker.fail(4, format!("partition {partition}, broker {}: {what}", broker + 1));
        }
        self.trace(|world| {
            let end = world.checker.committed(partition);
            format!("partition {partition}: what is committed is known again, up to {end}")
        });
        true
    }

    pub fn replica(&self, broker: usize, partition: usize) -> Option<&Replica> {
        let hosted = self.brokers[broker].process.as_ref()?.hosted[partition].as_ref()?;
        Some(&hosted.replica)
    }
}
