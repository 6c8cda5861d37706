//! Reads the keys of a stored batch and writes the batch again with fewer records, for compaction.

use std::borrow::Cow;

use thalweg_model::topic_config::TimestampType;
use thalweg_model::{Offset, Timestamp};

use super::{BuildError, ProduceRules, RecordError, codec_of, put_varint, read_varint};
use crate::batch::{Attributes, BATCH_HEADER_BYTES, BatchError, BatchHeader, LOG_OVERHEAD_BYTES, write_crc};
use crate::compression::{Compression, Unpacked, compress};

/// A batch with its records decompressed.
#[derive(Debug)]
pub struct UnpackedBatch<'a> {
    header: BatchHeader,
    pub(super) records: Cow<'a, [u8]>,
}

/// A record whose value and headers are not decoded.
#[derive(Clone, Copy, Debug)]
pub struct RawRecord<'a> {
    pub offset: Offset,
    pub key: Option<&'a [u8]>,
    /// The value is null.
    pub is_tombstone: bool,
    /// As the producer set it.
    timestamp: Timestamp,
    /// The encoded fields from the offset delta on.
    tail: &'a [u8],
}

impl<'a> UnpackedBatch<'a> {
    /// Decompresses at most [`stored_unpacked_bytes_max`] bytes. Does not verify the CRC.
    ///
    /// # Errors
    /// The header or the compressed data is invalid.
    pub fn open(batch: &'a [u8]) -> Result<UnpackedBatch<'a>, BatchError> {
        let header = BatchHeader::read(batch)?;
        let packed = &batch[BATCH_HEADER_BYTES..header.size_bytes()];
        let codec = codec_of(&header)?;
        if codec == Compression::None || header.record_count == 0 {
            return Ok(UnpackedBatch { header, records: Cow::Borrowed(packed) });
        }
        let stream = Unpacked::new(codec, packed, stored_unpacked_bytes_max(&header))?;
        let records = stream.into_vec().map_err(|error| codec.explain(&error))?;
        Ok(UnpackedBatch { header, records: Cow::Owned(records) })
    }

    /// The records in order. Ends after the first error.
    pub fn records(&self) -> impl Iterator<Item = Result<RawRecord<'_>, BatchError>> {
        let mut rest = Some(&*self.records);
        let mut next_offset = self.header.base_offset;
        (0..self.header.record_count).map_while(move |index| {
            let record = read_record(rest.as_mut()?, &self.header, next_offset);
            match &record {
                Ok(record) => next_offset = record.offset.plus(1),
                Err(_) => rest = None,
            }
            Some(record.map_err(|error| BatchError::Record { index, error }))
        })
    }
}

/// The most bytes that the records of a batch in a log take decompressed. A delete horizon lengthens each timestamp delta, so a
/// record of 7 bytes may grow to 16.
pub fn stored_unpacked_bytes_max(header: &BatchHeader) -> usize {
    ProduceRules::UNPACKED_BYTES_MAX * if header.attributes.has_delete_horizon() { 3 } else { 1 }
}

/// Replaces `out` with a batch that has the offset range, producer and codec of `header`, and only `records`.
///
/// Offsets, timestamps and headers of the records stay as they are. A `delete_horizon` takes the place of the base timestamp
/// (KIP-534). A batch without records is not compressed and keeps its maximum timestamp, as in Kafka.
///
/// # Errors
/// The codec failed, or the batch outgrew its length field.
pub fn rewrite_batch<'a>(
    mut header: BatchHeader,
    delete_horizon: Option<Timestamp>,
    records: impl Iterator<Item = RawRecord<'a>>,
    out: &mut Vec<u8>,
) -> Result<(), BuildError> {
    if let Some(horizon) = delete_horizon {
        (header.base_timestamp, header.attributes) = (horizon, header.attributes.with_delete_horizon());
    }
    out.clear();
    out.resize(BATCH_HEADER_BYTES, 0);
    header.record_count = 0;
    let (mut max_timestamp, mut head) = (Timestamp::NONE, Vec::new());
    for record in records {
        head.clear();
        head.push(0); // attributes, unused
        put_varint(&mut head, record.timestamp.ms_since(header.base_timestamp));
        put_varint(out, (head.len() + record.tail.len()) as i64);
        out.extend_from_slice(&head);
        out.extend_from_slice(record.tail);
        max_timestamp = max_timestamp.max(record.timestamp);
        header.record_count += 1;
    }
    if header.record_count == 0 {
        let plain = Attributes::new(Compression::None, header.timestamp_type());
        header.attributes = plain.transactional(header.is_transactional()).control(header.is_control());
        header.base_timestamp = Timestamp::NONE;
    } else if header.timestamp_type() == TimestampType::CreateTime {
        header.max_timestamp = max_timestamp;
    }
    let codec = header.compression().ok_or(BuildError::Compression)?;
    if codec != Compression::None {
        let packed = compress(codec, &out[BATCH_HEADER_BYTES..]).map_err(|_| BuildError::Compression)?;
        out.truncate(BATCH_HEADER_BYTES);
        out.extend_from_slice(&packed);
    }
    let size = out.len();
    header.length = i32::try_from(size - LOG_OVERHEAD_BYTES).map_err(|_| BuildError::TooLarge { size })?;
    replace_header(out, &header);
    Ok(())
}

/// Overwrites the header of a whole batch and computes its CRC. The caller has verified the old CRC.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn replace_header(batch: &mut [u8], header: &BatchHeader) {
    header.write(batch.first_chunk_mut().expect("the caller read this batch's header before"));
    write_crc(batch);
}

#[inline]
pub(super) fn read_record<'a>(
    rest: &mut &'a [u8],
    batch: &BatchHeader,
    offset_min: Offset,
) -> Result<RawRecord<'a>, RecordError> {
    let body = take_nullable(rest)?.ok_or(RecordError::NegativeLength { length: -1 })?;
    let mut fields = body.get(1..).ok_or(RecordError::Truncated)?;
    let timestamp = Timestamp(batch.base_timestamp.0.saturating_add(take_varint(&mut fields)?));
    let tail = fields;
    let delta = take_varint(&mut fields)?;
    let offset = batch.base_offset.plus(delta);
    if offset < offset_min || offset > batch.last_offset() {
        return Err(RecordError::OffsetDelta { found: delta, expected: offset_min.since(batch.base_offset) });
    }
    let key = take_nullable(&mut fields)?;
    let is_tombstone = take_nullable(&mut fields)?.is_none();
    Ok(RawRecord { offset, key, is_tombstone, timestamp, tail })
}

#[inline]
pub(super) fn take_nullable<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordError> {
    let length = match take_varint(bytes)? {
        -1 => return Ok(None),
        length => usize::try_from(length).map_err(|_| RecordError::NegativeLength { length })?,
    };
    let (taken, rest) = bytes.split_at_checked(length).ok_or(RecordError::Truncated)?;
    *bytes = rest;
    Ok(Some(taken))
}

#[inline]
pub(super) fn take_varint(bytes: &mut &[u8]) -> Result<i64, RecordError> {
    let (value, length) = read_varint(bytes)?.ok_or(RecordError::Truncated)?;
    *bytes = &bytes[length..];
    Ok(value)
}
