//! Writes a cleaned segment and its indexes to `.cleaned` files.

use std::io;
use std::sync::Arc;

use thalweg_model::{Offset, Timestamp};
use thalweg_wire::batch::BatchHeader;
use thalweg_world::Shortage;
use thalweg_world::disk::{DiskFile, OpenMode};

use super::mapping::Mapping;
use super::{BUFFER_BYTES, JobError, Meter, uncleanable};
use crate::dir_state::DirState;
use crate::index::builder::IndexBuilder;
use crate::index::offset_index;
use crate::index::time_index;
use crate::index::txn_index::{self, AbortedTxn};
use crate::partition_dir::{CLEANED, LOG, OFFSET_INDEX, PartitionDir, TIME_INDEX, TXN_INDEX};

pub(super) struct Output {
    files: CleanedFiles,
    dir: Arc<DirState>,
    log: Arc<dyn DiskFile>,
    /// Writing stops before the disk has fewer free bytes.
    free_bytes_min: u64,
    index_interval_bytes: u32,
    indexes: IndexBuilder,
    aborted: Vec<AbortedTxn>,
    buffer: Vec<u8>,
}

/// The `.cleaned` files of one segment. Those still in `files` are removed on drop.
#[derive(Debug)]
pub(crate) struct CleanedFiles {
    partition_dir: Arc<PartitionDir>,
    pub base_offset: Offset,
    /// Of the `.log` file.
    pub size: u32,
    pub files: Vec<CleanedFile>,
}

#[derive(Debug)]
pub(crate) struct CleanedFile {
    pub suffix: &'static str,
    pub file: Arc<dyn DiskFile>,
}

impl Output {
    pub(super) fn create(
        partition_dir: &Arc<PartitionDir>,
        dir: &Arc<DirState>,
        base_offset: Offset,
        index_interval_bytes: u32,
    ) -> io::Result<Output> {
        let mut files =
            CleanedFiles { partition_dir: Arc::clone(partition_dir), base_offset, size: 0, files: Vec::new() };
        Ok(Output {
            free_bytes_min: dir.space.cleaner_floor()?,
            log: files.create(LOG)?,
            files,
            dir: Arc::clone(dir),
            index_interval_bytes,
            indexes: IndexBuilder::new(),
            aborted: Vec::new(),
            buffer: Vec::new(),
        })
    }

    pub(super) fn append(&mut self, batch: &[u8], mapping: &Mapping, meter: &mut Meter<'_>) -> Result<(), JobError> {
        let (base_offset, position) = (self.files.base_offset, self.files.size);
        let header = BatchHeader::read(batch).map_err(|error| uncleanable(base_offset, error))?;
        let size = u32::try_from(u64::from(position) + batch.len() as u64);
        let (Ok(size), Ok(relative)) = (size, u32::try_from(header.last_offset().since(base_offset))) else {
            return Err(uncleanable(header.base_offset, "its position or offset does not fit into a segment's index"));
        };
        self.indexes.add(position, relative, header.max_timestamp, self.index_interval_bytes);
        // The entry outlives the aborted data, because a fetch may have read that data just before the swap. It must not outlive
        // the marker: a consumer skips the producer's batches until it sees the marker.
        self.aborted.extend(mapping.aborted_txn(&header).filter(|txn| txn.last_offset == header.base_offset));
        self.buffer.extend_from_slice(batch);
        self.files.size = size;
        if self.buffer.len() >= BUFFER_BYTES { self.write(meter) } else { Ok(()) }
    }

    /// Makes the files and their names durable. The segment keeps the `modified` time of its sources, which retention uses.
    pub(super) fn finish(
        mut self,
        modified: Option<Timestamp>,
        meter: &mut Meter<'_>,
    ) -> Result<CleanedFiles, JobError> {
        self.write(meter)?;
        if let Some(modified) = modified {
            // Some file systems refuse this. The segment then only looks younger.
            let _ = self.log.set_modified(modified);
        }
        self.indexes.seal();
        self.files.create(OFFSET_INDEX)?.write_at(&offset_index::encode(&self.indexes.offset_entries), 0)?;
        self.files.create(TIME_INDEX)?.write_at(&time_index::encode(&self.indexes.time_entries), 0)?;
        if !self.aborted.is_empty() {
            self.files.create(TXN_INDEX)?.write_at(&txn_index::encode(&self.aborted), 0)?;
        }
        self.files.files.iter().try_for_each(|cleaned| cleaned.file.sync_data())?;
        self.files.partition_dir.sync_dir()?;
        Ok(self.files)
    }

    fn write(&mut self, meter: &mut Meter<'_>) -> Result<(), JobError> {
        let len = self.buffer.len();
        if self.dir.disk.free_bytes(&self.dir.path)? < self.free_bytes_min.saturating_add(len as u64) {
            return Err(JobError::Io(Shortage::Space.into()));
        }
        let position = u64::from(self.files.size) - len as u64;
        self.log.write_at(&self.buffer, position)?;
        // Else the final sync would write the whole segment at once and delay the flushes of producers.
        let [from, to] = [position, position + len as u64].map(|at| at / WRITE_OUT_BYTES * WRITE_OUT_BYTES);
        if from < to {
            self.log.write_out(from, to - from);
        }
        self.buffer.clear();
        meter.wrote(len)
    }
}

impl CleanedFiles {
    fn create(&mut self, suffix: &'static str) -> io::Result<Arc<dyn DiskFile>> {
        let create = || self.partition_dir.open(self.base_offset, &format!("{suffix}{CLEANED}"), OpenMode::CreateNew);
        let file = self.partition_dir.while_open(create)?;
        self.files.push(CleanedFile { suffix, file: Arc::clone(&file) });
        Ok(file)
    }
}

impl Drop for CleanedFiles {
    fn drop(&mut self) {
        for CleanedFile { suffix, .. } in &self.files {
            // If this fails, the next job or recovery removes the file.
            let _ = self
                .partition_dir
                .while_open(|| self.partition_dir.remove(self.base_offset, &format!("{suffix}{CLEANED}")));
        }
    }
}

const WRITE_OUT_BYTES: u64 = 4 << 20;
