//! Follows the source's topics, partition counts and configurations.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use thalweg_model::{MonoTime, TopicId};
use thalweg_proto::v1;

use super::configs::{self, LocalConfig, SourceValue, Translation};
use super::findings::Findings;
use super::{Attempt, Catalog, Local, LocalTopic, Selection, SourceTopic, warning};
use crate::machine::image::ConfigScope;

#[derive(Debug, Default)]
pub(crate) struct Topics {
    /// With the id of the source topic. The error is the source's refusal.
    configs: BTreeMap<String, (TopicId, Result<Translation, String>)>,
    /// The topics that still differ from the source.
    attempts: BTreeMap<String, Attempt<v1::SourceTopic>>,
    /// Those of them for which the last change only stopped deletions.
    stopped: BTreeSet<String>,
    /// The topic defaults that this cluster sets.
    defaults: BTreeMap<String, String>,
    findings: Findings,
}

impl Topics {
    /// The topics whose configuration to read: the new ones, or with `refreshes` all that the link copies.
    pub(crate) fn configs_to_read<'a>(
        &self,
        local: &Local,
        selection: &Selection,
        catalog: &'a Catalog,
        refreshes: bool,
    ) -> Vec<&'a str> {
        let wanted = catalog.iter().filter(|(name, source)| {
            let is_followed = local.copies(name) || is_new(local, selection, name, source);
            is_followed && (refreshes || self.config(name, source).is_none())
        });
        wanted.map(|(name, _)| name.as_str()).collect()
    }

    /// `values` is an error if the source refuses them. `defaults` are the topic defaults that this cluster sets.
    pub(crate) fn config_read(
        &mut self,
        name: String,
        source: &SourceTopic,
        values: Result<Vec<SourceValue>, String>,
        defaults: &BTreeMap<String, String>,
        level: u32,
    ) {
        if self.defaults != *defaults {
            self.defaults.clone_from(defaults);
        }
        self.configs.insert(name, (source.id, values.map(|values| configs::translate(&values, defaults, level))));
    }

    fn config(&self, name: &str, source: &SourceTopic) -> Option<&Result<Translation, String>> {
        self.configs.get(name).filter(|(id, _)| *id == source.id).map(|(_, config)| config)
    }

    /// The topics to create, change or mark as failed.
    pub(crate) fn changes(
        &mut self,
        now: MonoTime,
        local: &Local,
        selection: &Selection,
        catalog: &Catalog,
    ) -> Vec<v1::SourceTopic> {
        self.configs.retain(|name, _| catalog.contains_key(name));
        self.stopped.clear();
        let mut findings = omissions(local, selection, catalog);
        let (mut last, mut changes) = (take(&mut self.attempts), Vec::new());
        for (name, source) in catalog {
            let known = local.topics.get(name);
            if !known.map_or_else(|| is_new(local, selection, name, source), LocalTopic::is_copied) {
                continue;
            }
            let overrides = local.image.overrides(&ConfigScope::Topic(name.clone()));
            let here = LocalConfig { overrides, defaults: &self.defaults };
            let Some(change) = self.change(name, source, known, here, &mut findings) else { continue };
            let (attempt, is_due) = Attempt::next(last.remove(name), change, now);
            // In turns with a refused change, because a command names a topic once.
            let is_refused = is_due && attempt.refusal.is_some() && attempt.sent_count.is_multiple_of(2);
            match known.filter(|_| is_refused).and_then(|known| stop_deleting(&attempt.change, known, here)) {
                Some(stop) => {
                    self.stopped.insert(name.clone());
                    changes.push(stop);
                }
                None => changes.extend(is_due.then(|| attempt.change.clone())),
            }
            self.attempts.insert(name.clone(), attempt);
        }
        self.findings = findings;
        changes
    }

    fn change(
        &self,
        name: &str,
        source: &SourceTopic,
        known: Option<&LocalTopic>,
        here: LocalConfig<'_>,
        findings: &mut Findings,
    ) -> Option<v1::SourceTopic> {
        let mut change = v1::SourceTopic { name: name.to_owned(), ..Default::default() };
        if known.is_some_and(|known| !known.record.failure.is_empty()) {
            return None;
        }
        if known.is_some_and(|known| known.is_recreated(source)) {
            change.failure = "the source topic was deleted and created again, so this copy may be the last with the old \
                              records. It resumes if `topic undelete --replace` restores the source. Otherwise, to keep \
                              them, promote it with --force; to copy the new topic, export them and remove the copy"
                .to_owned();
            return Some(change);
        }
        let (Some(count), Some(config)) = (source.partition_count, self.config(name, source)) else {
            for kind in ["topic", "config"] {
                findings.doubt(name, warning(kind, name, "the source has not described it yet"));
            }
            return None;
        };
        let taken = known.map(|known| &known.record.configs);
        let overrides = match config {
            Ok(translation) => {
                // The notes assume this cluster's defaults, so they do not apply to a key that is set on the local topic.
                let is_set_here = |key: &str| configs::stays_local(key) && here.overrides.contains_key(key);
                let notes = translation.notes.iter().filter(|(key, _)| !is_set_here(key));
                findings.warnings.extend(notes.map(|(_, note)| warning("config", name, note)));
                translation.losses.iter().for_each(|loss| findings.miss(name, warning("config", name, loss)));
                if taken == Some(&translation.overrides) {
                    let differences = here.differences(&translation.overrides);
                    findings.warnings.extend(differences.into_iter().map(|text| warning("config", name, text)));
                }
                translation.overrides.clone()
            }
            Err(refusal) => {
                let text = format!(
                    "the configuration is not followed, and the copy keeps all records; allow DescribeConfigs on the topic \
                     at the source ({refusal})"
                );
                findings.miss(name, warning("config", name, text));
                here.keep_everything(taken.unwrap_or(here.overrides))
            }
        };
        let local_count = known.map_or(0, |known| known.partition_count);
        if count < local_count {
            let text = format!("the source has {count} partitions and the copy {local_count}; was it created again?");
            findings.warnings.push(warning("topic", name, text));
            return None;
        }
        if count == local_count && taken == Some(&overrides) {
            return None;
        }
        change.source_topic_id = if source.id.is_zero() { Vec::new() } else { source.id.0.to_vec() }.into();
        change.partition_count = count;
        change.configs = overrides;
        Some(change)
    }

    pub(crate) fn answered(&mut self, name: &str, refusal: Option<String>) {
        if let Some(attempt) = self.attempts.get_mut(name).filter(|_| !self.stopped.contains(name)) {
            attempt.refusal = refusal;
        }
    }

    pub(crate) fn findings(&self) -> Findings {
        let mut findings = self.findings.clone();
        for (name, attempt) in &self.attempts {
            if let Some(refusal) = &attempt.refusal {
                findings.miss(name, warning("topic", name, format!("this cluster refuses to follow it: {refusal}")));
            }
        }
        findings
    }
}

/// The change that keeps a copy from deleting under the old values, if this cluster has `refused` the source's new ones.
fn stop_deleting(refused: &v1::SourceTopic, known: &LocalTopic, here: LocalConfig<'_>) -> Option<v1::SourceTopic> {
    let taken = &known.record.configs;
    let configs = here.keep_everything(taken);
    let is_needed = refused.failure.is_empty() && refused.configs != *taken && configs != *taken;
    is_needed.then(|| v1::SourceTopic { configs, partition_count: known.partition_count, ..refused.clone() })
}

/// The copies that have failed because another topic took the name of their source, and whose source has been restored since.
pub(crate) fn restored(local: &Local, catalog: &Catalog) -> Vec<String> {
    let failed = local.topics.iter().filter(|(_, topic)| !topic.record.failure.is_empty());
    let restored = failed.filter(|(name, topic)| {
        let is_back = |source: &SourceTopic| {
            topic.record.source_topic_id[..] == source.id.0[..] && source.partition_count >= Some(topic.partition_count)
        };
        topic.is_copied() && !topic.record.needs_rewind && catalog.get(*name).is_some_and(is_back)
    });
    restored.map(|(name, _)| name.clone()).collect()
}

/// Whether the link is to create this topic.
pub(crate) fn is_new(local: &Local, selection: &Selection, name: &str, source: &SourceTopic) -> bool {
    !source.is_internal
        && !local.topics.contains_key(name)
        && selection.has_topic(name)
        && local.image.topic(name).is_none()
        && local.colliding_topic(name).is_none()
// A finished link only replaces a copy that was deleted before its promotion.
&& (local.image.is_linked_name(name) || !local.is_finished())
}

/// The topics that a user may expect here, and that the link does not copy.
fn omissions(local: &Local, selection: &Selection, catalog: &Catalog) -> Findings {
    let mut findings = Findings::default();
    let selected = catalog.iter().filter(|(name, source)| !source.is_internal && selection.has_topic(name));
    let mut selected = selected.map(|(name, _)| name).peekable();
    if selected.peek().is_none() && local.topics.is_empty() {
        let text =
            "no topic of the source matches; check the patterns, and that the source allows Describe on the topics";
        findings.warnings.push(warning("topic", "", text));
    }
    for name in selected.filter(|name| !local.topics.contains_key(*name)) {
        if local.image.topic(name).is_some() {
            let text = "it is not copied, because a topic of this name exists here, and it may have the only copy of its \
                        records. To fail back, run `thalweg link reverse`, also if that was interrupted. Otherwise exclude \
                        the name, or export the local topic before you remove it";
            findings.miss(name, warning("topic", name, text));
        } else if let Some(other) = local.colliding_topic(name) {
            let text = format!("it is not copied, because the local topic {other} differs from it only in '.' and '_'");
            findings.miss(name, warning("topic", name, text));
        } else if !local.image.is_linked_name(name) && local.is_finished() {
            let text = "it is not copied, because all topics of the link are promoted; create another link for it";
            findings.warnings.push(warning("topic", name, text));
        }
    }
    for name in local.topics.keys().filter(|name| local.copies(name) && !catalog.contains_key(*name)) {
        let text = "the source does not list it: it was deleted there, or Describe is denied. The copy stays";
        findings.warnings.push(warning("topic", name, text));
    }
    if local.link.schema_registry_url.is_empty()
        && catalog.contains_key(SCHEMAS)
        && !selection.has_topic(SCHEMAS)
        && local.image.topic(SCHEMAS).is_none()
    {
        let text = "the link's patterns leave it out, but records may contain the ids of its schemas";
        findings.warnings.push(warning("topic", SCHEMAS, text));
    }
    findings
}

/// Where schema registries keep their data.
const SCHEMAS: &str = "_schemas";
