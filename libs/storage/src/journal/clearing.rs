//! Removes the journal's copies of records. A checkpoint alone leaves them in its file until later frames overwrite them.

use std::io;

use super::frame::BLOCK_BYTES;
use super::{Journal, sync_segments};
use crate::dir_state::DirState;

impl Journal {
    /// On return, neither file has a record that was committed before this call. Frames are taken meanwhile.
    pub(crate) fn clear(&self, dir: &DirState) -> io::Result<()> {
        let mut checkpoint = self.checkpoint.lock();
        for _ in 0..2 {
            if !checkpoint.is_running {
                let mut locked = self.writer.lock();
                let Some(writer) = locked.as_mut() else { return Ok(()) };
                writer.restore_other(dir)?;
                checkpoint.unsynced = writer.switch();
                (checkpoint.segment_count, checkpoint.is_running) = (checkpoint.unsynced.len(), true);
            }
            sync_segments(dir, &mut checkpoint.unsynced, 0)?;

            let released = self.writer.lock().as_mut().map(|writer| writer.release_whole(dir)).transpose()?;
            checkpoint.is_running = false;
            // A replay takes an empty file for damage, so one block stays.
            if let Some(file) = released {
                file.set_len(BLOCK_BYTES as u64)?;
                file.write_at(&[0; BLOCK_BYTES], 0)?;
                file.sync_data()?;
            }
        }
        Ok(())
    }
}
