//! The node of the `thalweg` binary. Not an API: see `thalweg-client`.

// The module's name is part of every log target.
#[path = "mod.rs"]
mod node;

pub use node::{clock_watch, config, data_dir, identity, process, recovery, startup};
