//! LZ4 frames with independent blocks, the only kind that Kafka's Java clients read.

use std::hash::Hasher;
use std::io::{self, Write};

use lz4_flex::block::DecompressError;
use twox_hash::XxHash32;

use super::Origin;
use super::blocks::{Block, invalid, split_chunk, too_large};

/// Reads frames block by block.
pub(super) struct Lz4Frames<'a> {
    rest: &'a [u8],
    /// Of the frame being read; `None` between frames.
    frame: Option<Frame>,
    seen_frame: bool,
    out_max: usize,
    origin: Origin,
}

struct Frame {
    block_bytes_max: usize,
    has_block_checksums: bool,
    /// The hash of the blocks so far, if the frame ends with a checksum.
    content_hash: Option<XxHash32>,
    /// 0 if the header states no size.
    stated_bytes: u64,
    unpacked_bytes: u64,
}

impl<'a> Lz4Frames<'a> {
    pub(super) fn new(bytes: &'a [u8], out_max: usize, origin: Origin) -> Lz4Frames<'a> {
        Lz4Frames { rest: bytes, frame: None, seen_frame: false, out_max, origin }
    }

    /// Leaves the block empty at the end of the data.
    pub(super) fn fill(&mut self, block: &mut Block) -> io::Result<()> {
        while block.unread().is_empty() && !self.is_done() {
            self.next_block(block)?;
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.rest.is_empty() && self.frame.is_none() && self.seen_frame
    }

    fn next_block(&mut self, block: &mut Block) -> io::Result<()> {
        let mut frame = match self.frame.take() {
            Some(frame) => frame,
            None => self.frame_header()?,
        };
        let header = u32::from_le_bytes(self.chunk()?);
        if header == 0 {
            return self.end_frame(&frame);
        }

        let length = (header & !STORED_BIT) as usize;
        let (packed, rest) = self.rest.split_at_checked(length).ok_or_else(|| invalid("a block is cut"))?;
        self.rest = rest;
        self.require(|| length <= frame.block_bytes_max, BLOCK_TOO_LARGE)?;
        // Java takes an empty stored block for the end of the frame.
        self.require(|| length > 0, "a block is empty")?;
        if frame.has_block_checksums {
            let stated = u32::from_le_bytes(self.chunk()?);
            self.require(|| stated == XxHash32::oneshot(0, packed), "a block has a wrong checksum")?;
        }

        if header & STORED_BIT == 0 {
            self.decode(packed, frame.block_bytes_max, block)?;
        } else if length <= frame.block_bytes_max {
            block.fill(length, |mut out| out.write(packed))?;
        } else {
            return Err(invalid(BLOCK_TOO_LARGE));
        }

        frame.unpacked_bytes += block.unread().len() as u64;
        if let (Some(hash), Origin::Producer) = (&mut frame.content_hash, self.origin) {
            hash.write(block.unread());
        }
        self.frame = Some(frame);
        Ok(())
    }

    fn decode(&self, packed: &[u8], block_bytes_max: usize, block: &mut Block) -> io::Result<()> {
        let possible = block_bytes_max.min(packed.len().saturating_mul(RATIO_MAX));
        let room = possible.min(self.out_max.saturating_add(1));
        block.fill(room, |out| {
            lz4_flex::block::decompress_into(packed, out).map_err(|error| match error {
                DecompressError::OutputTooSmall { .. } if possible > self.out_max => too_large(self.out_max),
                error => invalid(error),
            })
        })
    }

    fn frame_header(&mut self) -> io::Result<Frame> {
        if self.chunk()? != MAGIC {
            return Err(invalid("no LZ4 frame"));
        }
        self.require(|| !self.seen_frame, "a second frame, which Kafka's clients cannot read")?;
        self.seen_frame = true;

        let header = self.rest;
        let [flags, descriptor] = self.chunk()?;
        if flags >> 6 != 1 {
            return Err(invalid("unknown LZ4 frame version"));
        }
        if flags & 1 << 5 == 0 {
            return Err(invalid("linked blocks, which Kafka's clients cannot read"));
        }
        if flags & 1 != 0 {
            return Err(invalid("the frame needs a dictionary"));
        }
        self.require(|| flags & 1 << 1 == 0 && descriptor & 0x8f == 0, "the frame's header sets reserved bits")?;
        let block_bytes_max = match descriptor >> 4 & 7 {
            id @ 4..=7 => 1 << (8 + 2 * id),
            _ => return Err(invalid("unknown LZ4 block size")),
        };
        let stated_bytes = if flags & 1 << 3 == 0 { 0 } else { u64::from_le_bytes(self.chunk()?) };

        let header = &header[..header.len() - self.rest.len()];
        let [stated] = self.chunk()?;
        let is_right = || stated == XxHash32::oneshot(0, header).to_le_bytes()[1];
        self.require(is_right, "the frame's header has a wrong checksum")?;

        Ok(Frame {
            block_bytes_max,
            has_block_checksums: flags & 1 << 4 != 0,
            content_hash: (flags & 1 << 2 != 0).then(|| XxHash32::with_seed(0)),
            stated_bytes,
            unpacked_bytes: 0,
        })
    }

    fn end_frame(&mut self, frame: &Frame) -> io::Result<()> {
        if let Some(hash) = &frame.content_hash {
            let stated = u32::from_le_bytes(self.chunk()?);
            self.require(|| stated == hash.finish_32(), "the frame's content has a wrong checksum")?;
        }
        self.require(|| [0, frame.unpacked_bytes].contains(&frame.stated_bytes), "the frame states a wrong size")
    }

    /// A check for new batches only.
    fn require(&self, holds: impl FnOnce() -> bool, otherwise: &'static str) -> io::Result<()> {
        if self.origin == Origin::Producer && !holds() { Err(invalid(otherwise)) } else { Ok(()) }
    }

    fn chunk<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (chunk, rest) = split_chunk(self.rest)?;
        self.rest = rest;
        Ok(chunk)
    }
}

/// A frame of independent blocks without checksums, as Kafka's Java client writes it.
pub(super) fn lz4_frame(bytes: &[u8]) -> io::Result<Vec<u8>> {
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    let info = FrameInfo::new().block_mode(BlockMode::Independent).block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(bytes)?;
    encoder.finish().map_err(io::Error::other)
}

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
const STORED_BIT: u32 = 1 << 31;
/// A byte of LZ4 stands for at most 255 bytes.
const RATIO_MAX: usize = 255;
const BLOCK_TOO_LARGE: &str = "a block is larger than its frame allows";
