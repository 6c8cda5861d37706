//! Turns the bytes of a text file into text.

use std::borrow::Cow;

/// Reads UTF-8, or UTF-16 with a byte-order mark, and removes the mark. Returns `None` if a byte is invalid.
pub fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    (!has_errors).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_bytes_are_not_replaced() {
        for bytes in [&b"caf\xe9"[..], b"\xef\xbb\xbf\xff", b"\xff\xfea\0b", b"\xfe\xff\xd8\0\0a"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }
}
