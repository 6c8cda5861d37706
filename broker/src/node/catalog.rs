//! A copy of the topics, assignments and configuration in each log directory.
//!
//! It is read only after the registries were recovered. Without it, an old backup would bring back an old retention and delete
//! records. `topic-catalog` is a CRC-32C followed by a `Catalog` message.
//!
//! A large catalog continues in `topic-catalog.changes`, until that has grown to the same size. Each frame there is a
//! length, a CRC-32C and a message with what has changed. Its CRC continues the one before it, starting with that of
//! `topic-catalog`, so the frames of another catalog never apply.

mod contents;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use thalweg_proto::v1::Catalog;
use thalweg_storage::checkpoint;
use thalweg_world::disk::{Disk, OpenMode};
use thalweg_world::lasting::Lasting;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::api::services::Services;
use crate::machine::image::Image;

/// Writes the catalog when it has changed: at most once a second, and at shutdown.
pub(crate) async fn keep(services: Arc<Services>, disk: Arc<dyn Disk>, stop: CancellationToken) {
    let dirs = services.dirs().into_iter().flat_map(|dirs| dirs.all());
    let mut writers: Vec<_> = dirs.map(|dir| (Arc::clone(dir), Writer::new(dir.path()))).collect();
    loop {
        let is_last = tokio::time::timeout(INTERVAL, stop.cancelled()).await.is_ok();
        let image = Arc::clone(&services.next_image());
        writers.retain(|(dir, _)| !dir.is_offline());
        if writers.iter().any(|(_, writer)| writer.is_behind(&image)) {
            let disk = Arc::clone(&disk);
            let updated = tokio::task::spawn_blocking(move || {
                writers.iter_mut().for_each(|(_, writer)| writer.update(&*disk, &image));
                writers
            });
            let Ok(returned) = updated.await else { return };
            writers = returned;
        }
        if is_last {
            return;
        }
    }
}

/// The newest intact catalog of these log directories. Blocks on disks.
pub(crate) fn read(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<Catalog> {
    dirs.iter().filter_map(|dir| read_one(disk, dir)).max_by_key(|catalog| catalog.index)
}

/// Stops at the first frame that is not intact, which leaves an older catalog.
fn read_one(disk: &dyn Disk, dir: &Path) -> Option<Catalog> {
    let bytes = checkpoint::read_small(disk, &dir.join(FILE)).ok()??;
    let mut crc = 0;
    let base = decode(&bytes, &mut crc)?;
    let changes = checkpoint::read_small(disk, &dir.join(CHANGES_FILE)).ok().flatten().unwrap_or_default();
    let mut rest = &changes[..];
    let frames = std::iter::from_fn(|| {
        let (len, after_len) = rest.split_first_chunk()?;
        let frame;
        (frame, rest) = after_len.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        decode(frame, &mut crc)
    });
    Some(contents::merge(base, frames))
}

/// Continues `crc`.
fn encode(catalog: &impl Message, crc: &mut u32) -> Vec<u8> {
    let message = catalog.encode_to_vec();
    *crc = crc32c::crc32c_append(*crc, &message);
    [&crc.to_be_bytes()[..], &message].concat()
}

/// Continues `crc`.
fn decode<T: Message + Default>(bytes: &[u8], crc: &mut u32) -> Option<T> {
    let (stored, message) = bytes.split_first_chunk()?;
    *crc = crc32c::crc32c_append(*crc, message);
    (u32::from_be_bytes(*stored) == *crc).then(|| T::decode(message).ok())?
}

/// Keeps the files of one log directory.
struct Writer {
    dir: PathBuf,
    /// `None` at the start and after a failure.
    stored: Option<Stored>,
    failures: Lasting,
}

struct Stored {
    /// Of the image's edits.
    version: u64,
    level: u32,
    /// The last one in either file.
    crc: u32,
    base_len: u64,
    changes_len: u64,
}

impl Writer {
    fn new(dir: &Path) -> Writer {
        Writer { dir: dir.to_owned(), stored: None, failures: Lasting::new() }
    }

    /// Most images differ only in leaders and ISRs, which the catalog does not hold.
    fn is_behind(&self, image: &Image) -> bool {
        self.stored.as_ref().is_none_or(|stored| stored.version != image.edits.version())
    }

    fn update(&mut self, disk: &dyn Disk, image: &Image) {
        if !self.is_behind(image) {
            return;
        }
        let appended = self.stored.take().and_then(|stored| self.append(disk, image, stored));
        let result = appended.unwrap_or_else(|| self.rewrite(disk, image));
        let dir = self.dir.display();
        if let Err(error) = &result {
            if let Some(lasted_seconds) = self.failures.failed() {
                warn!(%error, %dir, lasted_seconds, "the topic catalog cannot be written, trying again");
            }
        } else if let Some(lasted_seconds) = self.failures.ended() {
            info!(%dir, lasted_seconds, "the topic catalog is written again");
        }
        self.stored = result.ok();
    }

    /// `None` if the catalog is to be written whole.
    fn append(&self, disk: &dyn Disk, image: &Image, mut stored: Stored) -> Option<io::Result<Stored>> {
        if stored.level != image.level() || stored.base_len <= SMALL_BYTES {
            return None;
        }
        let frame = encode(&contents::changes(image, image.edits.since(stored.version)?), &mut stored.crc);
        let bytes = [&u32::try_from(frame.len()).ok()?.to_be_bytes()[..], &frame].concat();
        let (position, changes_len) = (stored.changes_len, stored.changes_len + bytes.len() as u64);
        if changes_len > stored.base_len {
            return None;
        }
        let write = || {
            let mode = if position == 0 { OpenMode::CreateOrWrite } else { OpenMode::Write };
            let file = disk.open(&self.dir.join(CHANGES_FILE), mode)?;
            file.write_at(&bytes, position)?;
            file.sync_data()?;
            if position == 0 { disk.sync_dir(&self.dir) } else { Ok(()) }
        };
        Some(write().map(|()| Stored { version: image.edits.version(), changes_len, ..stored }))
    }

    fn rewrite(&self, disk: &dyn Disk, image: &Image) -> io::Result<Stored> {
        let mut crc = 0;
        let bytes = encode(&contents::whole(image), &mut crc);
        checkpoint::replace(disk, &self.dir.join(FILE), &bytes)?;
        match disk.remove_file(&self.dir.join(CHANGES_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let (version, level) = (image.edits.version(), image.level());
        Ok(Stored { version, level, crc, base_len: bytes.len() as u64, changes_len: 0 })
    }
}

const FILE: &str = "topic-catalog";
const CHANGES_FILE: &str = "topic-catalog.changes";
const INTERVAL: Duration = Duration::from_secs(1);
/// A catalog up to this size stays one file: rewriting it costs little more than the sync.
const SMALL_BYTES: u64 = 4 << 10;
