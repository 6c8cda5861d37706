//! The buffer of one unpacked block, and snappy as Kafka frames it.

use std::io;
use std::ops::Range;

use super::spares::{Reusable, Spares};
use super::{CompressionError, Origin};

/// Reads raw snappy, or the framing of Java's snappy library: a 16-byte header, then blocks with a 4-byte length.
pub(super) struct SnappyBlocks<'a> {
    rest: &'a [u8],
    framed: bool,
    out_max: usize,
}

impl<'a> SnappyBlocks<'a> {
    pub(super) fn new(bytes: &'a [u8], out_max: usize, origin: Origin) -> io::Result<SnappyBlocks<'a>> {
        let framed = bytes.strip_prefix(XERIAL_MAGIC).and_then(<[u8]>::split_first_chunk::<XERIAL_VERSIONS_BYTES>);
        let Some((&[a, b, c, d, ..], rest)) = framed else {
            return Ok(SnappyBlocks { rest: bytes, framed: false, out_max });
        };
        if origin == Origin::Producer && i32::from_be_bytes([a, b, c, d]) < 1 {
            return Err(invalid("the framing has a version below 1, which Kafka's Java clients cannot read"));
        }
        Ok(SnappyBlocks { rest, framed: true, out_max })
    }

    fn next_block(&mut self, block: &mut Block) -> io::Result<()> {
        let packed = if self.framed {
            let (length, rest) = split_chunk(self.rest)?;
            let length = u32::from_be_bytes(length) as usize;
            let (packed, rest) = rest.split_at_checked(length).ok_or_else(|| invalid("a block is cut"))?;
            self.rest = rest;
            packed
        } else {
            std::mem::take(&mut self.rest)
        };
        let length = snap::raw::decompress_len(packed)?;
        // The densest element copies 64 bytes and takes 3.
        if length > packed.len().saturating_mul(SNAPPY_RATIO_MAX) {
            return Err(invalid("a block claims more than snappy can pack"));
        }
        if length > self.out_max {
            return Err(too_large(self.out_max));
        }
        block.fill(length, |out| Ok(snap::raw::Decoder::new().decompress(packed, out)?))
    }

    /// Leaves the block empty at the end of the data.
    pub(super) fn fill(&mut self, block: &mut Block) -> io::Result<()> {
        while block.unread().is_empty() && !self.rest.is_empty() {
            self.next_block(block)?;
        }
        Ok(())
    }
}

/// The framing that Java's snappy library writes, in its blocks of 32 KiB.
pub(super) fn snappy_xerial(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::with_capacity(XERIAL_MAGIC.len() + XERIAL_VERSIONS_BYTES + bytes.len() / 2);
    out.extend_from_slice(XERIAL_MAGIC);
    out.extend_from_slice(&1u32.to_be_bytes());
    out.extend_from_slice(&1u32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in bytes.chunks(XERIAL_BLOCK_BYTES) {
        let packed = encoder.compress_vec(block)?;
        // A block of 32 KiB packs into far less than 4 GiB.
        out.extend_from_slice(&(packed.len() as u32).to_be_bytes());
        out.extend_from_slice(&packed);
    }
    Ok(out)
}

/// An unpacked block, in a buffer that only grows. LZ4 states no block's size, and zeroing room for the largest one would cost as
/// much as decoding it.
#[derive(Default)]
pub(super) struct Block {
    buffer: Vec<u8>,
    /// The bytes outside it may be those of another batch.
    unread: Range<usize>,
}

impl Block {
    #[inline]
    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer[self.unread.clone()]
    }

    #[inline]
    pub(super) fn consume(&mut self, count: usize) {
        self.unread.start = self.unread.end.min(self.unread.start.saturating_add(count));
    }

    pub(super) fn clear(&mut self) {
        self.unread = 0..0;
    }

    /// Replaces the block. `decode` gets `room` bytes, and returns how many it has written at their start.
    pub(super) fn fill(&mut self, room: usize, decode: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<()> {
        self.clear();
        if self.buffer.len() < room {
            // Freed first, so that the two buffers never add up.
            self.buffer = Vec::new();
            self.buffer = vec![0; room];
        }
        self.unread = 0..decode(&mut self.buffer[..room])?;
        Ok(())
    }
}

impl Reusable for Block {
    fn spares() -> &'static Spares<Block> {
        static SPARES: Spares<Block> = Spares::new();
        &SPARES
    }

    fn allocated_bytes(&self) -> usize {
        self.buffer.capacity()
    }
}

pub(super) fn split_chunk<const N: usize>(bytes: &[u8]) -> io::Result<([u8; N], &[u8])> {
    bytes.split_first_chunk().map(|(chunk, rest)| (*chunk, rest)).ok_or_else(|| invalid("the data is cut"))
}

pub(super) fn too_large(max: usize) -> io::Error {
    io::Error::other(CompressionError::TooLarge { max })
}

pub(super) fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
/// Version and least compatible version, 4 bytes each.
const XERIAL_VERSIONS_BYTES: usize = 8;
const XERIAL_BLOCK_BYTES: usize = 32 << 10;
const SNAPPY_RATIO_MAX: usize = 22;
