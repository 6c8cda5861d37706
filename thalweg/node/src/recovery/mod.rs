//! Brings back a coordinator whose store is damaged, outdated or lost.

pub mod rebuild;
pub mod recall;
pub mod restored_id;
