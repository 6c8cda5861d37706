//! Moves logs into a log dir from another one (REPLICATION M1 to M3).
//!
//! A folder `TOPIC-PARTITION.<topic id in hex>-future` records that the log is to move here, and receives its copy.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_model::{PartitionIndex, TopicId, TopicName, TopicPartition, mutant};
use thalweg_world::Shortage;
use thalweg_world::disk::OpenMode;
use tracing::{info, warn};

use super::kept::KeptLog;
use super::{DELETED_DIR_SUFFIX, Disposal, LogDir, aside_name, partition_names};
use crate::dir_state::move_marker::MoveMarker;
use crate::error::{LogError, OpenError};
use crate::log::PartitionLog;
use crate::log::copy::LogCopy;
use crate::partition_dir::{LOG, PartitionDir};

impl LogDir {
    /// How many of `free_bytes` a copy may take. It stays clear of the reserve, so that it causes no refused append.
    pub fn room_in(&self, free_bytes: u64) -> u64 {
        self.state.space.room_in(free_bytes)
    }

    /// Where the copy of this log goes.
    pub fn future_path(&self, tp: &TopicPartition, topic_id: TopicId) -> PathBuf {
        let id = u128::from_be_bytes(topic_id.0);
        self.path().join(aside_name(tp, (id >> 64) as u64, id as u64, FUTURE_DIR_SUFFIX))
    }

    /// The logs that are to move here, each with its [`LogDir::future_path`].
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn futures(&self) -> Result<Vec<(TopicId, PartitionIndex, PathBuf)>, OpenError> {
        let entries = self.change("listing the directory", || self.state.disk.list(self.path()))?;
        let futures = entries.iter().filter(|entry| entry.is_dir).filter_map(|entry| {
            let (name, id) = entry.name.strip_suffix(FUTURE_DIR_SUFFIX)?.rsplit_once('.')?;
            let topic_id = TopicId(u128::from_str_radix(id, 16).ok()?.to_be_bytes());
            Some((topic_id, TopicPartition::from_dir_name(name)?.partition, self.path().join(&entry.name)))
        });
        Ok(futures.collect())
    }

    /// Creates and discards [`LogDir::futures`], durably. The discarded ones join [`LogDir::deleted`]; returns their new paths.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage, after which the call may be repeated.
    pub fn change_futures(&self, created: &[PathBuf], discarded: &[PathBuf]) -> Result<Vec<PathBuf>, OpenError> {
        let disk = &self.state.disk;
        self.change("planning a move", || {
            created.iter().try_for_each(|path| disk.create_dir_all(path))?;
            let mut deleted = Vec::new();
            for path in discarded {
                let name = path.file_name().and_then(|name| name.to_str()?.rsplit_once('.'));
                let Some(tp) = name.and_then(|(name, _)| TopicPartition::from_dir_name(name)) else { continue };
                let to = self.new_deleted_path(&tp);
                match disk.rename(path, &to) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    renamed => deleted.push(renamed.map(|()| to)?),
                }
            }
            disk.sync_dir(self.path()).map(|()| deleted)
        })
    }

    /// Begins to copy a log of another dir into its [`LogDir::future_path`], which must exist. An earlier copy of the log is void.
    ///
    /// # Errors
    /// [`OpenError::Exists`]: this dir has a folder of the partition. [`LogError::LogDirOffline`], or a shortage.
    pub fn begin_copy(&self, log: &mut PartitionLog) -> Result<LogCopy, LogError> {
        self.check_vacant(log.topic_partition())?;
        let path = self.future_path(log.topic_partition(), log.topic_id());
        log.begin_copy(&self.state, path)
    }

    /// Completes a copy from [`LogDir::begin_copy`], and lets the log go on in it. No flush of the log may be in flight. Blocks on both
    /// disks. Returns the new path of the old folder, which joins the [`LogDir::deleted`] of `source`.
    ///
    /// # Errors
    /// As [`LogDir::begin_copy`], or a file cannot be read. [`PartitionLog::dir_path`] then says where the log is.
    pub fn take_over(&self, source: &LogDir, log: &mut PartitionLog, copy: &mut LogCopy) -> Result<PathBuf, LogError> {
        self.check_vacant(log.topic_partition())?;
        let retired = source.new_deleted_path(log.topic_partition());
        log.relocate(copy, &self.journal, source.directory_id(), &retired).map(|()| retired)
    }

    /// Begins to copy the kept log at `path` of `source` into a future that no replica claims.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn begin_kept_copy(&self, source: &LogDir, path: &Path, log: &KeptLog) -> Result<LogCopy, OpenError> {
        let tp = TopicPartition::new(TopicName::new("kept").expect("it is a valid name"), log.partition);
        let future = self.future_path(&tp, log.topic_id);
        self.change_futures(std::slice::from_ref(&future), &[])?;
        let folder = PartitionDir::new(Arc::clone(&source.state.disk), path.to_owned());
        Ok(LogCopy::new(Arc::new(folder), &self.state, future))
    }

    /// Gives such a copy, whose round is over, the name of the log at `path`, durably. Returns its new path. If an earlier run has
    /// got this far, its copy stays.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn finish_kept_copy(&self, copy: &LogCopy, path: &Path) -> Result<PathBuf, OpenError> {
        let (disk, to) = (&self.state.disk, self.path().join(path.file_name().unwrap_or_default()));
        self.change("moving a log", || {
            if !self.has_folder(&to)? {
                disk.sync_dir(copy.path())?;
                disk.rename(copy.path(), &to)?;
            }
            disk.sync_dir(self.path()).map(|()| to)
        })
    }

    /// Decides for each move here that the last run left between its renames which folder counts. Comes before any log is opened.
    /// `dirs`: all that the broker has opened.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn settle_moves(&self, dirs: &[Arc<LogDir>]) -> Result<(), OpenError> {
        let disk = &*self.state.disk;
        for tp in self.change("listing the directory", || partition_names(disk, self.path()))? {
            let folder = self.path().join(tp.to_string());
            let marker = match MoveMarker::read(disk, &folder) {
                Ok(Some(marker)) if !mutant!("move-marker") => marker,
                Err(cause) if Shortage::of(&cause).is_some() => return Err(self.state.open_error(SETTLING, cause)),
                // Opening the log reports a folder that cannot be read.
                Ok(_) | Err(_) => continue,
            };

            let files = self.change(SETTLING, || disk.list(&folder))?;
            let size_bytes: u64 = files.iter().filter(|file| file.name.ends_with(LOG)).map(|file| file.len).sum();
            let source = dirs.iter().find(|dir| dir.directory_id() == marker.source_id && dir.path() != self.path());
            let in_source = match source.map(|source| source.check_vacant(&tp)) {
                _ if size_bytes != marker.size_bytes => Some(false),
                Some(Ok(())) => Some(false),
                Some(Err(OpenError::Exists { .. })) => Some(true),
                Some(Err(error)) if error.shortage().is_some() => return Err(error),
                Some(Err(_)) | None => None,
            };
            match in_source {
                Some(false) => self.change(SETTLING, || MoveMarker::remove(disk, &folder))?,
                Some(true) => {
                    info!(%tp, dir = %self.path().display(), "the move to this directory was interrupted, and begins again");
                    let topic_id = self.change(SETTLING, || super::read_topic_id(disk, &folder))?;
                    self.change_futures(topic_id.map(|id| self.future_path(&tp, id)).as_slice(), &[])?;
                    self.remove_partition(&tp, Disposal::Delete)?;
                }
                // Else: 1. this disk fails during a move; 2. the log goes on in its source; 3. at the next start this disk
                // works and the source is missing; 4. the outdated copy passes for the log.
                None => {
                    let name = self.set_aside_partition(&tp)?;
                    warn!(%tp, name, "the source of an interrupted move is missing, so its copy is set aside");
                }
            }
        }
        Ok(())
    }

    /// Whether an operator wants the dir emptied. Asks the disk.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn is_draining(&self) -> Result<bool, OpenError> {
        self.change("reading a marker", || match self.state.disk.open(&self.path().join(DRAINING), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            opened => opened.map(|_| true),
        })
    }

    /// Durable on return.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn set_draining(&self, is_draining: bool) -> Result<(), OpenError> {
        let (disk, path) = (&self.state.disk, self.path().join(DRAINING));
        self.change("writing a marker", || {
            match if is_draining {
                disk.open(&path, OpenMode::CreateOrWrite).map(drop)
            } else {
                disk.remove_file(&path)
            } {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => disk.sync_dir(self.path()),
            }
        })
    }

    fn check_vacant(&self, tp: &TopicPartition) -> Result<(), OpenError> {
        match self.change("looking for a partition", || self.has_folder(&self.path().join(tp.to_string())))? {
            true => Err(OpenError::Exists { partition: tp.clone() }),
            false => Ok(()),
        }
    }

    fn has_folder(&self, path: &Path) -> io::Result<bool> {
        match self.state.disk.list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            listed => listed.map(|_| true),
        }
    }

    fn new_deleted_path(&self, tp: &TopicPartition) -> PathBuf {
        self.path().join(aside_name(tp, self.incarnation, self.next_number(), DELETED_DIR_SUFFIX))
    }
}

const FUTURE_DIR_SUFFIX: &str = "-future";
const DRAINING: &str = "thalweg.draining";
const SETTLING: &str = "settling a move";
