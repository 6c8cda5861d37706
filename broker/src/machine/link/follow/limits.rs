//! Follows the source's limits, by the rules of quotas: a link changes and removes only those that it created or took over.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_inspect::link::LinkWarning;
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_proto::v1::{LimitRecord, LinkedItemRecord};

use super::{Local, warning};

#[derive(Debug, Default)]
pub(crate) struct LimitChanges {
    /// The limits to set or remove.
    pub pending: Vec<LimitRecord>,
    /// The local limits that equal the source's, and that a standby takes over.
    pub equal: Vec<LimitRecord>,
}

/// Adds what cannot follow to `differences`.
pub(super) fn changes(local: &Local, wanted: &[LimitRecord], differences: &mut Vec<LinkWarning>) -> LimitChanges {
    let (image, mut changes) = (&local.image, LimitChanges::default());
    let owned = names(image.linked_items(&local.link.link_id));
    let linked = names(image.links().flat_map(|link| image.linked_items(&link.link_id)));
    let wanted = BTreeMap::from_iter(wanted.iter().map(|limit| (limit.name.as_str(), limit.definition())));
    let mut differ = |name: &str, text: &str| differences.push(warning("quota", &format!("limit {name}"), text));

    for name in image.limits.keys().map(String::as_str).filter(|name| !wanted.contains_key(name)) {
        if owned.contains(name) {
            changes.pending.push(LimitRecord::removal(name));
        } else if !linked.contains(name) {
            differ(name, "it is set here, but not at the source; delete it here, or set it there");
        }
    }
    for (name, limit) in wanted {
        match image.limits.get(name) {
            Some(here) if here.definition() == limit => {
                changes.equal.extend((local.link.is_standby && !linked.contains(name)).then_some(limit));
            }
            Some(_) if !owned.contains(name) => {
                differ(name, "it differs at the source; delete it here to follow the source")
            }
            Some(_) | None => changes.pending.push(limit),
        }
    }
    changes
}

fn names<'a>(items: impl Iterator<Item = &'a LinkedItemRecord>) -> BTreeSet<&'a str> {
    let names = items.filter_map(|item| {
        let Some(Item::Limit(name)) = &item.item else { return None };
        Some(name.as_str())
    });
    names.collect()
}
