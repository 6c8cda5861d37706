//! The faults and the operator's actions in the compaction model.

use thalweg_broker::machine::partition::tombstones::TombstoneGuard;
use thalweg_broker::machine::replication::loss_guard::AcceptedLoss;
use thalweg_model::Offset;

use super::{Model, node};

impl Model<'_> {
    pub(super) fn fault(&mut self, id: usize) {
        if !self.is_replica(id) {
            self.trace(id, format_args!("becomes a replica"));
            self.partition.replicas.push(node(id));
            return self.elect(self.leader);
        }
        let is_dispensable = self.partition.isr != [node(id)];
        match self.rng.below(20) {
            0..6 if self.is_in_sync(id) => self.elect(id),
            6..9 if is_dispensable => self.crash(id),
            9..12 if is_dispensable => {
                self.trace(id, format_args!("is moved away"));
                self.leave_isr(id);
                self.partition.replicas.retain(|replica| *replica != node(id));
                self.brokers[id].wipe();
                self.elect(self.leader);
            }
            12..14 => self.brokers[id].backup = Some((self.brokers[id].log.clone(), self.brokers[id].guard)),
            14..18 if !self.is_orderly => {
                self.trace(id, format_args!("keeps its metadata from now on"));
                self.brokers[id].stale = Some(self.partition.clone());
            }
            18 if !self.is_orderly && !self.is_in_sync(id) => self.elect_unclean(id),
            19 if is_dispensable => {
                self.trace(id, format_args!("is cut off"));
                self.leave_isr(id);
                self.brokers[id].is_away = true;
            }
            _ => {}
        }
    }

    pub(super) fn elect(&mut self, id: usize) {
        self.partition.leader_epoch.0 += 1;
        (self.leader, self.partition.leader) = (id, Some(node(id)));
        let (local, epoch) = (self.local_log(id), self.partition.leader_epoch);
        self.epoch_start_offset = local.log_end_offset;
        let guard = &mut self.brokers[id].guard;
        assert!(guard.survives(self.accepted, local, true), "a leader keeps its log");
        guard.continues_at(local.log_end_offset);
        self.trace(id, format_args!("leads in epoch {epoch}"));
    }

    fn elect_unclean(&mut self, id: usize) {
        self.trace(id, format_args!("is elected uncleanly"));
        self.partition.isr = vec![node(id)];
        self.accepted = AcceptedLoss::At(thalweg_model::LeaderEpoch(self.partition.leader_epoch.0 + 1));
        self.committed = self.brokers[id].log.clone();
        self.brokers[id].is_away = false;
        self.elect(id);
    }

    fn crash(&mut self, id: usize) {
        self.leave_isr(id);
        let broker = &mut self.brokers[id];
        let loss = match (self.rng.below(4), broker.backup.clone()) {
            (0, _) if !self.is_orderly => {
                broker.truncate(broker.log.flushed_offset);
                "its unflushed tail"
            }
            (1, Some(backup)) if !self.is_orderly => {
                (broker.log, broker.guard) = backup;
                "everything since its backup"
            }
            (2, _) => {
                broker.wipe();
                "its disk"
            }
            _ => "nothing",
        };
        broker.guard = TombstoneGuard::new(broker.guard.state());
        (broker.pass, broker.matched_epoch, broker.stale) = (None, None, None);
        (broker.high_watermark, broker.is_away) = (Offset::ZERO, true);
        self.trace(id, format_args!("crashes and loses {loss}"));
    }

    fn leave_isr(&mut self, id: usize) {
        self.partition.isr.retain(|member| *member != node(id));
        if id == self.leader {
            let successor = self.rng.pick(&self.partition.isr).expect("the last member stays");
            self.elect(successor.0 as usize);
        }
    }
}
