//! Drains that no command attends, and drains that meet each other.

use std::collections::BTreeMap;

use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    AlterReassignmentsRequest, BrokerRecord, DiskReport, FenceBroker, MarkBroker, Reassignment, Record, ReplicaSize,
    record,
};

use super::Leader;
use super::plans::{arrive, leader_with, partition};
use crate::planner::drains::{Drains, check_drain, check_removal};
use crate::registry::features::command;
use crate::registry::state::{State, id_bytes};

/// One partition on brokers 1 and 2, which 1 leads.
fn leader(broker_count: i32) -> Leader {
    let mut leader = leader_with(broker_count, &[1]);
    move_to(&mut leader, &[1, 2]);
    arrive(&mut leader, 0);
    leader
}

fn move_to(leader: &mut Leader, to: &[i32]) {
    let partitions = vec![Reassignment { topic: "t".into(), partition: 0, replicas: to.to_vec(), cancel: false }];
    leader.apply(&command(Kind::AlterReassignments(AlterReassignmentsRequest { partitions, ..Default::default() })));
}

fn drain(leader: &mut Leader, broker_id: i32) {
    leader.apply(&command(Kind::MarkBroker(MarkBroker { broker_id, cordoned: None, draining: Some(true) })));
}

fn fence(leader: &mut Leader, broker_id: i32) {
    let broker_epoch = leader.machine.state().broker(NodeId(broker_id)).unwrap().epoch;
    leader.apply(&command(Kind::FenceBroker(FenceBroker { broker_id, broker_epoch })));
}

/// The reports of brokers 1 and up. Each volume has 100 GiB, and each replica 10 GiB.
fn disks(state: &State, free_gib: &[u64]) -> BTreeMap<NodeId, DiskReport> {
    let report = |(broker_id, free_gib): (i32, &u64)| {
        let size = |(topic, partition, _)| ReplicaSize {
            topic_id: id_bytes(topic),
            partition,
            bytes: 10 << 30,
            is_on_volume: true,
        };
        let replicas = state.partitions_on(NodeId(broker_id)).map(size).collect();
        (
            NodeId(broker_id),
            DiskReport {
                broker_id,
                total_bytes: 100 << 30,
                free_bytes: *free_gib << 30,
                replicas,
                ..Default::default()
            },
        )
    };
    (1..).zip(free_gib).map(report).collect()
}

/// The second in which a new leader starts its first plan, and the plan's targets.
fn first_plan(state: &State, free_gib: &[u64]) -> Option<(u64, Vec<Vec<i32>>)> {
    let (mut drains, disks) = (Drains::default(), disks(state, free_gib));
    (0..600).find_map(|second: u64| {
        let Kind::StartPlan(plan) = drains.look(MonoTime(0).plus_ms(second * 1_000), state, &disks).pop()? else {
            return None;
        };
        Some((second, plan.steps.into_iter().map(|step| step.to).collect()))
    })
}

/// The partition's target after that many looks of a new leader.
fn target_after(leader: &mut Leader, seconds: u32) -> Vec<i32> {
    let mut drains = Drains::default();
    for _ in 0..seconds {
        for kind in drains.look(leader.now, leader.machine.state(), &disks(leader.machine.state(), &[50; 4])) {
            leader.apply(&command(kind));
        }
        // This also renews the brokers' leases.
        leader.fail_over();
        leader.pass_ms(1_000);
    }
    partition(leader, 0).target().iter().map(|id| id.0).collect()
}

#[test]
fn a_mark_alone_empties_a_broker_even_if_the_target_dies_and_is_removed() {
    let mut leader = leader(4);
    drain(&mut leader, 2);
    assert_eq!(target_after(&mut leader, 5), [1, 2], "the command may still start its plan");
    assert_eq!(target_after(&mut leader, 15), [1, 3]);
    fence(&mut leader, 3);
    assert_eq!(target_after(&mut leader, 60), [1, 3], "the broker may return");
    drain(&mut leader, 3);
    assert_eq!(target_after(&mut leader, 1), [1, 2]);
    assert_eq!(target_after(&mut leader, 30), [1, 4]);
    arrive(&mut leader, 0);
    assert_eq!(partition(&leader, 0).replicas, [NodeId(1), NodeId(4)]);
}

#[test]
fn the_rest_of_a_move_goes_on_without_a_dead_broker_that_drains() {
    for (to, dead, expected) in [(&[3, 4][..], 4, &[3, 2][..]), (&[1, 2, 3, 4], 4, &[1, 2, 3]), (&[3, 2], 2, &[3, 1])] {
        let mut leader = leader(dead.max(3));
        move_to(&mut leader, to);
        fence(&mut leader, dead);
        drain(&mut leader, dead);
        assert_eq!(target_after(&mut leader, 15), expected);
    }
}

#[test]
fn a_partition_without_a_leader_keeps_an_unfinished_copy() {
    let mut leader = leader(4);
    move_to(&mut leader, &[1, 3]);
    fence(&mut leader, 1);
    fence(&mut leader, 2);
    drain(&mut leader, 3);
    assert_eq!(target_after(&mut leader, 30), [1, 3]);
}

#[test]
fn of_two_drains_that_fit_only_alone_the_second_is_refused() {
    let mut leader = leader(3);
    assert!((1..=3).all(|id| check_removal(leader.machine.state(), &[NodeId(id)]).is_ok()));
    assert!(check_removal(leader.machine.state(), &[NodeId(1), NodeId(2)]).unwrap_err().contains("t-0 cannot leave"));
    drain(&mut leader, 2);
    for id in [1, 3] {
        assert!(check_drain(leader.machine.state(), &[NodeId(id)]).unwrap_err().contains("broker undrain 2"));
    }
    move_to(&mut leader, &[1, 3]);
    fence(&mut leader, 3);
    assert_eq!(check_removal(leader.machine.state(), &[NodeId(3)]), Ok(()), "a dead target is of no use to the drain");
}

#[test]
fn a_drain_moves_only_what_is_known_to_fit() {
    let mut leader = leader_with(3, &[1; 3]);
    drain(&mut leader, 1);
    let targets = |free_gib: &[u64]| first_plan(leader.machine.state(), free_gib).unwrap_or_default().1.concat();
    assert_eq!(targets(&[0, 50, 50]), [2, 3, 2]);
    assert_eq!(targets(&[0, 24, 14]), [2]);
    assert_eq!(targets(&[0, 25]), [2, 2], "broker 3 has not reported");
    assert!(targets(&[0, 14, 14]).is_empty() && targets(&[]).is_empty());
}

#[test]
fn a_drain_passes_over_a_full_broker() {
    let mut leader = leader(4);
    drain(&mut leader, 2);
    assert_eq!(first_plan(leader.machine.state(), &[50, 50, 14, 50]), Some((10, vec![vec![1, 4]])));
}

/// Method: odd and even brokers have a rack each, and broker 4 is down while broker 2 drains.
#[test]
fn a_live_replica_waits_a_while_for_a_broker_in_its_rack() {
    for (down, second) in [(&[4][..], 310), (&[2, 4], 10)] {
        let mut leader = leader(4);
        down.iter().for_each(|id| fence(&mut leader, *id));
        drain(&mut leader, 2);
        let mut state = leader.machine.state().clone();
        for (id, broker) in leader.machine.state().brokers() {
            let broker = BrokerRecord { rack: Some((id.0 % 2).to_string()), ..broker.clone() };
            state.replay_record(&Record { kind: Some(record::Kind::Broker(broker)) }).unwrap();
        }
        assert_eq!(first_plan(&state, &[50; 4]), Some((second, vec![vec![1, 3]])));
    }
}
