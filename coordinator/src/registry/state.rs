//! The replicated state of the registries, which results from replaying all records.

mod offsets;
mod partitions;
mod records;
pub(super) mod subscribers;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    BrokerRecord, ConfigRecord, CoordinatorRecord, GroupRecord, NodeIdsRecord, PartitionRecord, PlanRecord, Record,
    RecoveryRecord, TokenRecord, TopicRecord,
};

use self::offsets::OffsetTable;
use self::partitions::PartitionTable;
pub use self::records::is_for_brokers;
use self::subscribers::Subscribers;
use self::topics::TopicTable;
use super::consumers::ConsumerGroups;
use super::deleted_topics::DeletedTopics;
use super::dormancy::Activities;
use super::election::Partition;
use super::links::table::LinkTable;
use super::pauses::table::Pauses;
use super::persistent::{Map, shrink, upsert};
use super::prefix_limits::PrefixLimits;
use super::resets::Resets;
use super::restorable::RestorableTable;
use super::schemas::table::SchemaTable;
use super::security::Security;
use super::shares::table::ShareTable;
use super::starts::subscriptions::Subscriptions;
use super::streams::StreamsGroups;
use super::tiering::table::TierTable;
use super::transactions::Transactions;
use super::usage::Usage;

/// The registries. Only [`State::replay_record`] changes them, so records are all that a copy needs.
///
/// The cost of a clone does not depend on the size of the cluster. Long queries read a clone, so that no change waits for them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    cluster_id: Option<String>,
    features: BTreeMap<String, u32>,
    brokers: Map<NodeId, BrokerRecord>,
    topics: TopicTable,
    partitions: PartitionTable,
    configs: Map<(i32, String), BTreeMap<String, String>>,
    groups: Map<String, GroupRecord>,
    pub(crate) consumers: ConsumerGroups,
    pub(crate) streams: StreamsGroups,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) pauses: Pauses,
    pub(super) resets: Resets,
    pub(crate) activity: Activities,
    pub(crate) limits: PrefixLimits,
    offsets: OffsetTable,
    subscribers: Subscribers,
    next_producer_id: i64,
    coordinators: Map<u64, CoordinatorRecord>,
    plan: Option<Arc<PlanRecord>>,
    pub(crate) automatic_plans: Arc<thalweg_proto::v1::AutomaticPlans>,
    tokens: Map<String, TokenRecord>,
    revocations: Arc<BTreeMap<String, i64>>,
    node_ids: NodeIdsRecord,
    recovery: Option<RecoveryRecord>,
    pub(crate) shares: ShareTable,
    transactions: Transactions,
    pub(super) security: Arc<Security>,
    pub(super) deleted_topics: DeletedTopics,
    pub(crate) restorable: RestorableTable,
    pub(super) tiering: TierTable,
    pub(super) links: LinkTable,
    pub(crate) schemas: SchemaTable,
    usage: Usage,
}

/// A group's offsets by topic and partition.
pub type GroupOffsets = BTreeMap<String, BTreeMap<i32, CommittedOffset>>;

#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub id: TopicId,
    pub internal: bool,
    pub created_at_ms: i64,
    /// Gains replicas when brokers join.
    pub grows: bool,
    /// The entry that last made it `flushed` from `replicated`; 0 for none.
    pub flushed_index: u64,
    /// The entry that created it; 0 below level 17.
    pub created_index: u64,
    pub restoration: Option<thalweg_proto::v1::Restoration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The id that the topic had at the commit.
    pub topic_id: Bytes,
    pub offset: i64,
    pub leader_epoch: i32,
    /// As in the offset's record.
    pub loss_epoch: i32,
    pub metadata: String,
    pub committed_at_ms: i64,
    /// The group has not committed in the partition; see `registry::starts`.
    pub is_start: bool,
}

/// Why a record cannot be part of a state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("a stored record is of a kind that this version does not know; use the newer version that wrote it")]
    UnknownKind,
    #[error("a stored record has a topic id of {length} bytes instead of 16")]
    TopicId { length: usize },
    #[error("a stored configuration record has the unknown resource type {resource}")]
    Resource { resource: i32 },
}

impl State {
    /// 22 characters; `None` until the cluster's first command.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The level of a feature; 0 if it is off.
    pub fn feature_level(&self, name: &str) -> u32 {
        self.features.get(name).copied().unwrap_or(0)
    }

    pub fn broker(&self, id: NodeId) -> Option<&BrokerRecord> {
        self.brokers.get(&id)
    }

    pub fn brokers(&self) -> impl Iterator<Item = (NodeId, &BrokerRecord)> {
        self.brokers.iter().map(|(id, broker)| (*id, broker))
    }

    /// Whether the broker may lead and enter an ISR.
    pub fn is_eligible(&self, id: NodeId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| !broker.fenced && !broker.shutting_down)
    }

    /// Whether new replicas may be placed there: eligible, with valid certificates, and neither cordoned nor draining.
    pub fn takes_replicas(&self, id: NodeId) -> bool {
        self.is_eligible(id)
            && self.brokers.get(&id).is_some_and(|broker| !super::marks::is_closed(broker))
            && !super::resources::has_expired_certificate(self, id)
    }

    /// The rebalance plan in progress.
    pub fn plan(&self) -> Option<&PlanRecord> {
        self.plan.as_deref()
    }

    /// What is set on a resource; `None` if nothing is.
    pub fn config(&self, resource: Resource, name: &str) -> Option<&BTreeMap<String, String>> {
        self.configs.get(&(resource as i32, name.to_owned()))
    }

    pub fn group(&self, id: &str) -> Option<&GroupRecord> {
        self.groups.get(id)
    }

    pub fn groups(&self) -> impl Iterator<Item = (&str, &GroupRecord)> {
        self.groups.iter().map(|(id, group)| (id.as_str(), group))
    }

    pub(crate) fn groups_from(&self, from: Bound<String>) -> impl Iterator<Item = (&str, &GroupRecord)> {
        self.groups.range::<String, _>((from, Bound::Unbounded)).map(|(id, group)| (id.as_str(), group))
    }

    /// Whether only links write the group's offsets, and one of its topics is not promoted yet.
    pub(crate) fn is_linked_group(&self, id: &str) -> bool {
        let is_copied = |name: &str| self.topic(name).and_then(|topic| self.links.unpromoted(name, topic.id)).is_some();
        self.links.holds_group(id)
            && self.offsets_of(id).into_iter().flatten().any(|(name, _)| is_copied(name.as_str()))
    }

    pub(crate) fn group_count(&self) -> usize {
        self.groups.size()
    }

    pub(crate) fn usage(&self) -> Usage {
        self.usage
    }

    /// Whether the cluster stores an ACL, or a broker has a listener with TLS or SASL.
    pub fn is_secured(&self) -> bool {
        let mut protocols =
            self.brokers.values().flat_map(|broker| &broker.endpoints).map(|one| &one.security_protocol);
        protocols.any(|protocol| !matches!(protocol.as_str(), "" | "PLAINTEXT")) || self.security.has_acls()
    }

    pub(crate) fn has_share_group(&self, id: &str) -> bool {
        self.shares.group(id).is_some()
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Every lower producer id is allocated.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Every id that a coordinator ever had.
    pub fn coordinator(&self, id: u64) -> Option<&CoordinatorRecord> {
        self.coordinators.get(&id)
    }

    pub fn coordinators(&self) -> impl Iterator<Item = &CoordinatorRecord> {
        self.coordinators.values()
    }

    /// A join token. Tokens that expired recently are kept too.
    pub fn token(&self, id: &str) -> Option<&TokenRecord> {
        self.tokens.get(id)
    }

    pub fn tokens(&self) -> impl Iterator<Item = &TokenRecord> {
        self.tokens.values()
    }

    /// By role: the last time of enrollment that is revoked.
    pub(crate) fn revocations(&self) -> &BTreeMap<String, i64> {
        &self.revocations
    }

    /// All lower node ids are used; others may be too, see [`super::tokens::next_ids`].
    pub fn node_ids(&self) -> NodeIdsRecord {
        self.node_ids
    }

    /// The last recovery from a backup or a survivor.
    pub(crate) fn recovery(&self) -> Option<&RecoveryRecord> {
        self.recovery.as_ref()
    }

    /// 0 if the registries were never recovered.
    pub(crate) fn recovery_index(&self) -> u64 {
        self.recovery().map_or(0, |recovery| recovery.index)
    }

    /// The generation that a group's next one follows. After a recovery, an unknown group may have had generations too.
    pub(crate) fn last_generation(&self, group: &str) -> i32 {
        let floor = self.recovery().map_or(0, |recovery| recovery.epoch_floor);
        self.group(group).map_or(0, |group| group.generation_id).max(floor)
    }

    /// Applies a record. This is the only way to change a state.
    ///
    /// # Errors
    /// A record that no version of this program wrote: the store is damaged, or newer than the program.
    pub fn replay_record(&mut self, record: &Record) -> Result<(), ReplayError> {
        let kind = record.kind.as_ref().ok_or(ReplayError::UnknownKind)?;
        self.usage = self.usage.with(self, kind);
        self.index_subscriptions(kind);
        match kind {
            Kind::Cluster(cluster) => self.cluster_id = Some(cluster.cluster_id.clone()),
            Kind::Feature(feature) => {
                self.features.insert(feature.name.clone(), feature.level);
            }
            Kind::Broker(broker) => {
                self.brokers.insert_mut(NodeId(broker.id), broker.clone());
            }
            Kind::BrokerRemoved(removed) => {
                self.brokers.remove_mut(&NodeId(removed.id));
            }
            Kind::Topic(topic) => self.replay_topic(topic)?,
            Kind::TopicRemoved(removed) => {
                let id = topic_id(&removed.topic_id)?;
                self.topics.remove(&removed.name, id);
                self.partitions.remove_topic(id);
                self.tiering.remove_heads(id);
            }
            Kind::Partition(partition) => {
                let id = topic_id(&partition.topic_id)?;
                self.partitions.insert(id, partition.partition, Partition::from_record(partition));
            }
            Kind::AcceptedLoss(loss) => self.partitions.accept_loss(topic_id(&loss.topic_id)?, loss),
            Kind::Config(config) => self.replay_config(config)?,
            Kind::ProducerIds(ids) => self.next_producer_id = ids.next_producer_id,
            Kind::Group(group) => {
                self.groups.insert_mut(group.group_id.clone(), group.clone());
            }
            Kind::GroupRemoved(removed) => {
                self.groups.remove_mut(&removed.group_id);
            }
            Kind::ConsumerGroup(record) => self.consumers.replay_group(record),
            Kind::ConsumerMember(record) => self.consumers.replay_member(record),
            Kind::ConsumerSubscription(record) => self.consumers.replay_subscription(record),
            Kind::Offset(offset) => self.offsets.insert(offset),
            Kind::Coordinator(node) => {
                self.coordinators.insert_mut(node.id, node.clone());
            }
            Kind::Plan(plan) => self.plan = Some(Arc::new(plan.clone())),
            Kind::PlanRemoved(removed) => {
                self.plan.take_if(|plan| plan.id == removed.id);
            }
            Kind::Token(token) => {
                self.tokens.insert_mut(token.id.clone(), token.clone());
            }
            Kind::TokenRemoved(removed) => {
                self.tokens.remove_mut(&removed.id);
            }
            Kind::Recovery(recovery) => self.recovery = Some(recovery.clone()),
            Kind::ShareGroup(record) => self.shares.replay_group(record),
            Kind::ShareMember(record) => self.shares.replay_member(record),
            Kind::SharePartition(record) => self.shares.replay_partition(record)?,
            Kind::TransactionalId(record) => self.transactions.replay_id(record),
            Kind::TransactionalIdRemoved(removed) => self.transactions.remove_id(&removed.transactional_id),
            Kind::TransactionPartition(record) => self.transactions.replay_partition(record)?,
            Kind::StagedOffset(record) => self.transactions.replay_staged(record)?,
            Kind::Acl(record) => Arc::make_mut(&mut self.security).replay_acl(record)?,
            Kind::ScramCredential(record) => Arc::make_mut(&mut self.security).replay_credential(record),
            Kind::Quota(record) => Arc::make_mut(&mut self.security).quotas.replay(record)?,
            Kind::DecoyKey(record) => Arc::make_mut(&mut self.security).decoy_key = Some(record.clone()),
            Kind::Revocation(record) => {
                Arc::make_mut(&mut self.revocations).insert(record.role.clone(), record.enrolled_until_ms);
            }
            Kind::NodeIds(ids) => self.node_ids = *ids,
            Kind::OffsetRemoved(removed) => {
                self.offsets.remove(&removed.group_id, &removed.topic, removed.partition);
            }
            Kind::Streams(record) => self.streams.replay(record.clone())?,
            Kind::GroupSubscription(record) => self.subscriptions.replay(record),
            Kind::GroupPause(record) => self.pauses.replay(record),
            Kind::GroupReset(record) => self.resets.replay(record),
            Kind::GroupActivity(record) => self.activity.replay(record),
            Kind::Limit(record) => self.limits.replay(record),
            Kind::AutomaticPlans(plans) => self.automatic_plans = Arc::new(plans.clone()),
            Kind::BucketHead(head) => self.tiering.replay_head(head.clone())?,
            Kind::Bucket(bucket) => self.tiering.bucket = *bucket,
            Kind::Link(record) => self.links.replay_link(record.clone())?,
            Kind::LinkedTopic(record) => self.links.replay_topic(record.clone())?,
            Kind::LinkedPartition(record) => self.links.replay_partition(record.clone())?,
            Kind::LinkedGroup(record) => self.links.replay_group(record.clone())?,
            Kind::LinkedItem(record) => self.links.replay_item(record.clone())?,
            Kind::SchemaEntry(entry) => self.schemas.replay(entry)?,
            Kind::SchemaHead(head) => self.schemas.head = Some(*head),
            Kind::BucketTopic(record) => self.tiering.replay_deleted_topic(record.clone())?,
            Kind::DeletedTopic(record) => self.deleted_topics.replay(record)?,
            Kind::Restorable(record) => self.restorable.replay(record)?,
        }
        Ok(())
    }

    fn replay_topic(&mut self, topic: &TopicRecord) -> Result<(), ReplayError> {
        let id = topic_id(&topic.topic_id)?;
        let stored = Topic {
            id,
            internal: topic.internal,
            created_at_ms: topic.created_at_ms,
            grows: topic.grows,
            flushed_index: topic.flushed_index,
            created_index: topic.created_index,
            restoration: topic.restoration,
        };
        self.topics.insert(&topic.name, stored);
        self.partitions.set_growing(id, topic.grows);
        Ok(())
    }

    fn replay_config(&mut self, config: &ConfigRecord) -> Result<(), ReplayError> {
        Resource::try_from(config.resource).map_err(|_| ReplayError::Resource { resource: config.resource })?;
        let key = (config.resource, config.name.clone());
        match &config.value {
            Some(value) => {
                drop(upsert(&mut self.configs, &key, |values| values.insert(config.key.clone(), value.clone())))
            }
            None => shrink(&mut self.configs, &key, |values| {
                values.remove(&config.key);
                values.is_empty()
            }),
        }
        Ok(())
    }
}

impl Topic {
    pub fn to_record(&self, name: &str) -> TopicRecord {
        TopicRecord {
            name: name.to_owned(),
            topic_id: id_bytes(self.id),
            internal: self.internal,
            created_at_ms: self.created_at_ms,
            grows: self.grows,
            flushed_index: self.flushed_index,
            created_index: self.created_index,
            restoration: self.restoration,
        }
    }
}

/// # Errors
/// Not 16 bytes.
pub fn topic_id(bytes: &[u8]) -> Result<TopicId, ReplayError> {
    bytes.try_into().map(TopicId).map_err(|_| ReplayError::TopicId { length: bytes.len() })
}

pub fn id_bytes(id: TopicId) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

/// One partition's record as of now.
pub fn record_of_partition(topic: TopicId, index: i32, partition: &Partition) -> Record {
    let record: PartitionRecord = partition.to_record(&topic.0, index);
    Record { kind: Some(Kind::Partition(record)) }
}
