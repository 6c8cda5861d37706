//! Turns the orders of `link reverse` into changes for the coordinators.

use std::collections::BTreeMap;

use prost::Message;
use thalweg_inspect::link::{ConfigValue, HeldTopic, PartitionRewind};
use thalweg_model::TopicId;
use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::{self, LinkRecord};

use crate::cluster::context::ClusterContext;
use crate::machine::image::{ConfigScope, Image};
use crate::machine::link::follow::{Selection, SourceValue, batches, configs, takeover};

/// The hold of the topics, and then those of the items that the link takes over. A repeated order repeats them all.
pub(super) fn holds(
    cluster: &ClusterContext,
    link: &LinkRecord,
    source_link: Option<&LinkRecord>,
    topics: &[HeldTopic],
    mut groups: Vec<String>,
) -> Result<Vec<Kind>, String> {
    let (image, selection) = (cluster.image(), Selection::of(link)?);
    groups.retain(|id| selection.has_group(id));

    let mut items = Vec::new();
    if let Some(theirs) = source_link.filter(|_| link.is_standby && !topics.is_empty()) {
        let names = topics.iter().map(|topic| topic.name.as_str()).collect();
        items = takeover::items(&image, link, theirs, names, groups.iter().map(String::as_str))?;
    }

    // No topic has the empty name.
    let defaults = image.topic_overrides("", cluster.node_id(), &cluster.config.properties.topic_defaults());
    let topics = topics.iter().map(|topic| {
        let source_id =
            if TopicId(topic.source_topic_id).is_zero() { Vec::new() } else { topic.source_topic_id.to_vec() };
        v1::LinkedTopicRecord {
            name: topic.name.clone(),
            topic_id: topic.topic_id.to_vec().into(),
            source_topic_id: source_id.into(),
            configs: taken_configs(&image, topic, &defaults),
            reversal_count: topic.reversal_count,
            source_term: topic.source_term.clone(),
            ..Default::default()
        }
    });
    let first = v1::TopicsHold { topics: topics.collect(), groups, items: Vec::new() };
    let later = batches(items, Message::encoded_len).into_iter();
    let later = later.map(|items| v1::TopicsHold { items, ..Default::default() });
    Ok(std::iter::once(first).chain(later).map(Kind::Hold).collect())
}

/// What counts as the values last taken from the source. The link changes the keys in which the source differs from these.
fn taken_configs(image: &Image, topic: &HeldTopic, defaults: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let kept = topic.kept_configs.iter().filter_map(|(key, at_source)| {
        let ConfigValue { value, is_own } = at_source.clone()?;
        Some(SourceValue { key: key.clone(), value, is_own })
    });
    let mut taken = image.overrides(&ConfigScope::Topic(topic.name.clone())).clone();
    taken.retain(|key, _| !configs::stays_local(key) && !topic.kept_configs.contains_key(key));
    taken.extend(configs::translate(&Vec::from_iter(kept), defaults, image.level()).overrides);
    taken
}

pub(super) fn rewind(topic: TopicId, partitions: &[PartitionRewind]) -> v1::TopicRewind {
    let partitions = partitions.iter().map(|&PartitionRewind { leader_epoch, common_end_offset, kept_end_offset }| {
        v1::PartitionRewind { leader_epoch, common_end_offset, kept_end_offset }
    });
    v1::TopicRewind { topic_id: topic.0.to_vec().into(), partitions: partitions.collect(), deletes_topic: false }
}
