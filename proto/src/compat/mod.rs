//! Released items that only other programs use.

#[doc(hidden)]
pub mod extension;
