//! The header that registry serializers put before a key or value: a zero byte and the schema id.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Frame<'a> {
    pub id: i32,
    /// For Protobuf, this starts with the indexes of the message.
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    pub fn new(id: i32, payload: &'a [u8]) -> Frame<'a> {
        Frame { id, payload }
    }

    /// `None` if the bytes do not start with the header.
    pub fn parse(bytes: &'a [u8]) -> Option<Frame<'a>> {
        let (id, payload) = bytes.strip_prefix(&[MAGIC])?.split_first_chunk()?;
        Some(Frame { id: i32::from_be_bytes(*id), payload })
    }

    pub fn to_bytes(self) -> Vec<u8> {
        [&[MAGIC], &self.id.to_be_bytes()[..], self.payload].concat()
    }
}

const MAGIC: u8 = 0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_big_endian_after_a_zero_byte() {
        assert_eq!(Frame::new(258, b"x").to_bytes(), b"\0\0\0\x01\x02x");
        assert_eq!(Frame::parse(b"\0\0\0\x01\x02"), Some(Frame::new(258, b"")));
        assert_eq!(Frame::parse(b"\0\0\0\x01"), None);
        assert_eq!(Frame::parse(b"\x01\0\0\x01\x02"), None);
    }
}
