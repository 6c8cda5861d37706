//! Stores up to where each log is cleaned.
//!
//! An offset that is too low only costs work. One that is too high would let tombstones expire while older values remain.
//! `cleaner-offset-checkpoint` has no checksum and does not travel with a partition's directory, so the offset is also the name of
//! an empty file `<offset>.compacted` in that directory. The lower of the two counts, and a log that Kafka cleaned starts as dirty.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{Offset, TopicPartition};
use thalweg_world::disk::Disk;

use crate::checkpoint::{self, OffsetCheckpoint};
use crate::partition_dir::{self, CLEAN_MARKER};

#[derive(Debug)]
pub(crate) struct CleanerCheckpoint {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: Mutex<State>,
    /// The raises that wait for `state`. The first to get it stores them all in one write.
    raises: Mutex<Vec<Raise>>,
}

#[derive(Debug)]
struct State {
    offsets: OffsetCheckpoint,
    /// The file may have an entry that is too high.
    is_lowering: bool,
    /// The file may lack a raise.
    is_raising: bool,
}

#[derive(Debug)]
struct Raise {
    tp: TopicPartition,
    offset: Offset,
    is_void: Arc<AtomicBool>,
}

impl CleanerCheckpoint {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf, offsets: OffsetCheckpoint) -> CleanerCheckpoint {
        let state = Mutex::new(State { offsets, is_lowering: false, is_raising: false });
        CleanerCheckpoint { disk, path, state, raises: Mutex::default() }
    }

    pub(crate) fn offset(&self, tp: &TopicPartition) -> Offset {
        self.state().offsets.get(tp).unwrap_or(Offset::ZERO)
    }

    /// Durable on return. Does nothing once `is_void` is set. A writer sets it before it calls [`CleanerCheckpoint::lower`].
    pub(crate) fn raise(&self, tp: &TopicPartition, offset: Offset, is_void: &Arc<AtomicBool>) -> io::Result<()> {
        self.raises.lock().push(Raise { tp: tp.clone(), offset, is_void: Arc::clone(is_void) });
        let mut state = self.state();
        let raises = std::mem::take(&mut *self.raises.lock());
        for raise in raises.into_iter().filter(|raise| !raise.is_void.load(Ordering::Acquire)) {
            state.offsets.insert(raise.tp, raise.offset);
            state.is_raising = true;
        }
        if state.is_raising {
            checkpoint::write_offsets(&*self.disk, &self.path, &state.offsets)?;
            state.is_raising = false;
        }
        Ok(())
    }

    /// Durable on return. Offset 0 removes the entry.
    pub(crate) fn lower(&self, tp: &TopicPartition, offset: Offset) -> io::Result<()> {
        let mut state = self.state();
        if offset == Offset::ZERO {
            state.is_lowering |= state.offsets.remove(tp);
        } else if state.offsets.get(tp).is_some_and(|stored| stored > offset) {
            state.offsets.insert(tp.clone(), offset);
            state.is_lowering = true;
        }
        self.write_lowered(&mut state)
    }

    /// Removes these entries. Durable on return.
    pub(crate) fn forget(&self, partitions: &[TopicPartition]) -> io::Result<()> {
        let mut state = self.state();
        for tp in partitions {
            state.is_lowering |= state.offsets.remove(tp);
        }
        self.write_lowered(&mut state)
    }

    fn write_lowered(&self, state: &mut State) -> io::Result<()> {
        if state.is_lowering {
            checkpoint::write_offsets(&*self.disk, &self.path, &state.offsets)?;
            state.is_lowering = false;
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// The lowest marker among these file names.
pub(crate) fn find_marker<'a>(names: impl Iterator<Item = &'a String>) -> Option<Offset> {
    names.filter_map(|name| partition_dir::offset_of(name, CLEAN_MARKER)).min()
}

#[cfg(test)]
mod tests {
    use std::thread;

    use thalweg_model::{PartitionIndex, TopicName};
    use thalweg_world::disk::{Fault, Operation, SimDisk};

    use super::*;

    /// Goal: a raise whose entry another one took is durable on return, also if that one failed. Method: three raises wait for
    /// the lock, one of them becomes void meanwhile, and the first write is refused.
    #[test]
    fn waiting_raises_share_a_write_and_repeat_one_that_failed() {
        let (disk, path) = (Arc::new(SimDisk::new()), PathBuf::from("/checkpoint"));
        let cleaned = CleanerCheckpoint::new(disk.clone(), path.clone(), OffsetCheckpoint::new());
        let flags: [Arc<AtomicBool>; 3] = Default::default();
        disk.inject(Fault { operation: Operation::Rename, skip: 0, error: io::ErrorKind::StorageFull, short: 0 });

        let failed_count = thread::scope(|scope| {
            let (cleaned, held) = (&cleaned, cleaned.state());
            let threads = Vec::from_iter((0..).zip(&flags).map(|(index, is_void)| {
                let tp = TopicPartition::new(TopicName::new("t").unwrap(), PartitionIndex(index));
                scope.spawn(move || cleaned.raise(&tp, Offset(7), is_void))
            }));
            while cleaned.raises.lock().len() < flags.len() {
                thread::yield_now();
            }
            flags[1].store(true, Ordering::Release);
            drop(held);
            threads.into_iter().filter_map(|thread| thread.join().unwrap().err()).count()
        });

        assert_eq!(failed_count, 1);
        assert_eq!(disk.contents(&path).unwrap(), b"0\n2\nt 0 7\nt 2 7\n");
    }
}
