//! Adds the running command's connection flags to the commands that messages suggest.

use std::sync::OnceLock;

use crate::admin::commands::Commands;

/// Makes [`complete`] use these flags for the rest of the process.
pub fn install(commands: Commands) {
    CURRENT.get_or_init(|| commands);
}

/// Adds the connection flags to the commands in a message, including those that a broker suggests. A command is in
/// backticks, or ends the message after a colon.
pub fn complete(message: &str) -> String {
    CURRENT.get().map_or_else(|| message.to_owned(), |commands| commands.complete(message))
}

static CURRENT: OnceLock<Commands> = OnceLock::new();
