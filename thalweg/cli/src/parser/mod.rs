//! Rules for the whole command line: variables, files, spellings of other tools, and error messages.

pub(crate) mod environment;
pub(crate) mod files;
mod rpk;
pub(crate) mod spellings;
pub(crate) mod usage;
mod verbs;
