//! A batch that is decompressed once, so that its records can be sent a few at a time.

use std::borrow::Cow;

use bytes::Bytes;
use thalweg_model::Offset;

use super::rewrite::{UnpackedBatch, read_record, replace_header};
use crate::batch::{BATCH_HEADER_BYTES, BatchError, BatchHeader, LOG_OVERHEAD_BYTES};

/// A stored batch with the position of each record.
#[derive(Debug)]
pub struct IndexedBatch {
    header: BatchHeader,
    stored: Bytes,
    /// Decompressed.
    records: Bytes,
    /// Invariant: ascending, and each span holds a valid record.
    spans: Vec<Span>,
}

#[derive(Clone, Copy, Debug)]
struct Span {
    offset_delta: u32,
    start: u32,
    end: u32,
}

impl IndexedBatch {
    /// Has the limits of [`UnpackedBatch::open`], so every position fits into 32 bits.
    ///
    /// # Errors
    /// The header, the compressed data or a record is invalid.
    pub fn open(stored: Bytes) -> Result<IndexedBatch, BatchError> {
        let header = BatchHeader::read(&stored)?;
        let records = match UnpackedBatch::open(&stored)?.records {
            Cow::Borrowed(records) => stored.slice_ref(records),
            Cow::Owned(records) => records.into_boxed_slice().into(),
        };

        let (mut spans, mut rest, mut next_offset) = (Vec::new(), &records[..], header.base_offset);
        for index in 0..header.record_count {
            let start = (records.len() - rest.len()) as u32;
            let record =
                read_record(&mut rest, &header, next_offset).map_err(|error| BatchError::Record { index, error })?;
            let offset_delta = record.offset.since(header.base_offset) as u32;
            spans.push(Span { offset_delta, start, end: (records.len() - rest.len()) as u32 });
            next_offset = record.offset.plus(1);
        }
        spans.shrink_to_fit();
        Ok(IndexedBatch { header, stored, records, spans })
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The memory that it holds.
    pub fn held_bytes(&self) -> usize {
        let unpacked_bytes = if self.header.attributes.compression_id() == 0 { 0 } else { self.records.len() };
        size_of::<IndexedBatch>() + self.stored.len() + unpacked_bytes + size_of_val(&self.spans[..])
    }

    /// The offset and key of each record from `first` on.
    pub fn keys_from(&self, first: Offset) -> impl Iterator<Item = (Offset, Option<&[u8]>)> {
        self.spans_from(first).iter().map(|span| {
            let record = read_record(&mut self.bytes_of(span), &self.header, self.header.base_offset);
            let record = record.expect("the record was read when the batch was opened");
            (record.offset, record.key)
        })
    }

    /// The encoded record at `offset`. `None` if the batch has none there.
    pub fn record(&self, offset: Offset) -> Option<&[u8]> {
        let span = self.spans_from(offset).first()?;
        (i64::from(span.offset_delta) == offset.since(self.header.base_offset)).then(|| self.bytes_of(span))
    }

    /// An uncompressed batch with only the records at the ascending `offsets`, as if compacted.
    ///
    /// Returns the stored batch if all its records are selected, or if it is smaller than a very large selection.
    pub fn select(&self, offsets: &[Offset]) -> Bytes {
        let records = Vec::from_iter(offsets.iter().filter_map(|offset| self.record(*offset)));
        let size = BATCH_HEADER_BYTES + records.iter().map(|record| record.len()).sum::<usize>();
        if records.len() == self.spans.len() || size > self.stored.len().max(SELECTION_BYTES_MAX) {
            return self.stored.clone();
        }

        let mut batch = Vec::with_capacity(size);
        batch.resize(BATCH_HEADER_BYTES, 0);
        records.iter().for_each(|record| batch.extend_from_slice(record));
        let mut header = self.header;
        header.attributes = header.attributes.uncompressed();
        (header.length, header.record_count) = ((size - LOG_OVERHEAD_BYTES) as i32, records.len() as i32);
        replace_header(&mut batch, &header);
        batch.into()
    }

    fn spans_from(&self, first: Offset) -> &[Span] {
        let delta = first.since(self.header.base_offset);
        &self.spans[self.spans.partition_point(|span| i64::from(span.offset_delta) < delta)..]
    }

    fn bytes_of(&self, span: &Span) -> &[u8] {
        &self.records[span.start as usize..span.end as usize]
    }
}

/// A record that compresses well can be larger, uncompressed, than a client accepts in a response.
const SELECTION_BYTES_MAX: usize = 4 << 20;
