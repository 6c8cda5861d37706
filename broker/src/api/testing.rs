//! Helpers for the tests of handlers.

use thalweg_model::NodeId;
use thalweg_proto::v1;
use thalweg_proto::v1::record::Kind;
use thalweg_world::Clock;

use crate::cluster::context::ClusterContext;
use crate::config::{BrokerConfig, Properties};
use crate::machine::image::{Image, ImageBuilder};
use crate::metrics::Metrics;

/// The context of broker 0, without an image.
pub(crate) fn cluster(clock: Clock) -> ClusterContext {
    let config = BrokerConfig {
        broker_id: None,
        rack: None,
        coordinators: Vec::new(),
        log_dirs: Vec::new(),
        listeners: Vec::new(),
        properties: Properties::default(),
    };
    let cluster = ClusterContext::new(config, clock, Metrics::new());
    cluster.set_node_id(NodeId(0));
    cluster
}

/// A cluster of broker 0 with these topics, each with its count of partitions.
pub(crate) fn image(topics: &[(&str, i32)]) -> Image {
    let mut records = vec![Kind::Broker(v1::BrokerRecord { id: 0, epoch: 1, ..Default::default() })];
    for (id, (name, count)) in (1u8..).zip(topics) {
        let topic_id = vec![id; 16];
        records.push(Kind::Topic(v1::TopicRecord {
            name: (*name).to_owned(),
            topic_id: topic_id.clone().into(),
            ..Default::default()
        }));
        records.extend((0..*count).map(|partition| {
            Kind::Partition(v1::PartitionRecord {
                topic_id: topic_id.clone().into(),
                partition,
                replicas: vec![0],
                isr: vec![0],
                ..Default::default()
            })
        }));
    }
    changed(ImageBuilder::default(), records)
}

/// One more config value on a resource of Kafka's kind 2 or 4.
pub(crate) fn set_config(
    records: &mut Vec<Kind>,
    resource: v1::config_record::Resource,
    name: &str,
    key: &str,
    value: &str,
) {
    records.push(Kind::Config(v1::ConfigRecord {
        resource: resource.into(),
        name: name.to_owned(),
        key: key.to_owned(),
        value: Some(value.to_owned()),
    }));
}

pub(crate) fn changed(mut builder: ImageBuilder, records: Vec<Kind>) -> Image {
    let records = records.into_iter().map(|kind| v1::Record { kind: Some(kind) }).collect();
    builder.apply(v1::FeedItem { index: 1, records, ..Default::default() });
    builder.image()
}
