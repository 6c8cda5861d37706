//! Converts between record batches and the message formats 0 and 1, which clients used before Kafka 0.11. Logs hold only batches.
//!
//! A message set is a sequence of messages: offset i64, size i32, CRC-32 of the rest, magic i8, attributes i8, in format 1 a
//! timestamp i64, then key and value, each with a length i32. The value of a compressed message is another message set.

use bytes::{Buf, BufMut, Bytes};
use crc_fast::CrcAlgorithm;
use thalweg_model::topic_config::TimestampType;
use thalweg_model::{Offset, Timestamp};
use thiserror::Error;

use crate::batch::{BatchError, BatchHeader, LOG_OVERHEAD_BYTES, verify_crc};
use crate::compression::{Compression, CompressionError, decompress};
use crate::records::{Record, RecordBatchBuilder, Records, stored_unpacked_bytes_max};

/// The most that a produced message set may hold after decompression, unless its topic allows larger batches.
pub const UNPACKED_BYTES_MAX: usize = 32 << 20;

/// The number is the magic byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    V0 = 0,
    /// Adds timestamps.
    V1 = 1,
}

impl Format {
    /// The format of the records in a Produce request; `None` for a batch. Batches are required from version 3 on.
    #[inline]
    pub fn of_produce(version: i16, records: &[u8]) -> Option<Format> {
        if version < 3 { Format::from_magic(*records.get(MAGIC_POSITION)?) } else { None }
    }

    /// The format in which a version of Fetch is answered; `None` for batches.
    #[inline]
    pub fn of_fetch(version: i16) -> Option<Format> {
        match version {
            0 | 1 => Some(Format::V0),
            2 | 3 => Some(Format::V1),
            _ => None,
        }
    }

    fn from_magic(magic: u8) -> Option<Format> {
        [Format::V0, Format::V1].into_iter().find(|format| *format as u8 == magic)
    }
}

/// Why a produced message set cannot be stored. The producer's fault.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MessageSetError {
    #[error("bad message set: {0}")]
    Corrupt(&'static str),
    #[error("the message formats 0 and 1 have no codec {id}; use gzip, snappy or lz4")]
    UnknownCodec { id: u8 },
    #[error(transparent)]
    Compression(#[from] CompressionError),
}

/// Turns a produced message set into one batch, in the codec of its first message. The batch still has to pass
/// [`check_produced`](crate::records::check_produced). Messages without a timestamp get `arrived`.
///
/// # Errors
/// The set is empty or malformed, or its records take more than `unpacked_bytes_max`.
pub fn to_batch(set: &Bytes, arrived: Timestamp, unpacked_bytes_max: usize) -> Result<Bytes, MessageSetError> {
    let too_large = || CompressionError::TooLarge { max: unpacked_bytes_max };
    let mut builder = RecordBatchBuilder::new(Message::take(&mut set.clone())?.codec);
    let mut append = |message: &Message| {
        let [key, value] = [&message.key, &message.value].map(Option::as_deref);
        if builder.size_bytes() + key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len) > unpacked_bytes_max {
            return Err(too_large());
        }
        builder.append(message.timestamp.unwrap_or(arrived), key, value, &[]);
        Ok(())
    };

    let mut rest = set.clone();
    while !rest.is_empty() {
        let outer = Message::take(&mut rest)?;
        if outer.codec == Compression::None {
            append(&outer)?;
            continue;
        }

        // This reads LZ4 without its checksums. Clients of format 0 compute the one of the frame's header wrongly (KIP-57).
        let mut inner_set = decompress(outer.codec, &outer.value.unwrap_or_default(), unpacked_bytes_max)?;
        loop {
            let inner = Message::take(&mut inner_set)?;
            if inner.codec != Compression::None || inner.format != outer.format {
                return Err(MessageSetError::Corrupt("an inner message is compressed, or has another format"));
            }
            append(&inner)?;
            if inner_set.is_empty() {
                break;
            }
        }
    }
    builder.build().map_err(|_| too_large().into())
}

struct Message {
    format: Format,
    codec: Compression,
    timestamp: Option<Timestamp>,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl Message {
    /// Removes the first message of `set`. Its offset is ignored, because the log assigns one.
    fn take(set: &mut Bytes) -> Result<Message, MessageSetError> {
        set.try_get_i64().map_err(|_| CUT)?;
        let mut body = take_bytes(set)?.ok_or(CUT)?;
        if body.try_get_u32().map_err(|_| CUT)? != crc32(&body) {
            return Err(MessageSetError::Corrupt("a message has a wrong CRC"));
        }

        let [magic, attributes] = body.try_get_u16().map_err(|_| CUT)?.to_be_bytes();
        let format =
            Format::from_magic(magic).ok_or(MessageSetError::Corrupt("a message has neither format 0 nor 1"))?;
        let id = attributes & CODEC_BITS;
        let codec = Compression::from_id(id).filter(|codec| *codec != Compression::Zstd);
        let codec = codec.ok_or(MessageSetError::UnknownCodec { id })?;
        let timestamp = match format {
            Format::V0 => None,
            Format::V1 => Some(Timestamp(body.try_get_i64().map_err(|_| CUT)?)).filter(|time| *time != Timestamp::NONE),
        };

        let (key, value) = (take_bytes(&mut body)?, take_bytes(&mut body)?);
        if !body.is_empty() {
            return Err(MessageSetError::Corrupt("a message has bytes after its value"));
        }
        Ok(Message { format, codec, timestamp, key, value })
    }
}

/// A negative length stands for null.
fn take_bytes(rest: &mut Bytes) -> Result<Option<Bytes>, MessageSetError> {
    let Ok(length) = usize::try_from(rest.try_get_i32().map_err(|_| CUT)?) else { return Ok(None) };
    if length > rest.len() { Err(CUT) } else { Ok(Some(rest.split_to(length))) }
}

/// Writes the stored batches of one partition as uncompressed messages, so that a response can end after any record.
///
/// The old formats have no headers and no transaction markers, so those are left out.
#[derive(Debug)]
pub struct MessageWriter {
    format: Format,
    limits: WriteLimits,
    out: Vec<u8>,
    next_offset: Offset,
    /// The size of the message that did not fit.
    refused_bytes: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub struct WriteLimits {
    /// For all messages together, unless there is only one.
    pub bytes_max: usize,
    /// For the first message.
    pub first_bytes_max: usize,
}

impl MessageWriter {
    /// Records below `first_offset` are skipped.
    pub fn new(format: Format, first_offset: Offset, limits: WriteLimits) -> MessageWriter {
        MessageWriter { format, limits, out: Vec::new(), next_offset: first_offset, refused_bytes: None }
    }

    /// Writes the records of the next batch, until the writer is full.
    ///
    /// # Errors
    /// The batch is damaged. Each message gets a new CRC, so its consumer could not notice that.
    pub fn push(&mut self, batch: &Bytes) -> Result<(), BatchError> {
        if self.refused_bytes.is_some() {
            return Ok(());
        }
        let header = BatchHeader::read(batch)?;
        verify_crc(batch)?;

        if !header.is_control() && header.record_count > 0 {
            for record in Records::open(batch, stored_unpacked_bytes_max(&header))? {
                let record = record?;
                if record.offset >= self.next_offset && !self.write(&record, header.timestamp_type()) {
                    return Ok(());
                }
            }
        }
        self.next_offset = self.next_offset.max(header.next_offset());
        Ok(())
    }

    /// The size of the message that did not fit; `None` until the writer is full.
    pub fn refused_bytes(&self) -> Option<usize> {
        self.refused_bytes
    }

    /// Every record below it was written, or has no old form.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    pub fn into_bytes(self) -> Bytes {
        self.out.into_boxed_slice().into()
    }

    /// False if the message does not fit.
    fn write(&mut self, record: &Record, timestamp_type: TimestampType) -> bool {
        let fields = [&record.key, &record.value].map(Option::as_deref);
        let timestamp_bytes = if self.format == Format::V1 { 8 } else { 0 };
        let size = FORMAT_0_BYTES + timestamp_bytes + fields.iter().flatten().map(|field| field.len()).sum::<usize>();
        let (start, out) = (self.out.len(), &mut self.out);
        let limit = if start == 0 { self.limits.first_bytes_max } else { self.limits.bytes_max };
        if start + size > limit.min(i32::MAX as usize) {
            self.refused_bytes = Some(size);
            return false;
        }

        out.reserve(size);
        out.put_i64(record.offset.0);
        out.put_i32((size - LOG_OVERHEAD_BYTES) as i32);
        out.put_u32(0);
        out.put_u8(self.format as u8);
        if self.format == Format::V1 {
            out.put_u8(if timestamp_type == TimestampType::LogAppendTime { LOG_APPEND_TIME_BIT } else { 0 });
            out.put_i64(record.timestamp.0);
        } else {
            out.put_u8(0);
        }
        for field in fields {
            out.put_i32(field.map_or(-1, |field| field.len() as i32));
            out.put_slice(field.unwrap_or_default());
        }

        let (head, covered) = out[start..].split_at_mut(MAGIC_POSITION);
        head[LOG_OVERHEAD_BYTES..].copy_from_slice(&crc32(covered).to_be_bytes());
        self.next_offset = record.offset.plus(1);
        true
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, bytes) as u32
}

const CUT: MessageSetError = MessageSetError::Corrupt("a message is cut or missing");
/// The same in a batch.
const MAGIC_POSITION: usize = 16;
/// A message without key and value.
const FORMAT_0_BYTES: usize = 26;
const CODEC_BITS: u8 = 0x07;
const LOG_APPEND_TIME_BIT: u8 = 0x08;
