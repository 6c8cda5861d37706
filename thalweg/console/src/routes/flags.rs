//! Parses the parameters that stand for flags. An error names the flag, as the equivalent command would.

use std::fmt::Display;
use std::ops::RangeInclusive;

use thalweg_admin::configs::setting;
use thalweg_client::admin::ConfigChange;
use thalweg_common::text::without_secret;

use crate::error::{ApiError, Result};

/// Parses the text of `flag`, such as `--to <POSITION>`.
pub(super) fn value<T, E: Display>(
    flag: &str,
    text: &str,
    parse: impl FnOnce(&str) -> std::result::Result<T, E>,
) -> Result<T> {
    let message = |cause| without_secret(format!("invalid value '{text}' for '{flag}': {cause}"), text);
    parse(text).map_err(|cause| ApiError::invalid(message(cause)))
}

/// For a flag that may be repeated.
pub(super) fn values<T, E: Display>(
    flag: &str,
    texts: &[String],
    parse: impl Fn(&str) -> std::result::Result<T, E>,
) -> Result<Vec<T>> {
    texts.iter().map(|text| value(flag, text, &parse)).collect()
}

/// For a flag that may be given once.
pub(super) fn optional<T, E: Display>(
    flag: &str,
    texts: &[String],
    parse: impl Fn(&str) -> std::result::Result<T, E>,
) -> Result<Option<T>> {
    let first = texts.first().map(|text| value(flag, text, parse)).transpose()?;
    if texts.len() > 1 {
        return Err(ApiError::invalid(format!("the argument '{flag}' cannot be used multiple times")));
    }
    Ok(first)
}

/// The values of `--set` and `--unset`, of which one is required.
pub(super) fn changes(set: &[String], unset: &[String]) -> Result<Vec<ConfigChange>> {
    let settings = values("--set <KEY=VALUE>", set, setting)?.into_iter();
    let settings = settings.map(|(key, value)| ConfigChange::Set(key, value));
    let changes: Vec<ConfigChange> = settings.chain(unset.iter().cloned().map(ConfigChange::Delete)).collect();
    if changes.is_empty() {
        return Err(missing("<--set <KEY=VALUE>|--unset <KEY>|--append <KEY=VALUE>|--subtract <KEY=VALUE>>"));
    }
    Ok(changes)
}

pub(super) fn conflict(flag: &str, other: &str) -> ApiError {
    ApiError::invalid(format!("the argument '{flag}' cannot be used with '{other}'"))
}

pub(super) fn missing(flag: &str) -> ApiError {
    ApiError::invalid(format!("the following required arguments were not provided:\n  {flag}"))
}

pub(super) fn number<T: TryFrom<i64> + PartialOrd + Display>(
    text: &str,
    range: RangeInclusive<T>,
) -> std::result::Result<T, String> {
    let number = text.parse::<i64>().map_err(|error| error.to_string())?;
    T::try_from(number)
        .ok()
        .filter(|number| range.contains(number))
        .ok_or_else(|| format!("{number} is not in {}..={}", range.start(), range.end()))
}
