//! The file `thalweg.moving`: the log is a complete copy that has taken no write, and its source may still count (REPLICATION M2).

use std::io;
use std::path::Path;

use thalweg_model::TopicId;
use thalweg_world::disk::{Disk, OpenMode};

use crate::checkpoint;
use crate::dir_state::meta_properties::property;

#[derive(Clone, Copy, Debug)]
pub(crate) struct MoveMarker {
    /// Of the log dir that the log comes from.
    pub source_id: TopicId,
    /// Of its segments. Another size shows that a release which ignores the marker has used the log.
    pub size_bytes: u64,
}

impl MoveMarker {
    /// A damaged marker names no directory and matches no size.
    pub(crate) fn read(disk: &dyn Disk, folder: &Path) -> io::Result<Option<MoveMarker>> {
        Ok(checkpoint::read_small(disk, &folder.join(NAME))?.map(|bytes| {
            let text = String::from_utf8_lossy(&bytes);
            MoveMarker {
                source_id: property(&text, "source.id")
                    .and_then(|id| TopicId::from_base64(&id))
                    .unwrap_or(TopicId::ZERO),
                size_bytes: property(&text, "size.bytes").and_then(|size| size.parse().ok()).unwrap_or(u64::MAX),
            }
        }))
    }

    /// Durable on return, with all other names in `folder`.
    pub(crate) fn write(self, disk: &dyn Disk, folder: &Path) -> io::Result<()> {
        let file = disk.open(&folder.join(NAME), OpenMode::CreateNew)?;
        file.write_at(
            format!("version=1\nsource.id={}\nsize.bytes={}\n", self.source_id, self.size_bytes).as_bytes(),
            0,
        )?;
        file.sync_data()?;
        disk.sync_dir(folder)
    }

    /// Durable on return.
    pub(crate) fn remove(disk: &dyn Disk, folder: &Path) -> io::Result<()> {
        match disk.remove_file(&folder.join(NAME)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => disk.sync_dir(folder),
        }
    }
}

const NAME: &str = "thalweg.moving";
