//! `.txnindex`: the transactions that were aborted by a marker in this segment (KIP-98).
//!
//! An entry is 34 bytes, big endian: version (0), producer id, first offset, offset of the marker,
//! last stable offset once the marker was there. In the order of markers (Kafka's TransactionIndex).
//!
//! The file has no checksum, and a missing file is a valid empty index. So each producer snapshot stores a digest of every index,
//! recovery rebuilds those that differ, and readers use a copy in memory.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_model::{Offset, ProducerId};

use crate::index::entry_file::EntryFile;
use crate::partition_dir::{PartitionDir, TXN_INDEX};

/// A segment's transaction index. The file exists only if there is an entry.
#[derive(Debug)]
pub(crate) struct TxnIndex {
    file: EntryFile,
    /// `None` until the file is read.
    entries: Arc<Mutex<Option<Vec<AbortedTxn>>>>,
}

/// [`TxnIndex::digest`] by segment base offset, without empty indexes.
pub(crate) type Digests = BTreeMap<Offset, u64>;

/// A transaction that a `read_committed` consumer must skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
    /// The last stable offset right after the marker, exclusive.
    pub last_stable_offset: Offset,
}

impl TxnIndex {
    pub(crate) fn unopened(partition_dir: &Arc<PartitionDir>, base_offset: Offset) -> TxnIndex {
        TxnIndex {
            file: EntryFile::unopened(partition_dir, base_offset, TXN_INDEX, ENTRY_LEN as u32),
            entries: Arc::default(),
        }
    }

    /// Takes the entries of `other`, which is the same index, instead of reading the file again.
    pub(crate) fn share_entries(&mut self, other: &TxnIndex) {
        self.entries = Arc::clone(&other.entries);
    }

    pub(crate) fn file(&self) -> &EntryFile {
        &self.file
    }

    pub(crate) fn load(&self) -> io::Result<()> {
        self.with_entries(|_| ())
    }

    pub(crate) fn entries(&self) -> io::Result<Vec<AbortedTxn>> {
        self.with_entries(|entries| entries.clone())
    }

    /// Adds the transactions that overlap `from..to` to `found`. Returns whether later indexes can be skipped.
    pub(crate) fn collect(&self, from: Offset, to: Offset, found: &mut Vec<AbortedTxn>) -> io::Result<bool> {
        self.with_entries(|entries| {
            for entry in &entries[entries.partition_point(|entry| entry.last_offset < from)..] {
                if entry.first_offset < to {
                    found.push(*entry);
                }
                if entry.last_stable_offset >= to {
                    return true;
                }
            }
            false
        })
    }

    /// A checksum of the entries whose marker is below `end`. Digests add up when segments are merged; 0 for no entries.
    pub(crate) fn digest(&self, end: Offset) -> io::Result<u64> {
        self.with_entries(|entries| {
            let below = entries.iter().take_while(|entry| entry.last_offset < end);
            below.map(|entry| 1 << 32 | u64::from(crc32c::crc32c(&encode(&[*entry])))).fold(0, u64::wrapping_add)
        })
    }

    pub(crate) fn append(&self, new: &[AbortedTxn]) -> io::Result<()> {
        // Loaded first, so that no reader loads the new entries from the file as well.
        self.load()?;
        self.file.append(&encode(new))?;
        self.with_entries(|entries| entries.extend_from_slice(new))
    }

    /// Makes the index hold exactly `wanted`; returns whether it had to change.
    pub(crate) fn replace(&self, wanted: Vec<AbortedTxn>) -> io::Result<bool> {
        let kept = self.with_entries(|entries| entries.iter().zip(&wanted).take_while(|(a, b)| a == b).count())?;
        let is_changed = kept != wanted.len() || kept != self.file.count()? as usize;
        if is_changed {
            self.file.replace_from(u32::try_from(kept).unwrap_or(u32::MAX), &encode(&wanted[kept..]))?;
        }
        self.with_entries(|entries| *entries = wanted)?;
        Ok(is_changed)
    }

    fn with_entries<T>(&self, use_entries: impl FnOnce(&mut Vec<AbortedTxn>) -> T) -> io::Result<T> {
        let lock = || self.entries.lock();
        let mut entries = lock();
        if entries.is_none() {
            // Network threads take this lock, so its holder must not wait for the disk.
            drop(entries);
            let read = self.read_file();
            entries = lock();
            // The writer loads the entries before it changes the file, so the first result is current.
            if entries.is_none() {
                *entries = Some(read?);
            }
        }
        Ok(use_entries(entries.get_or_insert_default()))
    }

    /// Entries up to the first that is invalid or out of order.
    fn read_file(&self) -> io::Result<Vec<AbortedTxn>> {
        let count = self.file.count()?;
        let mut entries: Vec<AbortedTxn> = Vec::new();
        let mut bytes = [0; CHUNK as usize * ENTRY_LEN];
        let mut first = 0;
        while first < count {
            let here = CHUNK.min(count - first);
            let bytes = &mut bytes[..here as usize * ENTRY_LEN];
            self.file.read(first, bytes)?;
            for entry in bytes.as_chunks::<ENTRY_LEN>().0 {
                match decode(entry)
                    .filter(|entry| entries.last().is_none_or(|last| last.last_offset < entry.last_offset))
                {
                    Some(entry) => entries.push(entry),
                    None => return Ok(entries),
                }
            }
            first += here;
        }
        Ok(entries)
    }
}

pub(crate) fn encode(entries: &[AbortedTxn]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * ENTRY_LEN);
    for entry in entries {
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        for word in [entry.producer_id.0, entry.first_offset.0, entry.last_offset.0, entry.last_stable_offset.0] {
            bytes.extend_from_slice(&word.to_be_bytes());
        }
    }
    bytes
}

fn decode(bytes: &[u8]) -> Option<AbortedTxn> {
    let word = |at: usize| bytes[at..at + 8].iter().fold(0u64, |word, byte| word << 8 | u64::from(*byte)).cast_signed();
    let entry = AbortedTxn {
        producer_id: ProducerId(word(2)),
        first_offset: Offset(word(10)),
        last_offset: Offset(word(18)),
        last_stable_offset: Offset(word(26)),
    };
    let sane =
        entry.producer_id.is_some() && Offset::ZERO <= entry.first_offset && entry.first_offset <= entry.last_offset;
    (bytes[..2] == VERSION.to_be_bytes() && sane).then_some(entry)
}

pub(crate) const ENTRY_LEN: usize = 34;
const VERSION: i16 = 0;
const CHUNK: u32 = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;
    use thalweg_world::disk::SimDisk;

    #[test]
    fn entries_read_back_until_one_is_unreadable() {
        let partition_dir = Arc::new(PartitionDir::new(Arc::new(SimDisk::new()), PathBuf::from("/")));
        let entry = |i: i64| AbortedTxn {
            producer_id: ProducerId(i),
            first_offset: Offset(10 * i),
            last_offset: Offset(10 * i + 5),
            last_stable_offset: Offset(10 * i + 6),
        };
        let index = TxnIndex::unopened(&partition_dir, Offset(0));
        let all: Vec<AbortedTxn> = (0..150).map(entry).collect();
        index.append(&all[..70]).unwrap();
        index.append(&all[70..]).unwrap();
        assert_eq!(index.entries().unwrap(), all);
        index.file().append(&[1; ENTRY_LEN]).unwrap();
        assert_eq!(index.entries().unwrap(), all);
    }
}
