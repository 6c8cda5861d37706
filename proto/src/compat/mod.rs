//! Released items that only other programs use.

pub mod extension;
