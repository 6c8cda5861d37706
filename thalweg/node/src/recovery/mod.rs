//! Brings back a coordinator whose store is damaged, outdated or lost.

pub mod rebuild;
pub(crate) mod recall;
pub mod restored_id;
