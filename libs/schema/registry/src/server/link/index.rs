//! What a link asks of the registry of a Thalweg source, and the answers. The JSON only gains fields.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::Definition;
use crate::server::state::Catalog;

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Question {
    /// Returns the [`Index`], or null if it still has this tag.
    Index { tag: Option<u64> },
    /// Returns a definition, or null, for each of the first ids: at least one.
    Schemas { ids: Vec<i32> },
}

/// A registry without its texts.
#[derive(Default, Deserialize, Hash, Serialize)]
#[serde(default)]
pub(super) struct Index {
    pub tag: u64,
    /// The registry assigns the ids after this one.
    pub last_id: i32,
    /// By subject: the version, its id, and whether it is soft-deleted.
    pub versions: BTreeMap<String, Vec<(i32, i32, bool)>>,
    pub guids: BTreeMap<i32, String>,
    /// The compatibility level and `normalize`. The empty subject has those of the registry.
    pub settings: BTreeMap<String, (Option<String>, Option<bool>)>,
    /// Subjects that name no topic, so that any topic may need them, and that the caller may not read.
    pub hidden_count: usize,
}

impl Question {
    pub(super) fn answer(&self, catalog: &Catalog, may_read: &dyn Fn(&str) -> bool) -> Value {
        match self {
            Question::Index { tag } => {
                json!(Some(Index::of(catalog, may_read)).filter(|index| Some(index.tag) != *tag))
            }
            Question::Schemas { ids } => {
                let (mut definitions, mut bytes) = (Vec::new(), 0);
                for &id in ids.iter().take(IDS_MAX) {
                    let content = catalog.schema(id).ok().filter(|_| catalog.is_readable_id(may_read, id));
                    bytes += content.map_or(0, |content| content.bytes());
                    definitions
                        .push(content.map(|one| Definition::new(one.format, &*one.text, one.references.to_vec())));
                    if bytes >= ANSWER_BYTES {
                        break;
                    }
                }
                json!(definitions)
            }
        }
    }
}

impl Index {
    fn of(catalog: &Catalog, may_read: &dyn Fn(&str) -> bool) -> Index {
        let mut index = Index { last_id: catalog.last_id, ..Index::default() };
        for (subject, versions) in catalog.subjects(Bound::Unbounded) {
            let (is_readable, mut shown) = (may_read(subject), Vec::new());
            for found in versions {
                if is_readable || catalog.is_readable_version(may_read, subject, found.version) {
                    shown.push((found.version, found.id, found.is_deleted));
                    index.guids.extend(catalog.schema(found.id).map(|content| (found.id, content.guid.to_string())));
                }
            }
            if !shown.is_empty() {
                index.versions.insert(subject.to_string(), shown);
            } else if !subject.ends_with("-key") && !subject.ends_with("-value") {
                index.hidden_count += 1;
            }
        }
        for subject in catalog.configured_subjects().filter(|subject| subject.is_empty() || may_read(subject)) {
            let own = catalog.own_settings(subject);
            index.settings.insert(subject.to_owned(), (own.level.map(|level| level.name().to_owned()), own.normalize));
        }
        // The position would not show a change of permissions.
        let mut hasher = DefaultHasher::new();
        index.hash(&mut hasher);
        Index { tag: hasher.finish(), ..index }
    }
}

pub(super) const IDS_MAX: usize = 1_000;
const ANSWER_BYTES: usize = 2 << 20;
