//! Borrows the keys, values and headers of a batch's records.

use super::rewrite::{take_nullable, take_varint};
use super::{RecordError, UnpackedBatch};

#[derive(Clone, Copy, Debug)]
pub struct RecordFields<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Encoded, without their count.
    headers: &'a [u8],
}

impl UnpackedBatch<'_> {
    /// For a batch that passed [`check_produced`](super::check_produced). Otherwise it ends at the first unreadable record.
    #[inline]
    pub fn fields(&self) -> impl Iterator<Item = RecordFields<'_>> {
        let mut rest = &*self.records;
        std::iter::from_fn(move || RecordFields::take(&mut rest).ok())
    }
}

impl<'a> RecordFields<'a> {
    #[inline]
    fn take(rest: &mut &'a [u8]) -> Result<RecordFields<'a>, RecordError> {
        let mut fields = take_nullable(rest)?.and_then(|body| body.get(1..)).ok_or(RecordError::Truncated)?;
        take_varint(&mut fields)?; // timestamp delta
        take_varint(&mut fields)?; // offset delta
        let (key, value) = (take_nullable(&mut fields)?, take_nullable(&mut fields)?);
        take_varint(&mut fields)?; // header count
        Ok(RecordFields { key, value, headers: fields })
    }

    /// The value of the last header with this name, unless it is null.
    #[inline]
    pub fn last_header(&self, name: &str) -> Option<&'a [u8]> {
        let (mut rest, mut last) = (self.headers, None);
        while !rest.is_empty() {
            let (key, value) = (take_nullable(&mut rest).ok()?, take_nullable(&mut rest).ok()?);
            if key == Some(name.as_bytes()) {
                last = value;
            }
        }
        last
    }
}
