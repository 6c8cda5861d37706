//! Group commit: what has to be synced is handed to another thread, the result comes back (REPLICATION G1).

use std::io;
use std::sync::Arc;

use thalweg_model::Offset;
use thalweg_world::disk::DiskFile;

use crate::dir_state::DirState;
use crate::epoch_file::UnsavedEpochs;
use crate::error::LogError;
use crate::place::Place;

/// The files of a log that were written since the last flush. One at a time per log.
#[derive(Debug)]
#[must_use = "the log hands out no other ticket before it hears of this one"]
pub struct FlushTicket {
    pub(crate) dir: Arc<DirState>,
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
    /// Set when there are others than the file has.
    pub(crate) epochs: Option<UnsavedEpochs>,
    /// Set when names were added or removed.
    pub(crate) names: Option<Arc<Place>>,
    pub(crate) up_to: Offset,
    pub(crate) generation: u64,
}

/// How a flush went; goes back to [`crate::PartitionLog::flushed`].
#[derive(Debug)]
#[must_use = "the log does not know that it is flushed until it is told"]
pub struct FlushOutcome {
    pub(crate) up_to: Offset,
    pub(crate) generation: u64,
    pub(crate) result: Result<(), Box<LogError>>,
}

impl FlushTicket {
    /// Syncs; blocks for as long as the disk takes. A failed sync takes the log dir offline and is never retried. If a
    /// shortage keeps the epochs or names from being saved, the next ticket has them again.
    pub fn sync(self) -> FlushOutcome {
        let result = match self.sync_all() {
            // Another log's failure may have lost pages of this one: the disk is not to be believed (G2).
            Ok(()) if self.dir.is_offline() => Err(LogError::LogDirOffline),
            other => other.map_err(|cause| self.dir.log_error("a sync", cause)),
        };
        FlushOutcome { up_to: self.up_to, generation: self.generation, result: result.map_err(Box::new) }
    }

    fn sync_all(&self) -> io::Result<()> {
        for file in &self.files {
            file.sync_data()?;
        }
        if let Some(place) = &self.names {
            place.sync_dir()?;
        }
        self.epochs.as_ref().map_or(Ok(()), UnsavedEpochs::save)
    }
}
