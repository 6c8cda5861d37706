//! The logs of deleted topics that may still be restored (REPLICATION U2).
//!
//! A kept log is a closed one in a renamed directory. The name holds what the checkpoints held, so keeping a log and restoring it
//! are each one rename, which needs no space and cannot be torn.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use thalweg_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use super::removal::Removal;
use super::{DELETED_DIR_SUFFIX, FILE_NAME_LEN_MAX, LogDir, STRAY_DIR_SUFFIX};
use crate::error::{LogDirError, OpenError};
use crate::log::PartitionLog;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptLog {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    /// The latest in the log, or [`LeaderEpoch::NONE`].
    pub leader_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    pub recovery_point: Offset,
    pub log_end_offset: Offset,
    /// It has lost nothing that its replica had acknowledged.
    pub is_whole: bool,
    /// Its files were given up. The directory stays, so that the missing log is not taken for a new one.
    pub is_gone: bool,
}

impl KeptLog {
    /// Syncs and closes a log. If that fails, it is not whole.
    pub fn close(log: PartitionLog, high_watermark: Offset, is_whole: bool) -> KeptLog {
        let (view, log_end_offset) = (log.view(), log.log_end_offset());
        let (topic_id, partition) = (log.topic_id(), log.topic_partition().partition);
        let (leader_epoch, log_start_offset) =
            (log.latest_epoch().unwrap_or(LeaderEpoch::NONE), log.log_start_offset());
        let is_synced = log_end_offset == Offset::ZERO || log.close().is_ok();
        KeptLog {
            topic_id,
            partition,
            leader_epoch,
            log_start_offset,
            high_watermark: high_watermark.clamp(Offset::ZERO, log_end_offset),
            recovery_point: view.flushed_offset(),
            log_end_offset,
            is_whole: is_whole && is_synced,
            is_gone: false,
        }
    }

    /// Whether a directory of this name holds a kept log, or held one.
    pub fn is_name(name: &str) -> bool {
        KeptLog::parse(name).is_some()
    }

    fn parse(name: &str) -> Option<KeptLog> {
        let is_gone = name.ends_with(GONE_DIR_SUFFIX);
        let (head, fields) =
            name.strip_suffix(if is_gone { GONE_DIR_SUFFIX } else { KEPT_DIR_SUFFIX })?.rsplit_once('.')?;
        let mut fields = fields.split('_');
        let topic_id = TopicId(u128::from_str_radix(fields.next()?, 16).ok()?.to_be_bytes());
        let mut number = || fields.next()?.parse::<i64>().ok();
        Some(KeptLog {
            topic_id,
            partition: PartitionIndex(head.rsplit_once('-')?.1.parse().ok()?),
            leader_epoch: LeaderEpoch(i32::try_from(number()?.checked_sub(1)?).ok()?),
            log_start_offset: Offset(number()?),
            high_watermark: Offset(number()?),
            recovery_point: Offset(number()?),
            log_end_offset: Offset(number()?),
            is_whole: number()? == 1,
            is_gone,
        })
    }

    /// `unique` tells two logs of one partition apart.
    fn name(&self, topic: &str, unique: (u64, u64)) -> String {
        let KeptLog { partition, log_start_offset, high_watermark, recovery_point, log_end_offset, .. } = self;
        let (id, next_epoch) = (u128::from_be_bytes(self.topic_id.0), i64::from(self.leader_epoch.0) + 1);
        let offsets = format!("{log_start_offset}_{high_watermark}_{recovery_point}_{log_end_offset}");
        let (whole, (incarnation, number)) = (u8::from(self.is_whole), unique);
        let suffix =
            format!("-{partition}.{id:032x}_{next_epoch}_{offsets}_{whole}_{incarnation}_{number}{KEPT_DIR_SUFFIX}");
        format!("{}{suffix}", &topic[..topic.len().min(FILE_NAME_LEN_MAX - suffix.len())])
    }
}

impl LogDir {
    /// The kept logs, each with its directory.
    ///
    /// # Errors
    /// An I/O error.
    pub fn kept_logs(&self) -> Result<Vec<(PathBuf, KeptLog)>, LogDirError> {
        let entries = self.state.disk.list(self.path()).map_err(|source| self.io(source))?;
        Ok(entries.iter().filter_map(|one| Some((self.path().join(&one.name), KeptLog::parse(&one.name)?))).collect())
    }

    /// As [`LogDir::remove_partitions`], for logs that [`KeptLog::close`] has closed.
    pub fn keep_partitions(&self, logs: &[(TopicPartition, KeptLog)]) -> Removal {
        let partitions = Vec::from_iter(logs.iter().map(|(tp, _)| tp.clone()));
        self.take_out(&partitions, |position, number| {
            let (tp, log) = &logs[position];
            log.name(tp.topic.as_str(), (self.incarnation, number)).into()
        })
    }

    /// Makes a kept log that of `tp`, durably. Its offsets reach the checkpoints with their next write; a crash before that only
    /// makes the recovery read the whole log.
    ///
    /// # Errors
    /// A shortage, or [`OpenError::LogDirOffline`]. The directory may have been renamed all the same.
    pub fn restore_kept(&self, path: &Path, log: &KeptLog, tp: &TopicPartition) -> Result<(), OpenError> {
        self.change("restoring a partition", || {
            self.state.forget(std::slice::from_ref(tp))?;
            if self.rename_if_there(path, &self.path().join(tp.to_string()))? {
                self.state.take_over(tp, log.recovery_point, log.log_start_offset, log.high_watermark);
            }
            self.state.disk.sync_dir(self.path())
        })
    }

    /// Marks kept logs as gone, durably. `paths` follow their directories, in which the caller deletes the files.
    ///
    /// # Errors
    /// A shortage, or [`OpenError::LogDirOffline`].
    pub fn give_up_kept(&self, paths: &mut [PathBuf]) -> Result<(), OpenError> {
        self.rename_kept(paths, |name| {
            format!("{}{GONE_DIR_SUFFIX}", name.strip_suffix(KEPT_DIR_SUFFIX).unwrap_or(name))
        })
    }

    /// Renames kept logs, durably, so that they join [`LogDir::deleted`] or become strays. `paths` follow their directories.
    ///
    /// # Errors
    /// A shortage, or [`OpenError::LogDirOffline`].
    pub fn release_kept(&self, paths: &mut [PathBuf], is_deleted: bool) -> Result<(), OpenError> {
        let suffix = if is_deleted { DELETED_DIR_SUFFIX } else { STRAY_DIR_SUFFIX };
        self.rename_kept(paths, |name| {
            let (head, number) = (name.rsplit_once('.').unwrap_or_default().0, self.next_number());
            format!("{head}.{:016x}{number:016x}{suffix}", self.incarnation)
        })
    }

    pub(super) fn next_number(&self) -> u64 {
        self.delete_count.fetch_add(1, Ordering::Relaxed)
    }

    fn rename_kept(&self, paths: &mut [PathBuf], renamed: impl Fn(&str) -> String) -> Result<(), OpenError> {
        self.change("deleting a partition", || {
            for path in paths {
                let to = self.path().join(renamed(&path.file_name().unwrap_or_default().to_string_lossy()));
                self.rename_if_there(path, &to)?;
                *path = to;
            }
            self.state.disk.sync_dir(self.path())
        })
    }

    /// An operator may have removed the directory.
    pub(super) fn rename_if_there(&self, from: &Path, to: &Path) -> io::Result<bool> {
        match self.state.disk.rename(from, to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            other => other.map(|()| true),
        }
    }
}

/// Both end in `-stray`, so that Kafka leaves the directories alone, and the journal's replay does not.
const KEPT_DIR_SUFFIX: &str = "-kept-stray";
const GONE_DIR_SUFFIX: &str = "-gone-stray";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_holds_every_field_and_fits_a_file_name() {
        let log = KeptLog {
            topic_id: TopicId([7; 16]),
            partition: PartitionIndex(i32::MAX),
            leader_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset(i64::MAX - 3),
            high_watermark: Offset(i64::MAX - 2),
            recovery_point: Offset(i64::MAX - 1),
            log_end_offset: Offset(i64::MAX),
            is_whole: true,
            is_gone: false,
        };
        let name = log.name(&"a.b-".repeat(62), (u64::MAX, u64::MAX));
        assert_eq!((name.len(), KeptLog::parse(&name)), (FILE_NAME_LEN_MAX, Some(log)));
        assert!(!KeptLog::is_name("t-0.00000000000000010000000000000002-stray"));
    }
}
