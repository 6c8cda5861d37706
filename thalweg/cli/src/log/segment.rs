//! A `.log` file, batch by batch.

use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use thalweg_common::file_argument;
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader};

/// Reads one batch after the other; holds one at a time.
pub(super) struct SegmentFile {
    input: BufReader<Box<dyn Read + Send>>,
    /// Unknown for standard input.
    len: Option<u64>,
    position: u64,
}

/// A batch where it stands.
pub(super) struct FoundBatch {
    pub position: u64,
    pub header: BatchHeader,
    pub bytes: Bytes,
}

/// What comes next in a file.
pub(super) enum Step {
    Batch(FoundBatch),
    End,
    /// The file ends within a batch: a write that was not finished.
    Torn {
        position: u64,
        bytes: u64,
    },
    /// Bytes that are no batch; what follows cannot be found.
    Damaged {
        position: u64,
        reason: String,
    },
}

impl SegmentFile {
    pub(super) fn open(path: &Path) -> io::Result<SegmentFile> {
        let file = file_argument::open_binary(path)?;
        let len = if file_argument::is_dash(path) { None } else { Some(path.metadata()?.len()) };
        Ok(SegmentFile { input: BufReader::with_capacity(256 << 10, file), len, position: 0 })
    }

    /// # Errors
    /// The disk's.
    pub(super) fn next(&mut self) -> io::Result<Step> {
        let position = self.position;
        let left = self.len.map_or(u64::MAX, |len| len.saturating_sub(position));
        let mut bytes = Vec::new();
        if self.input.by_ref().take(left.min(BATCH_HEADER_BYTES as u64)).read_to_end(&mut bytes)? == 0 {
            return Ok(Step::End);
        }
        if bytes.len() < BATCH_HEADER_BYTES {
            return Ok(Step::Torn { position, bytes: bytes.len() as u64 });
        }
        let header = match BatchHeader::read_partial(&bytes) {
            Ok(header) => header,
            Err(error) => return Ok(Step::Damaged { position, reason: error.to_string() }),
        };
        let size = header.size_bytes();
        // No memory for a length that the file cannot hold.
        if size as u64 > left {
            return Ok(Step::Torn { position, bytes: left });
        }
        self.input.by_ref().take((size - BATCH_HEADER_BYTES) as u64).read_to_end(&mut bytes)?;
        if bytes.len() < size {
            return Ok(Step::Torn { position, bytes: bytes.len() as u64 });
        }
        self.position += size as u64;
        Ok(Step::Batch(FoundBatch { position, header, bytes: bytes.into() }))
    }
}

/// One batch may unpack to this at most.
pub(super) const UNPACKED_BYTES_MAX: usize = 256 << 20;
