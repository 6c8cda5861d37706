//! The writer's work as a follower: it copies the leader's records.

use bytes::Bytes;
use smallvec::SmallVec;
use thalweg_model::late::LateRange;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_storage::AppendError;
use thalweg_wire::batch::{BatchHeader, Batches};
use tracing::{debug, info, warn};

use super::PartitionWriter;
use crate::machine::partition::tombstones::RemovalMark;
use crate::machine::replication::follower::{FetchAnswer, FetchId, FollowerAction};
use crate::partition::replication::fetch_link::{FetchCompletion, FetchLink, Next};

/// A leader's response for one partition, for its writer to apply.
#[derive(Debug)]
pub(crate) struct Copied {
    pub answer: FetchAnswer,
    /// Whole, validated batches. Empty unless the response has records.
    pub records: Bytes,
    pub late: Vec<LateRange>,
    /// Completed when the response has been applied.
    pub duty: FetchCompletion,
}

/// One partition's part of a leader's response.
#[derive(Debug)]
pub(crate) enum Fetched {
    /// See [`PartitionWriter::marks_heard`].
    Marks {
        id: FetchId,
        high_watermark: Offset,
        log_start_offset: Offset,
    },
    Answer(Copied, RemovalMark),
}

impl PartitionWriter {
    pub(crate) fn apply_fetched(&mut self, fetched: Fetched) {
        match fetched {
            Fetched::Marks { id, high_watermark, log_start_offset } => {
                self.marks_heard(id, high_watermark, log_start_offset)
            }
            Fetched::Answer(copied, mark) => self.apply_fetch(copied, mark),
        }
    }

    /// Follows through `link` from now on.
    pub(super) fn follow(&mut self, link: FetchLink) {
        self.unfollow();
        self.link = Some(link);
        self.ask_again();
    }

    /// Replaces the outstanding fetch with one from the current log end offset.
    pub fn ask_again(&mut self) {
        if let Next::Ask(id, position) = self.next_fetch()
            && let Some(link) = &self.link
        {
            link.ask(&self.partition, id, position);
        }
    }

    pub(super) fn resume_fetching(&mut self) {
        if std::mem::take(&mut self.is_paused) {
            self.ask_again();
        }
    }

    pub(super) fn unfollow(&mut self) {
        self.is_paused = false;
        self.partition.publish_stalled(false);
        self.end_refusal();
        self.forget_leader_start();
        if let Some(link) = self.link.take() {
            link.forget(&self.partition);
        }
    }

    /// Applies a response that has only a higher high watermark or log start offset. The fetch `id` stays outstanding.
    pub fn marks_heard(&mut self, id: FetchId, high_watermark: Offset, leader_start: Offset) {
        let stands =
            self.replica.follower().and_then(|follower| follower.asked()).is_some_and(|(asked, _)| asked == id);
        if stands {
            self.copied_up_to(self.replica.log_end_offset(), high_watermark);
            if self.may_start_as(leader_start)
                && self.start_as(leader_start)
                && self.log.log_start_offset() >= leader_start
            {
                self.report_log_start();
            }
        }
    }

    /// Repeats the outstanding fetch if the log start has moved, because DeleteRecords waits for that on the leader.
    pub(super) fn report_log_start(&self) {
        if let (Some(link), Some(follower)) = (&self.link, self.replica.follower())
            && let Some((id, mut position)) = follower.asked()
            && position.log_start_offset < self.log.log_start_offset()
        {
            position.log_start_offset = self.log.log_start_offset();
            position.high_watermark = self.replica.high_watermark();
            link.ask(&self.partition, id, position);
        }
    }

    /// Applies a leader's response, and gives the fetcher its next step. A leader sends `mark` for a compacted log.
    fn apply_fetch(&mut self, copied: Copied, mark: RemovalMark) {
        let Copied { answer, records, late, duty } = copied;
        let view = self.partition.view();
        let log_start_offset = view.log_start_offset();
        let end_of_epoch = |epoch| view.epoch_end_offset(epoch);
        let action = self.replica.fetch_answered(duty.id(), answer, log_start_offset, end_of_epoch);
        let action = self.align_with_first_batch(action, &records);

        if self.refuses(action, answer.log_start_offset()) {
            return duty.done(Next::Later);
        }
        if let Some(next) = self.guard_last_copy(action) {
            return duty.done(next);
        }

        let next = match action {
            FollowerAction::Ignore => match self.replica.follower().map(|follower| follower.asked().is_some()) {
                // A newer fetch is outstanding, and its response will come.
                Some(true) => Next::Stands,
                Some(false) => self.next_fetch(),
                None => Next::Gone,
            },
            FollowerAction::Append { high_watermark, log_start_offset } => self
                .check_copy(mark, log_start_offset)
                .unwrap_or_else(|| self.append_copy(&records, &late, high_watermark, log_start_offset)),
            FollowerAction::TruncateTo(to) if self.may_have_served(to) => {
                self.cut(|writer| writer.log.truncate_committed_to(to).map(drop))
            }
            FollowerAction::TruncateTo(to) => self.cut(|writer| writer.log.truncate_to(to).map(drop)),
            FollowerAction::StartAt(at) if self.keeps_place(at) => Next::Later,
            FollowerAction::StartAt(at) => self.cut(|writer| writer.log.truncate_fully_and_start_at(at)),
            FollowerAction::Wait(error) => {
                debug!(tp = %self.partition.tp(), %error, "the leader does not serve us, waiting");
                Next::Later
            }
        };
        duty.done(next);
    }

    /// A batch that covers lost offsets may begin before this log's end. The log is then truncated to where the batch begins.
    fn align_with_first_batch(&self, action: FollowerAction, records: &[u8]) -> FollowerAction {
        match (action, self.overlap(records)) {
            (FollowerAction::Append { .. }, Some(base)) if self.log.log_end_offset() > self.log.log_start_offset() => {
                FollowerAction::TruncateTo(base.max(self.log.log_start_offset()))
            }
            _ => action,
        }
    }

    /// The base offset of the first batch, if it lies below the log's end.
    fn overlap(&self, records: &[u8]) -> Option<Offset> {
        BatchHeader::read(records).ok().map(|first| first.base_offset).filter(|base| *base < self.log.log_end_offset())
    }

    fn append_copy(
        &mut self,
        records: &[u8],
        late: &[LateRange],
        high_watermark: Offset,
        leader_start: Offset,
    ) -> Next {
        // The leader could compare none of this log's records, so they are deleted first. Otherwise: 1. the follower
        // appends behind a deposed leader's records; 2. it crashes; 3. its last records match, so the earlier ones pass too.
        if leader_start == self.log.log_end_offset() {
            if !self.start_as(leader_start) {
                return Next::Gone;
            }
            if self.reported_log_start() < leader_start {
                return Next::Later;
            }
        }

        // The leader's log start lies inside this batch. The empty log takes the whole batch, and then that log start.
        if let Some(base) = self.overlap(records) {
            let next = self.cut(|writer| writer.log.truncate_fully_and_start_at(base));
            if !matches!(next, Next::Ask(..)) {
                return next;
            }
        }

        let moment = self.env.clock.bounds().latest;
        let had_unflushed = self.unflushed() > 0;
        let mut refused = None;
        let batches: SmallVec<&[u8], 8> = Batches::new(records).map_while(Result::ok).map(|(_, batch)| batch).collect();
        if !batches.is_empty() {
            let results = self.log.append_copied(&batches, moment, late);
            refused = results.into_iter().find_map(Result::err);
        }

        let log_end_offset = self.partition.view().log_end_offset();
        self.copied_up_to(log_end_offset, high_watermark);
        self.count_unsynced(&batches);
        self.is_paused = self.unsynced.pauses_follower(self.is_behind);
        if self.may_flush_late() {
            self.log.write_out(records.len());
        }
        if !had_unflushed && self.unflushed() > 0 {
            self.flush_due = self.due_after(self.env.clock.mono());
        }

        self.partition.publish_stalled(matches!(refused, Some(AppendError::DiskFull { .. })));
        match refused {
            None => {
                if let Some(lasted_seconds) = self.append_failures.take().and_then(|failures| failures.ended()) {
                    info!(tp = %self.partition.tp(), lasted_seconds, "the leader's records are appended again");
                }
            }
            // The leader's log start still applies: it is how a full disk gets space back.
            Some(AppendError::DiskFull { .. }) => {
                return if self.start_as(leader_start) { Next::Later } else { Next::Gone };
            }
            Some(AppendError::LogDirOffline) => {
                self.fail();
                return Next::Gone;
            }
            Some(error) => {
                if let Some(lasted_seconds) = self.append_failures.get_or_insert_default().failed() {
                    let tp = self.partition.tp();
                    warn!(%tp, %error, lasted_seconds, "the leader's records cannot be appended, waiting");
                }
                return Next::Later;
            }
        }

        if self.start_as(leader_start) { self.next_fetch() } else { Next::Gone }
    }

    /// Deletes the committed records (G9) below the leader's local start, unless S5 keeps them. `false`: the disk failed.
    fn start_as(&mut self, leader_start: Offset) -> bool {
        let start = leader_start.min(self.replica.high_watermark());
        start <= self.log.log_start_offset() || self.keep_below(leader_start) || self.raise_log_start(start)
    }

    fn copied_up_to(&mut self, log_end_offset: Offset, leader_high_watermark: Offset) {
        self.is_behind = leader_high_watermark > log_end_offset;
        if let Some(high_watermark) = self.replica.copied(log_end_offset, leader_high_watermark) {
            self.log.advance_high_watermark(high_watermark);
            self.partition.publish_high_watermark(high_watermark);
            self.partition.waiters.signal();
        }
    }

    pub(super) fn cut(
        &mut self,
        cut: impl FnOnce(&mut PartitionWriter) -> Result<(), thalweg_storage::LogError>,
    ) -> Next {
        self.try_cut(cut).err().unwrap_or_else(|| self.next_fetch())
    }

    /// [`Next::Later`]: there is no room. [`Next::Gone`]: the disk failed.
    pub(super) fn try_cut(
        &mut self,
        cut: impl FnOnce(&mut PartitionWriter) -> Result<(), thalweg_storage::LogError>,
    ) -> Result<(), Next> {
        if self.log.check_room().is_err_and(|error| error.shortage().is_some()) {
            self.partition.publish_stalled(true);
            return Err(Next::Later);
        }

        if let Err(error) = cut(self) {
            warn!(tp = %self.partition.tp(), %error, "the log cannot be cut");
            self.fail();
            return Err(Next::Gone);
        }

        self.end_refusal();
        self.forget_leader_start();
        self.mark_log_start();
        self.replica.truncated(super::ends_of(&self.partition));
        self.log.advance_high_watermark(self.replica.high_watermark());
        self.publish_synced_counted();
        self.partition.publish_high_watermark(self.replica.high_watermark());
        self.partition.waiters.signal();
        Ok(())
    }

    /// The leader epoch of the last record.
    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        let view = self.partition.view();
        let log_end_offset = view.log_end_offset();
        view.epoch_for(log_end_offset.plus(-1)).filter(|_| log_end_offset > view.log_start_offset())
    }

    fn next_fetch(&mut self) -> Next {
        if self.is_paused || (self.tiering.is_some() && self.awaits_footer()) {
            return Next::Later;
        }
        match self.replica.next_fetch(self.reported_log_start(), self.last_epoch()) {
            Some((id, position)) => Next::Ask(id, position),
            None => Next::Gone,
        }
    }

    /// After a flush, reports the higher counted offset through the outstanding fetch.
    pub(super) fn report_counted(&self, before: Offset) {
        if self.replica.counted() == before {
            return;
        }
        if let (Some(link), Some(follower)) = (&self.link, self.replica.follower())
            && let Some((id, position)) = follower.asked()
        {
            link.ask(&self.partition, id, position);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use thalweg_model::Timestamp;
    use thalweg_wire::compression::Compression;
    use thalweg_wire::records::RecordBatchBuilder;

    use super::*;
    use crate::partition::disk::budget::{DirBudget, Syncs, UnsyncedBytes};
    use crate::partition::writer::testing::writer;

    #[test]
    fn a_log_that_is_truncated_fails_or_is_dropped_leaves_the_budget() {
        let ends: [fn(&mut Option<PartitionWriter>); 3] = [
            |writer| _ = writer.as_mut().unwrap().cut(|writer| writer.log.truncate_to(Offset::ZERO).map(drop)),
            |writer| writer.as_mut().unwrap().fail(),
            |writer| *writer = None,
        ];
        for end in ends {
            let ((_dir, mut writer), budget) = (writer(), DirBudget::new(Syncs::Prompt));
            writer.unsynced = UnsyncedBytes::new(Arc::clone(&budget));
            let mut builder = RecordBatchBuilder::new(Compression::None);
            builder.append(Timestamp(1), None, Some(b"v"), &[]);
            let (batch, now) = (builder.at(Offset::ZERO, LeaderEpoch(0)).build().unwrap(), writer.env.clock.mono());
            writer.append_copy(&batch, &[], Offset::ZERO, Offset::ZERO);
            writer.leave_budget_unless_flushing(now);
            assert_eq!(budget.unsynced_bytes(), batch.len() as u64);

            let mut writer = Some(writer);
            end(&mut writer);
            writer.iter_mut().for_each(|writer| writer.leave_budget_unless_flushing(now));
            assert_eq!(budget.unsynced_bytes(), 0);
        }
    }

    /// Goal: truncated records cause no repeated flush requests.
    #[test]
    fn truncated_records_need_no_flush() {
        let (_dir, mut writer) = writer();
        let mut builder = RecordBatchBuilder::new(Compression::None);
        builder.append(Timestamp(1), None, Some(b"v"), &[]);
        let batch = builder.at(Offset::ZERO, LeaderEpoch(0)).build().unwrap();
        writer.append_copy(&batch, &[], Offset::ZERO, Offset::ZERO);
        assert!(writer.flush_due().is_some());
        writer.cut(|writer| writer.log.truncate_to(Offset::ZERO).map(drop));
        assert_eq!(writer.flush_due(), None);
    }
}
