//! A node: a broker, a coordinator or both in one process. Each folder uses only those listed after it.
//!
//! `startup`, `http`, `joining`, `identity`, `recovery`, `clock_watch`, `data_dir`, `process`, `config`.

pub mod clock_watch;
pub mod config;
pub mod data_dir;
mod http;
pub mod identity;
mod joining;
pub mod process;
pub mod recovery;
pub mod startup;
