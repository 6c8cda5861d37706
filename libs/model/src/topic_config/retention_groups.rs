//! The topic key that names the groups whose unread records do not expire.

use std::collections::{BTreeMap, BTreeSet};

pub const KEY: &str = "retention.groups";

/// The groups in a topic's overrides, sorted and distinct.
pub fn of(overrides: &BTreeMap<String, String>) -> BTreeSet<&str> {
    overrides.get(KEY).map(|text| names(text).collect()).unwrap_or_default()
}

/// Every check of retention reads an offset for each group and partition, so the list is bounded.
pub(super) fn check(text: &str) -> Result<(), &'static str> {
    let fits = names(text).count() <= 32 && names(text).all(|name| name.len() <= 255);
    if fits { Ok(()) } else { Err("at most 32 group ids of up to 255 bytes, separated by commas") }
}

fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty())
}
