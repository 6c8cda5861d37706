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
    objects: BTreeMap<(u64, u64, u32, u64, u32), Rc<Stored>>,
    /// The number of the highest owner object.
    pub owner: u64,
    /// The recovery that this object names.
    owner_life: Option<u64>,
}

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
    pub fn of(object: &Object) -> Stored {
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

    /// The offsets that it covers without their records.
    pub fn gap(&self) -> Range<Offset> {
        self.log.end()..self.offsets.end
    }
}

impl Store {
    pub fn put(&mut self, object: &Rc<Stored>) {
        self.objects.insert(rank(object.id), Rc::clone(object));
    }

    pub fn get(&self, entry: &ObjectEntry) -> Option<&Rc<Stored>> {
        self.objects.get(&rank(entry.id?))
    }

    pub fn delete(&mut self, id: ObjectId) {
        self.objects.remove(&rank(id));
    }

    pub fn list(&self) -> Vec<ObjectId> {
        self.objects.values().map(|object| object.id).collect()
    }

    /// Returns the owner number, unless a later recovery owns the bucket.
    pub fn claim(&mut self, life: u64) -> Option<u64> {
        if self.owner_life < Some(life) {
            (self.owner, self.owner_life) = (self.owner + 1, Some(life));
        }
        (self.owner_life == Some(life)).then_some(self.owner)
    }

    /// Runs the production search on a copy of the folder in memory, where no request waits.
    pub fn discover(&self, is_superseded: impl Fn(&BucketHead) -> bool) -> Option<BucketHead> {
        self.discover_footer(is_superseded)?.head
    }

    pub fn discover_footer(&self, is_superseded: impl Fn(&BucketHead) -> bool) -> Option<ObjectFooter> {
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

thread_local! {
    static RUNTIME: Runtime = Builder::new_current_thread().enable_time().build().expect("a runtime without I/O");
}
