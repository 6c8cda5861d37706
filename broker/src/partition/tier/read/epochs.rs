//! The ends of leader epochs that the local log no longer knows.

use thalweg_model::{LeaderEpoch, Offset};

use super::{Miss, TierReader, history};

impl TierReader<'_> {
    /// As [`thalweg_storage::ReadView::epoch_end_offset`], for the whole log.
    pub(crate) fn epoch_end(self, asked: LeaderEpoch) -> Result<Option<(LeaderEpoch, Offset)>, Miss> {
        let view = self.partition.view();
        let local = view.epoch_end_offset(asked);
        let (Some((_, end)), Some(head)) = (local, history(self.partition)) else { return Ok(local) };
        // The local list answers an older epoch with its own first offset, which is only an upper bound.
        let is_local = view.epoch_for(end.plus(-1)).or(view.epoch_for(end)).is_some_and(|epoch| epoch <= asked);
        let evicted_end = end.min(self.local_start());
        if is_local || evicted_end.0 <= head.log_start_offset {
            return Ok(local);
        }
        if head.end_offset == end.0 && (0..=asked.0).contains(&head.last_epoch) {
            return Ok(Some((LeaderEpoch(head.last_epoch), end)));
        }
        let manifest = self.manifest(&head, evicted_end.plus(-1))?;
        let epochs = &manifest.content.epochs;
        let (earlier, later) = epochs.split_at(epochs.partition_point(|entry| entry.epoch <= asked.0));
        let epoch = earlier.last().map_or(asked, |entry| LeaderEpoch(entry.epoch));
        let next_start = later.first().map_or(end, |next| Offset(next.start_offset.max(head.log_start_offset)));
        Ok(Some((epoch, next_start.min(end))))
    }
}
