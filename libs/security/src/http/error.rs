//! Why a request got no usable response.

use std::error::Error as StdError;
use std::{fmt, io};

use rustls::CertificateError;

/// Names the innermost cause, and neither the URL nor a header.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    /// The server's certificate comes from a CA that is not trusted.
    pub has_unknown_issuer: bool,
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
        Error { kind, has_unknown_issuer: false, message: message.to_string() }
    }

    pub fn too_long(bytes_max: usize) -> Error {
        Error::new(ErrorKind::TooLong, format!("the response is longer than {} MiB", bytes_max >> 20))
    }

    pub(super) fn invalid<M: fmt::Display>(message: M) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    pub(super) fn connect<M: fmt::Display>(message: M) -> Error {
        Error::new(ErrorKind::Connect, message)
    }

    pub(super) fn of_handshake(cause: io::Error) -> Error {
        let tls = cause.get_ref().and_then(|inner| inner.downcast_ref());
        let has_unknown_issuer =
            matches!(tls, Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)));
        Error { has_unknown_issuer, ..Error::connect(cause) }
    }

    pub(super) fn of(cause: &(dyn StdError + 'static)) -> Error {
        let chain = || std::iter::successors(Some(cause), |&error| error.source());
        let kind = chain().find_map(kind_of).unwrap_or(ErrorKind::Invalid);
        let has_unknown_issuer =
            chain().filter_map(|one| one.downcast_ref::<Error>()).any(|own| own.has_unknown_issuer);
        Error { has_unknown_issuer, ..Error::new(kind, chain().last().unwrap_or(cause)) }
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
