//! Reads records for fetches and lag reports, without entering a worker.

pub(crate) mod delayed;
pub(crate) mod failure;
pub(crate) mod prefetcher;
pub(crate) mod reader;
pub(crate) mod unread;
