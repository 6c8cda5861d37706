//! The verified batches of one object, and what its footer says about them.

use bytes::Bytes;
use thalweg_model::clock::TOLERANCE_MS;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_proto::v1::{EpochStart, LateRecords, ObjectChunk, ObjectEntry, ObjectId};
use thalweg_wire::batch::{BatchHeader, Batches, checksum_append, verify_crc};

/// Consecutive batches. Without any, the object records only a new head.
#[derive(Clone, Debug)]
pub struct ObjectData {
    pub(super) base_offset: Offset,
    pub(super) end_offset: Offset,
    pub(crate) buffers: Vec<Bytes>,
    /// Each begins at the offset where the one before ends, so a gap belongs to the chunk after it.
    pub(crate) chunks: Vec<ObjectChunk>,
    pub(crate) epochs: Vec<EpochStart>,
    /// Of all batches. The chunks' timestamps leave out markers and batches without records.
    pub(super) latest_timestamp: Timestamp,
}

/// The local log is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the batch at offset {offset} {detail}")]
pub struct BadBatch {
    pub offset: Offset,
    pub detail: &'static str,
}

impl ObjectData {
    /// The first batch may begin below `base_offset`, because DeleteRecords can cut within a batch.
    pub fn new(base_offset: Offset) -> ObjectData {
        ObjectData {
            base_offset,
            end_offset: base_offset,
            buffers: Vec::new(),
            chunks: Vec::new(),
            epochs: Vec::new(),
            latest_timestamp: Timestamp::NONE,
        }
    }

    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    pub fn size_bytes(&self) -> u64 {
        self.chunks.last().map_or(0, |last| last.position + u64::from(last.bytes))
    }

    /// As the object's own footer has it.
    pub(crate) fn entry(&self, id: ObjectId, bytes_before: u64, late: &[LateRecords], now: Timestamp) -> ObjectEntry {
        let is_plausible = self.latest_timestamp.0 >= 0 && self.latest_timestamp.ms_since(now) <= TOLERANCE_MS;
        let max_timestamp = self.chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(-1);
        let dated_ms = if is_plausible { self.latest_timestamp.0 } else { now.0 };
        // An object without timestamps already has the time of its upload.
        let arrivals = late.iter().filter(|_| max_timestamp >= 0).map(|one| one.arrived_at_ms.min(now.0));
        ObjectEntry {
            id: Some(id),
            base_offset: self.base_offset.0,
            end_offset: self.end_offset.0,
            bytes_before,
            data_bytes: self.size_bytes(),
            footer_bytes: 0,
            footer_crc: 0,
            max_timestamp,
            expiry_time_ms: arrivals.fold(dated_ms, i64::max),
            uploaded_at_ms: now.0,
        }
    }

    /// Adds whole batches. `epoch_for` gives the log's epoch at an offset: no checksum covers a batch's own.
    ///
    /// # Errors
    /// The data must be dropped.
    pub fn push(
        &mut self,
        batches: Bytes,
        may_have_gaps: bool,
        epoch_for: impl Fn(Offset) -> Option<LeaderEpoch>,
    ) -> Result<(), BadBatch> {
        for batch in Batches::new(&batches) {
            let offset = self.end_offset;
            let bad = |detail| BadBatch { offset, detail };
            let (header, bytes) = batch.map_err(|_| bad("has no valid header"))?;
            verify_crc(bytes).map_err(|_| bad("has a wrong checksum"))?;
            let end = header.base_offset.0.checked_add(i64::from(header.last_offset_delta) + 1);
            let overlaps = header.base_offset < offset && !self.chunks.is_empty();
            if end.is_none_or(|end| end <= offset.0) || overlaps || (header.base_offset > offset && !may_have_gaps) {
                return Err(bad("does not follow the one before it"));
            }
            if epoch_for(header.last_offset()).is_some_and(|epoch| epoch != header.leader_epoch) {
                return Err(bad("has a wrong leader epoch"));
            }
            self.add(&header, bytes);
        }
        self.buffers.push(batches);
        Ok(())
    }

    fn add(&mut self, header: &BatchHeader, batch: &[u8]) {
        if self.chunks.last().is_none_or(|last| last.bytes as usize + batch.len() > CHUNK_BYTES) {
            let (position, base_offset) = (self.size_bytes(), self.end_offset.0);
            self.chunks.push(ObjectChunk { position, bytes: 0, crc: 0, base_offset, max_timestamp: -1 });
        }
        let chunk = self.chunks.last_mut().expect("there is a chunk by now");
        chunk.bytes += u32::try_from(batch.len()).expect("a batch's length has 31 bits");
        chunk.crc = checksum_append(chunk.crc, batch);
        if header.record_count > 0 && !header.is_control() {
            chunk.max_timestamp = chunk.max_timestamp.max(header.max_timestamp.0);
        }
        if header.leader_epoch.0 > self.epochs.last().map_or(-1, |last| last.epoch) {
            self.epochs.push(EpochStart { epoch: header.leader_epoch.0, start_offset: self.end_offset.0 });
        }
        self.latest_timestamp = self.latest_timestamp.max(header.max_timestamp);
        self.end_offset = header.next_offset();
    }
}

/// Only a chunk of one batch is larger.
pub const CHUNK_BYTES: usize = 4 << 20;
