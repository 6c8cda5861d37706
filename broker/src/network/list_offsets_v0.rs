//! Answers ListOffsets version 0 as version 1. Kafka 4 has removed it, but older Burrow sends it whatever ApiVersions lists.
//!
//! A partition gets at most one offset. For a timestamp it is that of version 1, not the start of a segment.

use bytes::{BufMut, Bytes};

/// The request in version 1. `None` for any other request, and for a malformed one.
pub(super) fn upgrade_request(frame: &[u8]) -> Option<Bytes> {
    let rest = &mut frame.strip_prefix(&[0, KEY, 0, 0])?;
    let mut out = vec![0, KEY, 0, 1];
    // The correlation id, the client id and the replica id.
    copy::<4>(rest, &mut out)?;
    copy_string(rest, &mut out)?;
    copy::<4>(rest, &mut out)?;
    // The partition and the timestamp, without the number of offsets.
    copy_topics(rest, &mut out, |partition: &[u8; 16], out| out.put_slice(&partition[..12]))?;
    rest.is_empty().then(|| out.into())
}

/// A whole response frame of version 1, in version 0.
pub(super) fn downgrade_response(frame: &[u8]) -> Option<Bytes> {
    let (rest, mut out) = (&mut &*frame, Vec::with_capacity(frame.len()));
    // The size and the correlation id.
    copy::<8>(rest, &mut out)?;
    copy_topics(rest, &mut out, |partition: &[u8; 22], out| {
        let (index_and_error, offset) = (&partition[..6], &partition[14..]);
        let is_found = offset != (-1_i64).to_be_bytes();
        out.put_slice(index_and_error);
        out.put_i32(is_found.into());
        out.put_slice(if is_found { offset } else { &[] });
    })?;
    let size = i32::try_from(out.len() - 4).ok()?;
    out[..4].copy_from_slice(&size.to_be_bytes());
    Some(out.into())
}

/// `convert` writes each partition, which has `N` bytes in the input.
fn copy_topics<const N: usize>(
    rest: &mut &[u8],
    out: &mut Vec<u8>,
    convert: impl Fn(&[u8; N], &mut Vec<u8>),
) -> Option<()> {
    for _ in 0..i32::from_be_bytes(copy(rest, out)?) {
        copy_string(rest, out)?;
        for _ in 0..i32::from_be_bytes(copy(rest, out)?) {
            convert(&take(rest)?, out);
        }
    }
    Some(())
}

fn copy_string(rest: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let length = usize::try_from(i16::from_be_bytes(copy(rest, out)?)).unwrap_or(0);
    out.put_slice(rest.split_off(..length)?);
    Some(())
}

fn copy<const N: usize>(rest: &mut &[u8], out: &mut Vec<u8>) -> Option<[u8; N]> {
    take(rest).inspect(|bytes: &[u8; N]| out.put_slice(bytes))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

const KEY: u8 = 2;
