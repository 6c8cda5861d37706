//! Lets an open log go on in its copy (REPLICATION M2). Its view, its offsets and its producers stay as they are.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{Offset, TopicId};
use thalweg_world::Shortage;

use super::PartitionLog;
use super::copy::LogCopy;
use crate::dir_state::DirState;
use crate::dir_state::move_marker::MoveMarker;
use crate::error::{LogError, OpenError};
use crate::journal::Journal;
use crate::partition_dir::PartitionDir;
use crate::segment::Segment;

impl PartitionLog {
    /// The log dir that holds the log.
    pub fn dir_path(&self) -> &Path {
        &self.dir.path
    }

    /// `retired`: the new path of the present folder. See [`crate::LogDir::take_over`].
    pub(crate) fn relocate(
        &mut self,
        copy: &mut LogCopy,
        journal: &Arc<Journal>,
        source_id: TopicId,
        retired: &Path,
    ) -> Result<(), LogError> {
        assert!(!self.flush.is_in_flight(), "a flush would write to the old folder");
        self.complete(copy, source_id)?;
        let (source, target) = (Arc::clone(&self.dir), Arc::clone(&copy.target));
        let folder = PartitionDir::new(Arc::clone(&target.disk), target.path.join(self.tp.to_string()));
        let folder = Arc::new(folder.with_tail_buffer(&target.tail_buffer));

        let segments = match self.install(copy, &folder).and_then(|segments| self.leave(segments, retired)) {
            Ok(segments) => segments,
            // The source's rename may have reached the disk, so the copy must keep its name.
            Err(error) if source.is_offline() => {
                target.unregister(&self.tp);
                return Err(error.into());
            }
            Err(error) => {
                // If this fails too, the marker keeps the copy from counting.
                folder.set_moved(true);
                let _ = target.disk.rename(&folder.path, &copy.path);
                let _ = target.forget(std::slice::from_ref(&self.tp));
                return Err(error.into());
            }
        };

        // No record may be appended before the source has durably lost the log, and the copy its marker.
        if insist(&source, || source.disk.sync_dir(&source.path)) {
            insist(&target, || MoveMarker::remove(&*target.disk, &folder.path));
            // After a shortage the entries go with the next checkpoint.
            let _ = source.forget(std::slice::from_ref(&self.tp)).map_err(|cause| source.open_error(WHAT, cause));
            self.rebind(target, folder, segments, journal);
        } else {
            target.unregister(&self.tp);
        }
        if self.dir.is_offline() { Err(LogError::LogDirOffline) } else { Ok(()) }
    }

    /// Makes the copy equal to the log, durably, and gives it its marker.
    fn complete(&mut self, copy: &mut LogCopy, source_id: TopicId) -> Result<(), LogError> {
        self.change(|log| log.finish_rollback().and_then(|()| log.finish_eviction()))?;
        self.begin_round(copy)?;
        copy.advance(u64::MAX, true)?;
        if self.uncopied_bytes(copy) > 0 {
            return Err(copy.unreadable("", io::Error::other("a segment is missing or has the wrong size")).into());
        }
        let marker = MoveMarker { source_id, size_bytes: copy.size_bytes() };
        Ok(copy.on_target(|| marker.write(&*copy.target.disk, &copy.path))?)
    }

    /// Gives the copy the partition's name and checkpoint entries, durably. Returns its segments.
    fn install(&self, copy: &LogCopy, folder: &Arc<PartitionDir>) -> Result<Vec<Arc<Segment>>, OpenError> {
        let target = &copy.target;
        copy.on_target(|| {
            target.forget(std::slice::from_ref(&self.tp))?;
            target.register(&self.tp, &self.view);
            target.checkpoint()?;
            let cleaned_offset = self.dir.cleaned.offset(&self.tp);
            if cleaned_offset > Offset::ZERO {
                target.cleaned.raise(&self.tp, cleaned_offset, &Arc::default())?;
            }
            target.disk.rename(&copy.path, &folder.path)?;
            target.disk.sync_dir(&target.path)?;

            folder.set_active(self.active.segment.base_offset);
            let segments = Vec::from_iter(self.segments.iter().map(|segment| Arc::new(segment.reopened_in(folder))));
            segments[segments.len() - 1].log()?;
            Ok(segments)
        })
    }

    /// Renames the present folder. Readers get the copy's `segments` first, so that one that fails to open an old file can retry.
    fn leave(&self, segments: Vec<Arc<Segment>>, retired: &Path) -> Result<Vec<Arc<Segment>>, OpenError> {
        self.view.publish_segments(&segments);
        self.partition_dir.set_moved(true);
        if let Err(cause) = self.dir.disk.rename(&self.partition_dir.path, retired) {
            self.partition_dir.set_moved(false);
            self.view.publish_segments(&self.segments);
            return Err(self.dir.open_error(WHAT, cause));
        }
        self.partition_dir.close();
        self.cleaner.void_job();
        Ok(segments)
    }

    fn rebind(
        &mut self,
        dir: Arc<DirState>,
        folder: Arc<PartitionDir>,
        segments: Vec<Arc<Segment>>,
        journal: &Arc<Journal>,
    ) {
        self.active.segment = Arc::clone(&segments[segments.len() - 1]);
        // The files of deleted segments go with the old folder.
        self.segments.reload(segments, Vec::new());
        self.start.relocate(&folder);
        self.epochs.relocate(&folder);
        self.snapshots.relocate(&folder);
        self.flush.relocate(Arc::clone(journal), &self.active);
        (self.eviction, self.rewritten_from) = Default::default();
        (self.dir, self.partition_dir) = (dir, folder);
    }
}

/// Runs a step that cannot be undone or left out. If it fails, even for a lasting shortage, `dir` goes offline, and the next start
/// settles the move.
fn insist(dir: &DirState, step: impl Fn() -> io::Result<()>) -> bool {
    let mut result = step();
    for _ in 0..RETRY_COUNT {
        if result.as_ref().is_err_and(|cause| Shortage::of(cause).is_some()) {
            std::thread::sleep(RETRY_PAUSE);
            result = step();
        }
    }
    // A kind of its own, because a missing file would leave the directory online.
    result.inspect_err(|cause| dir.fail(WHAT, &io::Error::other(cause.to_string()))).is_ok()
}

const WHAT: &str = "moving a log";
const RETRY_COUNT: u32 = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(20);
