//! Reads and verifies all records of an object.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_model::{Offset, ProducerId};
use thalweg_proto::v1::{ObjectChunk, ObjectEntry, ObjectFooter};
use thalweg_wire::batch::{Batches, verify_crc};

use crate::layout::PartitionFolder;
use crate::{Bucket, BucketError, footer};

/// An intact object.
pub struct Scanned {
    pub footer: ObjectFooter,
    /// The transactions that end in this object and may have begun before it, each with the offset of its marker.
    pub continued: Vec<(ProducerId, Offset)>,
}

/// Holds one chunk in memory at a time.
pub async fn object(bucket: &Bucket, folder: PartitionFolder, entry: &ObjectEntry) -> Result<Scanned, BucketError> {
    let (footer, key) = (footer::read(bucket, folder, entry).await?, folder.key(entry.id.unwrap_or_default()));
    let (mut may_continue, mut continued) = (BTreeMap::new(), Vec::new());
    for listed in &footer.chunks {
        let records = chunk(bucket, &key, *listed).await?;
        for (header, _) in Batches::new(&records).flatten().filter(|(header, _)| header.is_transactional()) {
            let is_open =
                may_continue.entry(header.producer_id).or_insert(!header.is_control() && header.base_sequence != 0);
            if header.is_control() && std::mem::take(is_open) {
                continued.push((header.producer_id, header.base_offset));
            }
        }
    }
    Ok(Scanned { footer, continued })
}

/// Whole batches with correct checksums.
pub async fn chunk(bucket: &Bucket, key: &str, chunk: ObjectChunk) -> Result<Bytes, BucketError> {
    let records = bucket.get_range(key, chunk.position..chunk.position.saturating_add(chunk.bytes.into())).await?;
    let verified = tokio::task::spawn_blocking(move || {
        let is_intact = crc32c::crc32c(&records) == chunk.crc
            && Batches::new(&records).all(|batch| batch.is_ok_and(|(_, batch)| verify_crc(batch).is_ok()));
        is_intact.then_some(records)
    });
    let verified = verified.await.map_err(|error| BucketError::Unavailable(error.to_string()))?;
    verified.ok_or_else(|| BucketError::Corrupt { key: key.to_owned(), detail: "a chunk has a wrong checksum" })
}
