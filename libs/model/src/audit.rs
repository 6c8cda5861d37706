//! Administrative changes as the audit log shows them. Brokers and coordinators share this form.

use std::collections::BTreeSet;
use std::fmt::Display;

use crate::limits::CHANGES_MAX;

/// One line. No part holds a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Change {
    /// The object, and what happens to it.
    pub what: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

impl Change {
    #[must_use]
    pub fn before(self, value: impl Display) -> Change {
        Change { before: Some(shortened(&value.to_string()).to_owned()), ..self }
    }

    #[must_use]
    pub fn after(self, value: impl Display) -> Change {
        Change { after: Some(shortened(&value.to_string()).to_owned()), ..self }
    }
}

impl From<String> for Change {
    fn from(what: String) -> Change {
        Change { what: shortened(&what).to_owned(), before: None, after: None }
    }
}

/// The distinct lines of one request.
#[derive(Debug, Default)]
pub struct Changes {
    pub lines: BTreeSet<Change>,
    /// Counting stops at ten times the limit on lines.
    pub skipped_count: usize,
}

impl<T: Into<Change>> FromIterator<T> for Changes {
    fn from_iter<I: IntoIterator<Item = T>>(changes: I) -> Changes {
        let mut all = Changes::default();
        for change in changes.into_iter().take(11 * CHANGES_MAX) {
            if all.lines.len() < CHANGES_MAX {
                all.lines.insert(change.into());
            } else {
                all.skipped_count += 1;
            }
        }
        all
    }
}

/// Lines with values such as `0=111, 1=222`, each short enough to be shown whole. A row is a partition with its value before and
/// after.
pub fn by_partition<B: Display, A: Display>(
    what: String,
    rows: impl IntoIterator<Item = (i32, B, A)>,
) -> impl Iterator<Item = Change> {
    let (line, mut rows) = (Change::from(what), rows.into_iter());
    std::iter::from_fn(move || {
        let (mut before, mut after) = (String::new(), String::new());
        while before.len().max(after.len()) < TEXT_CHARS_MAX - ROW_CHARS
            && let Some((partition, old, new)) = rows.next()
        {
            let separator = if before.is_empty() { "" } else { ", " };
            before += &format!("{separator}{partition}={old}");
            after += &format!("{separator}{partition}={new}");
        }
        (!before.is_empty()).then(|| line.clone().before(before).after(after))
    })
}

/// A negative offset stands for none.
pub fn offset(offset: i64) -> String {
    if offset < 0 { NONE.to_owned() } else { offset.to_string() }
}

/// As `[1,2,3]`.
pub fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    format!("[{}]", joined(items, ","))
}

pub fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// The value of a setting, unless it may be a secret. Anything may be sent under an unknown key, and a URL may have a login
/// or a signature.
pub fn setting<'a>(key: &str, is_known: bool, value: &'a str) -> &'a str {
    let is_secret_key = ["password", "secret", "jaas", "credential"].iter().any(|word| key.contains(word));
    if is_known && !is_secret_key && !value.contains(['@', '?', '=']) { shortened(value) } else { HIDDEN }
}

pub fn shortened(text: &str) -> &str {
    text.char_indices().nth(TEXT_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

pub const NONE: &str = "none";
pub const HIDDEN: &str = "(hidden)";
const TEXT_CHARS_MAX: usize = 1_200;
/// Room for the last row of a line.
const ROW_CHARS: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_partition_of_a_large_topic_is_cut_off() {
        let lines = Vec::from_iter(by_partition("t".to_owned(), (0..5_000).map(|index| (index, i64::MAX, index))));
        let before = joined(lines.iter().filter_map(|line| line.before.as_deref()), ", ");
        assert_eq!(before, joined((0..5_000).map(|index| format!("{index}={}", i64::MAX)), ", "));
    }

    #[test]
    fn only_plain_values_of_known_keys_are_shown() {
        assert_eq!(setting("retention.ms", true, "5"), "5");
        for (key, is_known, value) in [("pin", false, "5"), ("ssl.key.password", true, "5"), ("url", true, "a:b@c")] {
            assert_eq!(setting(key, is_known, value), HIDDEN);
        }
    }
}
