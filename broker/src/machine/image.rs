//! The broker's copy of the cluster's metadata, built from the coordinators' committed records.
//!
//! [`ImageBuilder::apply`] takes feed items in index order and says what changed; handlers read the [`Image`] snapshots
//! that it hands out. A snapshot never changes; parts that did not change are shared with the one before.
//! A change copies nothing that grows with the cluster, and a series of changes to one topic copies its partitions once.

mod builder;
mod codecs;
pub(crate) mod edits;
mod files;
pub(crate) mod limits;
mod links;
mod pauses;
mod security;
mod spares;
mod tier;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use thalweg_model::topic_config::{is_tier_key, protection, retention_groups};
use thalweg_model::{
    BrokerEpoch, LeaderEpoch, MinIsr, NodeId, PartitionEpoch, PartitionIndex, TopicConfig, TopicId, TopicName,
    TopicPartition, file_defaults,
};
use thalweg_proto::v1;
use thalweg_security::scram::Credential;

pub use self::builder::ImageBuilder;
use self::edits::Edits;
use self::links::LinkTable;
use self::pauses::PauseTable;
use super::api::authorizer::AclIndex;
use super::api::quota::QuotaTable;
use super::replication::leader::SlowBroker;
use super::replication::loss_guard::AcceptedLoss;
use crate::config::{Network, properties};

/// A snapshot of the cluster as of [`Image::index`].
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// The index in the coordinators' log that this snapshot reflects.
    pub index: u64,
    pub cluster_id: Arc<str>,
    pub brokers: Arc<BTreeMap<NodeId, BrokerImage>>,
    pub(crate) topics: SharedMap<TopicName, Arc<TopicImage>>,
    /// The `Arc` changes exactly when the set of topics does.
    pub(crate) names: Arc<TopicNames>,
    /// With the name and the index of the deletion.
    pub(crate) deleted_topics: SharedMap<TopicId, (TopicName, u64)>,
    /// Of the topics that were undeleted.
    pub(crate) restorations: SharedMap<TopicId, v1::Restoration>,
    /// The deleted topics that can still be restored.
    pub(crate) restorable: SharedMap<TopicId, Arc<v1::RestorableTopic>>,
    pub(crate) configs: SharedMap<ConfigScope, BTreeMap<String, String>>,
    pub(crate) group_configs: SharedMap<String, Arc<BTreeMap<String, String>>>,
    /// How many groups set each key. Invariant: no value is 0.
    pub(super) group_key_counts: SharedMap<String, usize>,
    /// The leader epoch of each partition's last unclean election.
    pub(crate) accepted_losses: SharedMap<(TopicId, PartitionIndex), LeaderEpoch>,
    pub(crate) heads: SharedMap<(TopicId, PartitionIndex), Arc<v1::BucketHead>>,
    pub(crate) bucket: v1::BucketRecord,
    /// Deleted topics that may still have objects.
    pub(crate) bucket_topics: SharedMap<TopicId, v1::BucketTopicRecord>,
    pub(crate) link_table: LinkTable,
    /// Empty below level 17.
    pub(crate) pauses: PauseTable,
    pub(crate) acls: Arc<AclIndex>,
    /// The brokers that had an authorizer at their last heartbeat.
    pub(crate) authorizers: Arc<BTreeSet<NodeId>>,
    pub(crate) slow_marks: Arc<BTreeMap<NodeId, v1::SlowMark>>,
    /// `None` while no quota is set.
    pub(crate) quotas: Option<Arc<QuotaTable>>,
    pub(crate) limits: SharedMap<String, v1::LimitRecord>,
    /// Invariant: those of `limits` that are full.
    pub(crate) full_limits: SharedMap<String, v1::LimitRecord>,
    pub(crate) users: SharedMap<Arc<str>, Arc<Credentials>>,
    pub(crate) decoy_key: v1::DecoyKeyRecord,
    /// By role: the last time of enrollment that is revoked.
    pub(crate) revocations: Arc<BTreeMap<String, i64>>,
    pub features: Arc<BTreeMap<String, u32>>,
    /// Moves under way that belong together.
    pub plan: Option<Arc<v1::PlanRecord>>,
    pub(crate) automatic_plans: Arc<v1::AutomaticPlans>,
    pub(crate) edits: Edits,
    /// Empty, except in the image that is in effect on a broker.
    pub(crate) unopened: Unopened,
}

/// A persistent map: a clone is free, and a change copies only the path to its entry.
pub(crate) type SharedMap<K, V> = RedBlackTreeMapSync<K, V>;
pub(crate) type TopicNames = SharedMap<TopicId, TopicName>;

/// The logs that this broker is still creating or opening.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unopened {
    pub partitions: RedBlackTreeSetSync<TopicPartition>,
    /// The new topics among them. The image leaves these out, so that clients see a topic only when it serves.
    pub topics: RedBlackTreeSetSync<TopicName>,
}

/// One user's credentials by Kafka's number of the mechanism.
pub(crate) type Credentials = BTreeMap<i32, StoredCredential>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredCredential {
    pub credential: Credential,
    /// Changes when the logins with earlier credentials must end at once. It is 0 below level 17.
    pub login_epoch: u64,
}

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerImage {
    pub epoch: BrokerEpoch,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub fenced: bool,
    pub shutting_down: bool,
    /// The broker gets no new replicas.
    pub cordoned: bool,
    /// All replicas are to be moved off the broker.
    pub draining: bool,
}

impl BrokerImage {
    /// Whether the broker may lead and join an ISR: it is neither fenced nor shutting down.
    pub(crate) fn is_eligible(&self) -> bool {
        !self.fenced && !self.shutting_down
    }

    /// Whether an operator has closed the broker to new replicas: it is cordoned or draining.
    pub(crate) fn is_closed(&self) -> bool {
        self.cordoned || self.draining
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// The endpoint is advertised only to clients in this network.
    pub clients: Option<Network>,
    /// The broker's interface has this address in this network. `None` for an address that its operator gave.
    pub network: Option<Network>,
}

/// One topic id. A topic that is deleted and created again is another `TopicImage`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    pub name: TopicName,
    pub id: TopicId,
    pub internal: bool,
    /// Invariant: keyed without holes from 0 once the image is complete.
    pub partitions: BTreeMap<PartitionIndex, PartitionImage>,
}

/// A partition's registration (REPLICATION 3.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionImage {
    /// Ordered; the first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// Invariant: sorted; contains the leader when there is one.
    pub isr: Vec<NodeId>,
    pub elr: Vec<NodeId>,
    pub lost: Vec<NodeId>,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The `replicas` that a reassignment adds (KIP-455).
    pub adding: Vec<NodeId>,
    /// The `replicas` that a reassignment removes once the added ones are in sync.
    pub removing: Vec<NodeId>,
    pub recovering: bool,
    /// A move is planned, and the leader is to hand the partition over (REPLICATION H1).
    pub has_successor: bool,
}

/// The resource that a configuration override applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigScope {
    Topic(String),
    Broker(NodeId),
    /// The default for every broker without its own value.
    BrokerDefault,
    /// The defaults that the cluster has taken from the brokers' files; see [`thalweg_model::file_defaults`].
    Files,
}

/// What one feed item changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Partitions whose registration or head is new or changed.
    pub partitions: BTreeSet<(TopicName, PartitionIndex)>,
    /// The deleted topics, including those that were replaced by another topic id.
    pub removed: Vec<(TopicName, TopicId)>,
    /// Topics whose configuration may differ.
    pub configs: BTreeSet<TopicName>,
    pub brokers: bool,
}

impl TopicImage {
    /// The largest [`PartitionImage::factor`]. The factors differ while the topic gains or loses replicas.
    pub(crate) fn factor_max(&self) -> usize {
        self.partitions.values().map(PartitionImage::factor).max().unwrap_or(1)
    }
}

impl PartitionImage {
    /// Whether a reassignment is adding or removing replicas.
    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replication factor that caps `min.insync.replicas`. It excludes the extra replicas of a move in progress.
    /// The coordinator computes it in the same way.
    pub fn factor(&self) -> usize {
        self.replicas.len() - self.adding.len().max(self.removing.len()).min(self.replicas.len().saturating_sub(1))
    }
}

impl Image {
    /// The level of the feature thalweg.version, which decides what the cluster may use (REPLICATION R4). 0 until it is
    /// known, and then at least [`thalweg_proto::SERVING_LEVEL_MIN`].
    pub fn level(&self) -> u32 {
        self.features.get(VERSION_FEATURE).copied().unwrap_or(0)
    }

    /// The last unclean election of a partition.
    pub fn accepted_loss(&self, topic: TopicId, index: PartitionIndex) -> AcceptedLoss {
        self.accepted_losses.get(&(topic, index)).map_or(AcceptedLoss::Never, |epoch| AcceptedLoss::At(*epoch))
    }

    pub fn slow_brokers(&self) -> impl Iterator<Item = SlowBroker> {
        let marks = self.slow_marks.iter().filter(|(_, mark)| mark.stage() != v1::SlowStage::Named);
        marks.map(|(id, mark)| SlowBroker {
            id: *id,
            is_excluded: mark.stage() == v1::SlowStage::Excluded,
            median_ms: mark.median_ms,
        })
    }

    pub(crate) fn slow_mark_of(&self, broker: NodeId) -> Option<v1::SlowMark> {
        self.slow_marks.get(&broker).copied()
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name).filter(|topic| self.shows(topic))
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topic(self.names.get(&id)?.as_str())
    }

    /// In the order of names.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values().filter(|topic| self.shows(topic))
    }

    pub(crate) fn topics_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        let later = self.topics.range::<str, _>((Bound::Included(prefix), Bound::Unbounded)).map(|(_, topic)| topic);
        later.take_while(move |topic| topic.name.as_str().starts_with(prefix)).filter(|topic| self.shows(topic))
    }

    fn shows(&self, topic: &TopicImage) -> bool {
        !self.unopened.topics.contains(&topic.name)
    }

    /// The index at which a client deleted this topic. `None` also if the coordinators do not remember it.
    pub(crate) fn deletion_index(&self, name: &TopicName, id: TopicId) -> Option<u64> {
        let (deleted, index) = self.deleted_topics.get(&id)?;
        (deleted == name && !self.names.contains_key(&id)).then_some(*index)
    }

    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<&PartitionImage> {
        self.topic(topic)?.partitions.get(&partition)
    }

    /// The values set on this resource itself; empty if there are none.
    pub fn overrides(&self, scope: &ConfigScope) -> &BTreeMap<String, String> {
        self.configs.get(scope).unwrap_or(&NO_OVERRIDES)
    }

    /// A topic's overrides laid over the defaults of this broker: its own dynamic ones, those of all brokers, its static ones.
    pub fn topic_overrides(
        &self,
        topic: &str,
        node: NodeId,
        static_defaults: &BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        let mut merged = static_defaults.clone();
        merged.retain(|key, _| self.heeds_default(key, None));
        merged.extend(self.topic_defaults_from_files());
        for scope in [ConfigScope::BrokerDefault, ConfigScope::Broker(node)] {
            let overrides = self.overrides(&scope).iter();
            let overrides = overrides.filter_map(|(name, value)| Some((properties::topic_key(name)?, value)));
            let heeded = overrides.filter(|(key, value)| {
                let yields = is_founding_default(key, value, &scope) && static_defaults.contains_key(*key);
                self.heeds_default(key, Some(&scope)) && !yields
            });
            merged.extend(heeded.map(|(key, value)| (key.to_owned(), value.clone())));
        }
        merged.extend(self.overrides(&ConfigScope::Topic(topic.to_owned())).clone());
        merged
    }

    /// Whether a default for a topic key takes effect when it is set in `scope`; `None` is this broker's file.
    ///
    /// A default durability counts only if it is set for all brokers, so that the coordinators know of it.
    /// Otherwise it is `flushed`: the coordinators rely on a replica that has lost its unsynced records, unless they
    /// know that such records may have been counted (REPLICATION B3). The defaults of tiering are also the cluster's
    /// alone, because all replicas must agree on them. So are, from level 17, the minimum ISR and a file's retention.
    pub fn heeds_default(&self, topic_key: &str, scope: Option<&ConfigScope>) -> bool {
        if is_tier_key(topic_key) || (topic_key == MinIsr::KEY && self.has_safe_defaults()) {
            return scope == Some(&ConfigScope::BrokerDefault);
        }
        if file_defaults::is_key(topic_key) && self.has_safe_defaults() {
            return scope.is_some();
        }
        topic_key != "durability" || scope == Some(&ConfigScope::BrokerDefault)
    }

    /// A topic's configuration on this broker. A value that this version cannot read counts as not set.
    pub fn topic_config(&self, topic: &str, node: NodeId, static_defaults: &BTreeMap<String, String>) -> TopicConfig {
        let mut overrides = self.topic_overrides(topic, node, static_defaults);
        let mut config = TopicConfig::from_overrides(&overrides).unwrap_or_else(|_| {
            overrides.retain(|key, value| {
                TopicConfig::from_overrides(&BTreeMap::from([(key.clone(), value.clone())])).is_ok()
            });
            TopicConfig::from_overrides(&overrides).unwrap_or_default()
        });
        if config.min_insync_replicas == MinIsr::Unset {
            config.min_insync_replicas = self.built_in_min_isr();
        }
        config
    }

    /// The minimum where nothing is set.
    pub(crate) fn built_in_min_isr(&self) -> MinIsr {
        if self.has_safe_defaults() { MinIsr::Unset } else { MinIsr::Set(1) }
    }

    pub(crate) fn has_safe_defaults(&self) -> bool {
        self.level() >= thalweg_proto::LEVEL_OF_SAFE_DEFAULTS
    }

    /// The replicas that a new topic can get, if the default factor is `configured`.
    pub(crate) fn usable_factor(&self, configured: i64) -> usize {
        let broker_count = self.brokers.values().filter(|broker| !broker.is_closed()).count();
        usize::try_from(configured).unwrap_or(1).min(broker_count.max(1))
    }

    /// Whether the topic has `deletion.protection`.
    pub(crate) fn is_protected(&self, topic: &str) -> bool {
        protection::is_on(self.overrides(&ConfigScope::Topic(topic.to_owned())))
    }

    pub(crate) fn retention_groups(&self, topic: &str) -> Vec<String> {
        let overrides = self.overrides(&ConfigScope::Topic(topic.to_owned()));
        retention_groups::of(overrides).into_iter().map(str::to_owned).collect()
    }

    /// Whether the topic's `retention.groups` names the group.
    pub(crate) fn holds_for(&self, topic: &str, group: &str) -> bool {
        retention_groups::of(self.overrides(&ConfigScope::Topic(topic.to_owned()))).contains(group)
    }

    /// Whether any group sets `key`.
    pub(crate) fn has_group_config(&self, key: &str) -> bool {
        self.group_key_counts.contains_key(key)
    }

    /// The brokers that responses may list for clients, in the order of ids.
    pub fn live_brokers(&self) -> impl Iterator<Item = (NodeId, &BrokerImage)> {
        self.brokers.iter().filter(|(_, broker)| !broker.fenced).map(|(id, broker)| (*id, broker))
    }
}

/// Whether the default of a topic's key is the one that a new cluster stores. It ranks below a node's file, so that it
/// never weakens what an operator has asked for.
pub(crate) fn is_founding_default(topic_key: &str, value: &str, scope: &ConfigScope) -> bool {
    topic_key == "flush.ms"
        && value == thalweg_proto::FOUNDING_FLUSH_INTERVAL_MS
        && *scope == ConfigScope::BrokerDefault
}

static NO_OVERRIDES: BTreeMap<String, String> = BTreeMap::new();

/// The feature that says what commands and records may be used.
pub const VERSION_FEATURE: &str = "thalweg.version";

#[cfg(test)]
mod tests;
