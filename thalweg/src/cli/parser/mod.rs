//! Rules for the whole command line: variables, spellings of other tools, and error messages.

pub mod environment;
pub mod spellings;
pub mod usage;
