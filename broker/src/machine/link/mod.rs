//! Decisions of cluster links: copying the source's records and following its metadata.

pub mod copy;
pub(crate) mod follow;
pub(crate) mod subjects;

pub use self::follow::configs::stays_local;
