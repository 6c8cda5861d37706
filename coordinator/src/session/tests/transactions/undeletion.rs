//! Transactions whose topic is deleted and restored.

use super::*;

impl Leader {
    /// Restores `t` from whole logs.
    fn undelete(&mut self, name: &str) {
        let state = self.machine.state();
        let (id, topic) = state.restorable.topics().next().unwrap();
        let partitions = 0..topic.partition_count.cast_signed();
        let logs = partitions.map(|partition| HeldLog { partition, is_whole: true, ..Default::default() }).collect();
        let brokers = vec![HeldLogs { broker_id: 1, broker_epoch: state.broker(NodeId(1)).unwrap().epoch, logs }];
        let undelete = UndeleteTopic {
            topic_id: id_bytes(id),
            index: topic.index,
            name: name.into(),
            brokers,
            ..Default::default()
        };
        let kind = Some(restorable_change::Kind::Undelete(Box::new(undelete)));
        let outcome = self.apply(&command(command::Kind::ChangeRestorable(RestorableChange { kind })));
        assert!(matches!(outcome, Outcome::Undeleted { .. }), "{outcome:?}");
        self.call(Call::FollowUndeletion { fenced_group_ids: Vec::new() });
    }
}

/// Method: the transaction is decided before or after the deletion. Its id then expires, so only the kept marker has the outcome.
#[test]
fn a_transaction_keeps_its_outcome_although_its_marker_was_missing_at_the_deletion() {
    for (commit, is_decided_first) in [(COMMIT, true), (COMMIT, false), (ABORT, true), (ABORT, false)] {
        let mut leader = opened();
        let partition = leader.addresses(&[0]).pop();
        if !is_decided_first {
            leader.delete_topic();
        }
        assert_eq!(leader.producer(end_v1(FIRST, commit)), Ok(FIRST));
        if is_decided_first {
            leader.delete_topic();
        }
        leader.pass_ms(200_000);
        assert_eq!(leader.machine.state().transactions().id_count(), 0);

        leader.undelete("t");
        leader.fail_over();
        leader.pass_ms(1);
        let open = OpenTransaction { partition, last_marker_number: -1, ..Default::default() };
        assert_eq!(queries::resolve(leader.machine.state(), &open).marker, None);
        assert_eq!(leader.write_markers(), [(FIRST, commit)]);
        assert_eq!(leader.machine.state().restorable.markers().count(), 0);
    }
}

#[test]
fn the_next_transaction_waits_for_the_kept_marker() {
    let mut leader = opened();
    assert_eq!(leader.producer(end_v1(FIRST, COMMIT)), Ok(FIRST));
    leader.delete_topic();
    leader.pass_ms(1_000);
    leader.undelete("t");

    let early = leader.transact(Action::Add(leader.adding(FIRST, &[0])));
    assert!(matches!(early, Ok(Outcome::AddedToTransaction(added)) if added.missing == leader.addresses(&[0])));
    assert_eq!(leader.write_markers(), [(FIRST, COMMIT)]);
    assert_eq!(leader.add(FIRST, &[0]), Ok(2));
}

#[test]
fn a_transaction_commits_its_offsets_before_or_after_their_topic_returns_under_another_name() {
    for commits_first in [true, false] {
        let mut leader = initialized();
        let offsets = vec![CommitOffset { topic: "t".into(), offset: 7, ..Default::default() }];
        let commit = Some(GroupCommit { group_id: GROUP.into(), generation_id: -1, offsets, ..Default::default() });
        let stage = StageOffsetsRequest { producer: named(FIRST), commit, adds_group: true };
        leader.transact(Action::Stage(stage)).unwrap();
        leader.delete_topic();
        if commits_first {
            assert_eq!(leader.producer(end_v1(FIRST, COMMIT)), Ok(FIRST));
        }
        leader.undelete("u");
        assert_eq!(leader.producer(end_v1(FIRST, COMMIT)), Ok(FIRST));
        assert_eq!(leader.machine.state().offset(GROUP, "u", 0).map(|stored| stored.offset), Some(7));
    }
}

#[test]
fn the_leader_ends_a_grace_on_time_with_few_entries() {
    let mut leader = Leader::with(CoordinatorSettings { broker_lease_ms: u32::MAX, ..CoordinatorSettings::default() });
    leader.with_topic();
    leader.delete_topic();
    let before = leader.proposals;
    leader.pass_ms(86_399_000);
    assert!(leader.machine.state().restorable.topics().count() == 1 && leader.proposals - before < 300);
    leader.pass_ms(1_000);
    assert_eq!(leader.machine.state().restorable.topics().count(), 0);
}
