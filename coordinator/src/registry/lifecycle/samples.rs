//! One record of every kind. Those that can name a topic or a group name the topic `t`, and the group `g` or the queue `q`.

use std::collections::BTreeSet;

use prost::encoding::{WireType, encode_key};
use thalweg_model::TopicId;
use thalweg_model::acl::{Acl, Operation, ResourceType};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    ConfigRecord, GroupPause, GroupReset, OffsetRecord, QuotaRecord, Record, ResetTopic, SelectedTopic, ShareKey,
    ShareState, TopicRecord, restorable_record, schema_entry, streams_record,
};

use crate::registry::state::{State, id_bytes};

pub(crate) const TOPIC: TopicId = TopicId([1; 16]);
pub(super) const LINK: TopicId = TopicId([3; 16]);

/// One record of every kind that stores something. The kinds are found by decoding each field number, so none can be left out.
pub(crate) fn one_of_each() -> Vec<Kind> {
    let fields = (1..2_000).map(|number| {
        let mut bytes = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut bytes);
        bytes.push(0);
        bytes
    });
    let empty = fields.filter_map(|bytes| Record::decode(&bytes[..]).unwrap().kind);
    let configs = (0..100).filter_map(|number| Resource::try_from(number).ok()).map(|resource| match resource {
        Resource::Topic => config(resource, "t", "retention.ms", "1000000"),
        Resource::Broker => config(resource, "", "log.retention.ms", "1000000"),
        Resource::Group => config(resource, "g", "consumer.assignor", "range"),
    });
    empty.filter_map(filled).chain(configs.map(Kind::Config)).collect()
}

/// Sets the names, and the fields without which a record stores nothing. `None` for removals.
fn filled(mut kind: Kind) -> Option<Kind> {
    let (topic_id, link_id, group, queue) = (id_bytes(TOPIC), id_bytes(LINK), "g".to_owned(), "q".to_owned());
    let offset = OffsetRecord {
        group_id: group.clone(),
        topic: "t".into(),
        topic_id: topic_id.clone(),
        offset: 9,
        ..OffsetRecord::default()
    };
    match &mut kind {
        Kind::Broker(broker) => broker.id = 1,
        Kind::Topic(record) => *record = TopicRecord { name: "t".into(), topic_id, ..TopicRecord::default() },
        Kind::Partition(record) => record.topic_id = topic_id,
        Kind::AcceptedLoss(record) => record.topic_id = topic_id,
        Kind::TransactionPartition(record) => record.topic_id = topic_id,
        Kind::Group(record) => record.group_id = group,
        Kind::Offset(record) => *record = offset,
        Kind::StagedOffset(record) => record.offset = Some(offset),
        Kind::ConsumerGroup(record) => record.group_id = group,
        Kind::ConsumerMember(record) => (record.group_id, record.member) = (group, Some(Default::default())),
        Kind::ConsumerSubscription(record) => {
            (record.group_id, record.subscription) = (group, Some(Default::default()))
        }
        Kind::GroupSubscription(record) => (record.group_id, record.subscription) = (group, Some(Default::default())),
        Kind::Streams(record) => {
            (record.group_id, record.part) = (group, Some(streams_record::Part::Header(Default::default())));
        }
        Kind::GroupPause(record) => {
            record.moved = vec![SelectedTopic { name: "t".into(), partitions: vec![0] }];
            (record.group_id, record.pause) = (group, Some(GroupPause::default()));
        }
        Kind::GroupReset(record) => {
            let topics = vec![ResetTopic { name: "t".into(), topic_id, partitions: Vec::new() }];
            (record.group_id, record.reset) = (group, Some(GroupReset { topics, ..GroupReset::default() }));
        }
        Kind::GroupActivity(record) => (record.group_id, record.has_returned) = (group, true),
        Kind::ShareGroup(record) => record.group_id = queue,
        Kind::ShareMember(record) => record.group_id = queue,
        Kind::SharePartition(record) => {
            record.key = Some(ShareKey { group_id: queue, topic_id, partition: 0 });
            record.state = Some(ShareState { end_offset: 9, ..ShareState::default() });
        }
        Kind::ProducerIds(record) => record.next_producer_id = 1,
        Kind::NodeIds(record) => record.next_broker_id = 1,
        Kind::Acl(record) => *record = (&Acl::allow("User:a", Operation::All, ResourceType::Topic, "t")).into(),
        Kind::Quota(record) => *record = quota("a"),
        Kind::Limit(record) => record.prefixes.push("t".into()),
        Kind::AutomaticPlans(record) => record.plans.push(Default::default()),
        Kind::Link(link) => link.link_id = link_id,
        Kind::LinkedTopic(topic) => (topic.link_id, topic.name, topic.topic_id) = (link_id, "t".into(), topic_id),
        Kind::LinkedPartition(partition) => partition.topic_id = topic_id,
        Kind::LinkedGroup(record) => (record.link_id, record.group_id) = (link_id, group),
        Kind::LinkedItem(item) => item.link_id = link_id,
        Kind::SchemaEntry(entry) => entry.kind = Some(schema_entry::Kind::Version(Default::default())),
        Kind::SchemaHead(head) => head.last_id = 1,
        Kind::Bucket(bucket) => bucket.owner = 1,
        Kind::BucketHead(head) => (head.topic_id, head.end_offset) = (topic_id, 9),
        Kind::BucketTopic(record) => record.topic_id = id_bytes(TopicId([2; 16])),
        Kind::DeletedTopic(record) => record.topic_id = id_bytes(TopicId([2; 16])),
        Kind::Restorable(record) => {
            record.topic_id = id_bytes(TopicId([4; 16]));
            record.part = Some(restorable_record::Part::Topic(Box::default()));
        }
        Kind::Config(_) => return None,
        other if name(other).ends_with("Removed") => return None,
        _ => {}
    }
    Some(kind)
}

pub(crate) fn config(resource: Resource, name: &str, key: &str, value: &str) -> ConfigRecord {
    ConfigRecord { resource: resource.into(), name: name.into(), key: key.into(), value: Some(value.into()) }
}

pub(super) fn quota(user: &str) -> QuotaRecord {
    QuotaRecord { user: Some(user.into()), client_id: None, key: "producer_byte_rate".into(), value: Some(1.0) }
}

pub(crate) fn name(kind: &Kind) -> String {
    let text = format!("{kind:?}");
    let variant = text.split('(').next().unwrap().to_owned();
    if let Kind::Config(config) = kind { format!("{variant} {:?}", config.resource()) } else { variant }
}

pub(crate) fn names(state: &State) -> BTreeSet<String> {
    state.all_records().map(|record| name(&record.kind.unwrap())).collect()
}

pub(crate) fn replayed(kinds: impl IntoIterator<Item = Kind>) -> State {
    let mut state = State::default();
    for kind in kinds {
        state.replay_record(&Record { kind: Some(kind.clone()) }).unwrap_or_else(|error| panic!("{kind:?}: {error}"));
    }
    state
}
