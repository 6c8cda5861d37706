//! One cluster: its registry, the images of that registry, and its brokers.
//!
//! The registry decides heads, claims and topic settings. The scenario itself changes the leader and the ISR.

use std::rc::Rc;

use thalweg_broker::machine::image::PartitionImage;
use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::registry::state::{State, id_bytes};
use thalweg_coordinator::registry::{decide_command, features};
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{LeaderEpoch, NodeId, PartitionEpoch, Timestamp, TopicId};
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{self, BucketHead, BucketRecord, Record, command, head_change};

use super::broker::Broker;
use super::checker::History;

pub(super) struct Cluster {
    pub registry: Registry,
    pub partition: PartitionImage,
    /// The leader epoch of the last unclean election, recovery or restore.
    pub loss_epoch: LeaderEpoch,
    pub images: Vec<Rc<Image>>,
    pub brokers: Vec<Broker>,
    pub history: History,
}

/// The production state, and what its records say of the partition.
#[derive(Clone)]
pub(super) struct Registry {
    state: State,
    pub head: Option<BucketHead>,
    pub bucket: BucketRecord,
    pub tier: TierConfig,
}

/// The metadata at one index.
pub(super) struct Image {
    pub index: usize,
    pub partition: PartitionImage,
    pub loss_epoch: LeaderEpoch,
    pub head: Option<BucketHead>,
    pub owner: u64,
    pub tier: TierConfig,
}

impl Registry {
    /// `tier` has the settings that never change.
    pub(super) fn new(tier: TierConfig) -> Registry {
        let mut registry = Registry { state: State::default(), head: None, bucket: BucketRecord::default(), tier };
        let (key, value) = (BUCKET_URL_KEY.to_owned(), Some(URL.to_owned()));
        let kinds = [
            Kind::Feature(v1::FeatureRecord { name: features::VERSION.to_owned(), level: features::LEVEL }),
            Kind::Config(v1::ConfigRecord { resource: Resource::Broker.into(), name: String::new(), key, value }),
            Kind::Topic(v1::TopicRecord { name: TOPIC.to_owned(), topic_id: id_bytes(TOPIC_ID), ..Default::default() }),
        ];
        let brokers = (0..BROKER_COUNT as i32).map(|id| Kind::Broker(v1::BrokerRecord { id, ..Default::default() }));
        kinds.into_iter().chain(brokers).for_each(|kind| registry.store(kind));
        registry
    }

    /// As a recovery or a restore writes them.
    pub(super) fn replace(&mut self, head: Option<BucketHead>, bucket: BucketRecord) {
        let head = head.map(|head| Kind::BucketHead(BucketHead { topic_id: id_bytes(TOPIC_ID), ..head }));
        head.into_iter().chain([Kind::Bucket(bucket)]).for_each(|record| self.store(record));
    }

    pub(super) fn configure(&mut self, values: &[(&str, bool)]) {
        let set = |(key, value): &(&str, bool)| v1::ConfigChange {
            key: (*key).to_owned(),
            op: v1::config_change::Op::Set.into(),
            value: Some(value.to_string()),
        };
        let changes = values.iter().map(set).collect();
        let resources = vec![v1::ConfigResource { kind: 2, name: TOPIC.to_owned(), changes, replace_all: false }];
        let outcome = self.apply(&command::Kind::AlterConfigs(v1::AlterConfigs { resources, ..Default::default() }));
        let stored = self.state.config(Resource::Topic, TOPIC);
        let is_true = |key: &str| stored.and_then(|stored| stored.get(key)).is_some_and(|value| value == "true");
        assert!(values.iter().all(|(key, value)| is_true(key) == *value), "{outcome:?}");
        let tier = &mut self.tier;
        [tier.is_enabled, tier.deletes_on_disable, tier.is_copy_disabled] = [ENABLE, DELETE, PAUSE].map(is_true);
    }

    pub(super) fn claim(&mut self, owner: u64) {
        let claim = v1::BucketClaim { owner, recovery_index: self.bucket.recovery_index, url: URL.to_owned() };
        assert_eq!(self.apply(&command::Kind::ClaimBucket(claim)), Outcome::Done);
    }

    fn apply(&mut self, command: &command::Kind) -> Outcome {
        let context = Context { index: 1, time: Timestamp(0), seed: Seed::new(0, 0), default_min_isr: 1 };
        let (outcome, records) = decide_command(&self.state, &context, command);
        records.into_iter().filter_map(|record| record.kind).for_each(|kind| self.store(kind));
        outcome
    }

    fn store(&mut self, kind: Kind) {
        match &kind {
            Kind::BucketHead(head) => self.head = Some(head.clone()),
            Kind::Bucket(bucket) => self.bucket = *bucket,
            _ => {}
        }
        self.state.replay_record(&Record { kind: Some(kind) }).expect("a well-formed record");
    }
}

impl Cluster {
    /// With empty disks. Broker 0 leads in `epoch`.
    pub(super) fn new(registry: Registry, epoch: LeaderEpoch, history: History) -> Cluster {
        let partition = PartitionImage {
            replicas: (0..3).map(node).collect(),
            isr: vec![node(0)],
            elr: Vec::new(),
            lost: Vec::new(),
            leader: None,
            leader_epoch: epoch,
            partition_epoch: PartitionEpoch(0),
            adding: Vec::new(),
            removing: Vec::new(),
            recovering: false,
            has_successor: false,
        };
        let mut cluster =
            Cluster { registry, partition, loss_epoch: epoch, images: Vec::new(), brokers: Vec::new(), history };
        cluster.elect(0);
        cluster.brokers = (0..BROKER_COUNT).map(|id| Broker::new(id, cluster.image())).collect();
        cluster
    }

    pub(super) fn image(&self) -> &Rc<Image> {
        self.images.last().expect("a cluster begins with an election")
    }

    pub(super) fn publish(&mut self) {
        self.partition.partition_epoch.0 += 1;
        let Registry { head, bucket, tier, .. } = &self.registry;
        self.images.push(Rc::new(Image {
            index: self.images.len(),
            partition: self.partition.clone(),
            loss_epoch: self.loss_epoch,
            head: head.clone(),
            owner: bucket.owner,
            tier: *tier,
        }));
    }

    pub(super) fn elect(&mut self, id: usize) {
        self.partition.leader = Some(node(id));
        self.partition.leader_epoch.0 += 1;
        self.registry.store(Kind::Partition(v1::PartitionRecord {
            topic_id: id_bytes(TOPIC_ID),
            leader: id as i32,
            leader_epoch: self.partition.leader_epoch.0,
            ..Default::default()
        }));
        self.publish();
    }

    /// Returns whether the head shows the change.
    pub(super) fn change_head(&mut self, sender: usize, epoch: LeaderEpoch, kind: head_change::Kind) -> bool {
        let change =
            v1::HeadChange { topic_id: id_bytes(TOPIC_ID), partition: 0, leader_epoch: epoch.0, kind: Some(kind) };
        let changes = v1::HeadChanges { broker_id: sender as i32, broker_epoch: 0, changes: vec![change] };
        let outcome = self.registry.apply(&command::Kind::CommitHeads(changes));
        let Outcome::CommittedHeads(results) = outcome else { panic!("{outcome:?}") };
        if self.registry.head != self.image().head {
            self.publish();
        }
        results[0].code == 0
    }

    pub(super) fn leader_id(&self) -> usize {
        self.partition.leader.expect("every election has a winner").0 as usize
    }

    /// The leader, once it serves in the registry's epoch.
    pub(super) fn serving_leader(&self) -> Option<&Broker> {
        Some(&self.brokers[self.leader_id()]).filter(|leader| leader.serving == Some(self.partition.leader_epoch))
    }

    pub(super) fn is_in_sync(&self, id: usize) -> bool {
        self.partition.isr.contains(&node(id))
    }

    pub(super) fn leave_isr(&mut self, id: usize) {
        self.partition.isr.retain(|member| *member != node(id));
        self.publish();
    }

    /// The leader learns of it at once, which stands for its maximal ISR. A move ends with a new leader epoch.
    pub(super) fn join_isr(&mut self, id: usize) {
        let (leader, partition) = (self.leader_id(), &mut self.partition);
        partition.isr.push(node(id));
        partition.isr.sort();
        if partition.adding == [node(id)] {
            let removed = partition.replicas.iter().copied().find(|one| *one != node(leader));
            partition.replicas.retain(|one| Some(*one) != removed);
            partition.isr.retain(|one| Some(*one) != removed);
            partition.adding.clear();
            self.elect(leader);
        } else {
            self.publish();
        }
        let image = Rc::clone(self.image());
        self.brokers[leader].learn(&image);
    }
}

pub(super) fn node(id: usize) -> NodeId {
    NodeId(id as i32)
}

pub(super) const BROKER_COUNT: usize = 4;
pub(super) const TOPIC_ID: TopicId = TopicId([1; 16]);
pub(super) const ENABLE: &str = "remote.storage.enable";
pub(super) const DELETE: &str = "remote.log.delete.on.disable";
pub(super) const PAUSE: &str = "remote.log.copy.disable";
const TOPIC: &str = "t";
const URL: &str = "file:///bucket";
