//! The groups that read a topic get offset 0 in its added partitions, in the entry that adds them (REPLICATION Q13).
//!
//! Without an offset, `auto.offset.reset=latest` skips what producers write to a partition before a member has it.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{OffsetRecord, Record};

use crate::registry::context::Context;
use crate::registry::features;
use crate::registry::state::{CommittedOffset, State, Topic, id_bytes};

pub(super) fn first_offsets(
    state: &State,
    context: &Context,
    name: &str,
    topic: &Topic,
    added: Range<i32>,
) -> Vec<Record> {
    let offsets = readers(state, name, topic).into_iter().flat_map(|(group_id, last_commit_ms)| {
        added.clone().map(move |partition| OffsetRecord {
            group_id: group_id.to_owned(),
            topic: name.to_owned(),
            topic_id: id_bytes(topic.id),
            partition,
            offset: 0,
            leader_epoch: -1,
            metadata: String::new(),
            // They expire with the group's other offsets in the topic.
            committed_at_ms: last_commit_ms.unwrap_or(context.time.0),
        })
    });
    offsets.map(|offset| Record { kind: Some(Kind::Offset(offset)) }).collect()
}

/// About the size of the offsets that one added partition causes.
pub(in crate::registry) fn bytes_per_partition(state: &State, name: &str, topic: &Topic) -> usize {
    readers(state, name, topic).keys().map(|group_id| ROW_BYTES + group_id.len() + name.len()).sum()
}

/// Whether a group's offsets in a topic can all stem from added partitions, so that it may never have committed.
pub(crate) fn are_first_offsets(offsets: &BTreeMap<i32, CommittedOffset>) -> bool {
    !offsets.contains_key(&0) && offsets.values().all(|one| one.offset == 0)
}

/// A group that does not subscribe now comes with the time of its last commit in the topic.
fn readers<'a>(state: &'a State, name: &'a str, topic: &Topic) -> BTreeMap<&'a str, Option<i64>> {
    if state.feature_level(features::VERSION) < thalweg_proto::LEVEL_OF_FIRST_RECORDS {
        return BTreeMap::new();
    }
    // Readers that assign themselves partitions never join. A group that a link has brought joined at the source, if at all.
    let has_subscribed = |(id, offsets): &(&str, &BTreeMap<i32, CommittedOffset>)| {
        state.group(id).is_some_and(|group| !group.protocol_type.is_empty())
            || state.links.links_of_group(id).next().is_some() && offsets.len() == state.partition_count_of(topic.id)
    };
    let mut readers: BTreeMap<_, _> = (state.offsets_in(name).filter(has_subscribed))
        .map(|(id, offsets)| (id, offsets.values().map(|one| one.committed_at_ms).max()))
        .collect_tree();
    readers.extend(state.subscribers_of(name).map(|id| (id, None)));
    // In a link's copy, the groups that the link writes have the source's offsets and no others.
    if state.links.unpromoted(name, topic.id).is_some() {
        readers.retain(|id, _| !state.links.holds_group(id));
    }
    readers
}

/// Of an offset's record, without its names.
const ROW_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use thalweg_model::{NodeId, TopicId};
    use thalweg_proto::v1::{
        ConsumerSubscription, ConsumerSubscriptionRecord, CreatePartitions, FeatureRecord, GrowTopic, TopicRecord,
        command,
    };

    use super::*;
    use crate::registry::election::Partition;
    use crate::registry::limits;

    #[test]
    fn a_request_that_would_store_too_many_offsets_is_refused() {
        let topic_id = id_bytes(TopicId([1; 16]));
        let subscriber = |number: i32| {
            let subscription = Some(ConsumerSubscription { topics: vec!["t".into()], ..Default::default() });
            Kind::ConsumerSubscription(ConsumerSubscriptionRecord { group_id: number.to_string(), id: 1, subscription })
        };
        let first = [
            Kind::Feature(FeatureRecord {
                name: features::VERSION.into(),
                level: thalweg_proto::LEVEL_OF_FIRST_RECORDS,
            }),
            Kind::Topic(TopicRecord { name: "t".into(), topic_id: topic_id.clone(), ..Default::default() }),
            Kind::Partition(Partition::new(vec![NodeId(1)]).to_record(&topic_id, 0)),
        ];
        let mut state = State::default();
        for kind in first.into_iter().chain((0..100).map(subscriber)) {
            state.replay_record(&Record { kind: Some(kind) }).unwrap();
        }

        let is_refused = |partitions| {
            let topics = vec![GrowTopic { name: "t".into(), partitions, assignments: Vec::new() }];
            let growth = command::Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 100_000 });
            limits::precheck(&state, &growth).is_some()
        };
        assert_eq!([4_000, 6_000].map(is_refused), [false, true]);
    }
}
