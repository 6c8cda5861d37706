//! Decides what an import changes, from a snapshot of each registry.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use thalweg_schema::limits::REFERENCES_MAX;
use thalweg_schema::{Schema, SchemaSource};

use super::snapshot::{Snapshot, is_set};
use super::{Omission, Scope, VersionKey, scope_name};
use crate::client::{Definition, Reference};

#[derive(Default)]
pub struct Plan {
    /// If there are any, the plan cannot be applied.
    pub conflicts: Vec<String>,
    pub omissions: Vec<Omission>,
    /// Versions that the target has already.
    pub present_count: usize,
    pub(super) source: Snapshot,
    /// The versions to copy. Each references only versions of earlier rounds, or of the target.
    pub(super) rounds: Vec<Vec<VersionKey>>,
    /// In rounds. Each version precedes those that it references.
    pub(super) deletions: Vec<Vec<VersionKey>>,
    /// Bodies for `PUT /config`.
    pub(super) configs: Vec<(Scope, Value)>,
    /// The scopes whose mode must be IMPORT during the copy, or is IMPORT already.
    pub(super) import_scopes: BTreeSet<Scope>,
    was_importing: bool,
}

impl Plan {
    pub(super) fn new(mut source: Snapshot, target: &Snapshot) -> Plan {
        let mut plan = Plan { omissions: std::mem::take(&mut source.omissions), ..Plan::default() };
        plan.add_versions(&source, target);
        plan.add_configs(&source, target);
        plan.add_modes(target);
        Plan { source, ..plan }
    }

    pub fn copy_count(&self) -> usize {
        self.rounds.iter().map(Vec::len).sum()
    }

    /// Versions that are soft-deleted at the source, and not yet at the target.
    pub fn deletion_count(&self) -> usize {
        self.deletions.iter().map(Vec::len).sum()
    }

    /// The subjects, and the registry itself, whose settings change.
    pub fn config_count(&self) -> usize {
        self.configs.len()
    }

    /// Whether the target is in IMPORT mode, as an interrupted import leaves it.
    pub fn was_importing(&self) -> bool {
        self.was_importing
    }

    fn add_versions(&mut self, source: &Snapshot, target: &Snapshot) {
        for (id, definition) in &source.schemas {
            if target.schemas.get(id).is_some_and(|local| !is_same(definition, source, local, target)) {
                self.conflicts.push(format!("id {id} is another schema here"));
            }
        }
        let mut usable = BTreeSet::new();
        let mut unordered: BTreeSet<&VersionKey> = source.versions.keys().collect();
        for round in rounds(source) {
            let (mut copies, mut deletions) = (Vec::new(), Vec::new());
            for key in round {
                unordered.remove(key);
                let (stored, local) = (source.versions[key], target.versions.get(key));
                match local {
                    Some(local) if local.id != stored.id => {
                        self.conflicts.push(format!("{key} has id {} here, and {} at the source", local.id, stored.id));
                    }
                    Some(local) => {
                        self.present_count += 1;
                        if local.is_deleted && !stored.is_deleted {
                            self.omissions.push(Omission::detail(format!("{key} stays soft-deleted here")));
                        }
                    }
                    None => {
                        if let Err(cause) = check(&source.schemas[&stored.id], source, &usable) {
                            self.omissions.push(Omission::schema(format!("{key} (id {}): {cause}", stored.id)));
                            continue;
                        }
                        copies.push(key.clone());
                    }
                }
                usable.insert(key);
                if stored.is_deleted && local.is_none_or(|local| !local.is_deleted) {
                    deletions.push(key.clone());
                }
            }
            self.rounds.push(copies);
            self.deletions.push(deletions);
        }
        self.deletions.reverse();
        for key in unordered {
            let id = source.versions[key].id;
            self.omissions.push(Omission::schema(format!("{key} (id {id}): its references form a cycle")));
        }
    }

    fn add_configs(&mut self, source: &Snapshot, target: &Snapshot) {
        let has_own_subjects = !target.scopes().is_subset(&source.scopes());
        for (scope, config) in &source.configs {
            let (local, mut changes) = (target.configs.get(scope).unwrap_or(&Value::Null), Map::new());
            for (key, value) in config.as_object().into_iter().flatten() {
                let name = if key == "compatibilityLevel" { "compatibility" } else { key.as_str() };
                let is_supported = matches!(name, "compatibility" | "normalize");
                // A subject's `false` overrides the registry's `true`.
                let is_override = is_supported && scope.is_some() && !value.is_null();
                if local[key] == *value || !(is_set(value) || is_set(&local[key]) || is_override) || value.is_null() {
                    continue;
                }
                let setting = format!("the setting {name} of {}", scope_name(scope));
                if !is_supported {
                    self.omissions.push(Omission::detail(setting));
                } else if scope.is_none() && has_own_subjects {
                    let message =
                        format!("{setting} ({value}), which would also apply to this registry's own subjects");
                    self.omissions.push(Omission::detail(message));
                } else {
                    changes.insert(name.to_owned(), value.clone());
                }
            }
            if !changes.is_empty() {
                self.configs.push((scope.clone(), changes.into()));
            }
        }
    }

    /// Only READWRITE is ever replaced, so a later run knows what to restore without a record of this one.
    fn add_modes(&mut self, target: &Snapshot) {
        let copied: BTreeSet<&str> = self.rounds.iter().flatten().map(|key| key.subject.as_str()).collect();
        let deleted = self.deletions.iter().flatten().map(|key| key.subject.as_str());
        let configured = self.configs.iter().filter_map(|(scope, _)| scope.as_deref());
        let changed: BTreeSet<&str> = copied.iter().copied().chain(deleted).chain(configured).collect();
        for (scope, body) in &target.modes {
            let (is_copied, is_changed) = match scope.as_deref() {
                Some(subject) => (copied.contains(subject), changed.contains(subject)),
                None => (!copied.is_empty(), !changed.is_empty() || !self.configs.is_empty()),
            };
            let mode = body["mode"].as_str().unwrap_or("READWRITE");
            self.was_importing |= mode == "IMPORT";
            if mode == "IMPORT" || (mode == "READWRITE" && is_copied) {
                self.import_scopes.insert(scope.clone());
            } else if mode != "READWRITE" && is_changed {
                self.conflicts.push(format!("{} has the mode {mode} here, and needs READWRITE", scope_name(scope)));
            }
        }
    }
}

/// Groups the versions by the length of their longest chain of references. Leaves out those that depend on a cycle.
fn rounds(source: &Snapshot) -> Vec<Vec<&VersionKey>> {
    let mut users: BTreeMap<VersionKey, Vec<&VersionKey>> = BTreeMap::new();
    let mut waiting_counts: BTreeMap<&VersionKey, usize> = BTreeMap::new();
    let mut round = Vec::new();
    for (key, stored) in &source.versions {
        let references = source.schemas[&stored.id].references.iter().map(key_of);
        for referenced in references.filter(|referenced| source.versions.contains_key(referenced)) {
            users.entry(referenced).or_default().push(key);
            *waiting_counts.entry(key).or_default() += 1;
        }
        if !waiting_counts.contains_key(key) {
            round.push(key);
        }
    }
    let mut rounds = Vec::new();
    while !round.is_empty() {
        let mut next = Vec::new();
        for user in round.iter().filter_map(|key| users.get(*key)).flatten() {
            let count = waiting_counts.entry(user).or_default();
            *count -= 1;
            if *count == 0 {
                next.push(*user);
            }
        }
        next.sort();
        rounds.push(std::mem::replace(&mut round, next));
    }
    rounds
}

fn check(definition: &Definition, source: &Snapshot, usable: &BTreeSet<&VersionKey>) -> Result<(), String> {
    match definition.references.iter().map(key_of).find(|key| !usable.contains(key)) {
        Some(key) => Err(format!("it references {key}, which is not copied")),
        None => parse(definition, source).map(drop),
    }
}

/// The target stores a text in its own layout, and may have normalized it.
fn is_same(theirs: &Definition, source: &Snapshot, ours: &Definition, target: &Snapshot) -> bool {
    let references = |definition: &Definition| definition.references.iter().cloned().collect::<BTreeSet<_>>();
    if theirs.format != ours.format || references(theirs) != references(ours) {
        return false;
    }
    theirs.text == ours.text
        || matches!((parse(theirs, source), parse(ours, target)), (Ok(theirs), Ok(ours))
            if theirs.identity() == ours.identity() || theirs.normalized_text() == ours.normalized_text())
}

fn parse(definition: &Definition, snapshot: &Snapshot) -> Result<Schema, String> {
    enum Step<'a> {
        Visit(&'a Reference),
        Add(SchemaSource<'a>),
    }
    let mut steps: Vec<Step> = definition.references.iter().rev().map(Step::Visit).collect();
    let (mut sources, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some(step) = steps.pop() {
        match step {
            Step::Add(source) => sources.push(source),
            Step::Visit(_) if seen.len() > REFERENCES_MAX => {
                return Err(format!("it has more than {REFERENCES_MAX} references"));
            }
            Step::Visit(reference) if seen.insert(reference) => {
                let key = key_of(reference);
                let stored = snapshot.versions.get(&key).ok_or_else(|| format!("{key} is missing"))?;
                let found = &snapshot.schemas[&stored.id];
                steps.push(Step::Add(SchemaSource::new(&reference.name, &found.text)));
                steps.extend(found.references.iter().rev().map(Step::Visit));
            }
            Step::Visit(_) => {}
        }
    }
    Schema::parse(definition.format, &definition.text, &sources).map_err(|error| error.to_string())
}

fn key_of(reference: &Reference) -> VersionKey {
    VersionKey { subject: reference.subject.clone(), version: reference.version }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_schema::Format;

    use super::super::snapshot::StoredVersion;
    use super::*;

    /// Each row is a subject with one version: its name, its id, and the subject whose record it holds.
    fn registry(rows: &[(&str, i32, Option<&str>)]) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for (subject, id, inner) in rows.iter().copied() {
            let text =
                json!({"type": "record", "name": subject, "fields": [{"name": "f", "type": inner.unwrap_or("int")}]});
            let references = inner.map(|inner| Reference::new(inner, inner, 1)).into_iter().collect();
            snapshot.schemas.insert(id, Definition::new(Format::Avro, text.to_string(), references));
            let key = VersionKey { subject: subject.to_owned(), version: 1 };
            snapshot.versions.insert(key, StoredVersion { id, is_deleted: false });
        }
        snapshot
    }

    fn subjects(keys: &[VersionKey]) -> String {
        keys.iter().map(|key| key.subject.as_str()).collect()
    }

    #[test]
    fn references_are_copied_first_and_deleted_last() {
        let mut source = registry(&[("a", 1, Some("b")), ("b", 2, Some("c")), ("c", 3, None), ("d", 4, None)]);
        source.versions.values_mut().take(3).for_each(|stored| stored.is_deleted = true);
        let plan = Plan::new(source, &registry(&[("c", 3, None)]));
        assert_eq!(plan.rounds.iter().map(|round| subjects(round)).collect::<Vec<_>>(), ["d", "b", "a"]);
        assert_eq!((subjects(&plan.deletions.concat()).as_str(), plan.present_count), ("abc", 1));
        assert!(plan.conflicts.is_empty() && plan.omissions.is_empty());
    }

    #[test]
    fn an_unusable_schema_is_left_out_with_those_that_need_it() {
        let rows = [("a", 1, Some("b")), ("b", 2, None), ("c", 3, Some("c")), ("d", 4, Some("x")), ("e", 5, None)];
        let mut source = registry(&rows);
        source.schemas.get_mut(&2).unwrap().text = "{".to_owned();
        let plan = Plan::new(source, &Snapshot::default());
        assert_eq!(subjects(&plan.rounds.concat()), "e");
        for expected in ["of a (id 1): it references", "of b (id 2)", "of c (id 3): its references form", "of x, which"]
        {
            assert!(plan.omissions.iter().any(|one| one.is_schema && one.message.contains(expected)), "{expected}");
        }
    }

    #[test]
    fn another_meaning_is_a_conflict_and_another_layout_is_not() {
        let source = registry(&[("a", 1, None), ("b", 2, None), ("c", 3, None), ("d", 4, None)]);
        let mut target = registry(&[("a", 1, None), ("x", 2, None), ("c", 9, None)]);
        target.schemas.get_mut(&1).unwrap().text.insert(1, ' ');
        target.modes = ["a", "d"].map(|subject| (Some(subject.to_owned()), json!({"mode": "READONLY"}))).into();
        assert_eq!(
            Plan::new(source, &target).conflicts,
            [
                "id 2 is another schema here",
                "version 1 of c has id 9 here, and 3 at the source",
                "subject d has the mode READONLY here, and needs READWRITE"
            ]
        );
    }

    #[test]
    fn the_registrys_level_is_not_forced_on_other_subjects() {
        let plan = |target: Snapshot| {
            let mut source = registry(&[("a", 1, None)]);
            source.configs.insert(None, json!({"compatibilityLevel": "NONE", "normalize": false, "alias": "x"}));
            Plan::new(source, &target)
        };
        let into_empty = plan(Snapshot::default());
        assert_eq!(into_empty.configs, [(None, json!({"compatibility": "NONE"}))]);
        assert_eq!(into_empty.omissions, [Omission::detail("the setting alias of the registry".to_owned())]);
        let into_used = plan(registry(&[("z", 2, None)]));
        assert_eq!((into_used.configs.len(), into_used.omissions.len()), (0, 2));
    }
}
