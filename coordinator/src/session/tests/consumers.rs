//! Consumer groups (KIP-848): costs, timers, and their place in the registries. The simulator covers reconciliation.

use prost::Message;
use thalweg_proto::v1::command::Kind;

use super::*;
use crate::registry::recovery;
use crate::registry::state::State;

fn start(partitions: i32) -> Leader {
    let mut leader = Leader::with(CoordinatorSettings {
        broker_lease_ms: 3_600_000,
        group_initial_rebalance_delay_ms: 0,
        offsets_retention_ms: Some(3_000),
        offsets_retention_check_interval_ms: 1_000,
        ..CoordinatorSettings::default()
    });
    leader.with_topic();
    leader.create_u(partitions);
    leader
}

/// A heartbeat of a subscriber to `u`.
pub(super) fn beat(id: &str, member_epoch: i32) -> ConsumerHeartbeat {
    let joins = member_epoch == 0;
    ConsumerHeartbeat {
        group_id: GROUP.into(),
        member_id: id.into(),
        member_epoch,
        rebalance_timeout_ms: joins.then_some(5_000),
        topics: joins.then(|| TopicNames { names: vec!["u".into()] }),
        owned: joins.then(PartitionSets::default),
        settings: Some(ConsumerSettings {
            session_timeout_ms: 10_000,
            assignment_interval_ms: 100,
            member_count_max: 2_000,
            default_assignor: Assignor::Uniform.into(),
            load_threshold_percent: 10,
            load_interval_ms: 1_000,
            allows_upgrade: true,
            ..ConsumerSettings::default()
        }),
        ..ConsumerHeartbeat::default()
    }
}

fn size(result: &ConsumerHeartbeatResult) -> usize {
    result.assignment.iter().flat_map(|sets| &sets.topics).map(|set| set.partitions.len()).sum()
}

impl Leader {
    pub(super) fn create_u(&mut self, partitions: i32) {
        let topics = vec![NewTopic { name: "u".into(), partitions, replication_factor: 1, ..NewTopic::default() }];
        self.apply(&command(Kind::CreateTopics(CreateTopics { topics, partitions_max: partitions })));
    }

    pub(super) fn delete_u(&mut self) {
        let topics = vec![TopicRef { name: "u".into(), ..TopicRef::default() }];
        self.apply(&command(Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() })));
    }

    pub(super) fn send_heartbeat(&mut self, heartbeat: ConsumerHeartbeat) -> ConsumerHeartbeatResult {
        let ticket = self.call(Call::ConsumerHeartbeats(vec![heartbeat]));
        let Reply::ConsumerHeartbeats(mut results) = self.reply(ticket) else { panic!() };
        results.remove(0)
    }

    fn consumers(&mut self) -> DescribedConsumerGroup {
        let ticket = self.call(Call::DescribeConsumers(DescribeConsumersRequest { group_ids: vec![GROUP.into()] }));
        let Reply::DescribeConsumers(mut response) = self.reply(ticket) else { panic!() };
        response.groups.remove(0)
    }

    /// All members send heartbeats and acknowledge their assignments until the group is stable.
    fn reconcile(&mut self) {
        self.pass_ms(100);
        for _ in 0..3 {
            for (id, member) in self.consumers().members {
                let owned = Some(PartitionSets { topics: member.assigned });
                assert_eq!(code(&self.send_heartbeat(ConsumerHeartbeat { owned, ..beat(&id, member.epoch) }).error), 0);
            }
        }
        assert_eq!(self.consumers().state, "Stable");
    }

    fn commit_both_topics(&mut self) {
        let offsets = ["t", "u"].map(|topic| CommitOffset { topic: topic.into(), ..CommitOffset::default() }).to_vec();
        self.apply(&command(Kind::CommitOffsets(GroupCommit {
            group_id: GROUP.into(),
            generation_id: -1,
            offsets,
            ..GroupCommit::default()
        })));
    }

    fn topics_with_offsets(&self) -> Vec<&str> {
        self.machine.state().offsets_of(GROUP).into_iter().flatten().map(|(topic, _)| topic.as_str()).collect()
    }
}

#[test]
fn a_join_of_a_large_group_stores_only_the_members_whose_partitions_move() {
    let mut leader = start(10_000);
    for member in 0..1_000 {
        leader.send_heartbeat(beat(&member.to_string(), 0));
    }
    leader.reconcile();
    leader.hold = true;
    let ticket = leader.call(Call::ConsumerHeartbeats(vec![beat("new", 0)]));
    assert!(leader.is_waiting(ticket));
    leader.release();
    leader.hold = true;
    leader.pass_ms(100);
    let [Effect::Propose(_, change)] = &leader.held[..] else { panic!("{:?}", leader.held) };
    assert!(change.encoded_len() < 2_000, "{}", change.encoded_len());
    leader.release();

    let before = leader.proposals;
    leader.reconcile();
    // Nine members revoke and release one partition each, and the new one takes them.
    assert_eq!(leader.proposals - before, 19);
    leader.fail_over();
    leader.reconcile();
    // The new leader stores only a new version.
    assert_eq!(leader.proposals - before, 20);
    assert_eq!(leader.machine.state().consumers.get(GROUP).unwrap().subscriptions.len(), 1);
}

#[test]
fn a_change_from_an_earlier_term_cannot_follow_a_response_of_the_new_leader() {
    let mut leader = start(4);
    let epoch = leader.send_heartbeat(beat("a", 0)).member_epoch;
    leader.hold = true;
    leader.call(Call::ConsumerHeartbeats(vec![beat("b", 0)]));
    let Some(Effect::Propose(_, late)) = leader.held.pop() else { panic!() };
    leader.hold = false;
    leader.fail_over();
    assert_eq!(size(&leader.send_heartbeat(beat("a", epoch))), 4);
    assert!(matches!(leader.apply(&late), Outcome::Refused(_)));
}

#[test]
fn a_new_leader_refuses_an_oversized_heartbeat_without_waiting_for_a_timer() {
    let mut leader = start(4);
    leader.send_heartbeat(beat("a", 0));
    leader.fail_over();
    assert_ne!(code(&leader.send_heartbeat(beat(&"b".repeat(1 << 16), 0)).error), 0);
}

#[test]
fn a_member_that_keeps_revoked_partitions_is_removed_at_its_rebalance_timeout() {
    let mut leader = start(4);
    let slow = leader.send_heartbeat(beat("slow", 0)).member_epoch;
    leader.pass_ms(100);
    let other = leader.send_heartbeat(beat("other", 0)).member_epoch;
    assert_eq!(size(&leader.send_heartbeat(beat("slow", slow))), 2);
    leader.pass_ms(4_999);
    assert_eq!(code(&leader.send_heartbeat(beat("slow", slow)).error), 0);
    assert!(leader.send_heartbeat(beat("other", other)).is_waiting);
    leader.pass_ms(1);
    assert_eq!(code(&leader.send_heartbeat(beat("slow", slow)).error), 25);
    assert_eq!(size(&leader.send_heartbeat(beat("other", other))), 4);
}

#[test]
fn a_new_match_is_assigned_once_the_patterns_other_members_have_reported_or_are_late() {
    let matching = |id, epoch, matches: &[String]| ConsumerHeartbeat {
        topics: None,
        pattern: Some(ResolvedPattern { pattern: "u.*".into(), matches: matches.to_vec() }),
        catalog_version: matches.len() as u64,
        ..beat(id, epoch)
    };
    let new = ["u".to_owned()];
    // The other member sees the topic, may not describe it, or is silent.
    for (others_matches, share) in [(Some(&new[..]), 2), (Some(&[][..]), 4), (None, 4)] {
        let mut leader = start(4);
        let [a, b] = ["a", "b"].map(|id| leader.send_heartbeat(matching(id, 0, &[])).member_epoch);
        leader.pass_ms(1_000);
        let first = leader.send_heartbeat(matching("a", a, &new));
        assert_eq!((size(&first), first.is_waiting), (0, true));
        match others_matches {
            Some(matches) => drop(leader.send_heartbeat(matching("b", b, matches))),
            None => leader.pass_ms(3_333),
        }
        assert_eq!(size(&leader.send_heartbeat(matching("a", first.member_epoch, &new))), share);
    }
}

#[test]
fn a_removed_member_returns_at_a_new_epoch_even_within_the_assignment_interval() {
    let mut leader = start(4);
    let [a, b] = ["a", "b"].map(|id| leader.send_heartbeat(beat(id, 0)).member_epoch);
    assert_eq!((a, leader.leave("a", None)), (b, 0));
    assert!(leader.send_heartbeat(beat("a", 0)).member_epoch > a);
}

/// librdkafka sends such a report while it resolves the names of a new assignment.
#[test]
fn a_report_from_before_an_assignment_was_taken_releases_nothing() {
    let mut leader = start(4);
    let a = leader.send_heartbeat(beat("a", 0)).member_epoch;
    leader.pass_ms(100);
    let b = leader.send_heartbeat(beat("b", 0)).member_epoch;
    let kept = leader.send_heartbeat(ConsumerHeartbeat { owned: Some(PartitionSets::default()), ..beat("a", a) });
    assert_eq!((size(&kept), size(&leader.send_heartbeat(beat("b", b)))), (2, 0));
    leader.send_heartbeat(ConsumerHeartbeat { owned: kept.assignment, ..beat("a", a) });
    assert_eq!(size(&leader.send_heartbeat(beat("b", b))), 2);
}

#[test]
fn a_deleted_topic_is_revoked() {
    let mut leader = start(4);
    let epoch = leader.send_heartbeat(beat("m", 0)).member_epoch;
    leader.delete_u();
    leader.pass_ms(100);
    assert_eq!(leader.send_heartbeat(beat("m", epoch)).assignment, Some(PartitionSets::default()));
    leader.reconcile();
}

#[test]
fn a_topic_that_is_deleted_within_the_assignment_interval_is_not_handed_out() {
    let mut leader = start(4);
    leader.send_heartbeat(beat("a", 0));
    leader.pass_ms(100);
    let b = leader.send_heartbeat(beat("b", 0)).member_epoch;
    leader.send_heartbeat(beat("a", -1));
    leader.delete_u();
    assert_eq!(size(&leader.send_heartbeat(beat("b", b))), 0);
}

#[test]
fn only_a_member_that_never_reported_a_deleted_topic_is_asked_for_a_report() {
    for (has_taken_it, fails_over, expected) in [(false, false, 15), (true, false, 0), (true, true, 15)] {
        let mut leader = start(4);
        let joined = leader.send_heartbeat(beat("m", 0));
        let plain = beat("m", joined.member_epoch);
        if has_taken_it {
            leader.send_heartbeat(ConsumerHeartbeat { owned: joined.assignment, ..plain.clone() });
        }
        leader.delete_u();
        leader.create_u(3);
        leader.pass_ms(100);
        // The old topic is revoked first, so that a client that goes by names drops its positions.
        assert_eq!(leader.send_heartbeat(plain.clone()).assignment, Some(PartitionSets::default()));
        if fails_over {
            leader.fail_over();
        }
        assert_eq!(code(&leader.send_heartbeat(plain.clone()).error), expected);
        let report = ConsumerHeartbeat { owned: Some(PartitionSets::default()), ..plain };
        assert_eq!(size(&leader.send_heartbeat(report)), 3);
    }
}

#[test]
fn uneven_load_moves_partitions_once_by_itself_or_on_request() {
    for assignor in [Assignor::Load, Assignor::Uniform] {
        let mut leader = start(4);
        for id in ["a", "b"] {
            leader.send_heartbeat(ConsumerHeartbeat { assignor: assignor.into(), ..beat(id, 0) });
        }
        leader.reconcile();
        let before = leader.consumers();
        let hot = &before.members["a"].assigned[0];
        let load =
            |index: &i32| PartitionLoad { topic_id: hot.topic_id().0.to_vec().into(), partition: *index, load: 9_000 };
        leader
            .call(Call::ReportLoad(LoadReport { broker_id: 1, partitions: hot.partitions.iter().map(load).collect() }));
        let rebalance = |leader: &mut Leader, dry_run| {
            let ticket =
                leader.call(Call::RebalanceConsumers(RebalanceConsumersRequest { group_id: GROUP.into(), dry_run }));
            let Reply::RebalanceConsumers(plan) = leader.reply(ticket) else { panic!() };
            (plan.members[0].load_before, plan.members[0].load_after)
        };
        assert_eq!(rebalance(&mut leader, true), (18_000, 9_000));
        assert_eq!(leader.consumers(), before);
        leader.pass_ms(1_000);
        if assignor == Assignor::Uniform {
            assert_eq!(rebalance(&mut leader, false), (18_000, 9_000));
        }
        leader.reconcile();
        leader.pass_ms(5_000);
        assert_eq!((rebalance(&mut leader, true), leader.consumers().epoch), ((9_000, 9_000), before.epoch + 1));
    }
}

#[test]
fn a_live_group_of_either_type_loses_only_its_old_offsets_of_other_topics() {
    for is_classic in [true, false] {
        let mut leader = start(1);
        leader.commit_both_topics();
        if is_classic {
            let protocols = vec![JoinProtocol { name: "range".into(), metadata: "\0\0\0\0\0\x01\0\x01u".into() }];
            let ticket = leader.join(JoinRequest { protocols, api_version: 3, ..joining("", "c") });
            let member = leader.joined(ticket);
            leader.sync(&member, &[]);
        } else {
            leader.send_heartbeat(beat("m", 0));
        }
        leader.pass_ms(2_999);
        assert_eq!(leader.topics_with_offsets(), ["t", "u"]);
        leader.pass_ms(1);
        assert_eq!(leader.topics_with_offsets(), ["u"]);
        // The session ends at 10 s, and the retention starts then.
        leader.pass_ms(9_999);
        assert_eq!(leader.topics_with_offsets(), ["u"]);
        leader.pass_ms(1);
        assert_eq!((code(&leader.consumers().error), leader.machine.state().group(GROUP)), (69, None));
    }
}

#[test]
fn a_classic_group_is_converted_unless_its_assignor_needs_its_own_data() {
    let (plain, with_data) = ("\0\0\0\0\0\0", "\0\0\0\0\0\0\0\0\0\x01x");
    for (name, assignment, codes) in [
        ("custom", plain, (0, 27)),
        ("custom", with_data, (69, 0)),
        ("cooperative-sticky", with_data, (0, 27)),
        ("stream", "", (69, 0)),
    ] {
        let mut leader = start(1);
        let protocols = vec![JoinProtocol { name: name.into(), metadata: plain.into() }];
        let ticket = leader.join(JoinRequest { protocols, api_version: 3, ..joining("", "c") });
        let member = leader.joined(ticket);
        leader.sync(&member, &[(&member.member_id, assignment)]);
        assert_eq!((code(&leader.send_heartbeat(beat("m", 0)).error), leader.heartbeat(&member)), codes, "{name}");
    }
}

#[test]
fn after_a_restore_members_join_again_at_a_higher_epoch() {
    let mut leader = start(1);
    let epoch = leader.send_heartbeat(beat("m", 0)).member_epoch;
    let plan = recovery::plan(leader.machine.state(), recovery::RecoverySource::default(), Timestamp(0), &[]).unwrap();
    let mut state = State::default();
    recovery::records(leader.machine.state(), &plan, Timestamp(0))
        .for_each(|record| state.replay_record(&record).unwrap());
    leader.machine = Machine::restored(state, leader.machine.progress());
    leader.fail_over();
    assert_eq!(code(&leader.send_heartbeat(beat("m", epoch)).error), 25);
    assert_eq!(
        code(&leader.send_heartbeat(ConsumerHeartbeat { group_id: "newer".into(), ..beat("m", epoch) }).error),
        25
    );
    assert!(leader.send_heartbeat(beat("m", 0)).member_epoch > plan.epoch_floor);
}
