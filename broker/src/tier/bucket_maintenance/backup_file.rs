//! Reads the frames of a backup file, as `recovery.proto` describes it, without decoding its records.

use prost::Message;
use thalweg_proto::v1::BackupHeader;

/// The header and the bytes after it. `None` if `file` does not start with an intact header.
pub(super) fn split_header(file: &[u8]) -> Option<(BackupHeader, &[u8])> {
    let (header, rest) = split_frame(file.strip_prefix(MAGIC)?)?;
    Some((BackupHeader::decode(header).ok()?, rest))
}

/// The file's Raft index, if it holds exactly the records that its header counts.
pub(super) fn verified_index(file: &[u8]) -> Option<u64> {
    let (header, records) = split_header(file)?;
    let rest = (0..header.record_count).try_fold(records, |rest, _| Some(split_frame(rest)?.1))?;
    rest.is_empty().then_some(header.index)
}

fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (crc, rest) = rest.split_first_chunk()?;
    let (frame, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    (crc32c::crc32c(frame) == u32::from_be_bytes(*crc)).then_some((frame, rest))
}

pub(super) const MAGIC: &[u8] = b"thalweg backup 1\n";
