//! Finds a record by its time within one batch.

use std::ops::Range;

use bytes::Bytes;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::batch::verify_crc;
use thalweg_wire::records::{Records, stored_unpacked_bytes_max};
use thalweg_world::disk::DiskFile;

use crate::error::ReadError;
use crate::segment::batch_walk::FoundBatch;

/// A record found by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp: Timestamp,
    pub offset: Offset,
    /// The epoch of the batch that holds the record.
    pub leader_epoch: LeaderEpoch,
}

/// The first record of a batch, from `from` on, whose timestamp is at least `timestamp`.
///
/// # Errors
/// [`ReadError::Corrupt`]: the batch is damaged, does not decode, or unpacks to more than a client may send.
pub(crate) fn first_at_least(
    file: &dyn DiskFile,
    found: &FoundBatch,
    timestamp: Timestamp,
    from: Offset,
) -> Result<Option<TimestampOffset>, ReadError> {
    for record in read(file, found)? {
        let record = record.map_err(|_| corrupt(found))?;
        if record.timestamp >= timestamp && record.offset >= from {
            let (offset, leader_epoch) = (record.offset, found.header.leader_epoch);
            return Ok(Some(TimestampOffset { timestamp: record.timestamp, offset, leader_epoch }));
        }
    }
    Ok(None)
}

/// The largest timestamp of a batch's records within `offsets`.
///
/// # Errors
/// As [`first_at_least`].
pub(crate) fn largest_within(
    file: &dyn DiskFile,
    found: &FoundBatch,
    offsets: &Range<Offset>,
) -> Result<Option<Timestamp>, ReadError> {
    let mut largest = None;
    for record in read(file, found)? {
        let record = record.map_err(|_| corrupt(found))?;
        largest = largest.max(offsets.contains(&record.offset).then_some(record.timestamp));
    }
    Ok(largest)
}

fn read(file: &dyn DiskFile, found: &FoundBatch) -> Result<Records, ReadError> {
    let mut bytes = vec![0; found.header.size_bytes()];
    if file.read_at(&mut bytes, found.position)? < bytes.len() || verify_crc(&bytes).is_err() {
        return Err(corrupt(found));
    }
    Records::open(&Bytes::from(bytes), stored_unpacked_bytes_max(&found.header)).map_err(|_| corrupt(found))
}

fn corrupt(found: &FoundBatch) -> ReadError {
    ReadError::Corrupt { offset: found.header.base_offset }
}
