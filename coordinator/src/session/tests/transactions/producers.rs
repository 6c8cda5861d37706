//! Epochs, retries, fencing, timeouts and limits.

use super::*;

fn edit(leader: &mut Leader, change: impl FnOnce(&mut TransactionalIdRecord)) {
    let mut record = leader.machine.state().transactions().by_id("x").unwrap().clone();
    change(&mut record);
    leader.plant([record::Kind::TransactionalId(record)]);
}

#[test]
fn init_bumps_once_for_a_retry_and_fences_everybody_else() {
    let mut leader = initialized();
    assert_eq!(leader.producer(init(FIRST)), Ok((0, 1)));
    assert_eq!(leader.producer(init(FIRST)), Ok((0, 1)));
    assert_eq!(leader.producer(init(NEW)), Ok((0, 2)));
    for stale in [FIRST, (0, 1), (0, 3), (7, 2)] {
        assert_eq!(leader.producer(init(stale)), Err(90));
    }
    assert_eq!((leader.add((0, 1), &[0]), leader.add((7, 2), &[0])), (Err(90), Err(49)));
}

#[test]
fn bad_ids_and_timeouts_are_refused() {
    let mut leader = initialized();
    for timeout_ms in [-1, 0, 900_001] {
        assert_eq!(leader.producer(init_with(named(NEW), timeout_ms)), Err(50));
    }
    for producer in [None, renamed("", NEW), renamed(&"x".repeat(32_768), NEW)] {
        assert_eq!(leader.producer(init_with(producer, 1)), Err(42));
    }
}

#[test]
fn a_new_producer_waits_for_the_abort_and_the_old_one_cannot_return() {
    let mut leader = opened();
    let ticket = leader.call(Call::Transaction(init(NEW)));
    assert!(leader.is_waiting(ticket));
    for action in [init(FIRST), end_v1(FIRST, COMMIT), end_v2(FIRST, COMMIT), end_v2(FIRST, ABORT)] {
        assert_eq!(leader.transact(action), Err(90));
    }
    assert_eq!(leader.write_markers(), [((0, 1), ABORT)]);
    assert!(matches!(leader.outcome(ticket), Ok(Outcome::Producer(ProducerResponse { producer_epoch: 2, .. }))));
}

#[test]
fn the_older_protocol_repeats_only_the_same_decision() {
    for decision in [COMMIT, ABORT] {
        assert_eq!(initialized().producer(end_v1(FIRST, decision)), Err(48));
        let mut leader = opened();
        for markers in [vec![(FIRST, decision)], vec![]] {
            assert_eq!(leader.producer(end_v1(FIRST, decision)), Ok(FIRST));
            assert_eq!(leader.producer(end_v1(FIRST, !decision)), Err(48));
            assert_eq!(leader.write_markers(), markers);
        }
        assert_eq!(leader.add(FIRST, &[0]), Ok(2));
    }
}

/// Goal: Kafka's responses under KIP-890. Method: from each idle state at epoch 1, abort and commit at epochs 0 and 1.
#[test]
fn the_second_protocol_follows_kafkas_table() {
    for (before, expected) in [
        (init(FIRST), [Err(90), Ok((0, 2)), Err(90), Err(48)]),
        (end_v2(FIRST, ABORT), [Ok((0, 1)), Ok((0, 2)), Err(48), Err(48)]),
        (end_v2(FIRST, COMMIT), [Err(48), Ok((0, 2)), Ok((0, 1)), Err(48)]),
    ] {
        let responses = [(0, ABORT), (1, ABORT), (0, COMMIT), (1, COMMIT)].map(|(epoch, decision)| {
            let mut leader = opened();
            assert_eq!(leader.producer(before.clone()), Ok((0, 1)));
            leader.producer(end_v2((0, epoch), decision))
        });
        assert_eq!(responses, expected, "{before:?}");
    }
}

#[test]
fn the_last_epoch_leads_to_a_new_producer_id() {
    const LAST: Producer = (0, 32_766);
    let abort = Action::Abort(AbortTransactionRequest { producer: named(NEW) });
    for (action, decision, retry) in [
        (end_v2(LAST, COMMIT), COMMIT, end_v2(LAST, COMMIT)),
        (init(LAST), ABORT, init(LAST)),
        (abort, ABORT, init(LAST)),
    ] {
        let mut leader = initialized();
        edit(&mut leader, |record| record.producer_epoch = LAST.1);
        leader.add(LAST, &[0]).unwrap();
        leader.call(Call::Transaction(action));
        assert_eq!(leader.write_markers(), [((0, 32_767), decision)]);
        assert_eq!(leader.producer(retry), Ok((1, 0)));
        assert_eq!((leader.add(LAST, &[0]), leader.add((1, 0), &[0])), (Err(90), Ok(1)));
        assert_eq!(leader.machine.state().next_producer_id(), 2);
    }
}

#[test]
fn transaction_numbers_do_not_wrap() {
    let mut leader = initialized();
    edit(&mut leader, |record| record.latest.get_or_insert_default().number = i32::MAX);
    assert_eq!(leader.add(FIRST, &[0]), Err(49));
    assert_eq!(leader.producer(init(FIRST)), Ok((1, 0)));
    assert_eq!(leader.add((1, 0), &[0]), Ok(1));
}

#[test]
fn failovers_do_not_extend_the_timeout_and_the_producer_recovers_from_it() {
    for recovery in [init(FIRST), end_v2(FIRST, ABORT)] {
        let mut leader = opened();
        for _ in 0..5 {
            assert_eq!(leader.phase(), "Ongoing");
            leader.fail_over();
            leader.pass_ms(1_000);
        }
        assert_eq!(leader.write_markers(), [((0, 1), ABORT)]);
        assert_eq!((leader.add(FIRST, &[0]), leader.producer(end_v2(FIRST, COMMIT))), (Err(90), Err(90)));
        assert_eq!(leader.producer(recovery), Ok((0, 1)));
    }
}

#[test]
fn an_operator_aborts_only_an_undecided_transaction() {
    let abort = |producer| Action::Abort(AbortTransactionRequest { producer });
    let mut leader = opened();
    assert_eq!(leader.producer(abort(renamed("", (5, 0)))), Err(105));
    assert_eq!(leader.producer(abort(renamed("", (0, 5)))), Err(47));
    assert_eq!(leader.producer(abort(renamed("", FIRST))), Ok((0, 1)));
    assert_eq!(leader.write_markers(), [((0, 1), ABORT)]);
    let mut leader = opened();
    leader.producer(end_v1(FIRST, COMMIT)).unwrap();
    assert_eq!(leader.producer(abort(named(NEW))), Err(48));
}

#[test]
fn an_id_expires_only_after_its_transaction_is_complete() {
    let mut leader = opened();
    leader.pass_ms(200_000);
    assert_eq!(leader.write_markers().len(), 1);
    leader.pass_ms(99_000);
    assert_eq!(leader.phase(), "CompleteAbort");
    leader.pass_ms(62_000);
    assert_eq!(leader.machine.state().transactions(), &Default::default());
    assert_eq!(leader.add((0, 1), &[0]), Err(49));
    assert_eq!((leader.producer(init((0, 1))), leader.producer(init((0, 1)))), (Ok((1, 0)), Ok((1, 0))));
}

#[test]
fn verifying_adds_nothing_and_a_success_needs_no_entry() {
    let mut leader = initialized();
    leader.add(FIRST, &[0]).unwrap();
    for (indexes, verify_only, missing, proposals) in
        [(&[0][..], true, &[][..], 0), (&[0], false, &[], 1), (&[0, 1], true, &[1], 1), (&[9], false, &[9], 1)]
    {
        let before = leader.proposals;
        let request = AddToTransactionRequest { verify_only, ..leader.adding(FIRST, indexes) };
        let Ok(Outcome::AddedToTransaction(added)) = leader.transact(Action::Add(request)) else { panic!() };
        assert_eq!((added.missing, leader.proposals - before), (leader.addresses(missing), proposals));
    }
    assert_eq!(queries::describe(leader.machine.state(), "x").topics[0].partitions, [0]);
}

#[test]
fn at_level_12_new_producers_get_ids_of_the_clusters_own_range() {
    use thalweg_proto::v1::command::Kind;

    use crate::registry::state::State;

    let first_id = |random, level| {
        let Kind::InitCluster(command) = features::founding_at([random; 16], level) else { panic!() };
        let mut state = State::default();
        features::init_cluster(&state, &command).1.iter().for_each(|record| state.replay_record(record).unwrap());
        state.next_producer_id()
    };
    assert_eq!(first_id(9, 11), 0);
    assert!(first_id(9, 12).abs_diff(first_id(8, 12)) > 1 << 40);

    let mut leader = opened();
    leader.plant([record::Kind::Feature(v1::FeatureRecord { name: features::VERSION.to_owned(), level: 11 })]);
    let raise = v1::RaiseLevel { level: 12, ..Default::default() };
    let mut broker = leader.machine.state().broker(NodeId(1)).unwrap().clone();
    broker.levels = Some(v1::Levels { min: 1, max: 12 });
    leader.plant([record::Kind::Broker(broker)]);
    leader.apply(&command(Kind::RaiseLevel(raise)));
    assert_eq!(leader.add(FIRST, &[0]), Ok(1), "a running producer keeps its id");
    assert_eq!(leader.producer(init(NEW)), Ok((first_id(9, 12), 1)));
    assert!(leader.add(FIRST, &[0]).is_err());
}

#[test]
fn a_full_registry_refuses_new_ids_and_lists_in_pages() {
    let mut leader = opened();
    leader.plant((1..=4_096).map(|producer_id| {
        let transactional_id = format!("{producer_id:07}{}", "-".repeat(32_760));
        record::Kind::TransactionalId(TransactionalIdRecord {
            transactional_id,
            producer_id,
            expiration_ms: i64::MAX,
            ..Default::default()
        })
    }));
    let list = |request| queries::list(leader.machine.state(), &request, Timestamp(10));
    let page = list(ListTransactionsRequest::default());
    assert_eq!((page.transactions.len(), page.has_more), (32, true));
    let after = page.transactions[31].transactional_id.clone();
    assert_eq!(list(ListTransactionsRequest { after, ..Default::default() }).transactions[0].producer_id, 33);
    for (duration_ms, producer_id, count) in [(9, 0, 1), (10, 0, 0), (9, 1, 0)] {
        let page = list(ListTransactionsRequest {
            states: vec!["Ongoing".into(), "open".into()],
            producer_ids: vec![producer_id],
            duration_ms_min: Some(duration_ms),
            after: String::new(),
        });
        assert_eq!((page.transactions.len(), page.unknown_states), (count, vec!["open".to_owned()]));
    }
    assert_eq!(leader.producer(init_with(renamed(&"y".repeat(5_000), NEW), 1)), Err(44));
    assert_eq!(leader.producer(init(NEW)), Ok((0, 2)));
    for (idle_ms, id_count) in [(3_599_999, 4_097), (3_600_000, 4_096)] {
        leader.now = MonoTime::ZERO.plus_ms(idle_ms);
        let action = Some(Action::Expire(ExpireTransactionalIds { producer_ids: vec![7] }));
        leader.apply(&command(command::Kind::Transaction(TransactionCommand { action })));
        assert_eq!(leader.machine.state().transactions().id_count(), id_count);
    }
}
