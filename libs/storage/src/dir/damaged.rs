//! Operations on a closed partition whose files are damaged or missing.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use thalweg_model::{LeaderEpoch, Offset, TopicId, TopicPartition};
use thalweg_world::disk::OpenMode;

use super::{DAMAGED_DIR_SUFFIX, Disposal, LogDir, POINT_UNKNOWN, STRAY_DIR_SUFFIX, aside_name, read_topic_id};
use crate::config::LogConfig;
use crate::error::OpenError;
use crate::journal;
use crate::partition_dir::{DAMAGE_MARKER, LOG, PartitionDir};
use crate::recovery::salvage::{Salvage, Survey};
use crate::segment::gaps::Gaps;

impl LogDir {
    /// The checkpointed recovery point: the partition had all records below it on this disk, whether or not its files still exist.
    pub fn flushed_offset(&self, tp: &TopicPartition) -> Offset {
        self.state.recovery_point(tp).filter(|point| *point != POINT_UNKNOWN).unwrap_or(Offset::ZERO)
    }

    /// Keeps the log from being opened until it is salvaged. Recovery alone would not find damage below the recovery point.
    ///
    /// # Errors
    /// The marker cannot be created.
    pub fn mark_damaged(&self, tp: &TopicPartition) -> io::Result<()> {
        let partition_dir = self.partition_dir(tp);
        match partition_dir.disk.open(&partition_dir.path.join(DAMAGE_MARKER), OpenMode::CreateOrWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other.and_then(|_| partition_dir.sync_dir()),
        }
    }

    /// Renames a damaged partition's directory, so that an empty log can take its name. See [`LogDir::damaged_copies`].
    ///
    /// # Errors
    /// [`OpenError::NotFound`]: there is no such directory.
    pub fn set_aside_damaged(&self, tp: &TopicPartition) -> Result<(), OpenError> {
        self.remove_partition(tp, Disposal::Damaged).map(drop)
    }

    /// The directories that [`LogDir::set_aside_damaged`] has left. A very long topic name is shortened to a prefix.
    ///
    /// # Errors
    /// The log dir cannot be listed.
    pub fn damaged_copies(&self) -> io::Result<Vec<(TopicPartition, PathBuf)>> {
        let copies = self.state.disk.list(self.path())?.into_iter().filter_map(|entry| {
            let (name, _) = entry.name.strip_suffix(DAMAGED_DIR_SUFFIX)?.rsplit_once('.')?;
            Some((TopicPartition::from_dir_name(name)?, self.path().join(&entry.name)))
        });
        Ok(copies.collect())
    }

    /// The bytes of the segments in one of [`LogDir::damaged_copies`]; 0 if it belongs to another topic.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn damaged_copy_bytes(&self, path: &Path, topic_id: TopicId) -> io::Result<u64> {
        if read_topic_id(&*self.state.disk, path)? != Some(topic_id) {
            return Ok(0);
        }
        Ok(self.state.disk.list(path)?.iter().filter(|entry| entry.name.ends_with(LOG)).map(|entry| entry.len).sum())
    }

    /// The topic of a log's directory, also of one that was set aside. `None` if it names none.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn topic_id_in(&self, path: &Path) -> io::Result<Option<TopicId>> {
        read_topic_id(&*self.state.disk, path)
    }

    /// Exchanges a closed log with one of [`LogDir::damaged_copies`], which is then marked as damaged.
    ///
    /// # Errors
    /// A directory cannot be renamed. Both are kept.
    pub fn restore_damaged_copy(&self, tp: &TopicPartition, path: &Path) -> io::Result<()> {
        let disk = &self.state.disk;
        disk.open(&path.join(DAMAGE_MARKER), OpenMode::CreateOrWrite)?;
        disk.sync_dir(path)?;
        self.set_aside_damaged(tp).map_err(io::Error::other)?;
        disk.rename(path, &self.partition_dir(tp).path)?;
        disk.sync_dir(self.path())
    }

    /// Turns one of [`LogDir::damaged_copies`] into ordinary stray data, which only an operator deletes.
    ///
    /// # Errors
    /// It cannot be renamed.
    pub fn keep_damaged_copy(&self, tp: &TopicPartition, path: &Path) -> io::Result<()> {
        self.state.disk.rename(path, &self.new_stray_path(tp))
    }

    /// An unused path for stray data of this partition.
    pub fn new_stray_path(&self, tp: &TopicPartition) -> PathBuf {
        let number = self.delete_count.fetch_add(1, Ordering::Relaxed);
        self.path().join(aside_name(tp, self.incarnation, number, STRAY_DIR_SUFFIX))
    }

    /// Removes the checkpoint entries of partitions that have no directory, unless `is_kept`.
    ///
    /// # Errors
    /// The checkpoints cannot be written.
    pub fn forget_missing(&self, is_kept: impl Fn(&TopicPartition) -> bool) -> Result<(), OpenError> {
        let is_missing = |tp: &TopicPartition| {
            self.state
                .disk
                .list(&self.partition_dir(tp).path)
                .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        let mut missing = self.state.closed_partitions();
        missing.retain(|tp| !is_kept(tp) && is_missing(tp));
        if missing.is_empty() { Ok(()) } else { self.change("writing checkpoints", || self.state.forget(&missing)) }
    }

    /// Reads a whole damaged log and reports which offsets [`LogDir::salvage`] would give up.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn survey(&self, tp: &TopicPartition, config: &LogConfig) -> io::Result<Survey> {
        Salvage::plan(&self.partition_dir(tp), self.known_offsets(tp), self.gaps(tp, config), LeaderEpoch(i32::MAX))
            .map(Salvage::into_survey)
    }

    /// Rewrites a damaged log so that it opens, with every intact batch at its offset. Needs free space for one segment.
    ///
    /// # Errors
    /// A file cannot be read or written. No intact batch is lost by that.
    pub fn salvage(&self, tp: &TopicPartition, config: &LogConfig, leader_epoch: LeaderEpoch) -> io::Result<Survey> {
        let partition_dir = self.partition_dir(tp);
        partition_dir.disk.create_dir(&partition_dir.path)?;
        partition_dir.disk.sync_dir(self.path())?;
        self.mark_damaged(tp)?;
        journal::marker::remove_all(
            &partition_dir,
            partition_dir.disk.list(&partition_dir.path)?.iter().map(|file| &file.name),
        )?;
        let salvage = Salvage::plan(&partition_dir, self.known_offsets(tp), self.gaps(tp, config), leader_epoch)?;
        salvage.apply()?;
        Ok(salvage.into_survey())
    }

    fn gaps(&self, tp: &TopicPartition, config: &LogConfig) -> Gaps {
        Gaps::unmarked(config.compact, self.state.cleaned.offset(tp))
    }

    fn known_offsets(&self, tp: &TopicPartition) -> Range<Offset> {
        self.state.log_start(tp).unwrap_or(Offset::ZERO)..self.flushed_offset(tp)
    }

    fn partition_dir(&self, tp: &TopicPartition) -> PartitionDir {
        PartitionDir::new(Arc::clone(&self.state.disk), self.path().join(tp.to_string()))
    }
}
