//! Adds the running command's connection flags to the commands that messages suggest.

use std::sync::OnceLock;

use thalweg_admin::commands::Commands;

/// Makes [`complete`] use these flags for the rest of the process.
pub(crate) fn install(commands: Commands) {
    CURRENT.get_or_init(|| commands);
}

/// Makes [`complete`] add these flags to the commands of `thalweg schema`.
pub(crate) fn install_registry_flags(flags: String) {
    REGISTRY_FLAGS.get_or_init(|| flags);
}

/// Adds the connection flags to the commands in a message, including those that a broker suggests. A command is in
/// backticks, or ends the message after a colon.
pub(crate) fn complete(message: &str) -> String {
    let Some(commands) = CURRENT.get() else { return message.to_owned() };
    commands.clone().with_registry_flags(REGISTRY_FLAGS.get().cloned().unwrap_or_default()).complete(message)
}

static CURRENT: OnceLock<Commands> = OnceLock::new();
static REGISTRY_FLAGS: OnceLock<String> = OnceLock::new();
