//! Leaders that their followers cannot reach.

use thalweg_model::{NodeId, TopicId};

use super::*;
use crate::registry::election::Partition;

/// Brokers 1 to `count`, and two partitions on all of them. Broker 1 leads the first. Broker 2 leads the second, which prefers the last.
fn cluster(count: i32, min_isr: i32) -> Leader {
    let mut leader = Leader::with(CoordinatorSettings { broker_lease_ms: 3_600_000, ..CoordinatorSettings::default() });
    for id in 1..=count {
        leader.live(id);
    }
    leader.create(2, count);
    let TopicId(topic) = leader.machine.state().partitions().next().unwrap().0;
    let first = Partition::new((1..=count).map(NodeId).collect());
    let second = Partition { leader: Some(NodeId(2)), ..Partition::new((1..=count).rev().map(NodeId).collect()) };
    leader.plant([
        record::Kind::Partition(first.to_record(&topic, 0)),
        record::Kind::Partition(second.to_record(&topic, 1)),
        record::Kind::Config(ConfigRecord {
            resource: config_record::Resource::Topic.into(),
            name: "t".into(),
            key: "min.insync.replicas".into(),
            value: Some(min_isr.to_string()),
        }),
    ]);
    leader
}

fn report(leader: &mut Leader, id: i32, reached: &[i32], unreached: &[i32]) {
    let state = leader.machine.state();
    let isr_member = |id: &i32| IsrMember { broker_id: *id, broker_epoch: state.broker(NodeId(*id)).unwrap().epoch };
    let request = BrokerHeartbeatRequest {
        broker_id: id,
        broker_epoch: isr_member(&id).broker_epoch,
        reached_brokers: reached.iter().map(isr_member).collect(),
        unreached_brokers: unreached.iter().map(isr_member).collect(),
        ..BrokerHeartbeatRequest::default()
    };
    leader.call(Call::BrokerHeartbeat(request));
}

fn cut_off_first(leader: &mut Leader) {
    report(leader, 2, &[3], &[1]);
    report(leader, 3, &[2], &[1]);
}

#[test]
fn a_complete_replica_takes_over_and_the_lead_returns_only_when_the_path_does() {
    let mut leader = cluster(3, 2);
    leader.propose_isr(0, &[1, 3]);
    leader.propose_isr(0, &[1]);
    for _ in 0..2 {
        cut_off_first(&mut leader);
        assert_eq!(leader.partitions()[0], (3, vec![3], vec![1]), "broker 2 may lack records");
    }
    leader.propose_isr(0, &[1, 2, 3]);
    leader.pass_ms(300_000);
    leader.hand_over();
    assert_eq!((leader.partitions()[0].0, leader.partitions()[1].0), (3, 3), "only the second is elected");
    report(&mut leader, 2, &[1], &[]);
    report(&mut leader, 3, &[1], &[]);
    leader.pass_ms(300_000);
    leader.hand_over();
    assert_eq!(leader.partitions()[0].0, 1);
}

#[test]
fn the_leader_stays_unless_another_would_do_better() {
    type Reports = fn(&mut Leader);
    let cases: [(&str, i32, &[i32], Reports); 4] = [
        ("replication works", 2, &[1, 2, 3], cut_off_first),
        ("it needs no follower", 1, &[1], cut_off_first),
        ("one follower may only be slow", 2, &[1], |leader| report(leader, 2, &[3], &[1])),
        ("nobody reaches anybody", 2, &[1], |leader| {
            report(leader, 1, &[], &[2, 3]);
            report(leader, 2, &[], &[1, 3]);
            report(leader, 3, &[], &[1]);
        }),
    ];
    for (why, min_isr, isr, reports) in cases {
        let mut leader = cluster(3, min_isr);
        leader.propose_isr(0, isr);
        let before = leader.proposals;
        reports(&mut leader);
        assert_eq!(leader.proposals, before, "{why}");
    }
}

#[test]
fn the_old_leader_and_its_last_follower_count_for_the_successor() {
    let mut leader = cluster(3, 3);
    leader.propose_isr(0, &[1, 2]);
    report(&mut leader, 1, &[2, 3], &[]);
    report(&mut leader, 3, &[2], &[1]);
    assert_eq!(leader.partitions()[0], (2, vec![2], vec![1, 3]));
}

#[test]
fn a_handover_is_void_if_the_leader_has_committed_without_the_successor_meanwhile() {
    let mut leader = cluster(3, 2);
    leader.propose_isr(0, &[1]);
    leader.hold = true;
    cut_off_first(&mut leader);
    assert_eq!(leader.held.len(), 1);
    leader.propose_isr(0, &[1, 3]);
    leader.propose_isr(0, &[1]);
    leader.release();
    assert_eq!(leader.partitions()[0], (1, vec![1], vec![3]));
}
