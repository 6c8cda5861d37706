//! Parses the parameters that stand for flags. An error names the flag, as the equivalent command would.

use std::fmt::{Debug, Display};
use std::ops::RangeInclusive;

use crate::console::error::{ApiError, Result};

/// Parses the text of `flag`, such as `--to <POSITION>`.
pub fn value<T, E: Display>(
    flag: &str,
    text: &str,
    parse: impl FnOnce(&str) -> std::result::Result<T, E>,
) -> Result<T> {
    parse(text).map_err(|cause| ApiError::invalid(format!("invalid value '{text}' for '{flag}': {cause}")))
}

/// For a flag that may be repeated.
pub fn values<T, E: Display>(
    flag: &str,
    texts: &[String],
    parse: impl Fn(&str) -> std::result::Result<T, E>,
) -> Result<Vec<T>> {
    texts.iter().map(|text| value(flag, text, &parse)).collect()
}

/// For a flag that may be given once.
pub fn optional<T, E: Display>(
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

pub fn missing(flag: &str) -> ApiError {
    ApiError::invalid(format!("the following required arguments were not provided:\n  {flag}"))
}

pub fn number<T: TryFrom<i64> + PartialOrd + Debug>(
    text: &str,
    range: RangeInclusive<T>,
) -> std::result::Result<T, String> {
    let number = text.parse::<i64>().map_err(|error| error.to_string())?;
    T::try_from(number)
        .ok()
        .filter(|number| range.contains(number))
        .ok_or_else(|| format!("{number} is not in {range:?}"))
}
