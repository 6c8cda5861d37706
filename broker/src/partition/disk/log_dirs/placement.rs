//! Chooses directories for replicas by their room, and knows which directories drain.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use thalweg_storage::{LogDir, OpenError};

use super::LogDirs;
use super::removal::lock;
use crate::machine::partition::dir_choice::{self, Candidate};

impl LogDirs {
    /// The directory for a new partition, which it counts. One that drains is chosen only if no other has room. Blocks on disks.
    pub fn place(&self) -> Option<Arc<LogDir>> {
        let mut rooms = self.rooms();
        if rooms.iter().all(|(_, room_bytes)| *room_bytes == 0) {
            let room = |dir: &Arc<LogDir>| (Arc::clone(dir), dir.room_in(self.free_bytes(dir.path()).unwrap_or(0)));
            rooms = self.dirs.iter().filter(|dir| !dir.is_offline()).map(room).collect();
        }
        // Many logs are created at once, and each choice must count the ones before it.
        let _choosing = lock(&self.draining);
        self.choose(&rooms, 0).inspect(|dir| self.count(dir.path()))
    }

    /// The directories that take replicas, each with [`LogDirs::room_bytes`]. Blocks on disks.
    pub(crate) fn rooms(&self) -> Vec<(Arc<LogDir>, u64)> {
        let open = self.dirs.iter().filter(|dir| !dir.is_offline() && !self.is_draining(dir.path()));
        open.map(|dir| (Arc::clone(dir), self.room_bytes(dir))).collect()
    }

    /// The best of `rooms` for a replica of this size; `None` if it fits nowhere.
    pub(crate) fn choose(&self, rooms: &[(Arc<LogDir>, u64)], size_bytes: u64) -> Option<Arc<LogDir>> {
        let fitting = Vec::from_iter(rooms.iter().filter(|(_, room_bytes)| *room_bytes >= size_bytes));
        let candidates = Vec::from_iter(fitting.iter().map(|(dir, room_bytes)| Candidate {
            room_bytes: *room_bytes,
            replica_count: self.load(dir.path()).map_or(0, |load| load.load(Ordering::Relaxed)),
        }));
        dir_choice::choose(&candidates).map(|position| Arc::clone(&fitting[position].0))
    }

    /// The bytes that moves may add to a directory. They leave some for the writes that follow. Blocks on the disk.
    pub(crate) fn room_bytes(&self, dir: &LogDir) -> u64 {
        let kept_free_bytes = self.total_bytes(dir.path()).unwrap_or(0) / 100 * KEPT_FREE_PERCENT;
        dir.room_in(self.free_bytes(dir.path()).unwrap_or(0).saturating_sub(kept_free_bytes))
    }

    pub(crate) fn is_draining(&self, path: &Path) -> bool {
        lock(&self.draining).contains(path)
    }

    /// Durable on return.
    pub(crate) fn set_draining(&self, dir: &LogDir, is_draining: bool) -> Result<(), OpenError> {
        dir.set_draining(is_draining)?;
        let mut draining = lock(&self.draining);
        match is_draining {
            true => draining.insert(dir.path().to_owned()),
            false => draining.remove(dir.path()),
        };
        Ok(())
    }

    /// Takes up what the last run has left of changes to the set of directories. Comes before any log is opened.
    pub(super) fn resume(&self, dir: &LogDir) -> Result<(), OpenError> {
        // Else a directory that was added later would pass for an old copy once the others are retired (REPLICATION B1).
        if dir.incarnation() < self.incarnation() {
            dir.store_incarnation(self.incarnation())?;
        }
        if dir.is_draining()? {
            lock(&self.draining).insert(dir.path().to_owned());
        }
        dir.settle_moves(&self.dirs)
    }
}

const KEPT_FREE_PERCENT: u64 = 5;
