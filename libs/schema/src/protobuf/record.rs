//! What reading and writing records share: message names, limits and errors.

use super::excerpt;
use super::model::{Model, Shape};
use crate::limits::DEPTH_MAX;
use crate::{Error, Result};

/// The name may omit the package.
pub(super) fn message_named(model: &Model, name: Option<&str>) -> Result<usize> {
    let declared = || model.own().filter(|message| model.messages[*message].shape != Shape::MapEntry);
    let Some(name) = name else {
        return declared().next().ok_or_else(|| Error::InvalidRecord("the schema declares no message".to_owned()));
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
    pub(super) fn new(reason: impl Into<String>) -> Fault {
        Fault { path: String::new(), reason: reason.into() }
    }

    pub(super) fn in_field(self, name: &str) -> Fault {
        Fault { path: format!(".{name}{}", self.path), ..self }
    }

    pub(super) fn in_item(self, key: impl std::fmt::Display) -> Fault {
        Fault { path: format!("[{key}]{}", self.path), ..self }
    }

    pub(super) fn into_error(self, model: &Model, message: usize) -> Error {
        Error::InvalidRecord(format!("{}{}: {}", model.short_name(message), excerpt(&self.path), self.reason))
    }
}

/// Bounds the work on one record. Two bytes can stand for a message with thousands of default values.
pub(super) struct Budget {
    bytes_left: usize,
    depth: usize,
}

impl Budget {
    pub(super) fn for_input(bytes: usize) -> Budget {
        Budget { bytes_left: bytes.saturating_mul(2 * VALUE_BYTES).saturating_add(64 << 20), depth: 0 }
    }

    pub(super) fn spend(&mut self, values: usize, text_bytes: usize) -> Outcome<()> {
        let left = self.bytes_left.checked_sub(values * VALUE_BYTES + text_bytes);
        self.bytes_left = left.ok_or_else(|| Fault::new("the record is too large with its default values"))?;
        Ok(())
    }

    pub(super) fn enter(&mut self, field_count: usize) -> Outcome<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::new(format!("the record is nested more than {DEPTH_MAX} levels deep")));
        }
        self.spend(field_count, 0)
    }

    pub(super) fn leave(&mut self) {
        self.depth -= 1;
    }
}

const VALUE_BYTES: usize = 32;
