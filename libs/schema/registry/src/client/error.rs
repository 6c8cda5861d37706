//! The client's errors.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The registry answered with an error. `code` is its `error_code`, or else the status.
    #[error("{message}")]
    Refused { status: u16, code: u32, message: String },
    /// No usable answer came.
    #[error("{message}")]
    Unreachable { message: String, has_unknown_issuer: bool },
    /// An address, a name or a schema cannot be used.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    /// The registry has no such subject, version, id or setting. A server that is no registry does not count.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Error::Refused { code: 40401..=40499, .. })
    }

    /// The schema is unknown, invalid or not permitted. After any other error, the registry cannot be used at all.
    pub fn concerns_one_schema(&self) -> bool {
        self.is_not_found() || matches!(self, Error::Invalid(_) | Error::Refused { status: 403, .. })
    }
}
