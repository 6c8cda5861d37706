//! The file `thalweg.compaction`: how far a log may lack tombstones and transaction markers (REPLICATION C2, C5).
//!
//! It is written only once there is something to record.

use std::io;

use thalweg_model::{LeaderEpoch, Offset};
use thalweg_world::disk::OpenMode;
use tracing::warn;

use super::PartitionLog;
use crate::checkpoint;
use crate::error::LogError;
use crate::partition_dir::{PartitionDir, SALVAGE_MARKER};

/// What a replica must remember about compaction across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalState {
    /// Expired tombstones and markers may be missing below this offset, and only there.
    pub removed_offset: Offset,
    /// The leader epoch of the last unclean election that this log is known to agree with.
    pub election: LeaderEpoch,
}

impl Default for RemovalState {
    fn default() -> RemovalState {
        RemovalState { removed_offset: Offset::ZERO, election: LeaderEpoch::NONE }
    }
}

impl RemovalState {
    /// A damaged file counts as the worst case, which can only cause needless copying.
    pub(super) fn read(partition_dir: &PartitionDir, log_end_offset: Offset) -> io::Result<RemovalState> {
        let path = partition_dir.path.join(FILE_NAME);
        let parsed = match checkpoint::read_small(&*partition_dir.disk, &path) {
            Ok(None) => return Ok(RemovalState::default()),
            Ok(Some(bytes)) => RemovalState::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            Err(error) => return Err(error),
        };
        Ok(parsed.unwrap_or_else(|| {
            warn!(path = %path.display(), "the file is damaged; assuming that any tombstone may have been removed");
            RemovalState { removed_offset: log_end_offset, ..RemovalState::default() }
        }))
    }

    /// One line: the format version, both fields and a CRC.
    fn encode(self) -> String {
        let fields = format!("0 {} {}", self.removed_offset, self.election);
        format!("{fields} {:08x}\n", crc32c::crc32c(fields.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<RemovalState> {
        let mut fields = str::from_utf8(bytes).ok()?.split(' ').skip(1);
        let removed_offset = Offset(fields.next()?.parse().ok()?);
        let state = RemovalState { removed_offset, election: LeaderEpoch(fields.next()?.parse().ok()?) };
        (state.encode().as_bytes() == bytes).then_some(state)
    }
}

impl PartitionLog {
    pub fn removal_state(&self) -> RemovalState {
        self.removal_state
    }

    /// Whether a salvage has lost records of this compacted log. It asks the disk, and an error counts as yes.
    pub fn is_salvaged(&self) -> bool {
        let opened = self.partition_dir.disk.open(&self.partition_dir.path.join(SALVAGE_MARKER), OpenMode::Read);
        !opened.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// The log has the records of its backup again.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn forget_salvage(&mut self) -> Result<(), LogError> {
        self.change(|log| log.partition_dir.remove_named(SALVAGE_MARKER).map(drop))
    }

    /// Durable on return. Writes nothing if the state is unchanged.
    ///
    /// # Errors
    /// A [`LogError::shortage`], or [`LogError::LogDirOffline`].
    pub fn set_removal_state(&mut self, state: RemovalState) -> Result<(), LogError> {
        if state != self.removal_state {
            let path = self.partition_dir.path.join(FILE_NAME);
            self.change(|log| checkpoint::replace(&*log.partition_dir.disk, &path, state.encode().as_bytes()))?;
            self.removal_state = state;
        }
        Ok(())
    }
}

const FILE_NAME: &str = "thalweg.compaction";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_or_missing_byte_is_detected() {
        let state = RemovalState { removed_offset: Offset(1234), election: LeaderEpoch::NONE };
        let good = state.encode().into_bytes();
        assert_eq!(RemovalState::decode(&good), Some(state));
        for position in 0..good.len() {
            let mut changed = good.clone();
            changed[position] ^= 1;
            assert_eq!(RemovalState::decode(&changed), None);
            assert_eq!(RemovalState::decode(&good[..position]), None);
        }
    }
}
