//! Consumer offsets in transactions (KIP-447).

use thalweg_proto::v1::command::Kind;

use super::*;
use crate::registry::offsets::is_unstable;

fn at(offset: i64) -> GroupCommit {
    let offsets = vec![CommitOffset { topic: "t".into(), offset, ..CommitOffset::default() }];
    GroupCommit { group_id: GROUP.into(), generation_id: -1, offsets, ..GroupCommit::default() }
}

fn stage(leader: &mut Leader, producer: Option<TransactionalProducer>, commit: GroupCommit) -> Result<Vec<i32>, i32> {
    let request = StageOffsetsRequest { producer, commit: Some(commit), adds_group: true };
    let Outcome::Committed(result) = leader.transact(Action::Stage(request))? else { panic!() };
    Ok(result.errors.iter().map(|error| error.code).collect())
}

/// Offset 1 is committed and offset 5 staged.
fn staged() -> Leader {
    let mut leader = opened();
    leader.apply(&command(Kind::CommitOffsets(at(1))));
    assert_eq!(stage(&mut leader, named(FIRST), at(5)), Ok(vec![0]));
    assert_eq!(read(&leader), (Some(1), true));
    leader
}

/// The committed offset, and whether it is unstable.
fn read(leader: &Leader) -> (Option<i64>, bool) {
    let state = leader.machine.state();
    (state.offset(GROUP, "t", 0).map(|committed| committed.offset), is_unstable(state, GROUP, "t", 0))
}

#[test]
fn offsets_take_effect_with_the_decision() {
    for (action, offset) in [(end_v1(FIRST, COMMIT), 5), (end_v2(FIRST, ABORT), 1), (init(NEW), 1)] {
        let mut leader = staged();
        leader.call(Call::Transaction(action));
        assert_eq!(read(&leader), (Some(offset), false));
    }
}

#[test]
fn a_later_commit_or_deletion_wins_over_a_staged_offset() {
    let topics = vec![TopicPartitions { topic: "t".into(), partitions: vec![0], ..TopicPartitions::default() }];
    for (later, offset) in [
        (Some(Kind::CommitOffsets(at(3))), Some(3)),
        (Some(Kind::DeleteGroup(DeleteGroup { group_id: GROUP.into() })), None),
        (Some(Kind::DeleteOffsets(DeleteOffsets { group_id: GROUP.into(), topics })), None),
        (None, None),
    ] {
        let mut leader = staged();
        match later {
            Some(kind) => drop(leader.apply(&command(kind))),
            None => leader.recreate_topic(1),
        }
        assert_eq!(read(&leader), (offset, false));
        leader.producer(end_v1(FIRST, COMMIT)).unwrap();
        assert_eq!(read(&leader), (offset, false));
        assert_eq!(leader.machine.state().transactions().staged(), &Default::default());
    }
}

#[test]
fn of_two_transactions_the_one_that_staged_later_wins() {
    let (earlier, later) = (named(FIRST), renamed("y", (1, 0)));
    for order in [[&earlier, &later], [&later, &earlier]] {
        let mut leader = staged();
        leader.producer(init_with(renamed("y", NEW), 5_000)).unwrap();
        stage(&mut leader, later.clone(), at(9)).unwrap();
        for producer in order.map(Clone::clone) {
            leader.producer(Action::End(EndTransactionRequest { producer, commit: true, bumps_epoch: true })).unwrap();
        }
        assert_eq!(read(&leader), (Some(9), false));
    }
}

#[test]
fn a_staged_offset_keeps_its_group_and_the_committed_offset_from_expiring() {
    for (mut leader, offset) in [(staged(), Some(1)), (opened(), None)] {
        stage(&mut leader, named(FIRST), at(5)).unwrap();
        leader.apply(&command(Kind::ExpireOffsets(ExpireOffsets { group_ids: vec![GROUP.into()], retention_ms: 0 })));
        assert_eq!(read(&leader), (offset, true));
        assert!(leader.machine.state().group(GROUP).is_some());
    }
}

#[test]
fn the_producer_and_the_member_are_fenced() {
    let mut leader = initialized();
    let (one, two) = leader.stable_two();
    leader.leave(&two.member_id, None);
    let by = |member: &JoinResponse, generation_id| GroupCommit {
        member_id: member.member_id.clone(),
        generation_id,
        ..at(5)
    };
    assert_eq!(stage(&mut leader, named((0, 1)), by(&one, 1)), Err(47));
    assert_eq!(stage(&mut leader, named(FIRST), by(&one, 1)), Err(22));
    assert_eq!(stage(&mut leader, named(FIRST), by(&two, 2)), Err(25));
    let stale = StageOffsetsRequest { producer: named(FIRST), commit: Some(by(&one, 1)), adds_group: true };
    let outcome = leader.apply(&command(Kind::Transaction(TransactionCommand { action: Some(Action::Stage(stale)) })));
    assert!(matches!(outcome, Outcome::Refused(KafkaError { code: 22, .. })));
    assert_eq!(read(&leader), (None, false));
    assert_eq!(stage(&mut leader, named(FIRST), by(&one, 2)), Ok(vec![0]));
    assert_eq!(stage(&mut leader, named(FIRST), at(6)), Ok(vec![0]));
}

#[test]
fn the_older_protocol_adds_the_group_first() {
    let mut leader = opened();
    let action = Action::Stage(StageOffsetsRequest { producer: named(FIRST), commit: Some(at(5)), adds_group: false });
    assert_eq!(leader.transact(action.clone()), Err(120));
    leader
        .transact(Action::Add(AddToTransactionRequest { group_id: Some(GROUP.into()), ..leader.adding(FIRST, &[]) }))
        .unwrap();
    leader.transact(action).unwrap();
    assert_eq!(read(&leader), (None, true));
}

#[test]
fn each_offset_gets_its_own_error_and_the_total_is_bounded() {
    let mut leader = initialized();
    let good = at(5).offsets.remove(0);
    let offsets = vec![
        CommitOffset { metadata: "m".repeat(4_097), ..good.clone() },
        good.clone(),
        CommitOffset { partition: 9, ..good.clone() },
    ];
    assert_eq!(stage(&mut leader, named(FIRST), GroupCommit { offsets, ..at(5) }), Ok(vec![12, 0, 3]));
    let huge = GroupCommit { group_id: "g".repeat(32_000), offsets: vec![good; 5_000], ..at(5) };
    assert_eq!(stage(&mut leader, named(FIRST), huge), Err(44));
}

#[test]
fn a_repeated_partition_does_not_multiply_records() {
    let mut leader = staged();
    let commit = GroupCommit { offsets: (1..=5_000).flat_map(|offset| at(offset).offsets).collect(), ..at(0) };
    let topics = vec![TopicPartitions { topic: "t".into(), partitions: vec![0; 5_000], ..TopicPartitions::default() }];
    let action =
        Action::Stage(StageOffsetsRequest { producer: named(FIRST), commit: Some(commit.clone()), adds_group: true });
    for kind in [
        Kind::CommitOffsets(commit.clone()),
        Kind::DeleteOffsets(DeleteOffsets { group_id: GROUP.into(), topics: topics.clone() }),
        Kind::Transaction(TransactionCommand { action: Some(action.clone()) }),
    ] {
        let (_, records) =
            crate::registry::decide_command(leader.machine.state(), &leader.session.context(&leader.machine), &kind);
        assert_eq!(records.iter().filter(|one| matches!(one.kind, Some(record::Kind::StagedOffset(_)))).count(), 1);
    }
    leader.transact(action).unwrap();
    leader.producer(end_v1(FIRST, COMMIT)).unwrap();
    assert_eq!(read(&leader), (Some(5_000), false));

    let group_id = "g".repeat(32_000);
    let ticket = leader.call(Call::DeleteOffsets(DeleteOffsetsRequest { group_id: group_id.clone(), topics }));
    assert!(matches!(leader.reply(ticket), Reply::DeleteOffsets(response) if code(&response.error) == 28));
    let ticket = leader.call(Call::Commit(CommitRequest { groups: vec![GroupCommit { group_id, ..commit }] }));
    assert!(matches!(leader.reply(ticket), Reply::Commit(response) if response.groups[0].errors[0].code == 28));
}
