//! The four codecs, read as bounded streams.
//!
//! Nothing is allocated from a size that compressed bytes claim: blocks are bounded by what their codec can make of
//! their length, streams by the caller's maximum.

use std::io::{self, BufRead, Read, Write};

use bytes::Bytes;
use thiserror::Error;

use self::blocks::{Block, SnappyBlocks};
use self::lz4_frames::Lz4Frames;
use self::spares::Lent;
use self::zstd_frames::ZstdFrames;

mod blocks;
mod lz4_frames;
mod spares;
mod zstd_frames;

/// How a batch's records are packed; the ids are those of the attributes' bits 0-2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Compression {
    #[default]
    None = 0,
    Gzip = 1,
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

impl Compression {
    pub const ALL: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    pub fn id(self) -> u8 {
        self as u8
    }

    pub fn from_id(id: u8) -> Option<Compression> {
        Compression::ALL.into_iter().find(|codec| codec.id() == id)
    }

    /// As in `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }

    /// What an error of an [`Unpacked`] stream of this codec means.
    pub(crate) fn explain(self, error: &io::Error) -> CompressionError {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<CompressionError>()) {
            Some(known) => known.clone(),
            None => CompressionError::Corrupt { codec: self, reason: error.to_string() },
        }
    }
}

/// Why compressed bytes cannot be read. The writer's fault.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CompressionError {
    #[error("the records take more than {max} bytes uncompressed")]
    TooLarge { max: usize },
    #[error("bad {codec} data: {reason}", codec = codec.name())]
    Corrupt { codec: Compression, reason: String },
}

/// Unpacks all of `bytes`, at most `out_max` bytes of it.
///
/// # Errors
/// Bad data, or more than `out_max` bytes. Neither allocates more than twice `out_max`.
pub fn decompress(codec: Compression, bytes: &Bytes, out_max: usize) -> Result<Bytes, CompressionError> {
    if codec == Compression::None {
        return if bytes.len() <= out_max {
            Ok(bytes.clone())
        } else {
            Err(CompressionError::TooLarge { max: out_max })
        };
    }
    Ok(Unpacked::new(codec, bytes, out_max)?.into_vec().map_err(|error| codec.explain(&error))?.into())
}

/// Packs `bytes` the way Kafka's own clients do.
///
/// # Errors
/// None that data can cause; the codecs write into memory.
pub fn compress(codec: Compression, bytes: &[u8]) -> io::Result<Vec<u8>> {
    match codec {
        Compression::None => Ok(bytes.to_vec()),
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(bytes)?;
            encoder.finish()
        }
        Compression::Snappy => blocks::snappy_xerial(bytes),
        Compression::Lz4 => lz4_frames::lz4_frame(bytes),
        Compression::Zstd => zstd::stream::encode_all(bytes, 0),
    }
}

/// Unpacks as a stream.
pub struct Decompressor<'a>(Unpacked<'a>);

impl<'a> Decompressor<'a> {
    /// A stream that fails after `out_max` bytes.
    ///
    /// # Errors
    /// The data does not begin as the codec's does.
    pub fn new(codec: Compression, bytes: &'a [u8], out_max: usize) -> Result<Decompressor<'a>, CompressionError> {
        Unpacked::new(codec, bytes, out_max).map(Decompressor)
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out)
    }
}

/// The unpacked bytes, one block at a time. Validation reads records in the block, without a copy.
pub(crate) struct Unpacked<'a> {
    source: Source<'a>,
    block: Lent<Block>,
    /// How many more bytes may be delivered, those in the block included.
    left: usize,
    max: usize,
}

/// Decides how strictly a codec's framing is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A new batch. Consumers stop at framing that their library refuses, such as a wrong LZ4 checksum, so the broker refuses it too.
    Producer,
    /// A batch that passed its CRC and the checks of the release that stored it. It is read if its records can be found.
    Log,
}

enum Source<'a> {
    Plain(&'a [u8]),
    Gzip(Box<flate2::bufread::MultiGzDecoder<&'a [u8]>>),
    Snappy(SnappyBlocks<'a>),
    Lz4(Lz4Frames<'a>),
    Zstd(ZstdFrames<'a>),
}

impl<'a> Unpacked<'a> {
    /// As [`Decompressor::new`].
    pub(crate) fn new(codec: Compression, bytes: &'a [u8], out_max: usize) -> Result<Unpacked<'a>, CompressionError> {
        Unpacked::open(codec, bytes, out_max, Origin::Log)
    }

    /// As [`Unpacked::new`], with the checks of [`Origin::Producer`]. The last of them run at the end of the data.
    pub(crate) fn produced(
        codec: Compression,
        bytes: &'a [u8],
        out_max: usize,
    ) -> Result<Unpacked<'a>, CompressionError> {
        Unpacked::open(codec, bytes, out_max, Origin::Producer)
    }

    fn open(
        codec: Compression,
        bytes: &'a [u8],
        out_max: usize,
        origin: Origin,
    ) -> Result<Unpacked<'a>, CompressionError> {
        let explain = |error| codec.explain(&error);
        let source = match codec {
            Compression::None => Source::Plain(bytes),
            Compression::Gzip => Source::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(bytes))),
            Compression::Snappy => Source::Snappy(SnappyBlocks::new(bytes, out_max, origin).map_err(explain)?),
            Compression::Lz4 => Source::Lz4(Lz4Frames::new(bytes, out_max, origin)),
            Compression::Zstd => Source::Zstd(ZstdFrames::new(bytes).map_err(explain)?),
        };
        let mut block = Lent::<Block>::take();
        block.clear();
        Ok(Unpacked { source, block, left: out_max, max: out_max })
    }

    pub(crate) fn into_vec(mut self) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        while let unpacked @ [_, ..] = self.fill_buf()? {
            out.extend_from_slice(unpacked);
            let count = unpacked.len();
            self.consume(count);
        }
        Ok(out)
    }

    /// Leaves the block empty at the end of the data.
    fn next_block(&mut self) -> io::Result<()> {
        // One byte more than allowed tells the end from an excess.
        let (block, room) = (&mut *self.block, STREAM_BLOCK_BYTES.min(self.left.saturating_add(1)));
        match &mut self.source {
            Source::Plain(bytes) => block.fill(room, |out| bytes.read(out)),
            Source::Gzip(decoder) => block.fill(room, |out| decoder.read(out)),
            Source::Zstd(frames) => block.fill(room, |out| frames.read(out)),
            Source::Snappy(blocks) => blocks.fill(block),
            Source::Lz4(frames) => frames.fill(block),
        }
    }
}

impl BufRead for Unpacked<'_> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.block.unread().is_empty() {
            self.next_block()?;
        }
        let unread = self.block.unread();
        if self.left == 0 && !unread.is_empty() {
            return Err(io::Error::other(CompressionError::TooLarge { max: self.max }));
        }
        Ok(&unread[..unread.len().min(self.left)])
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        self.block.consume(count);
        self.left = self.left.saturating_sub(count);
    }
}

impl Read for Unpacked<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if out.is_empty() {
            return Ok(0);
        }
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

/// For the codecs that decode into any room. It fits the CPU's second cache.
const STREAM_BLOCK_BYTES: usize = 128 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    fn text(length: usize) -> Vec<u8> {
        let mut state = 1u32;
        (0..length)
            .map(|i| {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                if i % 3 == 0 { (state >> 24) as u8 } else { b'a' }
            })
            .collect()
    }

    #[test]
    fn compression_round_trips() {
        for codec in Compression::ALL {
            for length in [0, 1, 100, 32 << 10, (32 << 10) + 1, 64 << 10, 300_000] {
                let data = text(length);
                let packed = Bytes::from(compress(codec, &data).unwrap());
                assert_eq!(decompress(codec, &packed, length).unwrap(), data, "{codec:?} {length}");
            }
        }
    }

    #[test]
    fn one_byte_over_the_maximum_is_refused() {
        for codec in Compression::ALL {
            let packed = Bytes::from(compress(codec, &text(100_000)).unwrap());
            let error = decompress(codec, &packed, 99_999).unwrap_err();
            assert_eq!(error, CompressionError::TooLarge { max: 99_999 }, "{codec:?}");
        }
    }

    #[test]
    fn a_bomb_is_refused_at_the_maximum() {
        let zeros = vec![0; 16 << 20];
        for codec in CODECS {
            let packed = Bytes::from(compress(codec, &zeros).unwrap());
            assert!(packed.len() < 1 << 20, "{codec:?}: {} bytes", packed.len());
            let error = decompress(codec, &packed, 1 << 20).unwrap_err();
            assert_eq!(error, CompressionError::TooLarge { max: 1 << 20 }, "{codec:?}");
        }
    }

    #[test]
    fn garbage_and_cut_data_are_errors() {
        for codec in CODECS {
            let garbage = Bytes::from(text(1000));
            assert!(matches!(decompress(codec, &garbage, 1 << 20), Err(CompressionError::Corrupt { .. })), "{codec:?}");
            let packed = Bytes::from(compress(codec, &text(5000)).unwrap());
            for cut in [1, packed.len() / 2, packed.len() - 1] {
                let result = decompress(codec, &packed.slice(..cut), 1 << 20);
                // A cut between two snappy blocks cannot be seen, but these are one block each.
                assert!(matches!(result, Err(CompressionError::Corrupt { .. })), "{codec:?} cut at {cut}");
            }
        }
    }

    #[test]
    fn frames_may_follow_each_other() {
        for codec in [Compression::Gzip, Compression::Lz4, Compression::Zstd] {
            let parts = [text(200_000), Vec::new(), text(10)];
            let packed: Vec<u8> = parts.iter().flat_map(|part| compress(codec, part).unwrap()).collect();
            assert_eq!(decompress(codec, &packed.into(), 1 << 20).unwrap(), parts.concat(), "{codec:?}");
            assert!(decompress(codec, &Bytes::new(), 1 << 20).is_err(), "{codec:?}");
        }
    }

    /// Goal: a reused decoder or buffer shows nothing of the batch before, even if that one failed or was abandoned.
    #[test]
    fn a_batch_is_unaffected_by_the_one_before() {
        for (before, codec) in CODECS.into_iter().flat_map(|before| CODECS.map(|codec| (before, codec))) {
            let earlier = Bytes::from(compress(before, &text(300_000)).unwrap());
            let packed = Bytes::from(compress(codec, b"short").unwrap());
            Decompressor::new(before, &earlier, 1 << 20).unwrap().read_exact(&mut [0; 10]).unwrap();
            assert_eq!(decompress(codec, &packed, 100).unwrap(), &b"short"[..]);
            decompress(before, &earlier.slice(..earlier.len() - 1), 1 << 20).unwrap_err();
            assert_eq!(decompress(codec, &packed, 100).unwrap(), &b"short"[..]);
        }
    }

    /// A copy from distance 0 would leave the buffer's earlier bytes in the output.
    #[test]
    fn a_block_cannot_copy_bytes_that_it_has_not_written() {
        let header = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82, 10, 0, 0, 0];
        let lz4 = |distance| [&header[..], &[0x1e, b'a', distance, 0, 0x50], b"bbbbb", &[0; 4]].concat();
        let snappy = |distance| vec![20, 0, b'a', 18 << 2 | 2, distance, 0];
        for (distance, is_valid) in [(1, true), (0, false), (2, false)] {
            for (codec, packed) in [(Compression::Lz4, lz4(distance)), (Compression::Snappy, snappy(distance))] {
                assert_eq!(decompress(codec, &packed.into(), 100).is_ok(), is_valid, "{codec:?} {distance}");
            }
        }
    }
}
