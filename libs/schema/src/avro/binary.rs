//! The primitives of Avro's binary encoding, and the error of decoding and encoding.

use crate::json_tree::{excerpt, quoted};

/// Boxed, so that results stay small.
pub(super) struct Fault(Box<Cause>);

struct Cause {
    reason: String,
    /// From the inside out, such as `.price`, `[2]`, `.items`.
    steps: Vec<String>,
}

impl Fault {
    #[cold]
    pub(super) fn new(reason: impl Into<String>) -> Fault {
        Fault(Box::new(Cause { reason: reason.into(), steps: Vec::new() }))
    }

    #[cold]
    pub(super) fn in_field(mut self, name: &str) -> Fault {
        self.0.steps.push(format!(".{name}"));
        self
    }

    #[cold]
    pub(super) fn in_item(mut self, position: usize) -> Fault {
        self.0.steps.push(format!("[{position}]"));
        self
    }

    #[cold]
    pub(super) fn in_entry(mut self, key: &str) -> Fault {
        self.0.steps.push(format!("[{}]", quoted(&excerpt(key))));
        self
    }

    pub(super) fn depth(&self) -> usize {
        self.0.steps.len()
    }

    pub(super) fn describe(&self, root_name: &str) -> String {
        let path = self.0.steps.iter().rev().fold(root_name.to_owned(), |path, step| path + step);
        match path.trim_start_matches('.') {
            "" => self.0.reason.clone(),
            path => format!("{path}: {}", self.0.reason),
        }
    }
}

/// The bytes that are not read yet.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        let mut zigzag = 0u64;
        for (position, &byte) in self.0.iter().enumerate() {
            if position == 9 && byte > 1 {
                return Err(Fault::new("a number has more than 64 bits"));
            }
            zigzag |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                self.0 = &self.0[position + 1..];
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        Err(Fault::new(TOO_SHORT))
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i32, Fault> {
        i32::try_from(self.long()?).map_err(|_| Fault::new("an int has more than 32 bits"))
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [0] => Ok(false),
            [1] => Ok(true),
            [other] => Err(Fault::new(format!("a boolean is {other} instead of 0 or 1"))),
        }
    }

    /// A position among `count` symbols or branches.
    #[inline]
    pub(super) fn position(&mut self, count: usize, what: &str) -> Result<usize, Fault> {
        let position = self.long()?;
        let valid = usize::try_from(position).ok().filter(|&position| position < count);
        valid.ok_or_else(|| Fault::new(format!("the bytes name {what} {position}, and the schema has {count}")))
    }

    /// The count of items in the next block of an array or map. 0 ends it.
    #[inline]
    pub(super) fn block(&mut self) -> Result<u64, Fault> {
        let count = self.long()?;
        if count < 0 {
            // The size in bytes, for readers that skip the block.
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }

    #[inline]
    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| Fault::new("a string is not UTF-8"))
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = usize::try_from(self.long()?).map_err(|_| Fault::new("a length is negative"))?;
        self.take(length)
    }

    #[inline]
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        self.0.split_off(..length).ok_or_else(|| Fault::new(TOO_SHORT))
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(|| Fault::new(TOO_SHORT))?;
        self.0 = rest;
        Ok(*bytes)
    }
}

pub(super) fn put_long(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

pub(super) fn put_count(out: &mut Vec<u8>, count: usize) {
    put_long(out, count as i64);
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

const TOO_SHORT: &str = "the bytes end before the value does";
