//! The log directories, and the threads that sync and delete their files.

pub(crate) mod budget;
pub mod file_deleter;
pub mod flusher;
pub mod log_dirs;
pub mod resources;
