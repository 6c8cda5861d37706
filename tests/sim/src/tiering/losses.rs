//! The bucket loses objects or returns to an earlier copy, and every record that is left stays (invariant 37).

use std::ops::Range;

use thalweg_bucket::copies::is_copy;
use thalweg_model::Offset;
use thalweg_proto::v1::ObjectId;

use super::World;
use super::broker::Broker;
use super::checker::Names;
use super::store::Snapshot;
use super::tasks::Node;

/// On what grounds a broker removes records from its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It has asked the bucket after so many losses. It cannot know of a later one.
    Since(u64),
    /// None, so it keeps the files as stray data.
    Stray,
    /// It needs none, because an operator has switched tiering off with deletion.
    Waived,
    /// A follower has not yet heard of their upload, so it relies on the evidence that its leader once had.
    OfLeader,
}

impl Evidence {
    pub(super) fn unless_waived(self, broker: &Broker) -> Evidence {
        if !broker.image.tier.is_enabled && broker.image.tier.deletes_on_disable { Evidence::Waived } else { self }
    }

    pub(super) fn or_stray(self, is_held: bool) -> Evidence {
        if is_held { self } else { Evidence::Stray }
    }
}

impl Node {
    pub(super) fn delete(&self, cause: &str, evidence: Evidence, delete: impl FnOnce(&mut Broker)) {
        self.world().check_copies("a broker");
        delete(&mut self.broker());
        let evidence = evidence.unless_waived(&self.broker());
        self.world().deleted(cause, evidence);
    }
}

impl World {
    pub(super) fn lose_objects(&mut self) {
        self.return_to(&Snapshot::new());
    }

    /// Later objects disappear, and deleted ones come back.
    pub(super) fn roll_back(&mut self) {
        if let Some(copy) = self.rng.pick(&self.snapshots).cloned() {
            self.return_to(&copy);
        }
    }

    /// Gives some set of names the state that they have in `copy`.
    fn return_to(&mut self, copy: &Snapshot) {
        self.check_copies("a broker");
        let mut ids = self.store.differences(copy);
        match self.rng.index(5) {
            0 => {}
            1 => ids = self.rng.pick(&ids).copied().into_iter().collect(),
            2 => ids = ids.split_off(ids.len().saturating_sub(1 + self.rng.index(3))),
            3 => ids.retain(|_| self.rng.chance(200)),
            _ => ids.retain(|_| self.rng.chance(600)),
        }
        if ids.is_empty() {
            return;
        }
        ids.iter().for_each(|id| self.store.revert(*id, copy));
        self.counts.losses += 1;
        let left = self.store.list();
        self.trace(format_args!("the bucket reverts {:?}, and has {:?}", Names(&ids), Names(&left)));
        self.clusters.last_mut().expect("there is always a cluster").history.watch_footer(&self.store);
        self.write_off();
    }

    /// After a fault that may have destroyed the last copy of uploaded records.
    pub(super) fn write_off(&mut self) {
        let lost = self.without_copy(is_copy);
        if !lost.is_empty() {
            self.trace(format_args!("no copy is left of {:?}", Vec::from_iter(lost.iter().map(|offset| offset.0))));
        }
        self.clusters.last_mut().expect("there is always a cluster").history.lost.extend(lost);
    }

    pub(super) fn evidence(&self) -> Evidence {
        Evidence::Since(self.counts.losses)
    }

    /// After a fetch of a follower whose log had the offsets `before`.
    pub(super) fn fetched(&mut self, cluster: usize, id: usize, before: Range<Offset>, clearance: Option<Evidence>) {
        let (cluster, follower) = (&self.clusters[cluster], &self.clusters[cluster].brokers[id]);
        if follower.log.start <= before.start && follower.log.end() >= before.end {
            return;
        }
        let [known_end, true_end] =
            [&follower.image.head, &cluster.registry.head].map(|head| head.as_ref().map_or(0, |head| head.end_offset));
        let is_unheard =
            known_end < true_end.min(follower.log.start.min(before.end).0) && !follower.view().awaits_verification();
        let evidence = if is_unheard { Evidence::OfLeader } else { clearance.unwrap_or(self.evidence()) };
        self.deleted("a fetch", evidence.unless_waived(follower));
    }

    pub(super) fn deleted(&mut self, cause: &str, evidence: Evidence) {
        if evidence == self.evidence() { self.check_copies(cause) } else { self.write_off() }
    }

    pub(super) fn check_copies(&mut self, cause: &str) {
        if let Some(offset) = self.without_copy(|_| true).first() {
            self.fail(LAST_COPY, format!("{cause} has deleted the last copy of offset {offset}"));
        }
    }

    /// The kept and uploaded records that are on no disk, in no object of the last verified head, and in no other that `counts`.
    fn without_copy(&self, counts: fn(ObjectId) -> bool) -> Vec<Offset> {
        if self.counts.losses == 0 {
            return Vec::new();
        }
        let (cluster, history) = (self.cluster(), &self.cluster().history);
        let objects = self.store.iter().filter(|object| counts(object.id)).map(|object| &object.log);
        let mut lacking = history.lacking_in(&self.store);
        for log in cluster.brokers.iter().map(|broker| &broker.log).chain(objects) {
            if lacking.is_empty() {
                break;
            }
            lacking.retain(|offset| log.get(*offset) != history.get(*offset));
        }
        lacking
    }
}

const LAST_COPY: u8 = 37;
