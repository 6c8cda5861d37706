//! Applies [`crate::machine::tier::torn_transactions`] to a log (REPLICATION S16).

use thalweg_model::{LeaderEpoch, MonoTime, Offset};
use thalweg_storage::{AppendError, AppendOrigin};
use thalweg_wire::records::{ControlRecord, RecordBatchBuilder};
use tracing::warn;

use crate::machine::tier::torn_transactions::has_lost_its_end;
use crate::partition::writer::PartitionWriter;

impl PartitionWriter {
    /// Aborts the transactions that have lost their end, whatever the coordinator has decided. It must precede every other append,
    /// which could commit or continue them. A link copies their end again instead.
    pub(in crate::partition::writer) fn abort_torn(&mut self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        let Some(head) = self.head() else { return Ok(()) };
        let open = self.log.producers().open_transactions().take_while(|(first, _)| first.0 < head.end_offset);
        let torn = Vec::from_iter(open.filter(|(first_offset, _)| has_lost_its_end(head, *first_offset)));
        if torn.is_empty() || self.is_linked() {
            return Ok(());
        }
        self.log.restore_producers()?;
        for (first_offset, id) in torn {
            let Some(state) = self.log.producers().transaction_state(id) else { continue };
            // The number of the last marker, so that T1 and T3 decide as before.
            let (abort, now) =
                (ControlRecord::Abort { coordinator_epoch: state.coordinator_epoch.max(0) }, self.env.clock.wall());
            let marker = RecordBatchBuilder::marker(abort, id, state.epoch, now).and_then(RecordBatchBuilder::build);
            self.log.append(&marker.expect("an abort marker always fits a batch"), now, epoch, AppendOrigin::Client)?;
            warn!(tp = %self.partition.tp(), producer_id = id.0, %first_offset, "aborted a transaction whose end is lost");
            self.env.metrics.abort_markers.inc();
            self.log_grew(self.env.clock.mono());
        }
        self.advance();
        self.partition.followers.signal();
        Ok(())
    }

    /// Frees the last stable offset of a partition without writes.
    pub(in crate::partition::writer) fn torn_tick(&mut self, now: MonoTime) {
        if self.head().is_some()
            && !self.partition.is_offline()
            && let Ok(epoch) = self.replica.admit(self.env.lease.may_lead(now) && !self.is_waiting(), false)
            && let Err(AppendError::LogDirOffline) = self.abort_torn(epoch)
        {
            self.fail();
        }
    }

    /// The offset below which the next job of the cleaner may work.
    pub(in crate::partition::writer) fn cleaner_bound(&mut self) -> Offset {
        let high_watermark = self.replica.high_watermark();
        let stable = self.partition.view().last_stable_offset().min(high_watermark);
        self.tiering.as_mut().map_or(high_watermark, |tiering| tiering.cleaner_bound.advance(stable..high_watermark))
    }
}
