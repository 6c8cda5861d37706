//! What is still known of the leader epochs of the uploaded records. It tells them from other records at the same offsets.

use std::collections::BTreeMap;

use thalweg_model::{LeaderEpoch, Offset};
use thalweg_proto::v1::{EpochStart, ObjectEntry, ObjectFooter};
use thalweg_wire::batch::BATCH_HEADER_BYTES;

use super::LocalLog;
use crate::copies;
use crate::folder::id_of;

/// The epochs of single records, by offset. An epoch may have begun in a lost object, so nothing is assumed in between.
///
/// Invariant: the epochs never fall.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownEpochs(BTreeMap<i64, i32>);

impl KnownEpochs {
    pub(super) fn add(&mut self, offset: i64, epoch: i32) {
        if epoch >= 0 && self.admits(offset, epoch) {
            self.0.insert(offset, epoch);
        }
    }

    /// Takes what `footer` says up to the end of `entries`, which ascend.
    pub(super) fn learn(&mut self, footer: &ObjectFooter, entries: &[ObjectEntry]) {
        let log_start = footer.head.as_ref().map_or(0, |head| head.log_start_offset);
        let end = entries.last().map_or(0, |last| last.end_offset);
        for start in footer.epochs.iter().filter(|start| start.start_offset < end) {
            // A trim raises the first start, perhaps into lost offsets of a later epoch.
            self.add(if start.start_offset <= log_start { log_start - 1 } else { start.start_offset }, start.epoch);
        }
        for entry in entries {
            self.add(entry.end_offset.saturating_sub(1), last_epoch(footer, entry));
        }
    }

    /// Whether the uploaded record at `offset` may be of `epoch`.
    pub(super) fn admits(&self, offset: i64, epoch: i32) -> bool {
        self.0.range(..=offset).next_back().is_none_or(|(_, earlier)| *earlier <= epoch)
            && self.0.range(offset..).next().is_none_or(|(_, later)| *later >= epoch)
    }

    /// Whether a log with a record of `epoch` at `offset` equals the uploaded one up to there: both come from that epoch's leader.
    pub(super) fn proves(&self, offset: i64, epoch: i32) -> bool {
        self.0.range(offset..).next().is_some_and(|(_, later)| *later == epoch)
    }

    /// Below it, `log` has the records that were uploaded.
    pub(super) fn proved_end(&self, log: &LocalLog<impl Fn(Offset) -> Option<LeaderEpoch>>) -> Offset {
        let epoch_at = |offset: i64| (log.epoch_for)(Offset(offset)).map_or(-1, |epoch| epoch.0);
        let (start, end) = (log.offsets.start.0, log.offsets.end.0);
        let (mut proved, mut committed) = (start, log.committed_end.0.min(end));
        for (&offset, &epoch) in self.0.range(start..) {
            // Finds the end of the log's records up to this offset and epoch.
            let (mut low, mut high) = (start, offset.saturating_add(1).min(end));
            while low < high {
                let middle = low + (high - low) / 2;
                if epoch_at(middle) <= epoch { low = middle + 1 } else { high = middle }
            }
            if low > start && epoch_at(low - 1) == epoch {
                proved = low;
            }
            if offset < committed && epoch_at(offset) != epoch {
                committed = start;
            }
        }
        let is_admitted = committed > start && self.admits(committed - 1, epoch_at(committed - 1));
        Offset(if is_admitted { proved.max(committed) } else { proved })
    }

    pub(super) fn starts(&self) -> Vec<EpochStart> {
        let mut starts =
            Vec::from_iter(self.0.iter().map(|(&start_offset, &epoch)| EpochStart { epoch, start_offset }));
        starts.dedup_by_key(|start| start.epoch);
        starts
    }
}

/// Of an object that `footer` lists; -1 for one that only covers lost offsets.
pub(super) fn last_epoch(footer: &ObjectFooter, entry: &ObjectEntry) -> i32 {
    let is_gap = entry.data_bytes <= BATCH_HEADER_BYTES as u64 && entry.max_timestamp < 0;
    let is_dated = entry.expiry_time_ms != entry.uploaded_at_ms;
    match footer.head.as_ref().filter(|head| head.newest == Some(*entry)) {
        Some(head) => head.last_epoch,
        None if (is_gap && !is_dated) || copies::is_placeholder(id_of(entry)) => -1,
        None => {
            footer.epochs.iter().rfind(|start| start.start_offset < entry.end_offset).map_or(-1, |start| start.epoch)
        }
    }
}
