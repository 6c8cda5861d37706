//! Why a request to the bucket failed.

/// No message contains a credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BucketError {
    /// The URL, the credentials or the store itself cannot be used until an operator changes them.
    #[error("{0}")]
    Unusable(String),
    /// The outcome is unknown, and the request may be repeated.
    #[error("the bucket is unavailable: {0}")]
    Unavailable(String),
    #[error("the object {key} is missing")]
    Missing { key: String },
    #[error("the object {key} is corrupt: {detail}")]
    Corrupt { key: String, detail: &'static str },
    /// This cluster must not change the bucket.
    #[error("{0}")]
    NotOwner(String),
}
