//! Invariants 56 and 57.

use thalweg_coordinator::registry::election::Partition;
use thalweg_model::NodeId;
use thalweg_proto::v1::command::Kind;

use super::Step;
use crate::hosting::Waiting;
use crate::plan::Acks;
use crate::world::World;

impl World {
    /// Examines the changes of a command, before the checker takes them in.
    pub fn check_handovers(&mut self, kind: &Kind) {
        for partition in self.parts.live() {
            let registered = self.checker.watched[partition].registered.clone();
            let Some((before, now)) = registered.zip(self.partition(partition).cloned()) else { continue };
            let Some(leader) = before.leader.filter(|leader| !is_failure_of(kind, *leader)) else { continue };

            let broker = (leader.0 - 1) as usize;
            let is_requested = now.successor.is_some();
            if now.leader != before.leader {
                self.check_successor(partition, &before, now.leader);
                self.reach_step(Step::Elected, broker, partition);
            } else if (is_requested && now != before)
                || matches!(kind, Kind::BeginShutdown(stop) if stop.broker_id == leader.0)
            {
                self.reach_step(Step::Requested, broker, partition);
            }
        }
    }

    /// 56: the successor has every record that the leader has acknowledged.
    fn check_successor(&mut self, partition: usize, before: &Partition, successor: Option<NodeId>) {
        let Some(successor) = successor else {
            return self.checker.fail(56, format!("partition {partition}: a planned change leaves no leader"));
        };
        let leadership = (partition, before.leader_epoch);
        if self.handovers.forced.contains(&leadership) || self.checker.is_damaged(partition, (successor.0 - 1) as usize)
        {
            return;
        }

        self.handovers.handed_over.insert(leadership);
        let end = self.brokers[(successor.0 - 1) as usize].disk.logs[partition].end();
        if let Some(acked) = self.handovers.acked.get(&leadership).filter(|acked| **acked > end) {
            let what = format!("broker {successor} takes over with {end} of {acked} acknowledged records");
            self.checker.fail(56, format!("partition {partition}: {what}"));
        }
    }

    /// 56: a leader that does not know of its successor yet acknowledges only committed records.
    pub fn check_handover_ack(&mut self, broker: usize, partition: usize, waiting: &Waiting) {
        let Some(epoch) = self.hosted(broker, partition).and_then(|(hosted, _)| hosted.replica.known_epoch()) else {
            return;
        };
        let acked = self.handovers.acked.entry((partition, epoch)).or_insert(waiting.end);
        *acked = waiting.end.max(*acked);

        if waiting.acks == Acks::Leader && self.handovers.handed_over.contains(&(partition, epoch)) {
            let what = format!("acknowledges offset {} alone after its handover", waiting.base);
            self.checker.fail(56, format!("partition {partition}, broker {}: {what}", broker + 1));
        }
    }

    /// 57: a leader with min ISR has answered every stored batch when it asks for the election.
    pub(super) fn check_answered(&mut self, broker: usize, partition: usize) {
        let Some((hosted, _)) = self.hosted(broker, partition) else { return };
        let can_commit = hosted.replica.leader().is_some_and(|leader| leader.has_min_isr());
        if !hosted.waits_for_leader.is_empty() || (can_commit && !hosted.waits_for_all.is_empty()) {
            let what = "asks for the election while a stored batch is unanswered";
            self.checker.fail(57, format!("partition {partition}, broker {}: {what}", broker + 1));
        }
    }
}

/// Whether the command reports a failure of `leader`. Every other change of leader counts as planned.
fn is_failure_of(kind: &Kind, leader: NodeId) -> bool {
    match kind {
        Kind::FenceBroker(command) => command.broker_id == leader.0,
        Kind::RegisterBroker(command) => command.request.as_ref().is_some_and(|request| request.broker_id == leader.0),
        Kind::TakeOffline(command) => command.broker_id == leader.0,
        Kind::WithdrawReplicas(command) => command.broker_id == leader.0,
        Kind::ReportResources(command) => command.broker_id == leader.0,
        _ => false,
    }
}
