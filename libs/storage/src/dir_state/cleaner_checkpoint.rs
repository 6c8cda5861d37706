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
}

#[derive(Debug)]
struct State {
    offsets: OffsetCheckpoint,
    /// The file may have an entry that is too high.
    is_lowering: bool,
}

impl CleanerCheckpoint {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf, offsets: OffsetCheckpoint) -> CleanerCheckpoint {
        CleanerCheckpoint { disk, path, state: Mutex::new(State { offsets, is_lowering: false }) }
    }

    pub(crate) fn offset(&self, tp: &TopicPartition) -> Offset {
        self.state().offsets.get(tp).unwrap_or(Offset::ZERO)
    }

    /// Does nothing once `is_void` is set. A writer sets it before it calls [`CleanerCheckpoint::lower`].
    pub(crate) fn raise(&self, tp: &TopicPartition, offset: Offset, is_void: &AtomicBool) -> io::Result<()> {
        let mut state = self.state();
        if is_void.load(Ordering::Acquire) {
            return Ok(());
        }
        state.offsets.insert(tp.clone(), offset);
        checkpoint::write_offsets(&*self.disk, &self.path, &state.offsets)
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
