//! Framing, TLS, access tokens, request memory and descriptor limits, shared by the listeners and the replica fetchers.

pub(crate) mod certificates;
pub(crate) mod crypto_pool;
pub(crate) mod frame_reader;
pub(crate) mod on_wake;
pub(crate) mod open_files;
pub(crate) mod peer;
pub(crate) mod request_budget;
pub(crate) mod socket;
mod spare_buffers;
pub(crate) mod tls;
pub(crate) mod tokens;
pub(crate) mod turns;
