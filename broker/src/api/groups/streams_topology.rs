//! Converts the topology of a streams group between Kafka's form and the stored one, in which equal topologies compare equal.

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, Refusal, TopicName};
use thalweg_proto::v1;
use thalweg_wire::messages::streams_group_describe as describe;
use thalweg_wire::messages::streams_group_heartbeat::{CopartitionGroup, KeyValue, Subtopology, TopicInfo, Topology};

/// # Errors
/// The member's fault. The coordinator checks how the subtopologies fit together.
pub(super) fn read(topology: Topology) -> Result<v1::StreamsTopology, Refusal> {
    let mut budget = BYTES_MAX;
    let subtopologies =
        topology.subtopologies.into_iter().map(|subtopology| read_subtopology(subtopology, &mut budget));
    let mut subtopologies = subtopologies.collect::<Result<Vec<_>, _>>()?;
    subtopologies.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(v1::StreamsTopology { epoch: topology.epoch, subtopologies })
}

/// `budget` is for the names that the positions of copartition groups stand for.
fn read_subtopology(subtopology: Subtopology, budget: &mut usize) -> Result<v1::StreamsSubtopology, Refusal> {
    if !subtopology.source_topic_regex.is_empty() {
        let message = "a streams group cannot read a topic pattern; name the topics, or use group.protocol=classic";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
    let others = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
    for name in internal.map(|topic| &topic.name).chain(others) {
        TopicName::check(name).map_err(|cause| invalid(format!("topic '{name:.255}': {cause}")))?;
        if KAFKA_INTERNAL_TOPICS.contains(&name.as_str()) {
            return Err(invalid(format!("a topology cannot use the internal topic '{name}'")));
        }
    }
    if let Some(topic) = subtopology.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
        return Err(invalid(format!("changelog topic '{}' cannot set its partition count", topic.name)));
    }
    if let Some(topic) = subtopology.repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
        return Err(invalid(format!("repartition topic '{}' has a negative partition count", topic.name)));
    }
    let mut groups = BTreeSet::new();
    for group in &subtopology.copartition_groups {
        let topics = copartitioned(&subtopology, group).ok_or_else(|| {
            invalid(format!("a copartition group of subtopology '{:.100}' names no topic", subtopology.subtopology_id))
        })?;
        *budget = budget.checked_sub(topics.iter().map(|name| name.len()).sum()).ok_or_else(too_large)?;
        groups.insert(Vec::from_iter(topics.into_iter().cloned()));
    }
    let sorted = |names: Vec<String>| Vec::from_iter(BTreeSet::from_iter(names));
    Ok(v1::StreamsSubtopology {
        id: subtopology.subtopology_id,
        source_topics: sorted(subtopology.source_topics),
        repartition_sources: read_topics(subtopology.repartition_source_topics),
        repartition_sinks: sorted(subtopology.repartition_sink_topics),
        changelogs: read_topics(subtopology.state_changelog_topics),
        copartition_groups: groups.into_iter().map(|topics| v1::StreamsCopartitionGroup { topics }).collect(),
    })
}

/// `None` if a position is out of range.
fn copartitioned<'a>(subtopology: &'a Subtopology, group: &CopartitionGroup) -> Option<BTreeSet<&'a String>> {
    let source = |at: &i16| subtopology.source_topics.get(usize::try_from(*at).ok()?);
    let repartition = |at: &i16| Some(&subtopology.repartition_source_topics.get(usize::try_from(*at).ok()?)?.name);
    group.source_topics.iter().map(source).chain(group.repartition_source_topics.iter().map(repartition)).collect()
}

fn read_topics(topics: Vec<TopicInfo>) -> Vec<v1::StreamsTopic> {
    let topic = |topic: TopicInfo| v1::StreamsTopic {
        name: topic.name,
        partition_count: topic.partitions,
        replication_factor: topic.replication_factor.into(),
        configs: topic.topic_configs.into_iter().map(|config| (config.key, config.value)).collect(),
    };
    let mut topics: Vec<_> = topics.into_iter().map(topic).collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    topics.dedup_by(|a, b| a.name == b.name);
    topics
}

pub(super) fn described(topology: v1::StreamsTopology) -> describe::Topology {
    let topic = |topic: v1::StreamsTopic| TopicInfo {
        name: topic.name,
        partitions: topic.partition_count,
        replication_factor: i16::try_from(topic.replication_factor).unwrap_or_default(),
        topic_configs: topic.configs.into_iter().map(|(key, value)| KeyValue { key, value }).collect(),
    };
    let subtopologies = topology.subtopologies.into_iter().map(|one| describe::Subtopology {
        subtopology_id: one.id,
        source_topics: one.source_topics,
        repartition_sink_topics: one.repartition_sinks,
        state_changelog_topics: one.changelogs.into_iter().map(topic).collect(),
        repartition_source_topics: one.repartition_sources.into_iter().map(topic).collect(),
    });
    describe::Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

pub(super) fn too_large() -> Refusal {
    Refusal::new(
        ErrorCode::InvalidRequest,
        format!("a member's topology and reports may take at most {BYTES_MAX} bytes"),
    )
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::StreamsInvalidTopology, message)
}

/// The size limit of a whole heartbeat.
pub(super) const BYTES_MAX: usize = 8 << 20;
const KAFKA_INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__share_group_state", "__transaction_state"];
