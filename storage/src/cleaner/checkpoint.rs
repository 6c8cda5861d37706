//! `cleaner-offset-checkpoint`: up to where each log of a log dir is cleaned. An entry that is missing or too low only costs work.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use thalweg_model::{Offset, TopicPartition};
use thalweg_world::disk::Disk;

use crate::checkpoint::{self, OffsetCheckpoint};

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
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, offsets: OffsetCheckpoint) -> CleanerCheckpoint {
        CleanerCheckpoint { disk, path, state: Mutex::new(State { offsets, is_lowering: false }) }
    }

    pub fn offset(&self, tp: &TopicPartition) -> Offset {
        self.state().offsets.get(tp).unwrap_or(Offset::ZERO)
    }

    /// Does nothing once `is_void` is set. A writer sets it before it calls [`CleanerCheckpoint::lower`].
    pub fn raise(&self, tp: &TopicPartition, offset: Offset, is_void: &AtomicBool) -> io::Result<()> {
        let mut state = self.state();
        if is_void.load(Ordering::Acquire) {
            return Ok(());
        }
        state.offsets.insert(tp.clone(), offset);
        checkpoint::write_offsets(&*self.disk, &self.path, &state.offsets)
    }

    /// Durable on return. Offset 0 removes the entry.
    pub fn lower(&self, tp: &TopicPartition, offset: Offset) -> io::Result<()> {
        let mut state = self.state();
        if offset == Offset::ZERO {
            state.is_lowering |= state.offsets.remove(tp);
        } else if state.offsets.get(tp).is_some_and(|stored| stored > offset) {
            state.offsets.insert(tp.clone(), offset);
            state.is_lowering = true;
        }
        if state.is_lowering {
            checkpoint::write_offsets(&*self.disk, &self.path, &state.offsets)?;
            state.is_lowering = false;
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
