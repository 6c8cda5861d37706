//! The log directories, and the threads that sync and delete their files.

pub(crate) mod budget;
pub(crate) mod file_deleter;
pub(crate) mod flusher;
pub(crate) mod log_dirs;
pub(crate) mod resources;
