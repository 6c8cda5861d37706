//! Follows the source's topics, partition counts and configurations.

use std::collections::BTreeMap;
use std::mem::take;

use thalweg_model::{MonoTime, TopicId};
use thalweg_proto::v1;
use thalweg_wire::link::LinkWarning;

use super::configs::{self, SourceValue, Translation};
use super::{Attempt, Catalog, Local, LocalTopic, Selection, SourceTopic, warning};

#[derive(Debug, Default)]
pub(crate) struct Topics {
    /// With the id of the source topic. The error is the source's refusal.
    configs: BTreeMap<String, (TopicId, Result<Translation, String>)>,
    /// The topics that still differ from the source.
    attempts: BTreeMap<String, Attempt<v1::SourceTopic>>,
    warnings: Vec<LinkWarning>,
}

impl Topics {
    /// The topics whose configuration to read: the new ones, or with `refreshes` all that the link copies.
    pub fn configs_to_read<'a>(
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
    pub fn config_read(
        &mut self,
        name: String,
        source: &SourceTopic,
        values: Result<Vec<SourceValue>, String>,
        defaults: &BTreeMap<String, String>,
    ) {
        self.configs.insert(name, (source.id, values.map(|values| configs::translate(&values, defaults))));
    }

    fn config(&self, name: &str, source: &SourceTopic) -> Option<&Result<Translation, String>> {
        self.configs.get(name).filter(|(id, _)| *id == source.id).map(|(_, config)| config)
    }

    /// The topics to create, change or mark as failed.
    pub fn changes(
        &mut self,
        now: MonoTime,
        local: &Local,
        selection: &Selection,
        catalog: &Catalog,
    ) -> Vec<v1::SourceTopic> {
        self.configs.retain(|name, _| catalog.contains_key(name));
        let mut warnings = omissions(local, selection, catalog);
        let (mut last, mut changes) = (take(&mut self.attempts), Vec::new());
        for (name, source) in catalog {
            let known = local.topics.get(name);
            if !known.map_or_else(|| is_new(local, selection, name, source), LocalTopic::is_copied) {
                continue;
            }
            let Some(change) = self.change(name, source, known, &mut warnings) else { continue };
            let (attempt, is_due) = Attempt::next(last.remove(name), change, now);
            changes.extend(is_due.then(|| attempt.change.clone()));
            self.attempts.insert(name.clone(), attempt);
        }
        self.warnings = warnings;
        changes
    }

    fn change(
        &self,
        name: &str,
        source: &SourceTopic,
        known: Option<&LocalTopic>,
        warnings: &mut Vec<LinkWarning>,
    ) -> Option<v1::SourceTopic> {
        let mut change = v1::SourceTopic { name: name.to_owned(), ..Default::default() };
        if known.is_some_and(|known| !known.record.failure.is_empty()) {
            return None;
        }
        if known.is_some_and(|known| known.is_recreated(source)) {
            change.failure = "the source topic was deleted and created again. To copy the new topic, delete this one; \
                              to keep these records, promote it with --force"
                .to_owned();
            return Some(change);
        }
        let count = source.partition_count?;
        let taken = known.map(|known| &known.record.configs);
        let overrides = match self.config(name, source)? {
            Ok(translation) => {
                warnings.extend(translation.losses.iter().map(|loss| warning("config", name, loss)));
                translation.overrides.clone()
            }
            Err(refusal) => {
                let text = format!(
                    "the configuration is not followed, and a new copy keeps all records; allow DescribeConfigs on the topic \
                     at the source ({refusal})"
                );
                warnings.push(warning("config", name, text));
                taken.cloned().unwrap_or_else(configs::keep_everything)
            }
        };
        let local_count = known.map_or(0, |known| known.partition_count);
        if count < local_count {
            let text = format!("the source has {count} partitions and the copy {local_count}; was it created again?");
            warnings.push(warning("topic", name, text));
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

    pub fn answered(&mut self, name: &str, refusal: Option<String>) {
        if let Some(attempt) = self.attempts.get_mut(name) {
            attempt.refusal = refusal;
        }
    }

    pub fn warnings(&self) -> impl Iterator<Item = LinkWarning> {
        let refusals = self.attempts.iter().filter_map(|(name, attempt)| {
            Some(warning("topic", name, format!("this cluster refuses to follow it: {}", attempt.refusal.as_ref()?)))
        });
        self.warnings.iter().cloned().chain(refusals)
    }
}

/// Whether the link is to create this topic.
pub(crate) fn is_new(local: &Local, selection: &Selection, name: &str, source: &SourceTopic) -> bool {
    !source.is_internal
        && !local.topics.contains_key(name)
        && selection.has_topic(name)
        && local.image.topic(name).is_none()
        && local.colliding_topic(name).is_none()
}

/// The topics that a user may expect here, and that the link does not copy.
fn omissions(local: &Local, selection: &Selection, catalog: &Catalog) -> Vec<LinkWarning> {
    let mut warnings = Vec::new();
    let selected = catalog.iter().filter(|(name, source)| !source.is_internal && selection.has_topic(name));
    let mut selected = selected.map(|(name, _)| name).peekable();
    if selected.peek().is_none() && local.topics.is_empty() {
        let text =
            "no topic of the source matches; check the patterns, and that the source allows Describe on the topics";
        warnings.push(warning("topic", "", text));
    }
    for name in selected.filter(|name| !local.topics.contains_key(*name)) {
        if local.image.topic(name).is_some() {
            let text =
                "it is not copied, because a topic of this name exists here; delete that topic or exclude this one";
            warnings.push(warning("topic", name, text));
        } else if let Some(other) = local.colliding_topic(name) {
            let text = format!("it is not copied, because the local topic {other} differs from it only in '.' and '_'");
            warnings.push(warning("topic", name, text));
        }
    }
    for name in local.topics.keys().filter(|name| local.copies(name) && !catalog.contains_key(*name)) {
        let text = "the source does not list it: it was deleted there, or Describe is denied. The copy stays";
        warnings.push(warning("topic", name, text));
    }
    if catalog.contains_key(SCHEMAS) && !selection.has_topic(SCHEMAS) && local.image.topic(SCHEMAS).is_none() {
        let text = "the link's patterns leave it out, but records may contain the ids of its schemas";
        warnings.push(warning("topic", SCHEMAS, text));
    }
    warnings
}

/// Where schema registries keep their data.
const SCHEMAS: &str = "_schemas";
