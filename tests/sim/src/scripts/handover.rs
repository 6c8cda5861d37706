//! Scripts for the timing of a handover. Broker 1 leads with ten records, of which brokers 2 and 3 have four.

use std::collections::BTreeMap;

use thalweg_broker::machine::image::{BrokerImage, PartitionImage};
use thalweg_broker::machine::replication::handover::Admission::{self, Closed, CommittedOnly, Held, Open};
use thalweg_broker::machine::replication::leader::FollowerId;
use thalweg_broker::machine::replication::replica::Replica;
use thalweg_model::{BrokerEpoch, ErrorCode, MonoTime, NodeId, Offset, PartitionEpoch};

use super::replica::{broker, position, registration, replica};

pub(crate) fn move_holds_for_a_growing_time_and_waits_for_every_follower() {
    let mut leader = Leader::moving();
    leader.fetched(2, 10);

    for (ms, admission) in [(0, Held), (250, Open), (749, Open), (750, Held), (1_249, Held), (1_250, Open)] {
        assert_eq!(leader.step(ms), (vec![], admission), "at {ms} ms");
    }

    leader.fetched(3, 10);
    assert_eq!(leader.step(1_300).0, [2, 3]);
}

pub(crate) fn unknown_outcome_requires_commits_until_the_epoch_changes() {
    let mut leader = Leader::moving();
    leader.fetched(2, 10);
    leader.fetched(3, 10);

    assert_eq!(leader.step(0), (vec![2, 3], Held));
    assert_eq!([3_999, 4_000, 60_000].map(|ms| leader.step(ms).1), [Held, CommittedOnly, CommittedOnly]);

    leader.register(false, PartitionEpoch(3));
    assert_eq!(leader.step(60_001), (vec![], Open));
}

pub(crate) fn late_stop_names_the_follower_with_the_most_records() {
    let mut leader = Leader::new(&[1]);
    leader.fetched(2, 6);
    leader.fetched(3, 9);

    assert!([0, 14_999].into_iter().all(|ms| leader.step(ms).0.is_empty()));
    assert_eq!(leader.replica.admission(MonoTime::ZERO.plus_ms(15_100)), Held);
    assert_eq!(leader.step(15_100), (vec![3], Held));
}

pub(crate) fn late_stop_first_removes_a_stalled_follower_from_the_isr() {
    let mut leader = Leader::new(&[1]);
    leader.fetched(2, 10);
    leader.step(0);
    assert_eq!(leader.step(15_000), (vec![1, 2], Held));

    leader.replica.registered(MonoTime::ZERO, &registration(PartitionEpoch(3), &ALL[..2]));
    assert_eq!(leader.step(15_010), (vec![2], Held));
}

pub(crate) fn stop_without_a_successor_refuses_new_batches() {
    assert_eq!(Leader::new(&[1, 2, 3]).step(0), (vec![], Closed));

    let mut alone = Leader::new(&[1]);
    let with_elr = PartitionImage { elr: vec![ALL[1]], ..registration(PartitionEpoch(3), &ALL[..1]) };
    alone.replica.registered(MonoTime::ZERO, &with_elr);
    assert_eq!(alone.step(0), (vec![], Closed));
}

/// Their lag time of 10 s ends during the drain.
pub(crate) fn stop_keeps_lagging_followers_in_the_isr() {
    let mut leader = Leader::new(&[1]);
    leader.step(5_000);

    assert_eq!(leader.replica.proposal(MonoTime::ZERO.plus_ms(12_000), BROKER_EPOCH, &leader.brokers), None);
}

pub(crate) fn leader_stores_nothing_that_a_followers_stop_would_fail() {
    for (stopping, error) in [(&[2][..], None), (&[2, 3], Some(ErrorCode::NotEnoughReplicas))] {
        let mut leader = Leader::new(stopping);
        leader.step(0);
        assert_eq!(leader.replica.admit(true, true).err(), error);
    }
}

struct Leader {
    replica: Replica,
    brokers: BTreeMap<NodeId, BrokerImage>,
}

impl Leader {
    fn moving() -> Leader {
        let mut leader = Leader::new(&[]);
        leader.register(true, PartitionEpoch(2));
        leader
    }

    fn new(stopping: &[i32]) -> Leader {
        let image = |id: NodeId| (id, BrokerImage { shutting_down: stopping.contains(&id.0), ..broker(BROKER_EPOCH) });
        let mut leader = Leader { replica: replica(ALL[0], 0..10, Offset(4)), brokers: ALL.map(image).into() };
        leader.register(false, PartitionEpoch(2));
        leader
    }

    fn register(&mut self, has_successor: bool, epoch: PartitionEpoch) {
        self.replica.registered(
            MonoTime::ZERO,
            &PartitionImage { replicas: ALL.to_vec(), has_successor, ..registration(epoch, &ALL) },
        );
    }

    fn fetched(&mut self, id: i32, record_count: i64) {
        let follower = FollowerId { id: NodeId(id), broker_epoch: BROKER_EPOCH };
        let end_of_epoch = |epoch| Some((epoch, Offset(10)));
        let verdict = self.replica.follower_fetched(
            MonoTime::ZERO,
            follower,
            &position(record_count),
            Offset::ZERO,
            end_of_epoch,
        );
        assert!(verdict.is_ok());
    }

    /// The replicas that the leader proposes at this time, and how it then treats new batches.
    fn step(&mut self, ms: u64) -> (Vec<i32>, Admission) {
        let now = MonoTime::ZERO.plus_ms(ms);
        let proposal = self.replica.handover_proposal(now, BROKER_EPOCH, &self.brokers, false);
        let successors = proposal.into_iter().flat_map(|proposal| proposal.isr).map(|member| member.id.0);
        (successors.collect(), self.replica.admission(now))
    }
}

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(10);
