//! Decides whether this broker is fit to lead and to serve.

pub mod catch_up;
pub(crate) mod feed_lag;
pub mod lease;
pub(crate) mod stop_wait;
pub mod stuck_disk;
