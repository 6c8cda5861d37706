//! Takes closed partitions out of a log dir. The checkpoints are written, and the directory is synced, once for any number of them.

use std::io;
use std::path::PathBuf;

use thalweg_model::TopicPartition;
use thalweg_world::Shortage;

use super::{DAMAGED_DIR_SUFFIX, DELETED_DIR_SUFFIX, LogDir, STRAY_DIR_SUFFIX, aside_name};
use crate::error::OpenError;

/// What becomes of the files of a partition that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disposal {
    /// They join [`LogDir::deleted`].
    Delete,
    /// They stay until an operator deletes them.
    Stray,
    /// They join [`LogDir::damaged_copies`].
    Damaged,
}

/// The outcome of [`LogDir::remove_partitions`].
#[derive(Debug)]
pub struct Removal {
    /// Each directory that was renamed, with its new path. Some may have been renamed before an error.
    pub renamed: Vec<(TopicPartition, PathBuf)>,
    /// After a shortage the same call may be repeated.
    pub result: Result<(), OpenError>,
}

impl LogDir {
    /// Renames the directories of these partitions and removes their checkpoint entries, durably. A directory may be missing.
    ///
    /// Their logs must be dropped before. Readers that hold a slice keep it.
    pub fn remove_partitions(&self, partitions: &[TopicPartition], disposal: Disposal) -> Removal {
        let suffix = match disposal {
            Disposal::Delete => DELETED_DIR_SUFFIX,
            Disposal::Stray => STRAY_DIR_SUFFIX,
            Disposal::Damaged => DAMAGED_DIR_SUFFIX,
        };
        let name = |position: usize, number| aside_name(&partitions[position], self.incarnation, number, suffix);
        if disposal != Disposal::Damaged {
            return self.take_out(partitions, name);
        }
        // The recovery point may be the only evidence of the damage, so it stays as long as the log does.
        let mut renamed = Vec::new();
        let result = self.change("deleting a partition", || {
            self.rename_partitions(partitions, name, &mut renamed).and_then(|()| self.state.forget(partitions))
        });
        Removal { renamed, result }
    }

    /// `name` takes a partition's position and a number that is unique in this incarnation.
    pub(super) fn take_out(&self, partitions: &[TopicPartition], name: impl Fn(usize, u64) -> PathBuf) -> Removal {
        let mut renamed = Vec::new();
        let result = self.change("deleting a partition", || {
            let mut rename = || self.rename_partitions(partitions, &name, &mut renamed);
            // The entries go first. Else: 1. the directory is renamed; 2. the power fails; 3. the name is given to a new topic;
            // 4. the recovery point without a directory passes for lost records of that topic.
            match self.state.forget(partitions) {
                Ok(()) => rename(),
                // A deletion is what ends the shortage.
                Err(error) if Shortage::of(&error).is_some() => rename().and(Err(error)),
                Err(error) => Err(error),
            }
        });
        Removal { renamed, result }
    }

    /// Sets aside the directory of a partition that no topic claims, durably, and keeps its files. Returns the
    /// directory's new name.
    ///
    /// Its log must be dropped before.
    ///
    /// # Errors
    /// [`OpenError::NotFound`]: it is not here.
    pub fn set_aside_partition(&self, tp: &TopicPartition) -> Result<String, OpenError> {
        let path = self.remove_partition(tp, Disposal::Stray)?;
        Ok(path.file_name().unwrap_or_default().to_string_lossy().into_owned())
    }

    /// [`LogDir::remove_partitions`] for one partition. Returns its directory's new path.
    ///
    /// # Errors
    /// [`OpenError::NotFound`]: it is not here.
    pub fn remove_partition(&self, tp: &TopicPartition, disposal: Disposal) -> Result<PathBuf, OpenError> {
        let (path, not_found) = (self.path().join(tp.to_string()), || OpenError::NotFound { partition: tp.clone() });
        self.state.disk.list(&path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => not_found(),
            _ => OpenError::Io { path: path.clone(), source },
        })?;
        let Removal { mut renamed, result } = self.remove_partitions(std::slice::from_ref(tp), disposal);
        result.and_then(|()| renamed.pop().map(|(_, path)| path).ok_or_else(not_found))
    }

    fn rename_partitions(
        &self,
        partitions: &[TopicPartition],
        name: impl Fn(usize, u64) -> PathBuf,
        renamed: &mut Vec<(TopicPartition, PathBuf)>,
    ) -> io::Result<()> {
        for (position, tp) in partitions.iter().enumerate() {
            let to = self.path().join(name(position, self.next_number()));
            if self.rename_if_there(&self.path().join(tp.to_string()), &to)? {
                renamed.push((tp.clone(), to));
            }
        }
        self.state.disk.sync_dir(self.path())
    }
}
