//! Reads the BER of PKCS #12 files. Unlike certificates, they can exceed 64 KiB, and some have indefinite lengths (X.690).

use super::StoreError::{self, Malformed};
use crate::der::{INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE};

/// The elements that are not read yet.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_at(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The contents of the next element, which must have this tag.
    pub(super) fn enter(&mut self, tag: u8) -> Result<Reader<'a>, StoreError> {
        if self.is_at(tag) { self.take(DEPTH_MAX).map(Reader).ok_or(Malformed) } else { Err(Malformed) }
    }

    /// A sequence that starts with an object identifier: the identifier, and the other elements.
    pub(super) fn identified(&mut self) -> Result<(&'a [u8], Reader<'a>), StoreError> {
        let mut fields = self.enter(SEQUENCE)?;
        Ok((fields.enter(OBJECT_IDENTIFIER)?.0, fields))
    }

    pub(super) fn integer(&mut self) -> Result<u32, StoreError> {
        number(self.enter(INTEGER)?.0).ok_or(Malformed)
    }

    /// An octet string with this tag, whole or in pieces.
    pub(super) fn octets(&mut self, tag: u8) -> Result<Vec<u8>, StoreError> {
        if self.is_at(tag) {
            return Ok(self.enter(tag)?.0.to_vec());
        }
        let (mut pieces, mut whole) = (self.enter(tag | CONSTRUCTED)?, Vec::new());
        while !pieces.is_empty() {
            whole.extend_from_slice(pieces.enter(OCTET_STRING)?.0);
        }
        Ok(whole)
    }

    fn take(&mut self, depth_left: u8) -> Option<&'a [u8]> {
        let (&[_, first], rest) = self.0.split_first_chunk::<2>()?;
        let (contents, rest) = match first {
            0..=0x7f => rest.split_at_checked(usize::from(first))?,
            0x80 => {
                let mut inner = Reader(rest);
                while !inner.0.starts_with(&[0, 0]) {
                    inner.take(depth_left.checked_sub(1)?)?;
                }
                (&rest[..rest.len() - inner.0.len()], &inner.0[2..])
            }
            _ => {
                let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                rest.split_at_checked(usize::try_from(number(length)?).ok()?)?
            }
        };
        self.0 = rest;
        Some(contents)
    }
}

/// Big-endian and unsigned.
pub(super) fn number(bytes: &[u8]) -> Option<u32> {
    bytes.iter().try_fold(0_u32, |sum, byte| Some(sum.checked_mul(256)? | u32::from(*byte)))
}

const CONSTRUCTED: u8 = 0x20;
const DEPTH_MAX: u8 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indefinite_lengths_are_read_to_a_bounded_depth() {
        let mut reader = Reader(b"\x30\x80\x24\x80\x04\x02\0\0\x04\x01b\0\0\0\0\x02\x01\x07");
        assert_eq!(reader.enter(SEQUENCE).unwrap().octets(OCTET_STRING).unwrap(), b"\0\0b");
        assert_eq!(reader.integer().unwrap(), 7);
        assert!(Reader(&b"\x30\x80".repeat(1 << 20)).enter(SEQUENCE).is_err());
    }
}
