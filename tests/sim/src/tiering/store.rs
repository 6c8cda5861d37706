//! The partition's folder in the bucket, and the bucket's owner.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use thalweg_bucket::layout::{PartitionFolder, rank};
use thalweg_bucket::object::Object;
use thalweg_bucket::{Bucket, discovery, footer};
use thalweg_model::{Offset, PartitionIndex};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};
use thalweg_wire::batch::Batches;
use tokio::runtime::{Builder, Runtime};

use super::cluster::TOPIC_ID;
use super::log::{Log, Record};

#[derive(Default)]
pub(super) struct Store {
    objects: Snapshot,
    /// What faults have removed. Only the checker reads them.
    lost: Snapshot,
    /// Every object, stored or not.
    sealed: Snapshot,
    /// The number of the highest owner object.
    pub owner: u64,
    /// The recovery that this object names.
    owner_recovery_index: Option<u64>,
}

pub(super) type Snapshot = BTreeMap<Name, Rc<Stored>>;
/// The rank and the random number.
type Name = ((u64, u64, u32, u64, u32), u32);

/// An object, and what a reader decodes from its bytes.
pub(super) struct Stored {
    pub id: ObjectId,
    bytes: Bytes,
    pub footer: ObjectFooter,
    pub offsets: Range<Offset>,
    /// Empty for an object that skips its offsets.
    pub log: Log,
}

impl Stored {
    pub(super) fn of(object: &Object) -> Stored {
        let (entry, bytes) = (object.entry, Bytes::from(object.buffers.concat()));
        let (data, trailing) = bytes.split_at(entry.data_bytes as usize);
        let footer = footer::decode("", &entry, &trailing[..entry.footer_bytes as usize]).expect("a sealed footer");
        let headers =
            Batches::new(data).map(|batch| batch.expect("a whole batch").0).filter(|header| header.leader_epoch.0 >= 0);
        let records = headers.map(|header| Record { epoch: header.leader_epoch, time: header.max_timestamp }).collect();
        let log = Log { start: Offset(entry.base_offset), records, ..Log::default() };
        let offsets = Offset(entry.base_offset)..Offset(entry.end_offset);
        Stored { id: entry.id.expect("a sealed object has a name"), bytes, footer, offsets, log }
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// The offsets that it covers without their records.
    pub(super) fn gap(&self) -> Range<Offset> {
        self.log.end()..self.offsets.end
    }
}

impl Store {
    pub(super) fn put(&mut self, object: &Rc<Stored>) {
        self.lost.remove(&name(object.id));
        self.objects.insert(name(object.id), Rc::clone(object));
    }

    pub(super) fn get(&self, entry: &ObjectEntry) -> Option<&Rc<Stored>> {
        self.objects.get(&name(entry.id?))
    }

    pub(super) fn delete(&mut self, id: ObjectId) {
        self.objects.remove(&name(id));
    }

    pub(super) fn note_sealed(&mut self, object: &Rc<Stored>) {
        self.sealed.insert(name(object.id), Rc::clone(object));
    }

    /// The head that replaces a lost one may need objects that were rightly deleted, or never stored.
    pub(super) fn count_absent_as_lost(&mut self) {
        self.lost.extend(self.sealed.clone().into_iter().filter(|(name, _)| !self.objects.contains_key(name)));
    }

    pub(super) fn has(&self, id: ObjectId) -> bool {
        self.objects.contains_key(&name(id))
    }

    /// Whether another object has the last record of this one.
    pub(super) fn has_elsewhere(&self, id: ObjectId) -> bool {
        let Some(own) = self.objects.get(&name(id)) else { return false };
        let last = own.offsets.end.plus(-1);
        own.log
            .get(last)
            .is_some_and(|record| self.iter().any(|other| other.id != id && other.log.get(last) == Some(record)))
    }

    /// Also finds a lost object, but none that a broker has deleted.
    pub(super) fn recall(&self, entry: &ObjectEntry) -> Option<&Rc<Stored>> {
        self.get(entry).or_else(|| self.lost.get(&name(entry.id?)))
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        self.objects.clone()
    }

    /// The objects that only `copy` has, and then those that it lacks.
    pub(super) fn differences(&self, copy: &Snapshot) -> Vec<ObjectId> {
        let deleted = copy.values().map(|object| object.id).filter(|id| !self.has(*id));
        deleted.chain(self.list().into_iter().filter(|id| !copy.contains_key(&name(*id)))).collect()
    }

    pub(super) fn lose(&mut self, id: ObjectId) {
        self.lost.extend(self.objects.remove_entry(&name(id)));
    }

    pub(super) fn revert(&mut self, id: ObjectId, copy: &Snapshot) {
        match copy.get(&name(id)) {
            Some(object) => self.put(object),
            None => self.lose(id),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Rc<Stored>> {
        self.objects.values()
    }

    pub(super) fn list(&self) -> Vec<ObjectId> {
        self.objects.values().map(|object| object.id).collect()
    }

    /// Returns the owner number, unless a later recovery owns the bucket.
    pub(super) fn claim(&mut self, recovery_index: u64) -> Option<u64> {
        if self.owner_recovery_index < Some(recovery_index) {
            (self.owner, self.owner_recovery_index) = (self.owner + 1, Some(recovery_index));
        }
        (self.owner_recovery_index == Some(recovery_index)).then_some(self.owner)
    }

    /// Runs the production search on a copy of the folder in memory, where no request waits.
    pub(super) fn discover(&self, is_superseded: impl Fn(&BucketHead) -> bool) -> Option<BucketHead> {
        self.discover_footer(is_superseded)?.head
    }

    pub(super) fn discover_footer(&self, is_superseded: impl Fn(&BucketHead) -> bool) -> Option<ObjectFooter> {
        let (bucket, folder) = (Bucket::in_memory(), PartitionFolder::new(TOPIC_ID, PartitionIndex(0)));
        let search = async {
            for object in self.objects.values() {
                bucket.put(&folder.key(object.id), vec![object.bytes.clone()]).await?;
            }
            discovery::newest_unless(&bucket, folder, is_superseded).await
        };
        RUNTIME.with(|runtime| runtime.block_on(search)).expect("every object is intact")
    }
}

fn name(id: ObjectId) -> Name {
    (rank(id), id.random)
}

thread_local! {
    static RUNTIME: Runtime = Builder::new_current_thread().enable_time().build().expect("a runtime without I/O");
}
