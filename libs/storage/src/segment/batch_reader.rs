//! Reads the batches of a segment file through a fixed buffer and verifies their checksums.

use std::io;

use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader, checksum_append};
use thalweg_world::disk::DiskFile;

use crate::segment::batch_walk::parse_header;

/// Its memory does not depend on the length fields in the file.
pub(crate) struct BatchReader<'a> {
    file: &'a dyn DiskFile,
    end: u64,
    buffer: Vec<u8>,
    buffer_position: u64,
}

impl<'a> BatchReader<'a> {
    /// Reads nothing from position `end` on.
    pub(crate) fn new(file: &'a dyn DiskFile, end: u64) -> BatchReader<'a> {
        BatchReader { file, end, buffer: Vec::new(), buffer_position: 0 }
    }

    /// The header at `position`, unverified.
    pub(crate) fn header(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        Ok(parse_header(self.bytes(position, BATCH_HEADER_BYTES)?))
    }

    /// The batch at `position`, or what is wrong with it.
    pub(crate) fn verified(&mut self, position: u64) -> io::Result<Result<BatchHeader, &'static str>> {
        let Some(header) = self.header(position)? else { return Ok(Err("no batch begins here")) };
        let (mut at, end) = (position + CRC_COVERS_FROM, position + header.size_bytes() as u64);
        let mut crc = 0;
        while at < end {
            let bytes = self.bytes(at, 1)?;
            if bytes.is_empty() {
                return Ok(Err("the file ends within a batch"));
            }
            let count = bytes.len().min(usize::try_from(end - at).unwrap_or(usize::MAX));
            crc = checksum_append(crc, &bytes[..count]);
            at += count as u64;
        }
        Ok(if crc == header.crc { Ok(header) } else { Err("the batch's checksum is wrong") })
    }

    /// The buffered bytes from `position` on: at least `wanted`, unless the file ends before.
    fn bytes(&mut self, position: u64, wanted: usize) -> io::Result<&[u8]> {
        let buffer_end = self.buffer_position + self.buffer.len() as u64;
        if position < self.buffer_position || position + wanted as u64 > buffer_end {
            let len = self.end.saturating_sub(position).min(BUFFER_BYTES) as usize;
            if self.buffer.len() < len {
                // Unlike `resize`, this zeroes no byte one at a time in a development build.
                self.buffer = vec![0; len];
            }
            let count = self.file.read_at(&mut self.buffer[..len], position)?;
            self.buffer.truncate(count);
            self.buffer_position = position;
        }
        Ok(&self.buffer[(position - self.buffer_position) as usize..])
    }
}

/// Copies a byte range of `from` to `position` of `to`.
pub(crate) fn copy(
    from: &dyn DiskFile,
    range: std::ops::Range<u64>,
    to: &dyn DiskFile,
    position: u64,
) -> io::Result<()> {
    let mut buffer = Vec::new();
    for at in range.clone().step_by(BUFFER_BYTES as usize) {
        buffer.resize((range.end - at).min(BUFFER_BYTES) as usize, 0);
        from.read_exact_at(&mut buffer, at)?;
        to.write_at(&buffer, position + (at - range.start))?;
    }
    Ok(())
}

/// The CRC covers a batch from its attributes on.
const CRC_COVERS_FROM: u64 = 21;
const BUFFER_BYTES: u64 = 256 << 10;
