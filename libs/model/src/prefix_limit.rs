//! The rules for the definition of a limit on topic prefixes. Applying a command checks them, so a change needs a new level.

/// `caps` are the partitions, replicas and bytes.
///
/// # Errors
/// The cause, for the operator.
pub fn check(name: &str, prefixes: &[String], caps: [Option<u64>; 3]) -> Result<(), String> {
    if !is_plain(name, NAME_BYTES_MAX) || !name.starts_with(char::is_alphanumeric) {
        return Err(format!(
            "a limit's name has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-', and starts with a letter or digit"
        ));
    }
    if prefixes.is_empty() || prefixes.len() > PREFIXES_MAX {
        return Err(format!("limit '{name}' needs 1 to {PREFIXES_MAX} prefixes"));
    }
    if let Some(prefix) = prefixes.iter().find(|prefix| !is_plain(prefix, PREFIX_BYTES_MAX)) {
        let prefix = prefix.escape_debug().to_string();
        return Err(format!(
            "'{prefix:.260}' is not the start of a topic's name; a prefix has 1 to {PREFIX_BYTES_MAX} letters, digits, '.', '_' \
             or '-', and no wildcard"
        ));
    }
    if caps == [None; 3] || caps.contains(&Some(0)) {
        return Err(format!(
            "limit '{name}' needs a number above 0 for partitions, replicas or bytes; leave out what it does not limit"
        ));
    }
    Ok(())
}

fn is_plain(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

const NAME_BYTES_MAX: usize = 64;
const PREFIXES_MAX: usize = 32;
const PREFIX_BYTES_MAX: usize = 249;
