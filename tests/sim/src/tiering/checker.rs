//! What clients were promised, and the checks of invariants 32 to 36.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::object::holds_records;
use thalweg_bucket::{copies, manifest};
use thalweg_model::{LeaderEpoch, Offset, Timestamp, TopicConfig};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectId};

use super::broker::Broker;
use super::log::{Log, RECORD_BYTES, Record, SEGMENT_RECORDS, bytes_between, last_stable_offset};
use super::losses::Evidence;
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
    /// Those with the records of the last verified head, lost or not.
    objects: Vec<Listed>,
    /// Of that head.
    newest: Option<ObjectId>,
    /// Both the registry and the bucket have lost that head or an earlier one, whose objects may still come back.
    is_head_lost: bool,
    /// Faults have destroyed every copy of these records.
    pub lost: BTreeSet<Offset>,
}

/// An object, and the first offset that a manifest takes from it.
type Listed = (Offset, Rc<Stored>);

impl History {
    pub(super) fn commit(&mut self, log: &Log, high_watermark: Offset) {
        self.longest_end = self.longest_end.max(log.end());
        self.records.extend((self.end().0..high_watermark.0).map(|offset| log.get(Offset(offset))));
    }

    pub(super) fn give_up(&mut self, end: Offset) {
        self.kept_from = self.kept_from.max(end);
    }

    pub(super) fn expire(&mut self, topic: &TopicConfig, now: Timestamp) {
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
    pub(super) fn accept_loss(&mut self, log: &Log, highest_uploader: LeaderEpoch) {
        let may_be_replaced = self.awaits_head && log.last_epoch() < Some(highest_uploader);
        let differs = |offset: &Offset| log.get(*offset).is_none_or(|record| self.get(*offset) != Some(record));
        let shared_end = (log.start.0..).map(Offset).find(differs).expect("a log has an end");
        let shared_end = if may_be_replaced { log.start } else { shared_end };
        self.records.resize(shared_end.max(self.uploaded_end).0 as usize, None);
        self.lost.split_off(&self.end());
        (self.kept_from, self.longest_end) = (self.kept_from.min(self.end()), log.end());
        self.forget(self.uploaded_end..log.start);
        // Another uncommitted attempt may have arrived since, which outranks the adopted one and is shorter.
        if self.awaits_head && self.stored_end > self.committed_end {
            self.give_up(self.stored_end);
        }
    }

    /// The registry was replaced, and only the objects remain of the head.
    pub(super) fn forget_head(&mut self, store: &Store) {
        (self.uploaded_end, self.awaits_head) = (self.stored_end, true);
        self.watch_footer(store);
    }

    pub(super) fn watch_footer(&mut self, store: &Store) {
        let is_incomplete = |id: ObjectId| (0..=id.part).any(|part| !store.has(ObjectId { part, ..id }));
        self.is_head_lost |= self.awaits_head && self.newest.is_some_and(is_incomplete);
    }

    /// An object of a lost head can pass for a later one with its offsets, once that is lost too.
    fn accept_abandoned(&mut self, loss_epoch: LeaderEpoch) {
        for (_, object) in self.objects.clone() {
            let differs = self.first_difference(&object.log).is_some()
                || self.has_kept_record(object.gap().start, object.gap().end);
            if differs && object.id.leader_epoch < loss_epoch.0.unsigned_abs() {
                self.forget(object.offsets.clone());
            }
        }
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

    /// The kept and uploaded records that the bucket lacks.
    pub(super) fn lacking_in(&self, store: &Store) -> Vec<Offset> {
        let (mut lacking, mut covered) = (Vec::new(), self.kept_from);
        for (base, object) in self.objects.iter().filter(|(_, object)| store.has(object.id)) {
            lacking.extend(self.kept(covered, *base));
            covered = covered.max(object.log.end());
        }
        lacking.extend(self.kept(covered, self.uploaded_end));
        lacking
    }

    /// Whether an unclean election has followed the record, and the manifest no longer tells what was uploaded in its place.
    fn is_in_doubt(&self, offset: Offset, loss_epoch: LeaderEpoch) -> bool {
        self.get(offset).is_some_and(|record| record.epoch < loss_epoch)
            && (self.is_head_lost
                || !self.objects.iter().any(|(base, object)| (*base..object.offsets.end).contains(&offset)))
    }

    pub(super) fn get(&self, offset: Offset) -> Option<Record> {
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
        self.kept(from, to).next().is_some()
    }

    fn kept(&self, from: Offset, to: Offset) -> impl Iterator<Item = Offset> {
        let is_kept = |offset: &Offset| self.get(*offset).is_some() && !self.lost.contains(offset);
        (from.max(self.kept_from).0..to.0).map(Offset).filter(is_kept)
    }
}

impl World {
    pub(super) fn fail(&mut self, invariant: u8, message: String) {
        self.violation.get_or_insert(Violation { invariant, message });
    }

    /// If the last head is lost, only the records of the `adopted` one count as uploaded.
    pub(super) fn set_back(&mut self, cluster: usize, adopted: &BucketHead) {
        let cluster = &mut self.clusters[cluster];
        let (log, history) = (&cluster.brokers[cluster.leader_id()].log, &mut cluster.history);
        if !(history.is_head_lost && history.awaits_head) {
            return;
        }
        self.store.count_absent_as_lost();
        history.uploaded_end = history.uploaded_end.min(Offset(adopted.end_offset));
        let last = Offset(adopted.end_offset - 1);
        let is_replaced = last >= log.start && log.epoch_for(last) != Some(LeaderEpoch(adopted.last_epoch));
        history.accept_loss(&if is_replaced { Log::default() } else { log.clone() }, self.highest_uploader);
        // It may be from before an earlier setback, after which its offsets were used again.
        let is_known = |log: &Log| {
            (log.start.0..log.end().0)
                .map(Offset)
                .all(|offset| history.get(offset).is_none_or(|record| log.get(offset) == Some(record)))
        };
        if !objects_of(&self.store, adopted).iter().flatten().all(|(_, object)| is_known(&object.log)) {
            history.records.fill(None);
        }
    }

    pub(super) fn head_changed(&mut self, cluster: usize) {
        let Some(head) = self.clusters[cluster].registry.head.clone().filter(|head| !head.is_unverified) else {
            return;
        };
        let is_adopted = self.clusters[cluster].history.awaits_head;
        self.set_back(cluster, &head);
        self.follow_head(cluster, &head);
        if is_adopted {
            self.write_off();
        }
    }

    fn follow_head(&mut self, cluster: usize, head: &BucketHead) {
        let cluster = &mut self.clusters[cluster];
        let (history, start) = (&mut cluster.history, Offset(head.log_start_offset));
        if std::mem::take(&mut history.awaits_head) {
            history.give_up(start.min(self.highest_trim));
            // Like a trim, a gap may come back. `skipping` has checked that its records were given up.
            objects_of(&self.store, head).iter().flatten().for_each(|(_, object)| history.forget(object.gap()));
        }
        self.highest_trim = self.highest_trim.max(start);
        history.objects = objects_of(&self.store, head).unwrap_or_default();
        if history.is_head_lost {
            history.accept_abandoned(cluster.loss_epoch);
        }
        history.newest = head.newest.and_then(|newest| newest.id);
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

    pub(super) fn put(&mut self, object: &Rc<Stored>) {
        if self.trace.is_some() {
            let describe = |entry: &ObjectEntry| {
                format!("{:?} {}..{}", Names(entry.id.as_slice()), entry.base_offset, entry.end_offset)
            };
            let listed = Vec::from_iter(manifest::entries(&object.footer).map(describe)).join(", ");
            self.trace(format_args!("the bucket stores {:?}: {listed}", Names(&[object.id])));
        }
        self.store.put(object);
    }

    /// An object that a loss has made necessary after `evidence` counts as lost with it.
    pub(super) fn delete(&mut self, ids: &[ObjectId], evidence: Evidence) {
        self.trace(format_args!("the bucket deletes {:?}", Names(ids)));
        self.check_copies("a broker");
        for id in ids {
            // A repair may have chosen it since, in place of an object that has come back. The next repair undoes that.
            let is_spare = self.counts.losses > 0 && self.store.has_elsewhere(*id);
            if evidence == self.evidence() && !is_spare { self.store.delete(*id) } else { self.store.lose(*id) }
        }
        self.deleted("a sweep", evidence);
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
        self.check_copies("a broker");
        if let Some(leader) = self.cluster().serving_leader()
            && let Err(message) = self.check_reads(leader)
        {
            self.fail(READABLE, message);
        }
    }

    fn check_objects(&mut self) {
        let cluster = self.cluster();
        let Some(head) = cluster.registry.head.as_ref().filter(|head| !head.is_unverified) else { return };
        let differs = |(_, object): &Listed| {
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
            let log = &cluster.brokers[member.0 as usize].log;
            // It waits for evidence before it drops this log, which an election would replace too (S7).
            let is_void = cluster.registry.head.as_ref().is_some_and(|head| {
                log.end().0 == head.end_offset
                    && head.last_epoch >= 0
                    && log.last_epoch() != Some(LeaderEpoch(head.last_epoch))
            });
            let is_abandoned = |offset: Offset| {
                history.is_head_lost
                    && offset < history.uploaded_end
                    && log.epoch_for(offset) < history.get(offset).map(|record| record.epoch)
                    && history.get(offset).is_some_and(|record| record.epoch < cluster.loss_epoch)
            };
            if let Some(offset) = history.first_difference(log).filter(|offset| !is_void && !is_abandoned(*offset)) {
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
        let (owner, epoch) = (cluster.registry.bucket.owner, cluster.partition.leader_epoch.0.unsigned_abs());
        if cluster.history.is_head_lost && garbage::standing(&self.store.list(), head, owner, epoch) == Standing::Ahead
        {
            // Objects of the lost head have come back, and the leader waits for an operator (S8).
            return None;
        }
        if if tier.is_enabled { head.end_offset < stable.0 } else { holds_records(head) } {
            return Some("the head does not follow the log and the topic's settings");
        }
        if cluster
            .history
            .lacking_in(&self.store)
            .iter()
            .any(|offset| !cluster.history.is_in_doubt(*offset, cluster.loss_epoch))
        {
            return Some("the manifest lacks records that a disk or an object has");
        }
        if holds_records(head) && head.newest.is_some_and(|newest| self.store.get(&newest).is_none()) {
            return Some("the newest footer is lost");
        }
        if has_garbage(&self.store, head) {
            return Some("the bucket has objects outside the manifest");
        }
        let evicted_end = head.end_offset - tier.local_retention_bytes / RECORD_BYTES - SEGMENT_RECORDS;
        let mut starts = cluster.partition.isr.iter().map(|member| cluster.brokers[member.0 as usize].log.start);
        starts.any(|start| start.0 <= evicted_end).then_some("a disk keeps uploaded segments")
    }
}

/// Whether the bucket has more than the head's objects, the copies that a replica may count on, and the commits with offsets that
/// the head's objects lack.
fn has_garbage(store: &Store, head: &BucketHead) -> bool {
    let mut needed = objects_of(store, head).unwrap_or_default();
    needed.retain(|(_, object)| store.has(object.id));
    let is_held = |offset| needed.iter().any(|(base, object)| (base.0..object.offsets.end.0).contains(&offset));
    let has_more = |object: &Stored| {
        let Range { start, end } = object.offsets;
        head.end_offset > 0 && (end.0 > head.end_offset || !(start.0.max(head.log_start_offset)..end.0).all(is_held))
    };
    !store.iter().all(|object| match object.id {
        id if needed.iter().any(|(_, needed)| needed.id == id)
            || head.newest.is_some_and(|newest| newest.id == Some(id)) =>
        {
            true
        }
        id if copies::is_copy(id) => {
            id.commit >= head.commit || (holds_records(head) && object.offsets.end.0 > head.log_start_offset)
        }
        id => store.iter().any(|other| other.id.commit == id.commit && has_more(other)),
    })
}

/// Prints owner, commit, leader epoch, attempt and part. A copy has the part -1, and a placeholder -2.
pub(super) struct Names<'a>(pub &'a [ObjectId]);

impl std::fmt::Debug for Names<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name =
            |id: &ObjectId| format!("{}-{}-{}-{}-{}", id.owner, id.commit, id.leader_epoch, id.attempt, id.part as i32);
        formatter.write_str(&self.0.iter().map(name).collect::<Vec<_>>().join(" "))
    }
}

/// The objects that hold the head's offsets, found through its manifest.
fn objects_of(store: &Store, head: &BucketHead) -> Result<Vec<Listed>, String> {
    let (mut objects, mut covered) = (Vec::new(), head.log_start_offset);
    let Some(newest) = head.newest else { return Ok(objects) };
    let footer =
        &store.recall(&newest).ok_or_else(|| format!("the newest object of commit {} is gone", head.commit))?.footer;
    for entry in manifest::entries(footer).filter(|entry| entry.end_offset > head.log_start_offset) {
        let object = store
            .recall(entry)
            .filter(|object| object.offsets.start.0 <= covered && object.offsets.end.0 == entry.end_offset);
        if entry.base_offset > covered || (object.is_none() && !entry.id.is_some_and(copies::is_placeholder)) {
            break;
        }
        objects.extend(object.map(|object| (Offset(covered), Rc::clone(object))));
        covered = entry.end_offset;
    }
    if covered < head.end_offset { Err(format!("no object has the uploaded offset {covered}")) } else { Ok(objects) }
}

const READABLE: u8 = 32;
const NEEDED: u8 = 33;
const NOT_REUSED: u8 = 34;
pub(super) const STABLE: u8 = 35;
pub(super) const CONVERGES: u8 = 36;
