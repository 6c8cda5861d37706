//! The errors of the REST API. Clients match on the numbers, and some on the start of the message.

use std::fmt::Display;

use axum::http::StatusCode;

use crate::Operation;

pub(super) type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Error {
    /// Its first three digits are the status.
    pub code: u32,
    pub message: String,
    /// A newer copy of the registry may give another answer.
    pub depends_on_copy: bool,
    /// The permission that the caller lacks. If `message` is empty, the node supplies it.
    pub denial: Option<(Operation, Option<String>)>,
}

impl Error {
    pub(super) fn new(code: u32, message: impl Into<String>) -> Error {
        Error { code, message: message.into(), depends_on_copy: false, denial: None }
    }

    pub(super) fn on_copy(self) -> Error {
        Error { depends_on_copy: true, ..self }
    }

    pub(super) fn denied(operation: Operation, subject: Option<&str>) -> Error {
        Error { denial: Some((operation, subject.map(str::to_owned))), ..Error::new(DENIED, "") }
    }

    pub(super) fn no_subject(subject: &str) -> Error {
        Error::new(NO_SUBJECT, format!("Subject '{subject}' not found.")).on_copy()
    }

    pub(super) fn no_version(version: impl Display) -> Error {
        Error::new(NO_VERSION, format!("Version {version} not found.")).on_copy()
    }

    pub(super) fn no_schema(id: impl Display) -> Error {
        Error::new(NO_SCHEMA, format!("Schema {id} not found")).on_copy()
    }

    pub(super) fn invalid_schema(cause: impl Display) -> Error {
        Error::new(INVALID_SCHEMA, format!("Invalid schema: {cause}"))
    }

    pub(super) fn not_permitted(message: String) -> Error {
        Error::new(NOT_PERMITTED, message).on_copy()
    }

    pub(super) fn unavailable(cause: impl Display) -> Error {
        Error::new(NO_LEADER, format!("The schema registry cannot reach the coordinators: {cause}"))
    }

    pub(super) fn busy() -> Error {
        Error::new(BUSY, "The schema registry has too many requests in progress. Try again.")
    }

    pub(super) fn status(&self) -> StatusCode {
        let status = if self.code < 1_000 { self.code } else { self.code / 100 };
        StatusCode::from_u16(status as u16).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// Shortens a caller's text for a message.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(100).collect()
}

pub(super) const BAD_REQUEST: u32 = 400;
pub(super) const NO_ROUTE: u32 = 404;
pub(super) const WRONG_METHOD: u32 = 405;
pub(super) const SLOW_BODY: u32 = 408;
pub(super) const INCOMPATIBLE: u32 = 409;
pub(super) const LARGE_BODY: u32 = 413;
pub(super) const WRONG_MEDIA_TYPE: u32 = 415;
pub(super) const UNSUPPORTED: u32 = 422;
const BUSY: u32 = 503;
pub(super) const NO_CALLER: u32 = 40101;
const DENIED: u32 = 40301;
const NO_SUBJECT: u32 = 40401;
const NO_VERSION: u32 = 40402;
pub(super) const NO_SCHEMA: u32 = 40403;
pub(super) const SUBJECT_SOFT_DELETED: u32 = 40404;
pub(super) const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
pub(super) const VERSION_SOFT_DELETED: u32 = 40406;
pub(super) const VERSION_NOT_SOFT_DELETED: u32 = 40407;
pub(super) const NO_SUBJECT_LEVEL: u32 = 40408;
pub(super) const NO_SUBJECT_MODE: u32 = 40409;
pub(super) const INVALID_SCHEMA: u32 = 42201;
pub(super) const INVALID_VERSION: u32 = 42202;
pub(super) const INVALID_LEVEL: u32 = 42203;
pub(super) const INVALID_MODE: u32 = 42204;
pub(super) const NOT_PERMITTED: u32 = 42205;
pub(super) const REFERENCED: u32 = 42206;
pub(super) const INVALID_SUBJECT: u32 = 42208;
pub(super) const TIMED_OUT: u32 = 50002;
const NO_LEADER: u32 = 50003;
