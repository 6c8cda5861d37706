//! What clients were promised, and the checks of invariants 32 to 36.

use std::ops::Range;

use thalweg_bucket::manifest;
use thalweg_bucket::object::holds_records;
use thalweg_model::{LeaderEpoch, Offset, Timestamp, TopicConfig};
use thalweg_proto::v1::{BucketHead, ObjectId};

use super::broker::Broker;
use super::log::{Log, RECORD_BYTES, Record, SEGMENT_RECORDS, bytes_between, last_stable_offset};
use super::store::{Store, Stored};
use super::tasks::DELAY_MAX_MS;
use super::{FAULTS_END_MS, World};
use crate::checker::Violation;

/// One cluster's committed records.
#[derive(Clone, Default)]
pub(super) struct History {
    /// By offset. `None` where only an adopted object or a lost log has the record.
    records: Vec<Option<Record>>,
    /// Records below it have expired, or an operator has given them up.
    kept_from: Offset,
    /// Of the leaders' logs. Retention by size also counts records that are not committed yet.
    longest_end: Offset,
    /// Of the last verified head.
    uploaded_end: Offset,
    /// Of that head's newest object. A recovery may lose a trim that has carried the uploaded end further.
    stored_end: Offset,
    /// Of the objects that an uploader has committed itself. It is lower after an uncommitted attempt was adopted.
    committed_end: Offset,
    /// A recovery or a restore has not yet shown which trims it kept.
    awaits_head: bool,
}

impl History {
    pub fn commit(&mut self, log: &Log, high_watermark: Offset) {
        self.longest_end = self.longest_end.max(log.end());
        self.records.extend((self.end().0..high_watermark.0).map(|offset| log.get(Offset(offset))));
    }

    pub fn give_up(&mut self, end: Offset) {
        self.kept_from = self.kept_from.max(end);
    }

    pub fn expire(&mut self, topic: &TopicConfig, now: Timestamp) {
        while let Some(record) = self.records.get(self.kept_from.0 as usize) {
            let is_old = record.is_none_or(|record| (0..now.0 - record.time.0).contains(&topic.retention_ms));
            let later_bytes = bytes_between(self.kept_from.plus(1), self.longest_end.max(self.end())) as i64;
            if !is_old && !(0..=later_bytes).contains(&topic.retention_bytes) {
                break;
            }
            self.kept_from.0 += 1;
        }
    }

    /// After an unclean election, only the uploaded records and those in the new leader's `log` must stay. While the head is
    /// unknown, the footer of a later leader than any in that log may replace it (S10).
    pub fn accept_loss(&mut self, log: &Log, highest_uploader: LeaderEpoch) {
        let may_be_replaced = self.awaits_head && log.last_epoch() < Some(highest_uploader);
        let differs = |offset: &Offset| log.get(*offset).is_none_or(|record| self.get(*offset) != Some(record));
        let shared_end = (log.start.0..).map(Offset).find(differs).expect("a log has an end");
        let shared_end = if may_be_replaced { log.start } else { shared_end };
        self.records.resize(shared_end.max(self.uploaded_end).0 as usize, None);
        (self.kept_from, self.longest_end) = (self.kept_from.min(self.end()), log.end());
        self.forget(self.uploaded_end..log.start);
        // Another uncommitted attempt may have arrived since, which outranks the adopted one and is shorter.
        if self.awaits_head && self.stored_end > self.committed_end {
            self.give_up(self.stored_end);
        }
    }

    /// The registry was replaced, and only the objects remain of the head.
    pub fn forget_head(&mut self) {
        (self.uploaded_end, self.awaits_head) = (self.stored_end, true);
    }

    /// Records that are given up stay known. Otherwise a later unclean election of a log that still has them would make them kept again.
    fn forget(&mut self, offsets: Range<Offset>) {
        let offsets = offsets.start.max(self.kept_from)..offsets.end;
        self.records
            .iter_mut()
            .take(offsets.end.0 as usize)
            .skip(offsets.start.0 as usize)
            .for_each(|record| *record = None);
    }

    fn get(&self, offset: Offset) -> Option<Record> {
        *self.records.get(offset.0 as usize)?
    }

    fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    /// The first kept offset at which `log` has another record.
    fn first_difference(&self, log: &Log) -> Option<Offset> {
        let offsets = log.start.max(self.kept_from).0..log.end().min(self.end()).0;
        offsets.map(Offset).find(|offset| self.get(*offset).is_some_and(|record| log.get(*offset) != Some(record)))
    }

    fn has_kept_record(&self, from: Offset, to: Offset) -> bool {
        (from.max(self.kept_from).0..to.0).any(|offset| self.get(Offset(offset)).is_some())
    }
}

impl World {
    pub(super) fn fail(&mut self, invariant: u8, message: String) {
        self.violation.get_or_insert(Violation { invariant, message });
    }

    pub(super) fn head_changed(&mut self, cluster: usize) {
        let cluster = &mut self.clusters[cluster];
        let Some(head) = cluster.registry.head.as_ref().filter(|head| !head.is_unverified) else { return };
        let (history, start) = (&mut cluster.history, Offset(head.log_start_offset));
        if std::mem::take(&mut history.awaits_head) {
            history.give_up(start.min(self.highest_trim));
            // Like a trim, a gap may come back. `skipping` has checked that its records were given up.
            objects_of(&self.store, head).iter().flatten().for_each(|object| history.forget(object.gap()));
        }
        self.highest_trim = self.highest_trim.max(start);
        history.uploaded_end = Offset(head.end_offset);
        history.stored_end = Offset(head.newest.map_or(0, |newest| newest.end_offset));
        let is_own =
            head.newest.and_then(|newest| newest.id).is_some_and(|id| id.owner == cluster.registry.bucket.owner);
        history.committed_end = if is_own { history.stored_end } else { history.stored_end.min(history.committed_end) };
        history.records.resize(history.end().max(history.uploaded_end).0 as usize, None);
    }

    /// Switching off with deletion gives up every uploaded record, because any replica may have evicted it.
    pub(super) fn erasing(&mut self, cluster: usize, id: usize, uploaded_end: Offset) {
        let cluster = &mut self.clusters[cluster];
        let tier = cluster.brokers[id].image.tier;
        if !tier.is_enabled && tier.deletes_on_disable {
            cluster.history.give_up(uploaded_end);
        }
    }

    /// Before a leader moves the uploaded end over these offsets without their records.
    pub(super) fn skipping(&mut self, cluster: usize, id: usize, offsets: Range<Offset>) {
        let newest = self.cluster();
        let leads = cluster + 1 == self.clusters.len() && newest.leader_id() == id && newest.serving_leader().is_some();
        if leads && newest.history.has_kept_record(offsets.start, offsets.end) {
            self.fail(READABLE, format!("the leader skips the kept offsets {offsets:?}"));
        }
    }

    pub(super) fn delete(&mut self, ids: &[ObjectId]) {
        self.tell(format_args!("the bucket deletes {:?}", Names(ids)));
        ids.iter().for_each(|id| self.store.delete(*id));
        self.counts.deletions += ids.len() as u64;
        self.check_objects();
    }

    /// Before the newest cluster's leader appends.
    pub(super) fn check_append(&mut self) {
        let cluster = self.cluster();
        let end = cluster.serving_leader().map(|leader| leader.log.end());
        if let Some(end) = end.filter(|end| *end < cluster.history.uploaded_end && !cluster.history.awaits_head) {
            self.fail(NOT_REUSED, format!("the leader appends at the uploaded offset {end}"));
        }
    }

    /// Only the newest cluster is checked: a fenced one has no claim on the objects.
    pub(super) fn check(&mut self) {
        self.check_objects();
        if let Some(leader) = self.cluster().serving_leader()
            && let Err(message) = self.check_reads(leader)
        {
            self.fail(READABLE, message);
        }
    }

    fn check_objects(&mut self) {
        let cluster = self.cluster();
        let Some(head) = cluster.registry.head.as_ref().filter(|head| !head.is_unverified) else { return };
        let differs = |object: &&Stored| {
            let (history, gap) = (&cluster.history, object.gap());
            history.first_difference(&object.log).or(history.has_kept_record(gap.start, gap.end).then_some(gap.start))
        };
        match objects_of(&self.store, head).map(|objects| objects.iter().find_map(differs)) {
            Ok(None) => {}
            Ok(Some(offset)) => self.fail(NOT_REUSED, format!("the bucket has another record at offset {offset}")),
            Err(message) => self.fail(NEEDED, message),
        }
    }

    fn check_reads(&self, leader: &Broker) -> Result<(), String> {
        let (cluster, start) = (self.cluster(), leader.log_start_offset());
        let history = &cluster.history;
        if history.has_kept_record(Offset::ZERO, start) || history.has_kept_record(leader.log.end(), history.end()) {
            let (kept, served) = (history.kept_from..history.end(), start..leader.log.end());
            return Err(format!("the offsets {kept:?} are kept, but those outside {served:?} are out of range"));
        }
        if let Some(head) = leader.history() {
            objects_of(&self.store, head)?;
            if history.has_kept_record(Offset(head.end_offset), leader.log.start) {
                return Err(format!(
                    "offsets {} to {} are neither uploaded nor local",
                    head.end_offset, leader.log.start
                ));
            }
        }
        // Each of them may be elected.
        for member in &cluster.partition.isr {
            if let Some(offset) = history.first_difference(&cluster.brokers[member.0 as usize].log) {
                return Err(format!("broker {member} is in sync and has another record at offset {offset}"));
            }
        }
        Ok(())
    }

    /// What is left to do after the faults have ended.
    pub(super) fn unfinished(&self) -> Option<&'static str> {
        let cluster = self.cluster();
        let Some(leader) = cluster.serving_leader() else { return Some("no leader serves") };
        if cluster.partition.isr.len() < cluster.partition.replicas.len() {
            return Some("a replica is out of sync");
        }
        if self.now_ms < FAULTS_END_MS + DELAY_MAX_MS {
            return Some("a delayed request may still arrive");
        }
        let (tier, stable) = (cluster.registry.tier, last_stable_offset(leader.log.end()));
        let Some(head) = &cluster.registry.head else {
            return (tier.is_enabled && stable > Offset::ZERO).then_some("the partition has no head");
        };
        if if tier.is_enabled { head.end_offset < stable.0 } else { holds_records(head) } {
            return Some("the head does not follow the log and the topic's settings");
        }
        let needed = objects_of(&self.store, head).unwrap_or_default();
        let is_needed = |id: &ObjectId| {
            needed.iter().any(|object| object.id == *id) || head.newest.is_some_and(|newest| newest.id == Some(*id))
        };
        if !self.store.list().iter().all(is_needed) {
            return Some("the bucket has objects outside the manifest");
        }
        let evicted_end = head.end_offset - tier.local_retention_bytes / RECORD_BYTES - SEGMENT_RECORDS;
        let mut starts = cluster.partition.isr.iter().map(|member| cluster.brokers[member.0 as usize].log.start);
        starts.any(|start| start.0 <= evicted_end).then_some("a disk keeps uploaded segments")
    }
}

/// Prints owner, commit, leader epoch, attempt and part.
pub(super) struct Names<'a>(pub &'a [ObjectId]);

impl std::fmt::Debug for Names<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = |id: &ObjectId| format!("{}-{}-{}-{}-{}", id.owner, id.commit, id.leader_epoch, id.attempt, id.part);
        formatter.write_str(&self.0.iter().map(name).collect::<Vec<_>>().join(" "))
    }
}

/// The objects that hold the head's offsets, found through its manifest.
fn objects_of<'a>(store: &'a Store, head: &BucketHead) -> Result<Vec<&'a Stored>, String> {
    let (mut objects, mut covered) = (Vec::new(), head.log_start_offset);
    let Some(newest) = head.newest else { return Ok(objects) };
    let footer =
        &store.get(&newest).ok_or_else(|| format!("the newest object of commit {} is gone", head.commit))?.footer;
    for entry in manifest::entries(footer).filter(|entry| entry.end_offset > head.log_start_offset) {
        let Some(object) = store.get(entry).filter(|object| object.offsets.start.0 <= covered) else { break };
        covered = object.offsets.end.0;
        objects.push(&**object);
    }
    if covered < head.end_offset { Err(format!("no object has the uploaded offset {covered}")) } else { Ok(objects) }
}

const READABLE: u8 = 32;
const NEEDED: u8 = 33;
const NOT_REUSED: u8 = 34;
pub(super) const STABLE: u8 = 35;
pub(super) const CONVERGES: u8 = 36;
