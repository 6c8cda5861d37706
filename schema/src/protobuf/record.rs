//! What reading and writing records share: message indexes, limits and errors.

use prost::encoding::{decode_varint, encode_varint};

use super::excerpt;
use super::model::{Model, Shape};
use crate::limits::DEPTH_MAX;
use crate::{Error, Result};

/// Returns the message and its bytes. A payload starts with a count and that many positions, all zigzag varints.
pub(super) fn split_indexes<'a>(model: &Model, mut payload: &'a [u8]) -> Result<(usize, &'a [u8])> {
    let mut next = || {
        let number = decode_varint(&mut payload).ok().filter(|zigzag| zigzag % 2 == 0);
        number.and_then(|zigzag| usize::try_from(zigzag / 2).ok()).ok_or_else(|| {
            Error::InvalidRecord("the record does not start with valid Protobuf message indexes".to_owned())
        })
    };
    let count = next()?;
    let (mut message, mut candidates) = (0, &model.top);
    for _ in 0..count.max(1) {
        let index = if count == 0 { 0 } else { next()? };
        let is_declared = |message: &&usize| model.messages[**message].shape != Shape::MapEntry;
        // Some clients do not count the entries of maps, and no record is such an entry.
        let found =
            candidates.get(index).filter(is_declared).or_else(|| candidates.iter().filter(is_declared).nth(index));
        message = *found.ok_or_else(|| Error::InvalidRecord(format!("the schema has no message at index {index}")))?;
        candidates = &model.messages[message].nested;
    }
    Ok((message, payload))
}

pub(super) fn indexes(model: &Model, message: usize) -> Vec<u8> {
    let mut path = Vec::new();
    let mut candidates = &model.top;
    // A message comes before its nested messages, and those before its next sibling.
    while let Some(index) = candidates.iter().rposition(|candidate| *candidate <= message) {
        path.push(index);
        candidates = &model.messages[candidates[index]].nested;
    }
    if path == [0] {
        return vec![0];
    }
    let mut bytes = Vec::new();
    [path.len()].iter().chain(&path).for_each(|number| encode_varint(*number as u64 * 2, &mut bytes));
    bytes
}

/// The name may omit the package.
pub(super) fn message_named(model: &Model, name: Option<&str>) -> Result<usize> {
    let declared = || model.own().filter(|message| model.messages[*message].shape != Shape::MapEntry);
    let Some(name) = name else {
        let first = split_indexes(model, &[0]).map(|(message, _)| message);
        return first.map_err(|_| Error::InvalidRecord("the schema declares no message".to_owned()));
    };
    let by_full_name = declared().find(|message| model.messages[*message].name == name.trim_start_matches('.'));
    by_full_name.or_else(|| declared().find(|message| model.short_name(*message) == name)).ok_or_else(|| {
        let names: Vec<&str> = declared().map(|message| model.short_name(message)).collect();
        let (name, names) = (excerpt(name), excerpt(&names.join(", ")));
        Error::InvalidRecord(format!("the schema has no message `{name}`; its messages are: {names}"))
    })
}

pub(super) type Outcome<T> = std::result::Result<T, Fault>;

/// An error that collects its path while it returns.
pub(super) struct Fault {
    path: String,
    reason: String,
}

impl Fault {
    pub fn new(reason: impl Into<String>) -> Fault {
        Fault { path: String::new(), reason: reason.into() }
    }

    pub fn in_field(self, name: &str) -> Fault {
        Fault { path: format!(".{name}{}", self.path), ..self }
    }

    pub fn in_item(self, key: impl std::fmt::Display) -> Fault {
        Fault { path: format!("[{key}]{}", self.path), ..self }
    }

    pub fn into_error(self, model: &Model, message: usize) -> Error {
        Error::InvalidRecord(format!("{}{}: {}", model.short_name(message), excerpt(&self.path), self.reason))
    }
}

/// Bounds the work on one record. Two bytes can stand for a message with thousands of default values.
pub(super) struct Budget {
    bytes_left: usize,
    depth: usize,
}

impl Budget {
    pub fn for_input(bytes: usize) -> Budget {
        Budget { bytes_left: bytes.saturating_mul(2 * VALUE_BYTES).saturating_add(64 << 20), depth: 0 }
    }

    pub fn spend(&mut self, values: usize, text_bytes: usize) -> Outcome<()> {
        let left = self.bytes_left.checked_sub(values * VALUE_BYTES + text_bytes);
        self.bytes_left = left.ok_or_else(|| Fault::new("the record is too large with its default values"))?;
        Ok(())
    }

    pub fn enter(&mut self, field_count: usize) -> Outcome<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::new(format!("the record is nested more than {DEPTH_MAX} levels deep")));
        }
        self.spend(field_count, 0)
    }

    pub fn leave(&mut self) {
        self.depth -= 1;
    }
}

const VALUE_BYTES: usize = 32;
