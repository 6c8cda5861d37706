//! The errors of this crate. Each message names the field or position at fault.

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("{0}")]
    InvalidSchema(String),
    /// The bytes were not written with this schema, or the JSON does not fit it.
    #[error("{0}")]
    InvalidRecord(String),
}
