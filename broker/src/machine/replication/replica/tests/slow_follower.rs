//! Rules D5 and D6. Broker 3 is slow.

use super::*;

/// Broker 2 has counted all five records, and broker 3 the first `counted`.
fn leader_with(isr: &[i32], min_isr: usize, counted: i64, is_excluded: bool) -> Node {
    let mut leader = leading(isr, min_isr, 5);
    leader.replica.set_slow_broker(Some(SlowBroker { id: NodeId(3), is_excluded }));
    leader.fetched(1, life(2), 5, 5);
    leader.fetched(1, life(3), 5, counted);
    leader
}

#[test]
fn it_is_out_of_the_isr_only_while_two_members_and_min_isr_remain() {
    let proposed = |isr: &[i32], min_isr| leader_with(isr, min_isr, 5, true).proposal(2).map(|proposal| proposal.isr);
    assert_eq!(proposed(&[1, 2, 3], 2), Some(members(&[1, 2])));
    assert_eq!(proposed(&[1, 2], 2), None);
    assert_eq!(proposed(&[1, 2, 3], 3), None);
    assert_eq!(proposed(&[1, 3], 1), Some(members(&[1, 2, 3])));

    let mut brokers = brokers();
    brokers.get_mut(&NodeId(2)).unwrap().shutting_down = true;
    let proposal = leader_with(&[1, 2], 1, 5, true).replica.proposal(at(2), BrokerEpoch(11), &brokers);
    assert_eq!(proposal.unwrap().isr, members(&[1, 2, 3]));
}

#[test]
fn a_move_brings_it_back_only_if_the_move_needs_it() {
    for (added, removed, is_needed) in [(4, 3, false), (3, 4, true), (4, 2, true)] {
        let mut leader = leader_with(&[1, 2], 2, 5, true);
        let (replicas, adding, removing) = (nodes(&[1, 2, 3, 4]), nodes(&[added]), nodes(&[removed]));
        leader.registered(&PartitionImage { replicas, adding, removing, ..registration(1, 1, 2, &[1, 2]) });

        assert_eq!(leader.proposal(2).map(|proposal| proposal.isr), is_needed.then(|| members(&[1, 2, 3])));
    }
}

#[test]
fn after_its_recall_the_high_watermark_waits_until_it_joins_or_has_stalled() {
    for has_stalled in [false, true] {
        let mut leader = leader_with(&[1, 2], 2, 4, false);
        assert_eq!(leader.proposal(2), None, "it lacks a committed record");
        leader.append(3, 5);
        leader.fetched(4, life(2), 10, 10);
        assert_eq!(leader.high_watermark(), 5);

        if has_stalled {
            assert_eq!(leader.proposal(5_100), None);
            assert_eq!(leader.replica.advance_high_watermark(), Some(Offset(10)));
        } else {
            leader.fetched(400, life(3), 10, 5);
            assert_eq!(leader.proposal(400).unwrap().isr, members(&[1, 2, 3]));
        }
    }
}
