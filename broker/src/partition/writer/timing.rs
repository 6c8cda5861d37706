//! Feeds a leader's appends and the progress of its replicas into the copy times (REPLICATION D1).

use thalweg_model::MonoTime;

use super::PartitionWriter;

impl PartitionWriter {
    pub(super) fn time_append(&mut self, now: MonoTime) {
        if let Some(leader) = self.replica.leader() {
            let epoch = leader.isr().partition_epoch();
            self.sampler.appended(now, epoch, self.replica.log_end_offset(), leader.timed_replicas());
        }
    }

    pub(super) fn time_progress(&mut self) {
        let Some(leader) = self.replica.leader().filter(|_| self.sampler.is_running()) else { return };
        let (epoch, own) = (leader.isr().partition_epoch(), self.replica.counted());
        let (now, image) = (self.env.clock.mono(), self.env.image.load());
        let is_marked = |id| image.slow_marks.contains_key(&id);

        self.sampler.note_receipts(now, |id| leader.log_end_of(id));
        self.sampler.limit_wait(now, is_marked);
        if let Some(sample) = self.sampler.progressed(now, epoch, |id| leader.counted_by(id, own)) {
            let receipts_ms = self.sampler.receipts_ms();
            self.partition.connectivity().copy_times().record(self.replica.node(), is_marked, &sample, receipts_ms);
        }
    }
}
