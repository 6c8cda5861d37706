//! What does not follow. Each part of the supervisor reports here, and the missing items are stored with the link.

use std::collections::BTreeSet;

use thalweg_inspect::link::{LinkWarning, Missing};
use thalweg_model::collect::CollectTree;
use thalweg_model::limits::prefix;
use thalweg_proto::v1;
use thalweg_proto::v1::linked_item_record::Item;

use super::{Local, group_settings, warning};
use crate::machine::image::Image;

#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    /// Also those of `missing`.
    pub warnings: Vec<LinkWarning>,
    pub missing: BTreeSet<Missing>,
    /// What could not be compared. Stored items of that kind and subject stay, and a promotion waits. An empty subject means all.
    pub doubts: Vec<Missing>,
}

impl Findings {
    /// An empty `topic` means all.
    pub(crate) fn miss(&mut self, topic: &str, found: LinkWarning) {
        let short = |text: &str| prefix(text, TEXT_BYTES_MAX).to_owned();
        let found = warning(&found.kind, &short(&found.subject), short(&found.text));
        self.warnings.push(found.clone());
        self.missing.insert(Missing { topic: short(topic), warning: found });
    }

    pub(crate) fn doubt(&mut self, topic: &str, warning: LinkWarning) {
        self.doubts.push(Missing { topic: topic.to_owned(), warning });
    }

    pub(crate) fn add(&mut self, other: Findings) {
        self.warnings.extend(other.warnings);
        self.missing.extend(other.missing);
        self.doubts.extend(other.doubts);
    }

    /// Adds the stored items that this round cannot disprove, and returns what is to be stored.
    pub(crate) fn settle(&mut self, local: &Local, stored: &BTreeSet<Missing>) -> v1::MissingChanges {
        let is_finished = local.is_finished();
        let is_final =
            |one: &Missing| is_finished || local.topics.get(&one.topic).is_some_and(|topic| !topic.is_copied());
        let doubted: BTreeSet<(&str, &str)> =
            self.doubts.iter().map(|one| (&*one.warning.kind, &*one.warning.subject)).collect_tree();
        let renewed: BTreeSet<_> =
            self.missing.iter().map(|one| (&one.warning.kind, &one.warning.subject)).collect_tree();
        let is_doubted =
            |kind: &str, subject: &str| doubted.contains(&(kind, subject)) || doubted.contains(&(kind, ""));
        let is_open = |one: &&Missing| {
            let LinkWarning { kind, subject, .. } = &one.warning;
            let kinds: &[&str] =
                if one.warning.is_unread() { &[group_settings::KIND, SCHEMA_KIND] } else { &[kind.as_str()] };
            !renewed.contains(&(kind, subject)) && kinds.iter().any(|kind| is_doubted(kind, subject))
        };
        let open = self.missing.iter().chain(stored.iter().filter(is_open));
        let mut open = Vec::from_iter(open.filter(|one| !is_final(one)));

        // No number of unread items may fail the health check, or hide an item that does.
        open.sort_by_key(|one| one.warning.is_unread());
        let mut all: BTreeSet<Missing> = open.iter().copied().take(MISSING_MAX).cloned().collect_tree();
        if let Some(next) = open.get(MISSING_MAX) {
            let kind = if next.warning.is_unread() { LinkWarning::UNREAD } else { "link" };
            all.insert(Missing {
                topic: String::new(),
                warning: warning(kind, "", "more is missing than this list holds"),
            });
        }
        all.extend(stored.iter().filter(|one| is_final(one)).cloned());

        let changes = v1::MissingChanges {
            added: all.difference(stored).map(record).collect(),
            removed: stored.difference(&all).take(MISSING_MAX).map(record).collect(),
        };
        self.warnings.extend(all.iter().map(|one| one.warning.clone()));
        self.missing = all;
        changes
    }
}

pub(crate) fn concerns(item: &Missing, topic: &str) -> bool {
    item.topic.is_empty() || item.topic == topic
}

pub(crate) fn stored(image: &Image, link_id: &[u8]) -> BTreeSet<Missing> {
    let items = image.linked_items(link_id).filter_map(|record| {
        let Some(Item::Missing(item)) = &record.item else { return None };
        Some(Missing { topic: item.topic.clone(), warning: warning(&item.kind, &item.subject, &item.text) })
    });
    items.collect_tree()
}

fn record(missing: &Missing) -> v1::MissingItem {
    let Missing { topic, warning: LinkWarning { kind, subject, text } } = missing.clone();
    v1::MissingItem { topic, kind, subject, text }
}

pub(crate) const SCHEMA_KIND: &str = "schema";
const MISSING_MAX: usize = 500;
const TEXT_BYTES_MAX: usize = 1_000;
