//! Truncates a replica's log for a reversed link (REPLICATION K7).

use thalweg_model::{LeaderEpoch, Offset};
use thalweg_proto::v1::LogRewind;

use super::PartitionWriter;
use crate::machine::image::PartitionImage;
use crate::machine::replication::loss_guard::AcceptedLoss;

impl PartitionWriter {
    /// Comes before each registration, so no replica has a role in the rewind's epoch or a later one while it has the old records.
    pub(crate) fn rewind(&mut self, rewind: LogRewind, registration: &PartitionImage) {
        let (end, epoch) = (Offset(rewind.end_offset), LeaderEpoch(rewind.leader_epoch));
        if self.partition.is_offline() || self.tombstones.state().election >= epoch {
            return;
        }
        // An empty log has no epoch to show its age. After the promotion, retention may have emptied a new one.
        let is_older = self.last_epoch().map_or(self.was_linked, |last| last < epoch);
        if is_older && self.log.log_end_offset() > end {
            self.partition.publish_leads_since(registration.leader_epoch);
            let truncated = self.try_cut(|writer| match end {
                Offset::ZERO => writer.log.truncate_fully_and_start_at(end),
                _ => writer.log.truncate_committed_to(end).map(drop),
            });
            if truncated.is_err() {
                return self.fail();
            }
            self.tombstones.continues_at(self.log.log_end_offset());
        }
        let node = self.replica.node();
        let log = self.local_log(registration.isr.contains(&node) || registration.elr.contains(&node));
        // `check_election` has a log rebuilt that does not survive.
        if self.tombstones.survives(AcceptedLoss::At(epoch), log, self.partition.is_compacted())
            && self.store_removal_state().is_err()
        {
            self.fail();
        }
    }
}
