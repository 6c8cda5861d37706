//! The file that records a disk failure for the next start (REPLICATION B2, G2).
//!
//! After a restart, pages that the kernel failed to write look like any others. Without the mark, the broker would
//! count records as durable that a power cut can lose. A dir that cannot be written to is marked in the broker's other
//! dirs.

use std::io;
use std::path::Path;

use thalweg_model::TopicId;
use thalweg_world::disk::Disk;

use crate::checkpoint;

/// The marks in one log dir.
#[derive(Debug, Default)]
pub(crate) struct FailureMarks {
    /// This dir's disk has failed.
    pub own: bool,
    /// Other dirs whose disks have failed and could not be marked themselves.
    pub others: Vec<TopicId>,
}

/// Reads the marks in a log dir. Only a mark's name counts; its text is for operators.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<FailureMarks> {
    let mut marks = FailureMarks::default();
    for entry in disk.list(dir)?.iter().filter(|entry| !entry.is_dir) {
        let Some(rest) = entry.name.strip_prefix(NAME) else { continue };
        // A mark that was still being written when the process ended counts too.
        let rest = rest.strip_suffix(checkpoint::TEMPORARY_SUFFIX).unwrap_or(rest);
        match rest.strip_prefix('.') {
            None if rest.is_empty() => marks.own = true,
            None => {}
            Some(id) => marks.others.extend(TopicId::from_base64(id)),
        }
    }
    Ok(marks)
}

/// Writes this dir's own mark, or with `other` a mark for that dir. Durable on return.
pub(crate) fn write(disk: &dyn Disk, dir: &Path, other: Option<TopicId>, cause: &str) -> io::Result<()> {
    checkpoint::replace(disk, &dir.join(name(other)), format!("version=1\ncause={cause}\n").as_bytes())
}

/// Removes the mark of the dir, or that of `other`, durably.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path, other: Option<TopicId>) -> io::Result<()> {
    let name = name(other);
    for file in [format!("{name}{}", checkpoint::TEMPORARY_SUFFIX), name] {
        match disk.remove_file(&dir.join(file)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    disk.sync_dir(dir)
}

fn name(other: Option<TopicId>) -> String {
    other.map_or_else(|| NAME.to_owned(), |id| format!("{NAME}.{id}"))
}

/// Thalweg's own file; Kafka has none.
const NAME: &str = "thalweg.failed";
