//! Delivery of markers, completion, and transactions that the registry does not have open.

use super::*;
use crate::registry::recovery;
use crate::registry::state::State;

fn decided() -> Leader {
    let mut leader = opened();
    leader.producer(end_v1(FIRST, COMMIT)).unwrap();
    leader
}

fn elect(leader: &mut Leader, broker: i32) {
    let partitions = leader.addresses(&[0, 1]).into_iter().map(|TransactionPartition { topic_id, partition }| {
        record::Kind::Partition(PartitionRecord {
            topic_id,
            partition,
            leader: broker,
            replicas: vec![broker],
            ..Default::default()
        })
    });
    leader.plant(partitions);
}

/// The decision and number of the marker for batches on partition 0.
fn resolve(leader: &Leader, (producer_id, producer_epoch): Producer, last_marker_number: i32) -> Option<(bool, i32)> {
    let open =
        OpenTransaction { partition: leader.addresses(&[0]).pop(), producer_id, producer_epoch, last_marker_number };
    queries::resolve(leader.machine.state(), &open).marker.map(|marker| (marker.commit, marker.transaction_number))
}

#[test]
fn the_next_transaction_waits_for_all_markers_and_is_proposed_with_the_completion() {
    let mut leader = decided();
    let next = leader.call(Call::Transaction(Action::Add(leader.adding(FIRST, &[0]))));
    let marker = leader.pending_markers().remove(0);
    leader.hold = true;
    leader.report_written(vec![TransactionMarker { partitions: leader.addresses(&[0]), ..marker }]);
    leader.report_written(vec![TransactionMarker { transaction_number: 0, ..marker.clone() }]);
    assert_eq!(leader.held, []);
    leader.report_written(vec![marker]);
    assert_eq!(leader.held.len(), 2);
    leader.release();
    assert!(matches!(leader.outcome(next), Ok(Outcome::AddedToTransaction(added)) if added.transaction_number == 2));
}

#[test]
fn a_wait_is_bounded_and_a_withdrawn_request_has_no_effect() {
    let mut leader = decided();
    let call = Call::Transaction(Action::Add(leader.adding(FIRST, &[0])));
    let ticket = leader.call(call.clone());
    leader.pass_ms(2_000);
    assert_eq!(leader.outcome(ticket), Err(51));
    let ticket = leader.call(call);
    leader.event(Event::Withdrawn(ticket));
    leader.write_markers();
    assert_eq!(leader.phase(), "CompleteCommit");
}

#[test]
fn markers_are_sent_again_after_a_failure_silence_a_failover_and_an_election() {
    let mut leader = decided();
    let stream = leader.poll(1, None);
    let markers = leader.polled(stream);
    assert_eq!(markers[0].partitions, leader.addresses(&[0, 1]));
    leader.call(Call::ReportMarkers(ReportMarkersRequest { written: Vec::new(), failed: markers.clone() }));
    for (ms, expected) in [(100, &markers[..]), (1_000, &[]), (500, &markers)] {
        let poll = leader.poll(1, Some(stream));
        leader.pass_ms(ms);
        assert_eq!(leader.polled(poll), expected);
    }
    leader.fail_over();
    let poll = leader.poll(1, Some(stream));
    assert_eq!(leader.reply(poll), Reply::PollMarkers(None));
    assert_eq!(leader.pending_markers(), markers);
    let stream = leader.poll(2, None);
    assert_eq!(leader.polled(stream), []);
    let poll = leader.poll(2, Some(stream));
    elect(&mut leader, 2);
    leader.pass_ms(100);
    assert_eq!(leader.polled(poll), markers);
}

#[test]
fn a_deleted_topic_needs_no_marker() {
    let mut leader = decided();
    leader.recreate_topic(2);
    leader.pass_ms(110);
    assert_eq!((leader.phase().as_str(), leader.pending_markers()), ("CompleteCommit", vec![]));
}

#[test]
fn a_large_transaction_is_sent_in_bounded_batches() {
    let mut leader = initialized();
    leader.recreate_topic(20_001);
    leader.add(FIRST, &(0..20_000).collect::<Vec<_>>()).unwrap();
    let last = Action::Add(leader.adding(FIRST, &[20_000]));
    let context = leader.session.context(&leader.machine);
    assert_eq!(crate::registry::transactions::decide(leader.machine.state(), &context, &last).1.len(), 1);
    leader.transact(last).unwrap();
    leader.producer(end_v1(FIRST, COMMIT)).unwrap();
    let first = leader.poll(1, None);
    let second = leader.poll(1, Some(first));
    assert_eq!([first, second].map(|poll| leader.polled(poll)[0].partitions.len()), [20_000, 1]);
}

#[test]
fn a_lost_marker_is_a_commit_only_if_no_abort_can_be_meant() {
    let mut leader = initialized();
    for (epoch, decision) in [(0, COMMIT), (1, ABORT), (2, COMMIT)] {
        leader.add((0, epoch), &[0]).unwrap();
        assert_eq!(resolve(&leader, (0, epoch), epoch), None);
        leader.producer(end_v2((0, epoch), decision)).unwrap();
        assert_eq!(resolve(&leader, (0, epoch), epoch), None);
        leader.write_markers();
        assert_eq!(resolve(&leader, (0, epoch), -1), Some((decision, epoch + 1)));
    }
    leader.add((0, 3), &[0]).unwrap();
    assert_eq!(resolve(&leader, (0, 2), 2), Some((COMMIT, 3)));
    assert_eq!(resolve(&leader, (0, 1), 1), Some((ABORT, 3)));
    assert_eq!(resolve(&leader, (77, 0), 5), Some((ABORT, 5)));
}

#[test]
fn after_a_restore_decisions_stand_and_the_producer_id_is_not_used_again() {
    for (mut leader, decision) in [(opened(), ABORT), (decided(), COMMIT)] {
        let now = Timestamp(1_800_000_000_000);
        let plan = recovery::plan(leader.machine.state(), recovery::RecoverySource::default(), now, &[]).unwrap();
        let mut state = State::default();
        recovery::records(leader.machine.state(), &plan, now).for_each(|record| state.replay_record(&record).unwrap());
        leader.machine = Machine::restored(state, leader.machine.progress());
        leader.fail_over();
        elect(&mut leader, 1);
        assert_eq!((leader.add(FIRST, &[0]), leader.producer(end_v1(FIRST, COMMIT))), (Err(49), Err(49)));
        assert_eq!(leader.write_markers(), [(FIRST, decision)]);
        assert_eq!(resolve(&leader, FIRST, -1), Some((ABORT, 0)));
        assert_eq!(leader.producer(init((0, 9))), Ok((now.0 * 1_000, 0)));
    }
}
