//! Scripts for the coordinators' registry, without the session that filters its commands.

use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::election::Partition;
use thalweg_coordinator::registry::{Machine, brokers, features, offsets};
use thalweg_model::{ErrorCode, NodeId, Timestamp, TopicId};
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;

pub(crate) fn proposal_of_an_earlier_leader_epoch_is_refused() {
    let mut cluster = Cluster::new();
    cluster.fence(1);
    let current = cluster.proposal(&[2]);

    cluster.propose(v1::PartitionIsr { leader_epoch: current.leader_epoch - 1, ..current.clone() });
    assert_eq!(cluster.isr(), [2, 3]);

    cluster.propose(current);
    assert_eq!(cluster.isr(), [2]);
}

/// The leader counted records that the replaced disk had.
pub(crate) fn broker_that_registered_again_does_not_join() {
    let mut cluster = Cluster::new();
    cluster.fence(3);
    let counted = cluster.proposal(&[1, 2, 3]).isr;
    cluster.register(cluster.registration(3, [9; 16]));
    cluster.unfence(3);

    cluster.propose(v1::PartitionIsr { isr: counted, ..cluster.proposal(&[]) });
    assert_eq!(cluster.isr(), [1, 2]);

    cluster.propose(cluster.proposal(&[1, 2, 3]));
    assert_eq!(cluster.isr(), [1, 2, 3]);
}

/// `Partition::change` refuses the broker too, but leaves the partition epoch, so a late copy of the proposal would succeed.
pub(crate) fn fenced_broker_does_not_join() {
    let mut cluster = Cluster::new();
    cluster.fence(3);
    cluster.fence(2);
    let early = cluster.proposal(&[1, 2]);

    cluster.propose(early.clone());
    cluster.unfence(2);
    cluster.propose(early);
    assert_eq!(cluster.isr(), [1]);

    cluster.propose(cluster.proposal(&[1, 2]));
    assert_eq!(cluster.isr(), [1, 2]);
}

/// Broker 3 wrote in epoch 1 and failed. The records of epoch 0 were committed afterwards.
pub(crate) fn undeletion_passes_over_a_stale_log_of_a_later_epoch() {
    let mut cluster = Cluster::new();
    cluster.fence(3);
    cluster.unfence(3);
    let (topic_id, index) = (cluster.topic_id().0.to_vec().into(), cluster.0.progress().next_index);
    let topics = vec![v1::TopicRef { name: TOPIC.to_owned(), ..Default::default() }];
    cluster.apply(Kind::DeleteTopics(v1::DeleteTopics { topics, ..Default::default() }));

    let brokers = Vec::from_iter([(2, 0), (3, 1)].map(|(broker_id, leader_epoch)| {
        let logs = vec![v1::HeldLog { leader_epoch, log_end_offset: 5, is_whole: true, ..Default::default() }];
        v1::HeldLogs { broker_id, broker_epoch: cluster.broker(broker_id).epoch, logs }
    }));
    let command = v1::UndeleteTopic { topic_id, index, name: TOPIC.to_owned(), brokers, ..Default::default() };
    let kind = Some(v1::restorable_change::Kind::Undelete(Box::new(command)));
    cluster.apply(Kind::ChangeRestorable(v1::RestorableChange { kind }));
    assert_eq!(cluster.isr(), [2]);
}

pub(crate) fn late_registration_of_a_replaced_disk_is_refused() {
    let mut cluster = Cluster::new();
    cluster.fence(3);
    let late = cluster.registration(3, [3; 16]);
    cluster.register(cluster.registration(3, [9; 16]));
    let replacement = cluster.broker(3);

    cluster.register(late);

    assert_eq!(cluster.broker(3), replacement);
}

/// Only brokers 1 and 4 are in sync, and the cancellation would delete the copy on broker 4.
pub(crate) fn move_is_not_cancelled_below_min_isr() {
    let reassign = |replicas: &[i32]| {
        let wanted = v1::Reassignment {
            topic: TOPIC.to_owned(),
            partition: 0,
            replicas: replicas.to_vec(),
            cancel: replicas.is_empty(),
        };
        Kind::AlterReassignments(v1::AlterReassignmentsRequest { partitions: vec![wanted], ..Default::default() })
    };
    let mut cluster = Cluster::new();
    cluster.apply(reassign(&[1, 4, 5]));

    cluster.propose(cluster.proposal(&[1, 4]));
    cluster.apply(reassign(&[]));
    assert_eq!(cluster.isr(), [1, 4]);

    cluster.propose(cluster.proposal(&[1, 2, 4]));
    cluster.apply(reassign(&[]));
    assert_eq!(cluster.isr(), [1, 2]);
}

pub(crate) fn stopping_leader_is_replaced_only_by_its_current_proposal() {
    let mut cluster = Cluster::new();
    let is_needed = |cluster: &Cluster| {
        let context = Context { index: 0, time: Timestamp(0), seed: Seed::new(1, 1), default_min_isr: 1 };
        brokers::needs(cluster.0.state(), &context, cluster.topic_id(), cluster.partition(), NodeId(1))
    };
    cluster.apply(Kind::BeginShutdown(v1::BeginShutdown { broker_id: 1, broker_epoch: cluster.broker(1).epoch }));
    let late = cluster.proposal(&[2]);
    cluster.propose(cluster.proposal(&[1, 2, 3]));

    cluster.propose(late);
    assert_eq!((cluster.partition().leader, is_needed(&cluster)), (Some(NodeId(1)), true));

    cluster.propose(cluster.proposal(&[3]));
    assert_eq!((cluster.partition().leader, is_needed(&cluster)), (Some(NodeId(3)), false));
    assert_eq!(cluster.isr(), [2, 3]);
}

/// In a whole cluster, the periodic preferred election would end the move too, but only minutes later.
pub(crate) fn move_that_removes_the_leader_names_a_successor() {
    let mut cluster = Cluster::new();
    let wanted = v1::Reassignment { topic: TOPIC.to_owned(), partition: 0, replicas: vec![3, 2], cancel: false };

    cluster.apply(Kind::AlterReassignments(v1::AlterReassignmentsRequest {
        partitions: vec![wanted],
        ..Default::default()
    }));

    assert_eq!(cluster.partition().successor, Some(NodeId(3)));
}

pub(crate) fn generation_is_neither_repeated_nor_skipped() {
    let mut cluster = Cluster::new();

    for (generation_id, is_stored) in [(1, true), (1, false), (3, false), (2, true)] {
        let has_changed = cluster.apply(Kind::SaveGeneration(v1::SaveGeneration { group: Some(group(generation_id)) }));
        assert_eq!(has_changed, is_stored, "generation {generation_id}");
    }
}

pub(crate) fn commit_of_an_earlier_generation_is_refused() {
    let check = |generation_id| {
        let commit = v1::GroupCommit { member_id: MEMBER.to_owned(), generation_id, ..Default::default() };
        offsets::check_member(Some(&group(2)), &commit).map_err(|error| error.code)
    };

    assert_eq!(check(2), Ok(()));
    assert_eq!(check(1), Err(ErrorCode::IllegalGeneration.code().into()));
}

fn group(generation_id: i32) -> v1::GroupRecord {
    let members = vec![v1::GroupMember { member_id: MEMBER.to_owned(), ..Default::default() }];
    v1::GroupRecord { group_id: "g".to_owned(), generation_id, members, ..Default::default() }
}

/// Five brokers, and one partition on brokers 1 to 3 with a min ISR of 2.
struct Cluster(Machine);

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster(Machine::default());
        cluster.apply(features::founding_command([1; 16]));
        for id in 1..=5 {
            cluster.register(cluster.registration(id.into(), [id; 16]));
            cluster.unfence(id.into());
        }

        let topic = v1::NewTopic {
            name: TOPIC.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: vec![v1::ReplicaAssignment { partition: 0, replicas: vec![1, 2, 3] }],
            configs: vec![v1::ConfigEntry { key: "min.insync.replicas".to_owned(), value: Some("2".to_owned()) }],
            ..Default::default()
        };
        cluster.apply(Kind::CreateTopics(v1::CreateTopics { topics: vec![topic], partitions_max: 1 }));
        cluster
    }

    /// The request of the broker's next start.
    fn registration(&self, broker_id: i32, dir_id: [u8; 16]) -> v1::RegisterBrokerRequest {
        let stored = self.broker(broker_id);
        v1::RegisterBrokerRequest {
            broker_id,
            incarnation: stored.incarnation + 1,
            boot_id: "b".to_owned(),
            log_dirs: vec![v1::LogDir { dir_id: dir_id.to_vec().into(), ..Default::default() }],
            endpoints: vec![v1::Endpoint { listener: "L".into(), host: "h".into(), port: 1, ..Default::default() }],
            metadata_index: stored.epoch.unsigned_abs(),
            levels: Some(v1::Levels::ours()),
            ..Default::default()
        }
    }

    fn register(&mut self, request: v1::RegisterBrokerRequest) {
        self.apply(Kind::RegisterBroker(v1::RegisterBroker { request: Some(request) }));
    }

    fn fence(&mut self, broker_id: i32) {
        self.apply(Kind::FenceBroker(v1::FenceBroker { broker_id, broker_epoch: self.broker(broker_id).epoch }));
    }

    fn unfence(&mut self, broker_id: i32) {
        self.apply(Kind::UnfenceBroker(v1::UnfenceBroker { broker_id, broker_epoch: self.broker(broker_id).epoch }));
    }

    /// A proposal whose epochs are all current.
    fn proposal(&self, isr: &[i32]) -> v1::PartitionIsr {
        v1::PartitionIsr {
            topic_id: self.topic_id().0.to_vec().into(),
            partition: 0,
            leader_epoch: self.partition().leader_epoch.0,
            partition_epoch: self.partition().partition_epoch.0,
            isr: isr.iter().map(|id| v1::IsrMember { broker_id: *id, broker_epoch: self.broker(*id).epoch }).collect(),
            recovered: false,
        }
    }

    fn propose(&mut self, proposal: v1::PartitionIsr) {
        let broker_id = self.partition().leader.expect("no script fences every replica").0;
        let broker_epoch = self.broker(broker_id).epoch;
        self.apply(Kind::AlterIsr(v1::AlterIsrRequest { broker_id, broker_epoch, partitions: vec![proposal] }));
    }

    /// Returns whether the command wrote a record.
    fn apply(&mut self, kind: Kind) -> bool {
        let index = self.0.progress().next_index.max(1);
        let context = Context { index, time: Timestamp(0), seed: Seed::new(1, index), default_min_isr: 1 };
        let (_, records) = self.0.execute(&context, &features::command(kind)).expect("the command is known");
        self.0.end_entry(index);
        !records.is_empty()
    }

    fn broker(&self, id: i32) -> v1::BrokerRecord {
        self.0.state().broker(NodeId(id)).cloned().unwrap_or_default()
    }

    fn topic_id(&self) -> TopicId {
        self.0.state().topic(TOPIC).expect("no script deletes the topic").id
    }

    fn partition(&self) -> &Partition {
        self.0.state().partition(self.topic_id(), 0).expect("a topic has a partition")
    }

    fn isr(&self) -> Vec<i32> {
        self.partition().isr.iter().map(|id| id.0).collect()
    }
}

const TOPIC: &str = "t";
const MEMBER: &str = "m";
