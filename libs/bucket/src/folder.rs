//! Read access to the objects of one partition.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use thalweg_proto::v1::{ObjectEntry, ObjectFooter, ObjectId};

use crate::layout::{PartitionFolder, rank};
use crate::{Bucket, BucketError, discovery, footer};

/// The requests of surveys and sweeps. The simulator puts faults between them.
pub trait Objects {
    /// The names and sizes of the objects that rank between the bounds, which are inclusive. It may go on beyond `through`.
    fn list(
        &self,
        from: Option<ObjectId>,
        through: Option<ObjectId>,
    ) -> impl Future<Output = Result<Vec<(ObjectId, u64)>, BucketError>>;

    fn footer(&self, entry: &ObjectEntry) -> impl Future<Output = Result<ObjectFooter, BucketError>>;

    /// For an object of which only the name and size are known.
    fn unlisted_footer(&self, id: ObjectId, bytes: u64) -> impl Future<Output = Result<ObjectFooter, BucketError>>;
}

#[derive(Clone, Debug)]
pub struct Folder {
    bucket: Bucket,
    folder: PartitionFolder,
}

impl Folder {
    pub fn new(bucket: Bucket, folder: PartitionFolder) -> Folder {
        Folder { bucket, folder }
    }

    /// Reads one byte of each object. A listing also shows objects that are archived, or whose encryption key is disabled.
    pub async fn check_readable(&self, entries: &[ObjectEntry]) -> Result<(), BucketError> {
        let keys = Vec::from_iter(entries.iter().map(|entry| self.folder.key(id_of(entry))));
        for some in keys.chunks(READS_AT_ONCE) {
            let reads = Vec::from_iter(some.iter().map(|key| self.bucket.get_range(key, 0..1)));
            try_join_all(reads).await?;
        }
        Ok(())
    }
}

impl Objects for Folder {
    async fn list(
        &self,
        from: Option<ObjectId>,
        through: Option<ObjectId>,
    ) -> Result<Vec<(ObjectId, u64)>, BucketError> {
        let mut after = from.map(|id| self.folder.key(ObjectId { random: 0, ..id }));
        // A prefix of a key sorts before it.
        after.as_mut().and_then(String::pop);
        let through = through.map(|id| self.folder.key(ObjectId { random: u32::MAX, ..id }));
        let listed = self.bucket.list_through(&self.folder.path(), after.as_deref(), through).await?;
        Ok(listed.iter().filter_map(|object| Some((self.folder.parse(&object.key)?, object.bytes))).collect())
    }

    async fn footer(&self, entry: &ObjectEntry) -> Result<ObjectFooter, BucketError> {
        footer::read(&self.bucket, self.folder, entry).await
    }

    async fn unlisted_footer(&self, id: ObjectId, bytes: u64) -> Result<ObjectFooter, BucketError> {
        discovery::read_unlisted(&self.bucket, self.folder, id, bytes).await
    }
}

/// The objects that a listing has shown, with their sizes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing(pub BTreeMap<Name, (ObjectId, u64)>);

/// Sorts by rank.
pub(crate) type Name = ((u64, u64, u32, u64, u32), u32);

impl Listing {
    pub(crate) fn new(listed: Vec<(ObjectId, u64)>) -> Listing {
        Listing(listed.into_iter().map(|(id, bytes)| (name(id), (id, bytes))).collect())
    }

    /// An object of another size counts as missing.
    pub(crate) fn has(&self, entry: &ObjectEntry) -> bool {
        let bytes = entry.data_bytes.saturating_add(u64::from(entry.footer_bytes) + footer::TRAILER_BYTES);
        self.0.get(&name(id_of(entry))).is_some_and(|(_, listed)| *listed == bytes)
    }

    pub(crate) fn ids(&self) -> Vec<ObjectId> {
        self.0.values().map(|(id, _)| *id).collect()
    }
}

pub(crate) fn name(id: ObjectId) -> Name {
    (rank(id), id.random)
}

pub(crate) fn id_of(entry: &ObjectEntry) -> ObjectId {
    entry.id.unwrap_or_default()
}

/// `None` for a missing or corrupt object.
pub fn unless_lost<T>(read: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(BucketError::Missing { .. } | BucketError::Corrupt { .. }) => Ok(None),
        read => read.map(Some),
    }
}

const READS_AT_ONCE: usize = 16;
