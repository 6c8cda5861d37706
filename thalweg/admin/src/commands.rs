//! Commands in messages. They carry connection flags, so that they work when pasted.

/// Formats commands for one cluster.
#[derive(Clone, Debug, Default)]
pub struct Commands {
    /// Each flag follows a space.
    flags: String,
    /// Further flags for the commands in [`USE_GRPC`].
    grpc_flags: String,
    /// Further flags for `thalweg schema`.
    registry_flags: String,
}

impl Commands {
    pub fn new(flags: String) -> Commands {
        Commands { flags, ..Commands::default() }
    }

    #[must_use]
    pub fn with_grpc_flags(self, grpc_flags: String) -> Commands {
        Commands { grpc_flags, ..self }
    }

    #[must_use]
    pub fn with_registry_flags(self, registry_flags: String) -> Commands {
        Commands { registry_flags, ..self }
    }

    fn flags_of(&self, words: &str) -> String {
        if words.starts_with("schema ") {
            return format!("{}{}", self.flags, self.registry_flags);
        }
        let uses_grpc = USE_GRPC.iter().any(|command| words.starts_with(command));
        if NAME_A_SOURCE.iter().any(|command| words.starts_with(command)) {
            return self.flags.replacen(" --command-config ", " --local-config ", 1);
        }
        format!("{}{}", self.flags, if uses_grpc { &self.grpc_flags } else { "" })
    }

    /// `thalweg`, `words` and the connection flags, in backticks.
    pub fn line(&self, words: &str) -> String {
        let separator = unquoted(words).find(" -- ");
        let (head, tail) = words.split_at(separator.unwrap_or(words.len()));
        format!("`thalweg {head}{}{tail}`", self.flags_of(words))
    }

    /// Adds the flags to the commands in a message. A command is in backticks, or ends the message after a colon.
    pub fn complete(&self, message: &str) -> String {
        if !message.contains('`')
            && let Some((text, words)) = message.rsplit_once(": thalweg ")
            && words.chars().all(|c| c.is_ascii_alphanumeric() || " -_.=".contains(c))
            && (self.flags_of(words).is_empty() || self.is_missing_from(words))
        {
            return format!("{text}: {}", self.line(words));
        }
        let mut parts = message.split("`thalweg ");
        let mut completed = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            completed += &match part.split_once('`') {
                Some((words, rest)) if self.is_missing_from(words) => self.line(words) + rest,
                _ => format!("`thalweg {part}"),
            };
        }
        completed
    }

    fn is_missing_from(&self, words: &str) -> bool {
        let plain = unquoted(words);
        let has_target = plain.contains(&unquoted(&self.flags_of(words)))
            || [" -b ", " --profile ", " --help"].iter().any(|flag| plain.contains(flag));
        !has_target && !OFFLINE.iter().any(|command| words.starts_with(command))
    }
}

/// Replaces each byte that a shell takes as quoted, so that users' text is never taken for a flag.
fn unquoted(words: &str) -> String {
    let (mut quote, mut is_escaped) = (None, false);
    let plain = words.bytes().map(|byte| {
        let is_plain = quote.is_none() && !is_escaped && byte.is_ascii();
        match (quote, byte) {
            _ if is_escaped => is_escaped = false,
            (None | Some(b'"'), b'\\') => is_escaped = true,
            (None, b'\'' | b'"') => quote = Some(byte),
            (Some(open), _) if open == byte => quote = None,
            _ => {}
        }
        if is_plain { char::from(byte) } else { '_' }
    });
    plain.collect()
}

const USE_GRPC: &[&str] = &[
    "coordinator",
    "node remove",
    "debug bundle",
    "cluster token",
    "cluster upgrade",
    "cluster backup",
    "cluster accept-clocks",
    "cluster claim-bucket",
    "security revoke",
    "security reset-password",
];

/// Their --command-config is the login for a link's source.
const NAME_A_SOURCE: &[&str] = &["link create", "link update"];

/// Commands without connection flags.
const OFFLINE: &[&str] = &[
    "dev",
    "start",
    "health",
    "log",
    "profile",
    "generate",
    "completion",
    "man",
    "pod",
    "security init",
    "security issue",
    "security rotate-ca",
    "coordinator recover",
    "cluster restore",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_added_once() {
        let commands = Commands::new(" -b a:1".to_owned());
        for (message, completed) in [
            ("`thalweg topic list` or `thalweg dev`.", "`thalweg topic list -b a:1` or `thalweg dev`."),
            ("run: thalweg cluster upgrade finalize", "run: `thalweg cluster upgrade finalize -b a:1`"),
            ("`thalweg group describe -- -x`", "`thalweg group describe -b a:1 -- -x`"),
            ("`thalweg group describe 'a -- b'`", "`thalweg group describe 'a -- b' -b a:1`"),
            ("`thalweg group alter --set k='é -b ' -- -x`", "`thalweg group alter --set k='é -b ' -b a:1 -- -x`"),
        ] {
            assert_eq!(commands.complete(message), completed);
            assert_eq!(commands.complete(completed), completed);
        }
    }

    #[test]
    fn a_command_at_the_end_gets_backticks_without_flags_too() {
        assert_eq!(Commands::default().complete("run: thalweg txn list"), "run: `thalweg txn list`");
    }
}
