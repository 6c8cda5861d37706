//! The writer's part of a move to another log directory (REPLICATION M2). The replica keeps its role and its waiting requests.

use std::time::Duration;

use thalweg_storage::{LogCopy, LogDir, LogError};

use super::PartitionWriter;
use crate::partition::disk::budget::UnsyncedBytes;
use crate::partition::disk::log_dirs::LogDirs;

impl PartitionWriter {
    /// Lets the log go on in `copy`, which blocks the worker for some syncs. Returns `false` while a flush is under way; no other
    /// begins before the caller has tried again.
    pub(in crate::partition) fn switch_dir(
        &mut self,
        dirs: &LogDirs,
        target: &LogDir,
        copy: &mut LogCopy,
    ) -> Result<bool, LogError> {
        let now = self.env.clock.mono();
        if self.flush_under_way {
            self.flush_retry = Some(now.plus(FLUSH_HOLD));
            self.env.flushers.hurry(self.log.dir_path(), self.partition.number);
            return Ok(false);
        }

        self.flush_retry = Some(now);
        let source = dirs.at(self.log.dir_path()).ok_or(LogError::LogDirOffline)?;
        let taken = target.take_over(source, &mut self.log, copy);
        if self.log.dir_path() == target.path() {
            self.partition.publish_dir(target.path());
            self.unsynced = UnsyncedBytes::new(self.env.flushers.budget(target.path(), self.syncs));
            dirs.discount(source.path());
            dirs.count(target.path());
        }
        dirs.remove_after_readers(taken?);
        Ok(true)
    }
}

const FLUSH_HOLD: Duration = Duration::from_millis(50);
