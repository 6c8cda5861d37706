//! The journal's format. Numbers are big-endian.
//!
//! ```text
//! frame: CRC-32C of the rest (4), length (4), journal id (8), sequence (8), oldest sequence needed (8), file length (8), entries
//! entry: token of a segment (8), position in the segment (4), length (4), bytes
//! ```
//!
//! If the length has its highest bit set, the entries are one zstd frame, and the other bits count the stored bytes.
//!
//! A frame starts at a multiple of [`BLOCK_BYTES`], so a torn write cannot touch an earlier frame. The journal id is random and
//! unknown to clients, so records in a reused file cannot pass for a frame.

use std::io;
use std::ops::Range;

use bytes::{Buf, BufMut};
use thalweg_wire::batch::checksum;
use thalweg_world::disk::DiskFile;

use super::compression::Compression;

pub(super) const BLOCK_BYTES: usize = 4096;
pub(super) const FRAME_BYTES_MAX: usize = 4 << 20;
const HEADER_BYTES: usize = 40;
const ENTRY_HEADER_BYTES: usize = 16;
const COMPRESSED: u32 = 1 << 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub journal_id: u64,
    pub sequence: u64,
    /// The segments have everything from frames before this one on disk.
    pub oldest_needed: u64,
    /// The synced length of the frame's file before the frame was written.
    pub file_len: u64,
}

pub(super) struct Entry<'a> {
    pub token: u64,
    pub position: u32,
    pub bytes: &'a [u8],
}

/// A frame in a buffer that is reused.
#[derive(Debug, Default)]
pub(super) struct Frame {
    buffer: Vec<u8>,
    len: usize,
    is_compressed: bool,
    /// The entries of a compressed frame that was read.
    decompressed: Vec<u8>,
}

impl Frame {
    pub(super) fn clear(&mut self) {
        (self.len, self.is_compressed) = (HEADER_BYTES, false);
    }

    /// On disk.
    pub(super) fn padded_len(&self) -> usize {
        self.len.next_multiple_of(BLOCK_BYTES)
    }

    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.len + ENTRY_HEADER_BYTES + bytes <= FRAME_BYTES_MAX
    }

    /// Copies a range of a segment into the frame. `false` if the file no longer has it.
    pub(super) fn push(&mut self, token: u64, file: &dyn DiskFile, range: &Range<u32>) -> io::Result<bool> {
        let end = self.len + ENTRY_HEADER_BYTES + range.len();
        let mut entry = self.part(self.len..end);
        entry.put_u64(token);
        entry.put_u32(range.start);
        entry.put_u32(range.end - range.start);
        let is_whole = file.read_at(entry, u64::from(range.start))? == range.len();
        if is_whole {
            self.len = end;
        }
        Ok(is_whole)
    }

    /// No entry may be pushed afterwards.
    pub(super) fn compress(&mut self, compression: &mut Compression) {
        if let Some(bytes) = compression.apply(&self.buffer[HEADER_BYTES..self.len]) {
            (self.len, self.is_compressed) = (HEADER_BYTES + bytes.len(), true);
            self.buffer[HEADER_BYTES..self.len].copy_from_slice(bytes);
        }
    }

    pub(super) fn seal(&mut self, header: Header) -> &[u8] {
        let (len, padded_len) = (self.len, self.padded_len());
        self.part(len..padded_len).fill(0);
        let mut fields = &mut self.buffer[4..HEADER_BYTES];
        fields.put_u32(len as u32 | if self.is_compressed { COMPRESSED } else { 0 });
        fields.put_u64(header.journal_id);
        fields.put_u64(header.sequence);
        fields.put_u64(header.oldest_needed);
        fields.put_u64(header.file_len);
        let crc = checksum(&self.buffer[4..len]);
        self.buffer[..4].copy_from_slice(&crc.to_be_bytes());
        &self.buffer[..padded_len]
    }

    /// Reads the frame at `position`; `None` if no valid frame of this journal starts there.
    pub(super) fn read(&mut self, file: &dyn DiskFile, position: u64, journal_id: u64) -> io::Result<Option<Header>> {
        if file.read_at(self.part(0..HEADER_BYTES), position)? < HEADER_BYTES {
            return Ok(None);
        }
        let mut fields = &self.buffer[..HEADER_BYTES];
        let (crc, flagged_len) = (fields.get_u32(), fields.get_u32());
        let len = (flagged_len & !COMPRESSED) as usize;
        let header = Header {
            journal_id: fields.get_u64(),
            sequence: fields.get_u64(),
            oldest_needed: fields.get_u64(),
            file_len: fields.get_u64(),
        };
        if header.journal_id != journal_id || !(HEADER_BYTES..=FRAME_BYTES_MAX).contains(&len) {
            return Ok(None);
        }
        (self.len, self.is_compressed) = (len, flagged_len & COMPRESSED != 0);
        if file.read_at(self.part(0..len), position)? < len || checksum(&self.buffer[4..len]) != crc {
            return Ok(None);
        }
        if self.is_compressed {
            // Its checksum is right, so it is no torn write.
            self.decompressed = zstd::bulk::decompress(&self.buffer[HEADER_BYTES..len], FRAME_BYTES_MAX)?;
        }
        Ok(Some(header))
    }

    /// Of a frame that was read.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut rest = if self.is_compressed { &self.decompressed } else { &self.buffer[HEADER_BYTES..self.len] };
        std::iter::from_fn(move || {
            let (token, position, len) = (rest.try_get_u64().ok()?, rest.try_get_u32().ok()?, rest.try_get_u32().ok()?);
            Some(Entry { token, position, bytes: rest.split_off(..len as usize)? })
        })
    }

    fn part(&mut self, range: Range<usize>) -> &mut [u8] {
        if self.buffer.len() < range.end {
            self.buffer.resize(range.end, 0);
        }
        &mut self.buffer[range]
    }
}
