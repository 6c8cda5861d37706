//! Maps each record to its key in the store. The order of keys keeps a topic's partitions together.

use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::streams_record::Part;
use thalweg_proto::v1::{Record, restorable_record, schema_entry};

use super::pauses::table::is_removal;
use super::state::ReplayError;

/// A change of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put {
        key: Vec<u8>,
        value: Vec<u8>,
    },
    Delete {
        key: Vec<u8>,
    },
    /// `from` inclusive, `to` exclusive.
    DeleteRange {
        from: Vec<u8>,
        to: Vec<u8>,
    },
}

/// What a record does to the store of a cluster at `level` of `thalweg.version`.
///
/// # Errors
/// A record of no known kind.
pub fn store_ops(record: &Record, level: u32) -> Result<Vec<Op>, ReplayError> {
    store_ops_of(record, &record.encode_at(level))
}

/// As [`store_ops`], with the record's stored form at hand.
///
/// # Errors
/// As [`store_ops`].
pub(crate) fn store_ops_of(record: &Record, bytes: &[u8]) -> Result<Vec<Op>, ReplayError> {
    let put = |key| Op::Put { key, value: bytes.to_vec() };
    let kind = record.kind.as_ref().ok_or(ReplayError::UnknownKind)?;
    Ok(match kind {
        Kind::Cluster(_) => vec![put(vec![CLUSTER])],
        Kind::Feature(feature) => vec![put(Key::new(FEATURE).rest(&feature.name))],
        Kind::Broker(broker) => vec![put(Key::new(BROKER).int(broker.id).end())],
        Kind::BrokerRemoved(removed) => vec![Op::Delete { key: Key::new(BROKER).int(removed.id).end() }],
        Kind::Topic(topic) => vec![put(Key::new(TOPIC).raw(&topic.topic_id).end())],
        Kind::TopicRemoved(removed) => vec![
            Op::Delete { key: Key::new(TOPIC).raw(&removed.topic_id).end() },
            Op::DeleteRange {
                from: Key::new(PARTITION).raw(&removed.topic_id).int(0).end(),
                to: Key::new(PARTITION).raw(&removed.topic_id).int(-1).end(),
            },
        ],
        Kind::Partition(partition) => {
            vec![put(Key::new(PARTITION).raw(&partition.topic_id).int(partition.partition).end())]
        }
        // Within the topic's range of partition keys, so that it is removed with the topic.
        Kind::AcceptedLoss(loss) => vec![put(Key::new(PARTITION).raw(&loss.topic_id).int(loss.partition).rest("loss"))],
        Kind::Config(config) => {
            let key = Key::new(CONFIG).int(config.resource).text(&config.name).rest(&config.key);
            vec![if config.value.is_some() { put(key) } else { Op::Delete { key } }]
        }
        Kind::ProducerIds(_) => vec![put(vec![PRODUCER_IDS])],
        Kind::Group(group) => vec![put(Key::new(GROUP).rest(&group.group_id))],
        Kind::GroupRemoved(removed) => vec![Op::Delete { key: Key::new(GROUP).rest(&removed.group_id) }],
        Kind::ConsumerGroup(record) => {
            let key = Key::new(CONSUMER_GROUP).rest(&record.group_id);
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::GroupSubscription(record) => {
            let key = Key::new(GROUP_SUBSCRIPTION).rest(&record.group_id);
            vec![if record.subscription.is_some() { put(key) } else { Op::Delete { key } }]
        }
        Kind::GroupPause(record) => {
            let key = Key::new(GROUP_PAUSE).rest(&record.group_id);
            vec![if is_removal(record) { Op::Delete { key } } else { put(key) }]
        }
        Kind::GroupActivity(record) => {
            let key = Key::new(GROUP_ACTIVITY).rest(&record.group_id);
            vec![if record.is_dormant || record.has_returned { put(key) } else { Op::Delete { key } }]
        }
        Kind::GroupReset(record) => {
            let key = Key::new(GROUP_RESET).rest(&record.group_id);
            vec![if record.reset.is_some() { put(key) } else { Op::Delete { key } }]
        }
        Kind::ConsumerMember(record) => {
            let key = Key::new(CONSUMER_MEMBER).text(&record.group_id).rest(&record.member_id);
            vec![if record.member.is_some() { put(key) } else { Op::Delete { key } }]
        }
        Kind::ConsumerSubscription(record) => {
            let key = Key::new(CONSUMER_SUBSCRIPTION).text(&record.group_id).raw(&record.id.to_be_bytes()).end();
            vec![if record.subscription.is_some() { put(key) } else { Op::Delete { key } }]
        }
        Kind::Coordinator(node) => vec![put(Key::new(COORDINATOR).raw(&node.id.to_be_bytes()).end())],
        Kind::Plan(_) => vec![put(vec![PLAN])],
        Kind::PlanRemoved(_) => vec![Op::Delete { key: vec![PLAN] }],
        Kind::Token(token) => vec![put(Key::new(TOKEN).rest(&token.id))],
        Kind::TokenRemoved(removed) => vec![Op::Delete { key: Key::new(TOKEN).rest(&removed.id) }],
        Kind::TransactionalId(record) => vec![put(Key::new(TRANSACTIONAL_ID).rest(&record.transactional_id))],
        Kind::TransactionalIdRemoved(removed) => {
            vec![Op::Delete { key: Key::new(TRANSACTIONAL_ID).rest(&removed.transactional_id) }]
        }
        Kind::TransactionPartition(record) => {
            let key = Key::new(TRANSACTION_PARTITION).raw(&record.producer_id.to_be_bytes());
            let key = key.raw(&record.topic_id).int(record.partition).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::ShareGroup(record) => {
            let key = Key::new(SHARE_GROUP).rest(&record.group_id);
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::ShareMember(record) => {
            let key = Key::new(SHARE_MEMBER).text(&record.group_id).rest(&record.member_id);
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::SharePartition(record) => {
            let id = record.key.as_ref().ok_or(ReplayError::UnknownKind)?;
            let key = Key::new(SHARE_PARTITION).text(&id.group_id).raw(&id.topic_id).int(id.partition).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::StagedOffset(record) => {
            let offset = record.offset.as_ref().ok_or(ReplayError::UnknownKind)?;
            let key = Key::new(STAGED_OFFSET).raw(&record.producer_id.to_be_bytes());
            let key = key.text(&offset.group_id).text(&offset.topic).int(offset.partition).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::Acl(acl) => {
            let key = Key::new(ACL).int(acl.resource_type).text(&acl.name).int(acl.pattern);
            let key = key.text(&acl.principal).text(&acl.host).int(acl.operation).int(acl.permission).end();
            vec![if acl.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::ScramCredential(record) => {
            let key = Key::new(SCRAM_CREDENTIAL).text(&record.user).int(record.mechanism).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::Quota(quota) => {
            let key = Key::new(QUOTA).int(quota.user.is_some().into()).text(quota.user());
            let key = key.int(quota.client_id.is_some().into()).text(quota.client_id()).rest(&quota.key);
            vec![if quota.value.is_none() { Op::Delete { key } } else { put(key) }]
        }
        Kind::Limit(record) => {
            let key = Key::new(LIMIT).rest(&record.name);
            vec![if record.is_removal() { Op::Delete { key } } else { put(key) }]
        }
        Kind::Revocation(record) => vec![put(Key::new(REVOCATION).rest(&record.role))],
        Kind::DecoyKey(_) => vec![put(vec![DECOY_KEY])],
        Kind::Recovery(_) => vec![put(vec![RECOVERY])],
        Kind::NodeIds(_) => vec![put(vec![NODE_IDS])],
        Kind::Offset(offset) => vec![put(offset_key(&offset.group_id, &offset.topic, offset.partition))],
        Kind::OffsetRemoved(removed) => {
            vec![Op::Delete { key: offset_key(&removed.group_id, &removed.topic, removed.partition) }]
        }
        Kind::Streams(record) => {
            let key = |part| Key::new(STREAMS_GROUP).text(&record.group_id).raw(&[part]);
            vec![match record.part.as_ref().ok_or(ReplayError::UnknownKind)? {
                Part::Header(_) => put(key(0).end()),
                Part::Topology(_) => put(key(1).end()),
                Part::Member(change) if change.member.is_some() => put(key(2).rest(&change.member_id)),
                Part::Member(change) => Op::Delete { key: key(2).rest(&change.member_id) },
                Part::Removed(_) => Op::DeleteRange { from: key(0).end(), to: key(3).end() },
            }]
        }
        Kind::AutomaticPlans(_) => vec![put(vec![AUTOMATIC_PLANS])],
        // Within the topic's range of partition keys, so that it is removed with the topic.
        Kind::BucketHead(head) => {
            vec![put(Key::new(PARTITION).raw(&head.topic_id).int(head.partition).rest("head"))]
        }
        Kind::Link(record) => {
            let key = Key::new(LINK).raw(&record.link_id).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::LinkedTopic(record) => {
            let key = Key::new(LINKED_TOPIC).raw(&record.link_id).rest(&record.name);
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::LinkedPartition(record) => {
            let key = Key::new(LINKED_PARTITION).raw(&record.topic_id).int(record.partition).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::LinkedGroup(record) => {
            let key = Key::new(LINKED_GROUP).raw(&record.link_id).rest(&record.group_id);
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::LinkedItem(record) => {
            let key = Key::new(LINKED_ITEM).raw(&record.link_id).raw(&record.item_key()).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::SchemaEntry(entry) => {
            let (key, is_kept) = match entry.kind.as_ref().ok_or(ReplayError::UnknownKind)? {
                // The digest of a removed schema takes its place.
                schema_entry::Kind::Schema(one) => (Key::new(SCHEMA).int(one.id).end(), !one.digest.is_empty()),
                schema_entry::Kind::Version(one) => {
                    (Key::new(SCHEMA_VERSION).text(&one.subject).int(one.version).end(), !entry.is_removed)
                }
                schema_entry::Kind::Settings(one) => (Key::new(SCHEMA_SETTINGS).rest(&one.subject), !entry.is_removed),
            };
            vec![if is_kept { put(key) } else { Op::Delete { key } }]
        }
        Kind::SchemaHead(_) => vec![put(vec![SCHEMA_HEAD])],
        Kind::Bucket(_) => vec![put(vec![BUCKET])],
        Kind::BucketTopic(record) => {
            let key = Key::new(BUCKET_TOPIC).raw(&record.topic_id).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::Restorable(record) => {
            let (part, number) = match record.part.as_ref().ok_or(ReplayError::UnknownKind)? {
                restorable_record::Part::Topic(_) => (0, 0),
                restorable_record::Part::Records(records) => (1, records.number.into()),
                restorable_record::Part::Marker(marker) => (2, marker.producer_id),
            };
            let key = Key::new(RESTORABLE).raw(&record.topic_id).raw(&[part]).raw(&i64::to_be_bytes(number)).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
        Kind::DeletedTopic(record) => {
            let key = Key::new(DELETED_TOPIC).raw(&record.index.to_be_bytes()).raw(&record.topic_id).end();
            vec![if record.removed { Op::Delete { key } } else { put(key) }]
        }
    })
}

/// Of a committed offset.
pub fn offset_key(group: &str, topic: &str, partition: i32) -> Vec<u8> {
    Key::new(OFFSET).text(group).text(topic).int(partition).end()
}

struct Key(Vec<u8>);

impl Key {
    fn new(kind: u8) -> Key {
        Key(vec![kind])
    }

    /// Big-endian and unsigned, so that -1 stands after every partition.
    fn int(mut self, number: i32) -> Key {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    fn raw(mut self, bytes: &[u8]) -> Key {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Prefixed with its length, so that it is separate from the next part of the key.
    fn text(mut self, text: &str) -> Key {
        self.0.extend_from_slice(&(text.len() as u32).to_be_bytes());
        self.raw(text.as_bytes())
    }

    fn rest(self, text: &str) -> Vec<u8> {
        self.raw(text.as_bytes()).0
    }

    fn end(self) -> Vec<u8> {
        self.0
    }
}

const CLUSTER: u8 = 1;
const FEATURE: u8 = 2;
const BROKER: u8 = 3;
const TOPIC: u8 = 5;
const PARTITION: u8 = 7;
const CONFIG: u8 = 8;
const PRODUCER_IDS: u8 = 9;
const GROUP: u8 = 10;
const OFFSET: u8 = 12;
const COORDINATOR: u8 = 14;
const PLAN: u8 = 15;
const AUTOMATIC_PLANS: u8 = 16;
const TOKEN: u8 = 17;
const NODE_IDS: u8 = 19;
const DELETED_TOPIC: u8 = 41;
const BUCKET: u8 = 42;
const BUCKET_TOPIC: u8 = 43;
const RECOVERY: u8 = 55;
const LINK: u8 = 60;
const LINKED_TOPIC: u8 = 61;
const LINKED_PARTITION: u8 = 62;
const LINKED_GROUP: u8 = 63;
const LINKED_ITEM: u8 = 64;
const SCHEMA: u8 = 66;
const SCHEMA_VERSION: u8 = 67;
const SCHEMA_SETTINGS: u8 = 68;
const SCHEMA_HEAD: u8 = 69;
const TRANSACTIONAL_ID: u8 = 75;
const TRANSACTION_PARTITION: u8 = 77;
const STAGED_OFFSET: u8 = 78;
const CONSUMER_GROUP: u8 = 111;
const CONSUMER_MEMBER: u8 = 112;
const CONSUMER_SUBSCRIPTION: u8 = 113;
const STREAMS_GROUP: u8 = 114;
const GROUP_SUBSCRIPTION: u8 = 130;
const GROUP_PAUSE: u8 = 117;
const GROUP_RESET: u8 = 118;
const SHARE_GROUP: u8 = 119;
const SHARE_MEMBER: u8 = 120;
const SHARE_PARTITION: u8 = 121;
const GROUP_ACTIVITY: u8 = 140;
const RESTORABLE: u8 = 150;
const ACL: u8 = 100;
const SCRAM_CREDENTIAL: u8 = 101;
const DECOY_KEY: u8 = 102;
const REVOCATION: u8 = 103;
const QUOTA: u8 = 108;
const LIMIT: u8 = 109;
