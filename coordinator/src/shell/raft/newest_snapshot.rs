//! The newest snapshot file: never replaced by an older one, and never handed out damaged (REPLICATION R7).

use std::io::{self, BufReader, Seek};
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_proto::v1::{Applied, LogId};
use tracing::warn;

use super::log_store::PURGED;
use super::{codec, snapshot};
use crate::store::{KvStore, SnapshotFile, Space};

pub(super) struct NewestSnapshot {
    store: Arc<dyn KvStore>,
    /// The last entry of the published file; `None` until one is opened or published. Locked while the file is replaced.
    index: Mutex<Option<u64>>,
}

impl NewestSnapshot {
    pub(super) fn new(store: Arc<dyn KvStore>) -> NewestSnapshot {
        NewestSnapshot { store, index: Mutex::default() }
    }

    /// Verifies the whole file. A damaged or removed file is built again from the store.
    pub(super) fn open(&self) -> io::Result<Option<(Applied, SnapshotFile)>> {
        let purged = self.store.value(Space::Meta, PURGED)?;
        let purged = purged.map(|bytes| codec::decode::<LogId>(&bytes, "the mark of the purged log")).transpose()?;
        let purged = purged.map(|id| id.index);
        let mut index = self.index.lock();
        let cause = match self.store.snapshots().open_newest()?.map(verified) {
            None if index.is_none() => return Ok(None),
            None => io::ErrorKind::NotFound.into(),
            Some(Ok((applied, file))) if Some(last_index(&applied)) >= purged.max(*index) => {
                *index = Some(last_index(&applied));
                return Ok(Some((applied, file)));
            }
            Some(Ok(_)) => io::Error::other("the file is an old copy"),
            Some(Err(cause)) if cause.kind() == io::ErrorKind::InvalidData => cause,
            Some(Err(cause)) => return Err(cause),
        };
        drop(index);
        warn!(%cause, "the coordinator's snapshot cannot be used; building it again from the store");
        self.build().map(Some)
    }

    /// Writes a snapshot of the store.
    pub(super) fn build(&self) -> io::Result<(Applied, SnapshotFile)> {
        let (applied, file) = snapshot::write(&*self.store)?;
        let mut own = file.try_clone()?;
        // The log below it may be purged next, so everything that it stands for must be durable first.
        self.store.sync()?;
        self.publish(&applied, file)?;
        own.rewind()?;
        Ok((applied, own))
    }

    /// Discards `file` if a newer one is published. Else: 1. a build starts at entry 10; 2. a snapshot of entry 90 is installed
    /// and the log purged; 3. the build replaces it; 4. this node leads, and no follower can get entries 11 to 90.
    pub(super) fn publish(&self, applied: &Applied, file: SnapshotFile) -> io::Result<()> {
        let mut index = self.index.lock();
        if Some(last_index(applied)) >= *index {
            self.store.snapshots().publish(file)?;
            *index = Some(last_index(applied));
        }
        Ok(())
    }
}

fn verified(mut file: SnapshotFile) -> io::Result<(Applied, SnapshotFile)> {
    let (applied, mut reader) = snapshot::Reader::open(BufReader::new(&mut file))?;
    while reader.next_record()?.is_some() {}
    file.rewind()?;
    Ok((applied, file))
}

fn last_index(applied: &Applied) -> u64 {
    applied.last_applied.map_or(0, |id| id.index)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use prost::Message;

    use super::*;
    use crate::shell::raft::state_machine::APPLIED;
    use crate::store::{Batch, MemStore};

    fn snapshot_at(store: &dyn KvStore, index: u64) -> (Applied, SnapshotFile) {
        let applied = Applied { last_applied: Some(LogId { term: 1, node_id: 1, index }), ..Applied::default() };
        let mut batch = Batch::default();
        batch.put(Space::Meta, APPLIED, applied.encode_to_vec());
        store.write(batch).unwrap();
        snapshot::write(store).unwrap()
    }

    #[test]
    fn a_slow_build_does_not_replace_a_newer_snapshot() {
        let newest = NewestSnapshot::new(Arc::new(MemStore::new()));
        let (slow, installed) = (snapshot_at(&*newest.store, 10), snapshot_at(&*newest.store, 90));
        newest.publish(&installed.0, installed.1).unwrap();
        newest.publish(&slow.0, slow.1).unwrap();
        let mut file = newest.store.snapshots().open_newest().unwrap().unwrap();
        assert_eq!(last_index(&snapshot::Reader::open(&mut file).unwrap().0), 90);
    }

    #[test]
    fn a_damaged_snapshot_is_built_again() {
        let newest = NewestSnapshot::new(Arc::new(MemStore::new()));
        let (applied, mut file) = snapshot_at(&*newest.store, 10);
        file.write_all(b"garbage").unwrap();
        newest.publish(&applied, file).unwrap();
        let (_, file) = newest.open().unwrap().unwrap();
        assert_eq!(verified(file).unwrap().0, applied);
    }
}
