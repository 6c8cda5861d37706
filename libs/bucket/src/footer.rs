//! The end of an object: a protobuf footer, then a trailer with its length, its CRC-32C and the format's name.

use prost::Message;
use thalweg_model::late::{self, LateRange};
use thalweg_model::{Offset, Timestamp};
use thalweg_proto::v1::{LateRecords, ObjectEntry, ObjectFooter};

use crate::layout::PartitionFolder;
use crate::{Bucket, BucketError};

/// The bytes that follow an object's data, and the object's entry with the footer's length and checksum.
pub fn seal(footer: &ObjectFooter) -> (Vec<u8>, ObjectEntry) {
    let mut bytes = footer.encode_to_vec();
    let (footer_bytes, footer_crc) = (u32::try_from(bytes.len()).unwrap_or(u32::MAX), crc32c::crc32c(&bytes));
    bytes.extend(footer_bytes.to_be_bytes().into_iter().chain(footer_crc.to_be_bytes()).chain(*MAGIC));
    let own = footer.head.as_ref().and_then(|head| head.newest).unwrap_or_default();
    (bytes, ObjectEntry { footer_bytes, footer_crc, ..own })
}

/// The valid ones of the footer's late records.
pub fn late_ranges(footer: &ObjectFooter) -> Vec<LateRange> {
    let range = |one: &LateRecords| {
        LateRange::new(Offset(one.base_offset)..Offset(one.next_offset), Timestamp(one.arrived_at_ms))
    };
    late::checked(footer.late.iter().map(range))
}

pub fn late_records(range: LateRange) -> LateRecords {
    LateRecords {
        base_offset: range.base_offset.0,
        next_offset: range.next_offset.0,
        arrived_at_ms: range.arrived_at.0,
    }
}

/// Verifies the footer that `entry` describes. Its `head.newest` is then `entry`, with length and checksum.
pub fn decode(key: &str, entry: &ObjectEntry, bytes: &[u8]) -> Result<ObjectFooter, BucketError> {
    let corrupt = |detail| BucketError::Corrupt { key: key.to_owned(), detail };
    if crc32c::crc32c(bytes) != entry.footer_crc {
        return Err(corrupt("its footer has a wrong checksum"));
    }
    let mut footer = ObjectFooter::decode(bytes).map_err(|_| corrupt("its footer cannot be decoded"))?;
    let own = footer.head.as_mut().and_then(|head| head.newest.as_mut());
    let own = own.filter(|own| (own.id, own.data_bytes) == (entry.id, entry.data_bytes));
    let own = own.ok_or_else(|| corrupt("its footer belongs to another object"))?;
    (own.footer_bytes, own.footer_crc) = (entry.footer_bytes, entry.footer_crc);
    Ok(footer)
}

/// One GET.
pub async fn read(bucket: &Bucket, folder: PartitionFolder, entry: &ObjectEntry) -> Result<ObjectFooter, BucketError> {
    let key = folder.key(entry.id.unwrap_or_default());
    if entry.footer_bytes > BYTES_MAX {
        return Err(BucketError::Corrupt { key, detail: "its footer is too long" });
    }
    let range = entry.data_bytes..entry.data_bytes.saturating_add(entry.footer_bytes.into());
    decode(&key, entry, &bucket.get_range(&key, range).await?)
}

pub const BYTES_MAX: u32 = 64 << 20;
pub const TRAILER_BYTES: u64 = 16;
pub(crate) const MAGIC: &[u8; 8] = b"thalweg1";

/// A footer's `configs` include these properties if the leader's own configuration sets them. No metadata backup has them, and their
/// defaults would delete restored records.
pub const NODE_DEFAULTS: [&str; 2] = ["log.cleanup.policy", "log.retention.ms"];
