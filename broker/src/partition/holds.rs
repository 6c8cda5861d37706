//! A replica's `retention.groups`, and its reports for operators. [`crate::machine::partition::hold`] decides.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_inspect::holds::GroupHold;
use thalweg_model::{MonoTime, Offset, Timestamp};
use thalweg_proto::v1::ObjectEntry;
use thalweg_storage::PartitionLog;
use tracing::warn;

use super::manager::ReplicaManager;
use super::partitions::Partition;
use crate::machine::partition::hold::{self, Answer, Hold, Reader};

/// Empty unless the topic names groups.
#[derive(Debug, Default)]
pub(crate) struct Holds(Mutex<Option<Box<State>>>);

#[derive(Debug, Default)]
struct State {
    groups: Vec<String>,
    oldest_objects: Vec<ObjectEntry>,
    /// By group.
    losses: BTreeMap<String, Loss>,
    last_report: Vec<GroupHold>,
}

#[derive(Debug)]
struct Loss {
    count: i64,
    cause: Cause,
    at: MonoTime,
}

/// What deletes records in spite of a hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause {
    Size,
    Trim,
    FullDisk,
}

impl Holds {
    pub(crate) fn has_groups(&self) -> bool {
        self.state().is_some()
    }

    /// For the writer, together with the topic's configuration: one request may name a group and lower `retention.ms`.
    pub(crate) fn set_groups(&self, groups: Vec<String>) {
        let mut state = self.state();
        if groups.is_empty() {
            *state = None;
        } else {
            state.get_or_insert_default().groups = groups;
        }
    }

    /// The first objects that retention has kept. They date a hold without a request to the bucket.
    pub(crate) fn set_oldest_objects(&self, entries: &[ObjectEntry]) {
        if let Some(state) = self.state().as_mut() {
            state.oldest_objects = entries.to_vec();
        }
    }

    /// What [`Partition::report_holds`] returned last.
    pub(crate) fn last_report(&self) -> Vec<GroupHold> {
        self.state().as_ref().map(|state| state.last_report.clone()).unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, Option<Box<State>>> {
        self.0.lock()
    }
}

impl Partition {
    pub(crate) fn hold(&self, answer: &Answer, now: MonoTime) -> Hold {
        let state = self.holds.state();
        let groups = state.as_ref().map(|state| state.groups.as_slice()).unwrap_or_default();
        let end_of_epoch = |epoch| self.view().epoch_end_offset(epoch).map(|(_, end)| end);
        answer.hold((self.topic_id, self.index), groups, self.view().log_end_offset(), &end_of_epoch, now)
    }

    /// Empty on a follower. Reads the end of at most one segment for each group.
    pub(crate) fn report_holds(
        &self,
        log: &PartitionLog,
        hold: &Hold,
        now: Timestamp,
        mono: MonoTime,
    ) -> Vec<GroupHold> {
        let Some(oldest) = self.holds.state().as_ref().map(|state| state.oldest_objects.clone()) else {
            return Vec::new();
        };
        let mut parts = self.view().segment_extents();
        if let Some(head) = self.tier.load().as_ref().and_then(|tier| tier.history()) {
            parts = hold::tiered_parts(head, &oldest, self.config().retention_basis, parts);
        }
        let (start, end, config) = (self.log_start_offset(), self.high_watermark(), log.config());
        let report = |reader: &Reader| {
            let from = reader.read_end().max(start);
            let may_expire = from < end && config.delete && config.retention_ms >= 0;
            let first = parts.iter().find(|part| may_expire && part.next_offset > from);
            let newest = first.and_then(|part| part.newest.or_else(|| log.segment_time(from, now)));
            GroupHold {
                topic: self.topic.to_string(),
                partition: self.index.0,
                group: reader.group.clone(),
                is_known: hold.is_known,
                offset: reader.offset.map(|offset| offset.0),
                unread_count: reader.unread_count(start..end),
                unread_bytes: hold::bytes_from(from, &parts),
                held_since_ms: newest.map(|at| at.0.saturating_add(config.retention_ms)).filter(|ms| *ms < now.0),
                lost_count: reader.offset.map_or(0, |offset| start.since(offset).max(0)),
                lost_to: None,
            }
        };
        let mut reports = Vec::from_iter(hold.readers.iter().filter(|_| self.leader_epoch().is_some()).map(report));
        if let Some(state) = self.holds.state().as_mut() {
            state.losses.retain(|_, loss| mono.since(loss.at) < LOSS_SHOWN);
            for report in &mut reports {
                let Some(loss) = state.losses.get(&report.group) else { continue };
                report.lost_count = report.lost_count.max(loss.count);
                report.lost_to = Some(loss.cause.name().to_owned());
            }
            state.last_report.clone_from(&reports);
        }
        reports
    }
}

impl ReplicaManager {
    /// An answer for the partition from `since` or later. Only the leader of a topic that names groups asks for it.
    pub(crate) async fn answer_for(&self, partition: &Partition, since: MonoTime) -> Arc<Answer> {
        if !partition.holds.has_groups() || partition.leader_epoch().is_none() {
            return Arc::default();
        }
        self.read_offsets.since(self, since.max(self.oldest_reused())).await
    }

    fn oldest_reused(&self) -> MonoTime {
        MonoTime(self.clock.mono().0.saturating_sub(REUSE_NANOSECONDS))
    }

    /// Tells operators of the unread records among those that a leader has deleted.
    pub(crate) fn note_deleted(&self, partition: &Partition, hold: &Hold, deleted: Range<Offset>, cause: Cause) {
        let at = self.clock.mono();
        for reader in &hold.readers {
            let (group, count) = (&reader.group, reader.unread_count(deleted.clone()));
            if count == 0 {
                continue;
            }
            if !hold.is_known {
                warn!(tp = %partition.tp(), %group, count, cause = cause.name(), "deleted records may have been unread");
                continue;
            }
            warn!(tp = %partition.tp(), %group, count, cause = cause.name(), "unread records deleted in spite of retention.groups");
            self.lost_unread_records.inc_by(count.unsigned_abs());
            if let Some(state) = partition.holds.state().as_mut() {
                let count = state.losses.get(group).map_or(count, |loss| loss.count.saturating_add(count));
                state.losses.insert(group.clone(), Loss { count, cause, at });
            }
        }
    }
}

impl Cause {
    fn name(self) -> &'static str {
        match self {
            Cause::Size => "retention.bytes",
            Cause::Trim => "a trim",
            Cause::FullDisk => "a nearly full disk",
        }
    }
}

/// Well below [`hold::ANSWER_AGE_MAX`], which leaves time to wait for the writer.
const REUSE_NANOSECONDS: u64 = 3_000_000_000;
const LOSS_SHOWN: Duration = Duration::from_secs(24 * 3_600);
