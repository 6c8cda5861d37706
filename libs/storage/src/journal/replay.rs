//! Copies the journal back into the segments after an unclean shutdown, before any log is opened (REPLICATION J3, J4).
//!
//! An entry holds the bytes that its segment had at that position, so a replay may be interrupted and repeated.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use thalweg_model::TopicPartition;
use thalweg_world::Shortage;
use thalweg_world::disk::{Disk, DiskFile, OpenMode};
use tracing::{error, info};

use super::found;
use super::frame::{BLOCK_BYTES, Entry, Frame, Header};
use super::marker::Marker;
use crate::dir_state::failure_mark;
use crate::dir_state::identity;
use crate::dir_state::meta_properties::MetaProperties;
use crate::partition_dir::{DAMAGE_MARKER, LOG, PartitionDir, STRAY_DIR_SUFFIX};

/// A segment with a marker.
struct Target {
    partition_dir: PartitionDir,
    marker: Marker,
    /// Runs of bytes to write, by position.
    pending: Vec<(u64, Vec<u8>)>,
    is_damaged: bool,
}

struct StoredFrame {
    header: Header,
    file: Arc<dyn DiskFile>,
    position: u64,
}

/// Replays and removes the journal of a log dir, if it has one. Logs that a damaged journal may leave incomplete are marked as
/// damaged.
pub(crate) fn replay(disk: &Arc<dyn Disk>, dir: &Path, meta: &MetaProperties) -> io::Result<()> {
    if let Some(journal) = identity::journal_name(&**disk, dir)? {
        let mut targets = targets(disk, dir)?;
        if !targets.is_empty() {
            let (frames, is_intact) = needed_frames(&**disk, dir, journal.id)?;
            let bytes = apply(&frames, &mut targets)?;
            if !is_intact {
                error!(dir = %dir.display(), logs = targets.len(), "the journal is damaged or missing; its logs need repair");
                targets.iter_mut().for_each(|target| target.is_damaged = true);
            }
            finish(&targets).inspect_err(|error| note_failure(&**disk, dir, error))?;
            info!(dir = %dir.display(), logs = targets.len(), bytes, "journal replayed");
        }
        // On a full disk the files are removed all the same: no marker refers to them any more.
        if let Err(error) = identity::write_meta(&**disk, dir, meta, None)
            && Shortage::of(&error).is_none()
        {
            return Err(error);
        }
    }
    super::remove_files(&**disk, dir)
}

/// After a failed sync the next one succeeds without writing, so the next start must know of it (G2).
fn note_failure(disk: &dyn Disk, dir: &Path, cause: &io::Error) {
    if Shortage::of(cause).is_none()
        && cause.kind() != io::ErrorKind::PermissionDenied
        && let Err(error) = failure_mark::write(disk, dir, None, &format!("replaying the journal: {cause}"))
    {
        error!(dir = %dir.display(), %error, "the failure cannot be noted in the log dir");
    }
}

fn targets(disk: &Arc<dyn Disk>, dir: &Path) -> io::Result<Vec<Target>> {
    let is_log = |name: &str| TopicPartition::from_dir_name(name).is_some() || name.ends_with(STRAY_DIR_SUFFIX);
    let mut targets = Vec::new();
    // Not by `is_dir`: a partition's directory may be a symbolic link.
    for log in disk.list(dir)?.into_iter().filter(|entry| is_log(&entry.name)) {
        let path = dir.join(&log.name);
        let files = match disk.list(&path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotADirectory | io::ErrorKind::NotFound) => continue,
            other => other?,
        };
        for marker in files.iter().filter_map(|file| Marker::parse(&file.name)) {
            let partition_dir = PartitionDir::new(Arc::clone(disk), path.clone());
            targets.push(Target { partition_dir, marker, pending: Vec::new(), is_damaged: false });
        }
    }
    Ok(targets)
}

/// The valid frames since the last checkpoint, in order, and whether none is lost. Looks at every block, to find frames after damage.
fn needed_frames(disk: &dyn Disk, dir: &Path, journal_id: u64) -> io::Result<(Vec<StoredFrame>, bool)> {
    let mut frames = Vec::new();
    let mut frame = Frame::default();
    // A missing, empty or unreadable file may have held the newest frames, which no gap would show.
    let mut is_intact = true;
    for path in super::paths(dir) {
        let Some(file) = found(disk.open(&path, OpenMode::Read))? else {
            is_intact = false;
            continue;
        };
        let (mut position, len) = (0, file.len()?);
        is_intact &= len >= BLOCK_BYTES as u64;
        while position < len {
            let header = frame.read(&*file, position, journal_id).inspect_err(|_| is_intact = false).unwrap_or(None);
            frames.extend(header.map(|header| StoredFrame { header, file: Arc::clone(&file), position }));
            position += header.map_or(BLOCK_BYTES, |_| frame.padded_len()) as u64;
        }
    }
    frames.sort_by_key(|frame| frame.header.sequence);
    let oldest_needed = frames.last().map_or(0, |newest| newest.header.oldest_needed);
    frames.retain(|frame| frame.header.sequence >= oldest_needed);
    if let Some(newest) = frames.last() {
        is_intact &= newest.file.len()? >= newest.header.file_len;
    }
    is_intact &= is_complete(&frames);
    Ok((frames, is_intact))
}

/// Only the newest frame can be torn, so a gap is damage. A write that ran out of space may leave a sequence twice.
fn is_complete(frames: &[StoredFrame]) -> bool {
    frames.first().zip(frames.last()).is_some_and(|(first, last)| first.header.sequence == last.header.oldest_needed)
        && frames.windows(2).all(|pair| pair[1].header.sequence - pair[0].header.sequence <= 1)
}

/// Returns the bytes applied. They are written even where the page cache has them: it may have given up writing them (G2).
fn apply(frames: &[StoredFrame], targets: &mut [Target]) -> io::Result<usize> {
    // A copy of a partition's directory has the same token.
    let mut by_token: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (index, target) in targets.iter().enumerate() {
        by_token.entry(target.marker.token).or_default().push(index);
    }
    let mut frame = Frame::default();
    let (mut bytes, mut written_bytes) = (0, 0);
    for stored in frames {
        if frame.read(&*stored.file, stored.position, stored.header.journal_id)? != Some(stored.header) {
            return Err(io::Error::other("the journal changed while it was read"));
        }
        for entry in frame.entries() {
            for index in by_token.get(&entry.token).into_iter().flatten() {
                targets[*index].add(&entry);
                bytes += entry.bytes.len();
            }
        }
        if bytes - written_bytes >= PENDING_BYTES_MAX {
            targets.iter_mut().try_for_each(Target::write)?;
            written_bytes = bytes;
        }
    }
    targets.iter_mut().try_for_each(Target::write)?;
    Ok(bytes)
}

/// Syncs the segments and removes their markers, on several threads if there are many.
fn finish(targets: &[Target]) -> io::Result<()> {
    let finish_all = |targets: &[Target]| targets.iter().try_for_each(Target::finish);
    let mut chunks = targets.chunks(targets.len().div_ceil(THREAD_COUNT_MAX).max(LOGS_PER_THREAD_MIN));
    let own = chunks.next().unwrap_or_default();
    std::thread::scope(|scope| {
        let threads: Vec<_> = chunks.map(|chunk| scope.spawn(move || finish_all(chunk))).collect();
        finish_all(own)?;
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

impl Target {
    fn add(&mut self, entry: &Entry<'_>) {
        let position = u64::from(entry.position);
        match self.pending.last_mut() {
            Some((start, run)) if *start + run.len() as u64 == position => run.extend_from_slice(entry.bytes),
            _ => self.pending.push((position, entry.bytes.to_vec())),
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let runs = std::mem::take(&mut self.pending);
        if runs.is_empty() {
            return Ok(());
        }
        let Some(file) = found(self.partition_dir.open(self.marker.base_offset, LOG, OpenMode::Write))? else {
            self.is_damaged = true;
            return Ok(());
        };
        for (position, bytes) in runs {
            // Everything before an entry was durable. The entry is written all the same, for the salvage.
            if !self.is_damaged && file.len()? < position {
                self.is_damaged = true;
                self.mark_damaged()?;
            }
            file.write_at(&bytes, position)?;
        }
        Ok(())
    }

    fn finish(&self) -> io::Result<()> {
        if self.is_damaged {
            self.mark_damaged()?;
        }
        self.marker.remove(&self.partition_dir)
    }

    fn mark_damaged(&self) -> io::Result<()> {
        self.partition_dir.disk.open(&self.partition_dir.path.join(DAMAGE_MARKER), OpenMode::CreateOrWrite)?;
        self.partition_dir.sync_dir()
    }
}

const PENDING_BYTES_MAX: usize = 16 << 20;
const THREAD_COUNT_MAX: usize = 8;
const LOGS_PER_THREAD_MIN: usize = 16;
