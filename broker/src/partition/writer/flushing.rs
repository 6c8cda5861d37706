//! Decides when a writer's log is flushed, and applies the outcome of each flush.

use std::time::Duration;

use thalweg_model::{Durability, MonoTime};
use thalweg_storage::{FlushOutcome, FlushTicket};

use super::PartitionWriter;

impl PartitionWriter {
    /// The deadline of the next flush. `None` also if the unflushed records were truncated, or the disk has failed.
    pub fn flush_due(&self) -> Option<MonoTime> {
        self.flush_retry
            .or(self.flush_due)
            .filter(|_| !self.flush_under_way && self.unflushed() > 0 && !self.partition.is_offline())
    }

    /// The next flush, if one is wanted now and none is under way.
    pub fn wanted_flush(&mut self, now: MonoTime) -> Option<FlushTicket> {
        if self.flush_under_way || self.partition.is_offline() {
            return None;
        }
        if let Some(retry) = self.flush_retry {
            return if retry <= now { self.start_flush() } else { None };
        }
        if self.unflushed() == 0 {
            // An idle log would keep the files of its last roll open for ever.
            return if self.log.has_unsynced_roll() { self.start_flush() } else { None };
        }

        let config = self.partition.config();
        let wanted = match config.durability {
            Durability::Flushed if self.may_flush_late() => self.flush_due.is_some_and(|due| due <= now),
            Durability::Flushed => true,
            Durability::Replicated => {
                self.unflushed() >= config.flush_messages || self.flush_due.is_some_and(|due| due <= now)
            }
        };
        drop(config);
        if wanted { self.start_flush() } else { None }
    }

    /// Starts a flush regardless of the topic's policy.
    pub fn start_flush(&mut self) -> Option<FlushTicket> {
        if self.flush_under_way {
            return None;
        }

        (self.flush_due, self.flush_retry) = (None, None);
        // Without a ticket there is nothing to flush, or the directory has failed, which is reported separately.
        let ticket = self.log.flush_ticket()?;
        self.flush_under_way = true;
        self.unsynced.flush_began();
        Some(ticket)
    }

    pub(super) fn count_unsynced(&mut self, batches: &[&[u8]]) {
        let bytes = batches.iter().map(|batch| batch.len() as u64).sum();
        self.unsynced.written(bytes, self.is_budgeted && !self.may_flush_late());
    }

    /// Releases this log's share of the sync budget unless a flush is running or near, so that no writer waits for a
    /// flush that never comes. That happens when the records were refused, truncated or synced in another way, the log
    /// has failed, or its topic now postpones its syncs.
    pub(in crate::partition) fn leave_budget_unless_flushing(&mut self, now: MonoTime) {
        if !self.flush_under_way && self.flush_due().is_none_or(|due| due.since(now) > 2 * self.syncs.delay_max()) {
            self.unsynced.forget();
            self.resume_fetching();
        }
    }

    /// Syncs on this thread, which blocks all of the worker's partitions, so it is for rare events. Returns whether the
    /// disk works.
    pub(super) fn flush_now(&mut self) -> bool {
        match self.log.sync() {
            Ok(flushed_offset) => {
                self.flush_due = None;
                self.replica.flushed(flushed_offset);
                self.publish_synced_counted();
            }
            // The records are synced first, so they are on the disk; they count after the retry.
            Err(error) if error.shortage().is_some() => {
                self.flush_retry = Some(self.env.clock.mono().plus(FLUSH_RETRY))
            }
            Err(_) => self.fail(),
        }
        !self.partition.is_offline()
    }

    pub fn flushed(&mut self, outcome: FlushOutcome, now: MonoTime) {
        self.flush_under_way = false;
        let later_bytes = self.log.bytes_after_flush();
        let flushed = self.log.flushed(outcome);
        self.unsynced.flush_ended(later_bytes - self.log.bytes_after_flush());
        match flushed {
            Ok(flushed_offset) => {
                let counted = self.replica.counted();
                self.replica.flushed(flushed_offset);
                self.publish_synced_counted();
                self.report_counted(counted);
                self.resume_fetching();

                if self.unflushed() > 0 && self.flush_due.is_none() {
                    self.flush_due = self.due_after(now);
                }
                self.advance();
            }
            Err(error) if error.shortage().is_some() => self.flush_retry = Some(now.plus(FLUSH_RETRY)),
            Err(_) => self.fail(),
        }
    }

    /// No producer waits for a moving replica before it has caught up. It therefore syncs more at a time, and leaves the
    /// disk to the in-sync replicas.
    pub(super) fn may_flush_late(&self) -> bool {
        self.is_behind && self.partition.is_arriving()
    }

    /// The number of records that a power loss could remove.
    pub(super) fn unflushed(&self) -> i64 {
        self.replica.log_end_offset().since(self.replica.flushed_offset())
    }

    pub(super) fn due_after(&self, now: MonoTime) -> Option<MonoTime> {
        let config = self.partition.config();
        match config.durability {
            Durability::Flushed => self.may_flush_late().then(|| now.plus(LATE_FLUSH)),
            Durability::Replicated => {
                let flush_ms = u64::try_from(config.flush_ms).unwrap_or(0);
                Some(now.plus(Duration::from_millis(flush_ms)))
            }
        }
    }
}

/// How long a moving replica may postpone a flush. Short enough that a sync never has much to write.
const LATE_FLUSH: Duration = Duration::from_millis(250);
const FLUSH_RETRY: Duration = Duration::from_millis(250);
