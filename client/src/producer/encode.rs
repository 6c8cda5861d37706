//! Records as bytes. A record is encoded when it joins its batch, and the batch's header when it is sent.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_model::topic_config::TimestampType;
use thalweg_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_wire::batch::{Attributes, BATCH_HEADER_BYTES, BatchHeader, LOG_OVERHEAD_BYTES};
use thalweg_wire::compression::compress;
use thalweg_wire::records::{Record, RecordHeader, Records, replace_header};

use super::batch::Sequence;
use super::record::{BatchRecord, Header};
use crate::config::Compression;
use crate::error::{ClientError, Result};

/// The records of one batch, uncompressed, behind room for its header.
#[derive(Clone, Debug)]
pub(crate) struct EncodedRecords {
    /// Invariant: empty once `sealed` is set.
    open: Vec<u8>,
    /// Shared with the task that sends the batch, which writes the header in place.
    sealed: Option<Arc<Mutex<Bytes>>>,
    count: i32,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
}

impl EncodedRecords {
    pub(super) fn new() -> EncodedRecords {
        EncodedRecords {
            open: vec![0; BATCH_HEADER_BYTES],
            sealed: None,
            count: 0,
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.count as usize
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.sealed.is_some()
    }

    /// Only before [`EncodedRecords::seal`].
    pub(super) fn push(&mut self, record: &BatchRecord) {
        if self.count == 0 {
            self.base_timestamp = record.timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(record.timestamp);

        let (timestamp_delta, offset_delta) = (record.timestamp.ms_since(self.base_timestamp), i64::from(self.count));
        let (key, value, header_count) = (record.key.as_deref(), record.value.as_deref(), record.headers.len() as i64);
        let mut length = 1 + varint_bytes(timestamp_delta) + varint_bytes(offset_delta);
        length += field_bytes(key) + field_bytes(value) + varint_bytes(header_count);
        for header in &record.headers {
            length += field_bytes(Some(header.key.as_bytes())) + field_bytes(header.value.as_deref());
        }

        let out = &mut self.open;
        out.reserve(varint_bytes(length as i64) + length);
        put_varint(out, length as i64);
        out.push(0); // attributes, unused
        put_varint(out, timestamp_delta);
        put_varint(out, offset_delta);
        put_field(out, key);
        put_field(out, value);
        put_varint(out, header_count);
        for header in &record.headers {
            put_field(out, Some(header.key.as_bytes()));
            put_field(out, header.value.as_deref());
        }
        self.count += 1;
    }

    /// Ends the batch and frees its spare capacity. Clones share the bytes from now on.
    pub(super) fn seal(&mut self) {
        self.sealed
            .get_or_insert_with(|| Arc::new(Mutex::new(std::mem::take(&mut self.open).into_boxed_slice().into())));
    }

    /// The sealed batch as a producer sends it.
    ///
    /// # Errors
    /// The codec fails, or the batch does not fit the format's length field.
    pub(super) fn to_batch(
        &self,
        compression: Compression,
        sequence: Option<Sequence>,
        is_transactional: bool,
    ) -> Result<Bytes> {
        let invalid = |cause: String| ClientError::InvalidUse {
            what: format!("a batch cannot be encoded: {cause}"),
            remedy: "send smaller records".to_owned(),
        };
        let sealed = self.sealed.as_ref().expect("a batch is sealed before it is sent");
        let mut plain = sealed.lock();
        let compressed =
            (compression != Compression::None).then(|| compress(compression, &plain[BATCH_HEADER_BYTES..]));
        let compressed = compressed.transpose().map_err(|error| invalid(error.to_string()))?;

        let size = compressed.as_ref().map_or(plain.len(), |records| BATCH_HEADER_BYTES + records.len());
        let header = BatchHeader {
            base_offset: Offset::ZERO,
            length: i32::try_from(size - LOG_OVERHEAD_BYTES).map_err(|_| invalid(format!("it has {size} bytes")))?,
            leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes: Attributes::new(compression, TimestampType::CreateTime).transactional(is_transactional),
            last_offset_delta: self.count - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id: sequence.map_or(ProducerId::NONE, |sequence| sequence.identity.producer_id),
            producer_epoch: sequence.map_or(ProducerEpoch::NONE, |sequence| sequence.identity.epoch),
            base_sequence: sequence.map_or(-1, |sequence| sequence.base),
            record_count: self.count,
        };
        let with_header = |mut batch: Vec<u8>| {
            replace_header(&mut batch, &header);
            Bytes::from(batch)
        };

        if let Some(records) = compressed {
            return Ok(with_header([&plain[..BATCH_HEADER_BYTES], &records].concat()));
        }
        // This copies only if an earlier request still holds the bytes.
        *plain = with_header(std::mem::take(&mut *plain).into());
        Ok(plain.clone())
    }

    /// The records of a sealed batch. `None` if it is too large for the format.
    pub(super) fn decode(&self) -> Option<Vec<BatchRecord>> {
        let header = |header: RecordHeader| Header { key: header.key_text().into_owned(), value: header.value };
        let records = Records::open(&self.to_batch(Compression::None, None, false).ok()?, usize::MAX).ok()?;
        records
            .map(|record| {
                let Record { timestamp, key, value, headers, .. } = record.ok()?;
                Some(BatchRecord { timestamp, key, value, headers: headers.iter().map(header).collect() })
            })
            .collect()
    }
}

fn field_bytes(field: Option<&[u8]>) -> usize {
    field.map_or(1, |bytes| varint_bytes(bytes.len() as i64) + bytes.len())
}

fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    put_varint(out, field.map_or(-1, |bytes| bytes.len() as i64));
    out.extend_from_slice(field.unwrap_or_default());
}

fn varint_bytes(value: i64) -> usize {
    (zigzag(value) | 1).ilog2() as usize / 7 + 1
}

fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut bits = zigzag(value);
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

#[cfg(test)]
mod tests {
    use thalweg_wire::records::RecordBatchBuilder;

    use super::*;

    #[test]
    fn a_batch_has_the_bytes_of_the_wire_crates_builder_and_decodes_to_its_records() {
        let record = |size: usize| BatchRecord {
            timestamp: Timestamp(1 << ((size + 20) % 50)),
            key: (size > 1).then(|| vec![1; size / 2].into()),
            value: (size > 0).then(|| vec![2; size].into()),
            headers: vec![Header { key: "h".into(), value: None }; size % 3],
        };
        let records: Vec<_> = (0..130).chain([8_191, 8_192]).map(record).collect();
        let mut encoded = EncodedRecords::new();
        records.iter().for_each(|record| encoded.push(record));
        encoded.seal();

        for compression in Compression::ALL {
            let mut builder = RecordBatchBuilder::new(compression);
            for BatchRecord { timestamp, key, value, headers } in &records {
                builder.append(*timestamp, key.as_deref(), value.as_deref(), &vec![("h", None); headers.len()]);
            }
            assert_eq!(encoded.to_batch(compression, None, false).unwrap(), builder.build().unwrap());
        }
        assert_eq!(encoded.decode(), Some(records));
    }
}
