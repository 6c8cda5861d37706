//! What holds for the registries after each command (6, 10, 11).

use thalweg_coordinator::registry::election::Partition;
use thalweg_model::{Durability, MinIsr, NodeId};
use thalweg_proto::v1::RegisterBrokerRequest;

use crate::broker::Doubt;
use crate::checker::node;
use crate::world::World;

impl World {
    /// 6: incarnations are registered in order. 11: what a registration says about lost records is settled in the same
    /// command.
    pub fn check_registered(&mut self, broker: usize, request: &RegisterBrokerRequest) {
        for dir in &request.log_dirs {
            // A disk that was replaced may come back; its incarnations are not comparable with the other disk's.
            let process_run = (dir.dir_id.clone(), request.incarnation);
            let (last_dir, last) = self.checker.incarnations.insert(broker, process_run).unwrap_or_default();
            if last_dir == dir.dir_id && request.incarnation < last {
                let what = format!("incarnation {} is registered after {last}", request.incarnation);
                self.checker.fail(6, format!("broker {}: {what}", broker + 1));
            }
        }
        let dir_id = self.brokers[broker].disk.dir_id;
        let is_this_disk = request.log_dirs.iter().any(|dir| dir.dir_id[..] == dir_id);
        let Some(doubt) = self.brokers[broker].doubt.filter(|_| is_this_disk) else { return };
        let tells = |first: u64| request.incarnation >= first;
        let is_wiped = doubt.wiped.is_some_and(tells);
        let left = Doubt { wiped: doubt.wiped.filter(|first| !tells(*first)), ..doubt };
        self.brokers[broker].doubt = Some(left).filter(|left| !tells(left.incarnation));
        // Where a change to `flushed` is not settled yet some stay, and rightly so: 2 knows which.
        if !is_wiped && (self.registered_durability() == Durability::Flushed || !tells(doubt.incarnation)) {
            return;
        }
        for partition in self.parts.live() {
            let Some(registered) = self.partition(partition) else { continue };
            let is_candidate = registered.isr.contains(&node(broker)) || registered.elr.contains(&node(broker));
            let is_sole = registered.replicas.len() == 1 && !is_wiped;
            if is_candidate && !is_sole {
                let what = format!("may be elected though its records are in doubt: {registered:?}");
                self.checker.fail(11, format!("partition {partition}, broker {}: {what}", broker + 1));
            }
        }
    }

    /// 6 and 10 for every registration, then what follows from those that changed.
    pub fn check_registrations(&mut self) {
        self.checker.min_isr = self.registered_min_isr().unwrap_or(self.checker.min_isr);
        self.checker.durability = self.promised_durability();
        for partition in self.parts.live() {
            let Some(now) = self.partition(partition).cloned() else { continue };
            let watched = &mut self.checker.watched[partition];
            let before = watched.registered.replace(now.clone());
            let min_isr_before = watched.min_isr.replace(self.checker.min_isr);
            watched.min_isr_least = watched.min_isr_least.min(self.checker.min_isr.value(now.factor()) as usize);
            if before.as_ref() == Some(&now) && min_isr_before == Some(self.checker.min_isr) {
                continue;
            }
            let min_isr = self.checker.min_isr.of(now.factor());
            let is_full = now.isr.len() >= min_isr;
            let is_gone = |id: &&NodeId| !now.replicas.contains(id) && watched.damaged[(id.0 - 1) as usize];
            let gone = before.iter().flat_map(|before| &before.replicas).filter(is_gone).count();
            watched.copies = if is_full { min_isr } else { watched.copies.min(min_isr).saturating_sub(gone) };
            let factor = watched.factors.entry(now.leader_epoch).or_insert(usize::MAX);
            *factor = now.factor().min(*factor);
            let story = now.clone();
            self.trace(|_| format!("coordinator: partition {partition} is {story:?}"));
            if let Some(broken) =
                before.as_ref().filter(|before| **before != now).and_then(|before| broken_epochs(before, &now))
            {
                self.checker.fail(6, format!("partition {partition}: {broken}: {before:?} then {now:?}"));
            }
            let broken = before.as_ref().and_then(|before| broken_move(before, &now, self.checker.min_isr));
            if let Some(broken) = broken {
                self.checker.fail(10, format!("partition {partition}: {broken}: {before:?} then {now:?}"));
            }
            if before.as_ref().is_some_and(|before| before.leader_epoch < now.leader_epoch) {
                self.counts.elections += 1;
            }
            if let Err(broken) = self.checker.losses_mut(partition).registered(&now, before.as_ref()) {
                self.checker.fail(4, format!("partition {partition}: {broken}: {before:?} then {now:?}"));
            }
            if let Some(broken) = self.broken_shape(&now) {
                self.checker.fail(10, format!("partition {partition}: {broken}: {now:?}"));
            }
            for broker in 0..self.brokers.len() {
                let this = &self.brokers[broker];
                // In sync again, in a process run that has reported its losses and has no more to come. Nor does it
                // matter what became of a replica that was moved away, unless it is to come.
                if (now.isr.contains(&this.id) || !now.replicas.contains(&this.id)) && !this.is_in_trouble() {
                    self.checker.watched[partition].damaged[broker] = false;
                }
                self.check_leader(broker, partition);
            }
            self.check_candidates(partition);
            let enters = |id: &&NodeId| !before.as_ref().is_some_and(|before| before.isr.contains(id));
            for id in now.isr.iter().filter(enters) {
                self.in_sync(partition, (id.0 - 1) as usize);
            }
        }
    }

    fn broken_shape(&self, partition: &Partition) -> Option<&'static str> {
        let is_fenced = |id: &NodeId| !self.is_unfenced((id.0 - 1) as usize);
        let is_in_isr = |id: &NodeId| partition.isr.contains(id);
        if partition.leader.is_some_and(|leader| !partition.isr.contains(&leader)) {
            Some("the leader is not in sync")
        } else if partition.elr.iter().any(is_in_isr) {
            Some("a replica is both in sync and merely eligible")
        } else if partition.isr.iter().chain(&partition.elr).any(|id| !partition.replicas.contains(id)) {
            Some("a broker without a replica may be elected")
        } else if partition.isr.iter().any(is_fenced) {
            Some("a fenced broker is in sync")
        } else if partition.isr.len() >= self.checker.min_isr.of(partition.factor()) && !partition.elr.is_empty() {
            Some("there are merely eligible replicas beside enough that are in sync")
        } else {
            None
        }
    }
}

/// The rule that a move's completion breaks, if any. Replicas may go only when all added ones are in sync and min ISR
/// members remain.
fn broken_move(before: &Partition, now: &Partition, min_isr: MinIsr) -> Option<&'static str> {
    let gone: Vec<&NodeId> = before.replicas.iter().filter(|id| !now.replicas.contains(id)).collect();
    let held = |id: &&&NodeId| before.isr.contains(id) || before.elr.contains(id);
    let is_arrival = before.is_moving() && !now.is_moving() && now.replicas == before.target();
    let factor = if is_arrival { before.factor() } else { now.factor() };
    if is_arrival && before.adding.iter().any(|id| !before.removing.contains(id) && !now.isr.contains(id)) {
        Some("a move is over before all added replicas are in sync")
    } else if gone.iter().any(|id| held(&id)) && now.isr.len() < min_isr.of(factor) {
        Some("replicas are removed, and too few of the rest are in sync")
    } else {
        None
    }
}

/// What is wrong with a change of a registration's epochs.
fn broken_epochs(before: &Partition, now: &Partition) -> Option<&'static str> {
    let has_moved = before.leader != now.leader || before.replicas != now.replicas;
    if now.partition_epoch.0 != before.partition_epoch.0 + 1 {
        Some("the partition epoch counts every change")
    } else if now.leader_epoch.0 != before.leader_epoch.0 + i32::from(has_moved) {
        Some("the leader epoch counts every change of leader")
    } else {
        None
    }
}
