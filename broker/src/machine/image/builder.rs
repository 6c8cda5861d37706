//! Folds feed items into images, and says what each has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, TopicName, file_defaults,
};
use thalweg_proto::v1;
use thalweg_proto::v1::record::Kind;

use super::edits::Edit;
use super::spares::Spares;
use super::{BrokerImage, Changes, ConfigScope, Endpoint, Image, PartitionImage, TopicImage};

/// Folds feed items into images.
#[derive(Debug, Default)]
pub struct ImageBuilder {
    image: Image,
    /// The image before an `image_start`, against which the new one is compared when it is complete.
    before: Option<Image>,
    spares: Spares,
}

/// What the records of one item have changed so far.
#[derive(Default)]
struct Touched {
    changes: Changes,
    edits: BTreeSet<Edit>,
    /// A default may have changed, and with it the configuration of every topic.
    has_defaults: bool,
}

impl ImageBuilder {
    /// The state as of the last complete item.
    pub fn image(&self) -> Image {
        self.before.as_ref().unwrap_or(&self.image).clone()
    }

    /// Prepares for a new stream, by discarding a whole image that the previous stream did not finish. Returns the
    /// index of the last complete state, from which the new stream continues.
    pub fn resume(&mut self) -> u64 {
        if let Some(before) = self.before.take() {
            self.image = before;
        }
        self.image.index
    }

    /// Applies one feed item. `None` while a whole image is under way.
    ///
    /// Records that this version does not know, or that make no sense, are skipped: the coordinator checked them.
    pub fn apply(&mut self, item: v1::FeedItem) -> Option<Changes> {
        if item.image_start {
            self.before.get_or_insert_with(|| std::mem::take(&mut self.image));
            (self.image, self.spares) = Default::default();
        }
        let mut touched = Touched::default();
        for kind in item.records.into_iter().filter_map(|record| record.kind) {
            self.record(&kind.unwrapped(), &mut touched);
        }
        self.image.index = self.image.index.max(item.index);
        if !item.image_complete && self.before.is_some() {
            return None;
        }
        if let Some(before) = self.before.take() {
            self.image.edits = before.edits.after_gap();
            return Some(difference(&before, &self.image));
        }
        let Touched { mut changes, edits, has_defaults } = touched;
        edits.into_iter().for_each(|edit| self.image.edits.push(edit));
        if has_defaults {
            changes.configs.extend(self.image.topics.keys().cloned());
        }
        Some(changes)
    }

    fn record(&mut self, kind: &Kind, touched: &mut Touched) {
        match kind {
            Kind::Cluster(cluster) => self.image.cluster_id = Arc::from(cluster.cluster_id.as_str()),
            Kind::Feature(feature) => {
                // Some defaults come into force with a level.
                touched.has_defaults = true;
                touched.edits.insert(Edit::Cluster);
                Arc::make_mut(&mut self.image.features).insert(feature.name.clone(), feature.level);
            }
            Kind::Broker(broker) => {
                let slow_marks = Arc::make_mut(&mut self.image.slow_marks);
                slow_marks.remove(&NodeId(broker.id));
                slow_marks.extend(broker.slow_mark.map(|mark| (NodeId(broker.id), mark)));
                let authorizers = Arc::make_mut(&mut self.image.authorizers);
                if broker.access.is_some_and(|access| access.has_authorizer()) {
                    authorizers.insert(NodeId(broker.id));
                } else {
                    authorizers.remove(&NodeId(broker.id));
                }
                if Arc::make_mut(&mut self.image.brokers).insert(NodeId(broker.id), broker_image(broker)).is_none() {
                    touched.edits.insert(Edit::Cluster);
                }
                touched.changes.brokers = true;
            }
            Kind::BrokerRemoved(broker) => {
                Arc::make_mut(&mut self.image.slow_marks).remove(&NodeId(broker.id));
                Arc::make_mut(&mut self.image.authorizers).remove(&NodeId(broker.id));
                Arc::make_mut(&mut self.image.brokers).remove(&NodeId(broker.id));
                touched.edits.insert(Edit::Cluster);
                touched.changes.brokers = true;
            }
            Kind::Topic(topic) => self.topic(topic, touched),
            Kind::TopicRemoved(topic) => self.topic_removed(topic, touched),
            Kind::Partition(partition) => self.partition(partition, touched),
            Kind::AcceptedLoss(loss) => {
                if let Some(id) = topic_id(&loss.topic_id) {
                    let key = (id, PartitionIndex(loss.partition));
                    self.image.accepted_losses.insert_mut(key, LeaderEpoch(loss.leader_epoch));
                }
            }
            Kind::Config(config) => self.config(config, touched),
            Kind::Acl(record) => self.image.apply_acl(record),
            Kind::Quota(record) => self.image.apply_quota(record),
            Kind::Limit(record) => self.image.apply_limit(record),
            Kind::ScramCredential(record) => self.image.apply_credential(record),
            Kind::Revocation(record) => {
                Arc::make_mut(&mut self.image.revocations).insert(record.role.clone(), record.enrolled_until_ms);
            }
            Kind::DecoyKey(record) => self.image.decoy_key = record.clone(),
            Kind::Plan(plan) => self.image.plan = Some(Arc::new(plan.clone())),
            Kind::PlanRemoved(removed) => drop(self.image.plan.take_if(|plan| plan.id == removed.id)),
            Kind::AutomaticPlans(plans) => self.image.automatic_plans = Arc::new(plans.clone()),
            Kind::DeletedTopic(topic) => self.deleted_topic(topic),
            Kind::Restorable(record) => self.restorable(record),
            Kind::BucketHead(head) => self.head(head.clone(), touched),
            Kind::Bucket(bucket) => self.image.bucket = *bucket,
            Kind::BucketTopic(topic) => self.bucket_topic(topic.clone()),
            Kind::GroupPause(record) => self.image.pauses.apply(record),
            Kind::Link(link) => self.image.link_table.apply_link(link.clone()),
            Kind::LinkedTopic(topic) => self.image.link_table.apply_topic(topic.clone()),
            Kind::LinkedPartition(partition) => self.image.link_table.apply_partition(partition.clone()),
            Kind::LinkedItem(item) => self.image.link_table.apply_item(item.clone()),
            Kind::ProducerIds(_)
            | Kind::Group(_)
            | Kind::GroupRemoved(_)
            | Kind::ConsumerGroup(_)
            | Kind::ConsumerMember(_)
            | Kind::ConsumerSubscription(_)
            | Kind::Offset(_)
            | Kind::OffsetRemoved(_)
            | Kind::Coordinator(_)
            | Kind::Token(_)
            | Kind::TokenRemoved(_)
            | Kind::TransactionalId(_)
            | Kind::TransactionalIdRemoved(_)
            | Kind::TransactionPartition(_)
            | Kind::ShareGroup(_)
            | Kind::ShareMember(_)
            | Kind::SharePartition(_)
            | Kind::StagedOffset(_)
            | Kind::Recovery(_)
            | Kind::GroupSubscription(_)
            | Kind::Streams(_)
            | Kind::GroupReset(_)
            | Kind::GroupActivity(_)
            | Kind::LinkedGroup(_)
            | Kind::SchemaEntry(_)
            | Kind::SchemaHead(_)
            | Kind::NodeIds(_) => {}
        }
    }

    fn topic(&mut self, topic: &v1::TopicRecord, touched: &mut Touched) {
        let (Ok(name), Some(id)) = (TopicName::new(&topic.name), topic_id(&topic.topic_id)) else { return };
        if let Some(known) = self.image.topics.get_mut(&name).filter(|known| known.id == id) {
            if known.internal != topic.internal {
                Arc::make_mut(known).internal = topic.internal;
                touched.edits.insert(Edit::Topic(id));
            }
            return;
        }
        self.forget_topic(&name, touched);
        if let Some(restoration) = topic.restoration {
            self.image.restorations.insert_mut(id, restoration);
        }
        let image = TopicImage { name: name.clone(), id, internal: topic.internal, partitions: BTreeMap::new() };
        Arc::make_mut(&mut self.image.names).insert_mut(id, name.clone());
        self.image.topics.insert_mut(name, Arc::new(image));
        touched.edits.insert(Edit::Topic(id));
    }

    fn deleted_topic(&mut self, topic: &v1::DeletedTopicRecord) {
        let Some(id) = topic_id(&topic.topic_id) else { return };
        match TopicName::new(&topic.name) {
            Ok(name) if !topic.removed => self.image.deleted_topics.insert_mut(id, (name, topic.index)),
            // A topic that was restored and deleted again has a later entry.
            _ if self.image.deleted_topics.get(&id).is_some_and(|(_, index)| *index > topic.index) => {}
            Ok(_) | Err(_) => drop(self.image.deleted_topics.remove_mut(&id)),
        }
    }

    fn restorable(&mut self, record: &v1::RestorableRecord) {
        let (Some(id), Some(v1::restorable_record::Part::Topic(topic))) = (topic_id(&record.topic_id), &record.part)
        else {
            return;
        };
        if record.removed {
            self.image.restorable.remove_mut(&id);
        } else {
            self.image.restorable.insert_mut(id, Arc::new(v1::RestorableTopic::clone(topic)));
        }
    }

    fn head(&mut self, mut head: v1::BucketHead, touched: &mut Touched) {
        let Some(id) = topic_id(&head.topic_id) else { return };
        let Some(name) = self.image.names.get(&id) else { return };
        let index = PartitionIndex(head.partition);
        touched.changes.partitions.insert((name.clone(), index));
        // A copy, so that the head does not keep the feed item's buffer.
        head.topic_id = id.0.to_vec().into();
        self.image.heads.insert_mut((id, index), Arc::new(head));
    }

    fn bucket_topic(&mut self, topic: v1::BucketTopicRecord) {
        let Some(id) = topic_id(&topic.topic_id) else { return };
        if topic.removed {
            self.image.bucket_topics.remove_mut(&id);
        } else {
            self.image.bucket_topics.insert_mut(id, topic);
        }
    }

    fn topic_removed(&mut self, topic: &v1::TopicRemoved, touched: &mut Touched) {
        let Some(id) = topic_id(&topic.topic_id) else { return };
        if let Some(name) = self.image.names.get(&id).cloned() {
            self.forget_topic(&name, touched);
        }
    }

    fn forget_topic(&mut self, name: &TopicName, touched: &mut Touched) {
        let Some(topic) = self.image.topics.get(name).cloned() else { return };
        self.image.topics.remove_mut(name);
        self.spares.forget(topic.id);
        self.image.restorations.remove_mut(&topic.id);
        Arc::make_mut(&mut self.image.names).remove_mut(&topic.id);
        for index in topic.partitions.keys() {
            if self.image.accepted_losses.contains_key(&(topic.id, *index)) {
                self.image.accepted_losses.remove_mut(&(topic.id, *index));
            }
            if self.image.heads.contains_key(&(topic.id, *index)) {
                self.image.heads.remove_mut(&(topic.id, *index));
            }
            touched.changes.partitions.remove(&(name.clone(), *index));
        }
        touched.changes.removed.push((name.clone(), topic.id));
        touched.edits.insert(Edit::Topic(topic.id));
    }

    fn partition(&mut self, partition: &v1::PartitionRecord, touched: &mut Touched) {
        let Some(name) = topic_id(&partition.topic_id).and_then(|id| self.image.names.get(&id).cloned()) else {
            return;
        };
        let index = PartitionIndex(partition.partition);
        let Some(topic) = self.image.topics.get_mut(&name) else { return };
        let new = partition_image(partition);
        let is_assigned_alike = |old: &PartitionImage| {
            (&old.replicas, &old.adding, &old.removing) == (&new.replicas, &new.adding, &new.removing)
        };
        touched.edits.extend(match topic.partitions.get(&index) {
            None => Some(Edit::Topic(topic.id)),
            Some(old) => (!is_assigned_alike(old)).then_some(Edit::Partition(topic.id, index)),
        });

        self.spares.set_partition(topic, index, new);
        touched.changes.partitions.insert((name, index));
    }

    fn config(&mut self, config: &v1::ConfigRecord, touched: &mut Touched) {
        let scope = match config.resource() {
            v1::config_record::Resource::Topic => ConfigScope::Topic(config.name.clone()),
            v1::config_record::Resource::Group => {
                touched.edits.insert(Edit::GroupConfig(config.name.clone(), config.key.clone()));
                return self.image.apply_group_config(config);
            }
            v1::config_record::Resource::Broker if config.name.is_empty() => ConfigScope::BrokerDefault,
            v1::config_record::Resource::Broker if config.name == file_defaults::RESOURCE => ConfigScope::Files,
            v1::config_record::Resource::Broker => match config.name.parse() {
                Ok(id) => ConfigScope::Broker(NodeId(id)),
                Err(_) => return,
            },
        };
        match &scope {
            ConfigScope::Topic(name) => touched.changes.configs.extend(TopicName::new(name)),
            ConfigScope::Broker(_) | ConfigScope::BrokerDefault | ConfigScope::Files => touched.has_defaults = true,
        }
        touched.edits.insert(Edit::Config(scope.clone(), config.key.clone()));
        let mut overrides = self.image.overrides(&scope).clone();
        match &config.value {
            Some(value) => overrides.insert(config.key.clone(), value.clone()),
            None => overrides.remove(&config.key),
        };
        if overrides.is_empty() {
            self.image.configs.remove_mut(&scope);
        } else {
            self.image.configs.insert_mut(scope, overrides);
        }
    }
}

/// What changed between two complete images.
fn difference(before: &Image, after: &Image) -> Changes {
    // A topic may have been restored under another name.
    let gone = before.topics().filter(|topic| after.names.get(&topic.id) != Some(&topic.name));
    let mut changes = Changes {
        removed: gone.map(|topic| (topic.name.clone(), topic.id)).collect(),
        brokers: before.brokers != after.brokers || before.slow_marks != after.slow_marks,
        ..Changes::default()
    };
    let is_reconfigured = before.configs != after.configs || before.features != after.features;
    for topic in after.topics() {
        let known = before.topic_by_id(topic.id).filter(|known| known.name == topic.name);
        for (index, partition) in &topic.partitions {
            if known.and_then(|known| known.partitions.get(index)) != Some(partition)
                || before.head(topic.id, *index) != after.head(topic.id, *index)
            {
                changes.partitions.insert((topic.name.clone(), *index));
            }
        }
        if is_reconfigured {
            changes.configs.insert(topic.name.clone());
        }
    }
    changes
}

fn broker_image(broker: &v1::BrokerRecord) -> BrokerImage {
    let endpoints = broker.endpoints.iter().filter_map(|endpoint| {
        let port = u16::try_from(endpoint.port).ok()?;
        // An unreadable rule is dropped, so that its address is not given to all clients.
        let network = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
        let (listener, host) = (endpoint.listener.clone(), endpoint.host.clone());
        Some(Endpoint {
            listener,
            host,
            port,
            clients: network(&endpoint.clients)?,
            network: network(&endpoint.network)?,
        })
    });
    BrokerImage {
        epoch: BrokerEpoch(broker.epoch),
        endpoints: endpoints.collect(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        shutting_down: broker.shutting_down,
        cordoned: broker.cordoned,
        draining: broker.draining,
    }
}

fn partition_image(partition: &v1::PartitionRecord) -> PartitionImage {
    let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    PartitionImage {
        replicas: nodes(&partition.replicas),
        isr: nodes(&partition.isr),
        elr: nodes(&partition.elr),
        lost: nodes(&partition.lost),
        leader: (partition.leader >= 0).then_some(NodeId(partition.leader)),
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        partition_epoch: PartitionEpoch(partition.partition_epoch),
        adding: nodes(&partition.adding),
        removing: nodes(&partition.removing),
        recovering: partition.recovering,
        has_successor: partition.successor.is_some(),
    }
}

fn topic_id(bytes: &[u8]) -> Option<TopicId> {
    <[u8; 16]>::try_from(bytes).ok().map(TopicId).filter(|id| !id.is_zero())
}
