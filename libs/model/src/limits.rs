//! The limits that Kafka's protocol sets. Brokers apply them to requests, and coordinators to what they store.

/// The longest string, in bytes. Old protocol versions cannot carry more, and Kafka's clients refuse more in flexible versions.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// The most topics, settings, ACLs, credentials or quotas that one request changes.
///
/// Source: `MAX_RECORDS_PER_USER_OP` of Kafka's controller.
pub const CHANGES_MAX: usize = 10_000;

/// The longest prefix of `text` that has at most `bytes_max` bytes.
pub fn prefix(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_between_characters() {
        assert_eq!([0, 1, 2, 3, 9].map(|max| prefix("aéb", max)), ["", "a", "a", "aé", "aéb"]);
    }
}
