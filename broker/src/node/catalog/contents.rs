//! Makes `Catalog` messages from an image. In one of changes, a topic without a name and a key without a value are removals.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::{Catalog, CatalogPartition, CatalogTopic, ConfigRecord};

use crate::machine::image::edits::Edit;
use crate::machine::image::{ConfigScope, Image, PartitionImage, TopicImage};

/// A frame of `topic-catalog.changes`.
#[derive(prost::Message)]
pub(super) struct Changes {
    #[prost(message, required, tag = "1")]
    catalog: Catalog,
    /// Of topics that are not in `catalog`.
    #[prost(message, repeated, tag = "2")]
    moved: Vec<MovedPartition>,
}

#[derive(prost::Message)]
struct MovedPartition {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    /// In the topic's list of partitions.
    #[prost(uint32, tag = "2")]
    position: u32,
    #[prost(message, required, tag = "3")]
    partition: CatalogPartition,
}

pub(super) fn whole(image: &Image) -> Catalog {
    let scoped = image.configs.iter().map(|(scope, values)| (resource_of(scope), values));
    let groups = image.group_configs.iter().map(|(id, values)| ((Resource::Group, id.clone()), &**values));
    let configs = scoped.chain(groups).flat_map(|(resource, values)| {
        values.iter().map(move |(key, value)| config(resource.clone(), key, Some(value)))
    });
    Catalog { topics: image.topics().map(|one| topic(one)).collect(), configs: configs.collect(), ..header(image) }
}

pub(super) fn changes(image: &Image, edits: BTreeSet<&Edit>) -> Changes {
    let (mut catalog, mut moved) = (header(image), Vec::new());
    for &edit in &edits {
        match edit {
            Edit::Cluster => {}
            Edit::Partition(id, _) if edits.contains(&Edit::Topic(*id)) => {}
            Edit::Partition(id, index) => {
                let found = image.topic_by_id(*id).and_then(|topic| topic.partitions.get(index));
                let (topic_id, position) = (id.0.to_vec(), index.0.unsigned_abs());
                moved.extend(found.map(|one| MovedPartition { topic_id, position, partition: partition(one) }));
            }
            Edit::Topic(id) => {
                catalog.topics.push(image.topic_by_id(*id).map_or_else(|| removed(*id), |one| topic(one)))
            }
            Edit::Config(scope, key) => {
                catalog.configs.push(config(resource_of(scope), key, image.overrides(scope).get(key)));
            }
            Edit::GroupConfig(id, key) => {
                let value = image.group_configs.get(id).and_then(|values| values.get(key));
                catalog.configs.push(config((Resource::Group, id.clone()), key, value));
            }
        }
    }
    Changes { catalog, moved }
}

/// Applies `changes` in order. The topics of the result are sorted by name, and its configuration by resource and key.
pub(super) fn merge(base: Catalog, changes: impl Iterator<Item = Changes>) -> Catalog {
    let (mut last, mut topics, mut configs) = (Catalog::default(), BTreeMap::new(), BTreeMap::new());
    for Changes { catalog, moved } in std::iter::once(Changes { catalog: base, moved: Vec::new() }).chain(changes) {
        last = catalog;
        topics.extend(last.topics.drain(..).map(|topic| (topic.topic_id.clone(), topic)));
        for one in moved {
            let topic: Option<&mut CatalogTopic> = topics.get_mut(&one.topic_id[..]);
            if let Some(stored) = topic.and_then(|topic| topic.partitions.get_mut(one.position as usize)) {
                *stored = one.partition;
            }
        }
        configs.extend(last.configs.drain(..).map(|one| ((one.resource, one.name.clone(), one.key.clone()), one)));
    }
    last.topics = topics.into_values().filter(|topic| !topic.name.is_empty()).collect();
    last.topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    last.configs = configs.into_values().filter(|config| config.value.is_some()).collect();
    last
}

fn header(image: &Image) -> Catalog {
    let brokers = image.brokers.keys().map(|id| id.0).collect();
    Catalog { index: image.index, level: image.level(), brokers, ..Catalog::default() }
}

fn topic(topic: &TopicImage) -> CatalogTopic {
    CatalogTopic {
        name: topic.name.as_str().to_owned(),
        topic_id: topic.id.0.to_vec().into(),
        internal: topic.internal,
        partitions: topic.partitions.values().map(partition).collect(),
    }
}

fn partition(one: &PartitionImage) -> CatalogPartition {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    CatalogPartition { replicas: ids(&one.replicas), adding: ids(&one.adding), removing: ids(&one.removing) }
}

fn removed(id: TopicId) -> CatalogTopic {
    CatalogTopic { topic_id: id.0.to_vec().into(), ..CatalogTopic::default() }
}

fn resource_of(scope: &ConfigScope) -> (Resource, String) {
    match scope {
        ConfigScope::Topic(name) => (Resource::Topic, name.clone()),
        ConfigScope::Broker(id) => (Resource::Broker, id.0.to_string()),
        ConfigScope::BrokerDefault => (Resource::Broker, String::new()),
        ConfigScope::Files => (Resource::Broker, thalweg_model::file_defaults::RESOURCE.to_owned()),
    }
}

fn config((resource, name): (Resource, String), key: &str, value: Option<&String>) -> ConfigRecord {
    ConfigRecord { resource: resource.into(), name, key: key.to_owned(), value: value.cloned() }
}
