//! Drains that no command attends, and drains that meet each other.

use thalweg_model::NodeId;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AlterReassignmentsRequest, FenceBroker, MarkBroker, Reassignment};

use super::Leader;
use super::plans::{arrive, leader_with, partition};
use crate::planner::drains::{Drains, check_drain, check_removal};
use crate::session::command;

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

/// The partition's target after that many looks of a new leader.
fn target_after(leader: &mut Leader, seconds: u32) -> Vec<i32> {
    let mut drains = Drains::default();
    for _ in 0..seconds {
        for kind in drains.look(leader.now, leader.machine.state()) {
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
