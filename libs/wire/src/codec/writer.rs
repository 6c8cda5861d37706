//! Writes lengths, counts and tagged fields.

use bytes::{BufMut, BytesMut};
use thalweg_model::limits::STRING_BYTES_MAX;

use super::{Context, EncodeError, Field};

/// Collects the tagged fields of one struct, then writes them with their count.
#[derive(Default)]
pub struct TagWriter {
    count: u32,
    body: BytesMut,
}

impl TagWriter {
    /// Tags must come in ascending order.
    ///
    /// # Errors
    /// As [`Field::write`].
    pub fn add(&mut self, tag: u32, value: &impl Field, cx: Context, nullable: bool) -> Result<(), EncodeError> {
        let start = self.body.len();
        put_uvarint(&mut self.body, tag);
        let length_at = self.body.len();
        self.body.put_u8(0);
        let length = value
            .write(&mut self.body, cx, nullable)
            .and_then(|()| length_u32(self.body.len() - length_at - 1))
            .inspect_err(|_| self.body.truncate(start))?;
        set_uvarint(&mut self.body, length_at, length);
        self.count += 1;
        Ok(())
    }

    /// Appends the count and the fields that `collect` adds to `out`, without a buffer in between.
    pub(super) fn append_to(
        out: &mut BytesMut,
        collect: impl FnOnce(&mut TagWriter) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let count_at = out.len();
        out.put_u8(0);
        let mut tags = TagWriter { count: 0, body: std::mem::take(out) };
        let result = collect(&mut tags);
        *out = tags.body;
        if tags.count > 0 {
            set_uvarint(out, count_at, tags.count);
        }
        result
    }

    pub fn finish(self, out: &mut BytesMut) {
        put_uvarint(out, self.count);
        out.put_slice(&self.body);
    }
}

/// Replaces the byte at `at` with an unsigned LEB128.
fn set_uvarint(out: &mut BytesMut, at: usize, value: u32) {
    if value < 0x80 {
        out[at] = value as u8;
        return;
    }
    let end = out.len();
    put_uvarint(out, value);
    let width = out.len() - end;
    // The number moves in front of the byte that it replaces, and the rest moves over that byte.
    out[at..].rotate_right(width);
    out.copy_within(at + width + 1.., at + width);
    out.truncate(end + width - 1);
}

/// Appends an unsigned LEB128.
pub(crate) fn put_uvarint(out: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Appends an array's count, or null.
pub(crate) fn array_count(out: &mut BytesMut, count: Option<usize>, flexible: bool) -> Result<(), EncodeError> {
    match (count, flexible) {
        (None, true) => put_uvarint(out, 0),
        (Some(count), true) => put_uvarint(out, compact(count)?),
        (None, false) => out.put_i32(-1),
        (Some(count), false) => out.put_i32(length_i32(count)?),
    }
    Ok(())
}

/// Appends a byte field, or null.
pub(crate) fn raw_bytes(out: &mut BytesMut, bytes: Option<&[u8]>, flexible: bool) -> Result<(), EncodeError> {
    array_count(out, bytes.map(<[u8]>::len), flexible)?;
    out.put_slice(bytes.unwrap_or_default());
    Ok(())
}

/// Appends a string, or null.
pub(crate) fn string(out: &mut BytesMut, text: Option<&str>, flexible: bool) -> Result<(), EncodeError> {
    let length = text.map(str::len);
    match (length, flexible) {
        (None, true) => put_uvarint(out, 0),
        (Some(length), true) if length > STRING_BYTES_MAX => return Err(EncodeError::TooLong { length }),
        (Some(length), true) => put_uvarint(out, compact(length)?),
        (None, false) => out.put_i16(-1),
        (Some(length), false) => out.put_i16(i16::try_from(length).map_err(|_| EncodeError::TooLong { length })?),
    }
    out.put_slice(text.unwrap_or_default().as_bytes());
    Ok(())
}

fn compact(length: usize) -> Result<u32, EncodeError> {
    // Kafka reads lengths as signed 32-bit.
    length_i32(length).map(|length| length.unsigned_abs() + 1)
}

fn length_i32(length: usize) -> Result<i32, EncodeError> {
    i32::try_from(length).map_err(|_| EncodeError::TooLong { length })
}

fn length_u32(length: usize) -> Result<u32, EncodeError> {
    length_i32(length).map(i32::unsigned_abs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_of_any_width_replaces_its_placeholder() {
        for value in [0, 0x7f, 0x80, 0x3fff, 0x4000, u32::MAX] {
            for rest in [&b""[..], b"r", b"the rest"] {
                let mut expected = BytesMut::from(&b"ab"[..]);
                put_uvarint(&mut expected, value);
                expected.put_slice(rest);
                let mut out = BytesMut::from(&[b"ab\0", rest].concat()[..]);
                set_uvarint(&mut out, 2, value);
                assert_eq!(out, expected);
            }
        }
    }
}
