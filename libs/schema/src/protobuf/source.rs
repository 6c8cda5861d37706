//! Reads source code or a base64 file descriptor, without resolving names.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use prost::Message;
use prost_types::FileDescriptorProto;
use prost_types::source_code_info::Location;

use super::check::check;
use super::descriptor::{self, Enum, File};
use super::scan::{self, EDITIONS, RESERVED_PREFIX};
use super::{excerpt, invalid};
use crate::Result;
use crate::limits::SCHEMA_BYTES_MAX;

pub(super) struct Parsed {
    pub file: File,
    pub is_descriptor: bool,
    pub locations: Vec<Location>,
}

/// `words_left` is shared by a schema and its references; see [`scan::WORDS_MAX`].
pub(super) fn parse(text: &str, words_left: &mut usize) -> Result<Parsed> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(invalid(format!("the schema has {} bytes; the limit is {SCHEMA_BYTES_MAX}", text.len())));
    }
    if text.trim().is_empty() {
        return Err(invalid("the schema is empty"));
    }
    let (bytes, locations, is_descriptor) = match base64_bytes(text) {
        Some(bytes) => (bytes, Vec::new(), true),
        None => {
            let parsed = protox::file::File::from_source("", &scan::prepare(text, words_left)?);
            let mut parsed = FileDescriptorProto::from(parsed.map_err(|error| syntax_error(&error))?);
            // With locations, the cost of each option and each error grows with the size of the file.
            let locations = parsed.source_code_info.take().unwrap_or_default().location;
            (parsed.encode_to_vec(), locations, false)
        }
    };
    let mut file = File::decode(&bytes[..]).map_err(|error| {
        invalid(format!("the schema is neither source code nor a file descriptor: {}", excerpt(&error.to_string())))
    })?;
    match file.syntax() {
        "" | "proto2" => file.syntax = None,
        "proto3" => {}
        "editions" => return Err(invalid(EDITIONS)),
        other => return Err(invalid(format!("the syntax `{}` is not proto2 or proto3", excerpt(other)))),
    }
    if !is_descriptor {
        restore_reserved_names(&mut file.messages, &mut file.enums);
    }
    check(&mut file)?;
    Ok(Parsed { file, is_descriptor, locations })
}

fn restore_reserved_names(messages: &mut [descriptor::Message], enums: &mut [Enum]) {
    let in_messages = messages.iter_mut().flat_map(|message| &mut message.reserved_names);
    for name in in_messages.chain(enums.iter_mut().flat_map(|declared| &mut declared.reserved_names)) {
        *name = name.strip_prefix(RESERVED_PREFIX).unwrap_or(name).to_owned();
    }
    messages.iter_mut().for_each(|message| restore_reserved_names(&mut message.messages, &mut message.enums));
}

/// Every statement of source code has a `;` or a `{`, and base64 has neither.
fn base64_bytes(text: &str) -> Option<Vec<u8>> {
    if text.contains([';', '{']) || text.starts_with("//") {
        return None;
    }
    BASE64_STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=').replace(['\r', '\n'], "")).ok()
}

fn syntax_error(error: &protox::Error) -> crate::Error {
    /// The library gives the position only in this form: `FILE:LINE:COLUMN: MESSAGE`.
    struct Located<'a>(&'a protox::Error);
    impl fmt::Display for Located<'_> {
        fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            fmt::Debug::fmt(self.0, formatter)
        }
    }
    let located = Located(error).to_string();
    let message = excerpt(&error.to_string());
    let mut numbers = located.trim_start_matches(':').split(':').map(str::parse::<usize>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(line)), Some(Ok(column))) => invalid(format!("line {line}, column {column}: {message}")),
        _ => invalid(message),
    }
}
