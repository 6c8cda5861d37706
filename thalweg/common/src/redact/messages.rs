//! Removes secrets from errors, notes and log lines, whichever argument, variable or file they came from.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::HIDDEN;
use crate::tls_error::without_type_names;

/// What every message passes through on its way to a terminal or a log.
pub fn presentable(message: &str) -> String {
    hide_secrets(&without_type_names(message))
}

pub fn has_secret(value: &str) -> bool {
    password_in_address(value).is_some() || hide_secrets(value) != value
}

/// Hides passwords in settings and addresses, join tokens, access tokens and private keys.
pub(super) fn hide_secrets(message: &str) -> String {
    let mut text = message.to_owned();
    for (clue, pattern) in &SECRETS {
        // Most messages never compile or run a pattern.
        if text.contains(clue) {
            text = pattern.replace_all(&text, hide).into_owned();
        }
    }
    text
}

fn hide(found: &Captures<'_>) -> String {
    let part = |name| found.name(name).map_or("", |part| part.as_str());
    if found.name("user").is_some() && !is_login(part("user"), part("secret")) {
        return found[0].to_owned();
    }
    format!("{}{HIDDEN}{}", part("before"), part("after"))
}

/// The password of an argument such as `user:password@host`, with or without a scheme or a port.
pub fn password_in_address(address: &str) -> Option<&str> {
    let (login, _) = address.rsplit_once('@')?;
    let (user, password) = login.split_once("://").map_or(login, |(_, rest)| rest).split_once(':')?;
    is_login(user, password).then_some(password)
}

/// Not so in the principal `User:a@b`, in the list `1@a:9093,2@b:9093` or in the URL `https://a:443/b@c`.
fn is_login(user: &str, password: &str) -> bool {
    let starts_with_port =
        |text: &str| text.split_once([',', '/']).is_some_and(|(port, _)| port.parse::<u16>().is_ok());
    !user.ends_with("User") && !password.starts_with("//") && !password.split(':').any(starts_with_port)
}

macro_rules! secrets {
    ($($clue:literal => $pattern:literal,)+) => {
        [$(($clue, LazyLock::new(|| Regex::new($pattern).expect("the pattern is valid")))),+]
    };
}

/// A text that each match contains, and the pattern. All of a match but `before` and `after` is hidden.
static SECRETS: [(&str, LazyLock<Regex>); 6] = secrets![
    "PRIVATE KEY" => r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]{32,}(-----END [A-Z ]*-----)?",
    "=" => r#"(?<before>(?i:password|secret|secret.?(access.?)?key|token|signature|(?-u:\b)(pass|sig))=)(\(hidden\)|"[^"]*"|[^\s']+)"#,
    "@" => r"(?<before>://(?<user>[^\s/:@']*):)(?<secret>[^\s']+)(?<after>@)",
    "@" => r#"(?<before>(?<user>[^\s/:@'",=]+):)(?<secret>[^\s',]+)(?<after>@[^\s@',]+:[0-9])"#,
    "thalweg" => r"(?<before>thalweg[12]\.[A-Za-z0-9_-]{22}\.[0-9a-f]{8}\.)[A-Za-z0-9_.-]+",
    "eyJ" => r"eyJ[A-Za-z0-9_-]{8,}\.[A-Za-z0-9_-]{8,}\.[A-Za-z0-9_-]*",
];

#[cfg(test)]
mod tests {
    use thalweg_coordinator::JoinToken;

    use super::*;

    #[test]
    fn each_kind_of_secret_is_hidden() {
        let token = JoinToken::new("A234567890123456789012", 1, [7; 16]);
        let key = format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", "QUJD".repeat(16));
        for (message, hidden) in [
            ("'ssl.key.password=a' is", "'ssl.key.password=(hidden)' is"),
            ("required password=\"a b\";", "required password=(hidden);"),
            ("AWS_SECRET_ACCESS_KEY=a/b", "AWS_SECRET_ACCESS_KEY=(hidden)"),
            ("az://c?sv=1&sig=a%2B", "az://c?sv=1&sig=(hidden)"),
            ("at https://app:p@ss@idp/token", "at https://app:(hidden)@idp/token"),
            ("'a:1,al:pw@b:9092'", "'a:1,al:(hidden)@b:9092'"),
            ("'al:p:w@[::1]:9092'", "'al:(hidden)@[::1]:9092'"),
            (&format!("no {token}: gone"), "no thalweg1.A234567890123456789012.00000001.(hidden): gone"),
            ("read eyJhbGciOiJ9.eyJzdWIiOiJ9.c2ln: no", "read (hidden): no"),
            (&format!("read {key}"), "read (hidden)\n"),
        ] {
            assert_eq!(hide_secrets(message), hidden);
            assert_eq!(hide_secrets(hidden), hidden);
        }
    }

    #[test]
    fn principals_and_lists_of_addresses_are_kept() {
        for message in [
            "Allow User:alice@example.com from *",
            "1@a:9093,2@[fd00::2]:9093,3@c:9093",
            "internal@10.0.0.0/8://a:9092",
            "https://idp:443/keys/a@b",
            "it should begin with thalweg1. and have five parts",
            "no section -----BEGIN PRIVATE KEY----- in the file",
        ] {
            assert_eq!(hide_secrets(message), message);
            assert_eq!(password_in_address(message), None, "{message}");
        }
    }
}
