//! Turns the orders of `link reverse` into changes for the coordinators.

use thalweg_model::TopicId;
use thalweg_proto::link_kinds::Change as Kind;
use thalweg_proto::v1::{self, LinkRecord};
use thalweg_wire::link::{HeldTopic, PartitionRewind};

use crate::machine::image::{ConfigScope, Image};
use crate::machine::link::follow::{Selection, configs};

pub(super) fn hold(
    image: &Image,
    link: &LinkRecord,
    topics: Vec<HeldTopic>,
    mut groups: Vec<String>,
) -> Result<Kind, String> {
    let selection = Selection::of(link)?;
    groups.retain(|id| selection.has_group(id));
    let topics = topics.into_iter().map(|topic| {
        // As if they came from the source, so that the link removes those which the source no longer has.
        let mut configs = image.overrides(&ConfigScope::Topic(topic.name.clone())).clone();
        configs.retain(|key, _| !configs::stays_local(key));
        let source_id =
            if TopicId(topic.source_topic_id).is_zero() { Vec::new() } else { topic.source_topic_id.to_vec() };
        v1::LinkedTopicRecord {
            name: topic.name,
            topic_id: topic.topic_id.to_vec().into(),
            source_topic_id: source_id.into(),
            configs,
            ..Default::default()
        }
    });
    Ok(Kind::Hold(v1::TopicsHold { topics: topics.collect(), groups }))
}

pub(super) fn rewind(topic: TopicId, partitions: &[PartitionRewind]) -> Kind {
    let partitions = partitions.iter().map(|&PartitionRewind { leader_epoch, common_end_offset, kept_end_offset }| {
        v1::PartitionRewind { leader_epoch, common_end_offset, kept_end_offset }
    });
    Kind::Rewind(v1::TopicRewind { topic_id: topic.0.to_vec().into(), partitions: partitions.collect() })
}
