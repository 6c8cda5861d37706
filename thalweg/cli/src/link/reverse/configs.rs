//! Decides which of a topic's settings a failback changes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_broker::machine::link::stays_local;
use thalweg_inspect::link::ConfigValue;
use thalweg_model::collect::CollectTree;
use thalweg_model::topic_config::protection;

/// A topic's effective values in one cluster.
pub(super) type Values = BTreeMap<String, ConfigValue>;

#[derive(Default)]
pub(super) struct Comparison {
    /// The source's values of the keys that stay as they are here.
    pub kept: BTreeMap<String, Option<ConfigValue>>,
    pub differences: Vec<Difference>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Difference {
    pub key: String,
    pub value: Option<String>,
    pub source_value: Option<String>,
    /// The local value stays, until the source changes the key.
    pub is_kept: bool,
}

/// Only the keys that the source has `changed` since its promotion follow, because the others were set for a standby. If those keys
/// are not known, each value follows that cannot delete more records.
pub(super) fn compare(here: &Values, source: &Values, changed: Option<&[String]>) -> Comparison {
    let set_at_source = source.iter().filter(|(_, one)| one.is_own).map(|(key, _)| key);
    let keys: BTreeSet<&String> = here.keys().chain(set_at_source).filter(|key| !stays_local(key)).collect_tree();
    let mut comparison = Comparison::default();
    for key in keys.into_iter().filter(|key| here.get(*key) != source.get(*key)) {
        let [ours, theirs] = [here, source].map(|values| values.get(key).map(|one| one.value.clone()));
        let follows = match changed {
            Some(changed) => changed.contains(key),
            None => ours != theirs && !may_delete_more(key, ours.as_deref(), theirs.as_deref()),
        };
        if !follows {
            comparison.kept.insert(key.clone(), source.get(key).cloned());
        }
        // Kafka lacks some keys.
        if ours != theirs && (theirs.is_some() || here.get(key).is_some_and(|one| one.is_own)) {
            let (key, is_kept) = (key.clone(), !follows);
            comparison.differences.push(Difference { key, value: ours, source_value: theirs, is_kept });
        }
    }
    comparison
}

fn may_delete_more(key: &str, here: Option<&str>, source: Option<&str>) -> bool {
    let (ours, theirs) = (here.unwrap_or_default(), source.unwrap_or_default());
    match key {
        protection::KEY => protection::is_true(ours),
        protection::POLICY if source.is_none() => true,
        _ => protection::keeps_less(key, ours, theirs),
    }
}

impl Difference {
    pub(super) fn line(&self) -> String {
        let [here, source] = [&self.value, &self.source_value].map(|value| value.as_deref().unwrap_or("unset"));
        match self.is_kept {
            true => format!("{} stays {here}; the source has {source}", self.key),
            false => format!("{} changes from {here} to {source}", self.key),
        }
    }
}
