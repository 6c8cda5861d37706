//! Stores what a link could not copy. A topic stops copying with such an item only by force, and the item then stays.

use std::collections::BTreeSet;

use thalweg_proto::v1::MissingChanges;
use thalweg_proto::v1::linked_item_record::Item;

use super::{Change, Checked, invalid};

impl Change<'_> {
    pub(super) fn note_missing(&mut self, changes: &MissingChanges) -> Vec<Checked> {
        for (items, removed) in [(&changes.added, false), (&changes.removed, true)] {
            for item in items {
                if self.state.links.topic(self.id, &item.topic).is_none_or(|topic| topic.follows_source()) {
                    self.push_item(Item::Missing(item.clone()), removed);
                }
            }
        }
        Vec::new()
    }

    pub(super) fn check_nothing_missing(&self, names: &[String]) -> Checked {
        let names = BTreeSet::from_iter(names);
        for record in self.state.links.items_of(self.id) {
            if let Some(Item::Missing(item)) = &record.item
                && (item.topic.is_empty() || names.contains(&item.topic))
            {
                return Err(invalid(format!("something is missing: {} {}: {}", item.kind, item.subject, item.text)));
            }
        }
        Ok(())
    }
}
