//! Why a request got no usable response.

use std::error::Error as StdError;
use std::{fmt, io};

/// Names the innermost cause, and neither the URL nor a header.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request cannot be sent as it is, or the response is not HTTP.
    Invalid,
    /// Nothing was sent: the server or its proxy is unreachable or not trusted.
    Connect,
    /// The server closed the connection without a response, as it does with idle ones.
    Closed,
    /// The connection broke.
    Interrupted,
    /// The transfer made no progress for too long.
    Stalled,
    TooLong,
}

impl Error {
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Error {
        Error { kind, message: message.to_string() }
    }

    pub fn too_long(bytes_max: usize) -> Error {
        Error::new(ErrorKind::TooLong, format!("the response is longer than {} MiB", bytes_max >> 20))
    }

    pub(super) fn invalid<M: fmt::Display>(message: M) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    pub(super) fn of(cause: &(dyn StdError + 'static)) -> Error {
        let chain = || std::iter::successors(Some(cause), |&error| error.source());
        let kind = chain().find_map(kind_of).unwrap_or(ErrorKind::Invalid);
        Error::new(kind, chain().last().unwrap_or(cause))
    }
}

fn kind_of(cause: &(dyn StdError + 'static)) -> Option<ErrorKind> {
    if let Some(own) = cause.downcast_ref::<Error>() {
        return Some(own.kind);
    }
    if let Some(cause) = cause.downcast_ref::<hyper::Error>() {
        let is_closed =
            cause.is_closed() || cause.is_canceled() || cause.is_incomplete_message() || cause.is_body_write_aborted();
        return is_closed.then_some(ErrorKind::Closed);
    }
    cause.is::<io::Error>().then_some(ErrorKind::Interrupted)
}
