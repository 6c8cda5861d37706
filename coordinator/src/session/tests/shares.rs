//! Members of share groups.

use thalweg_proto::v1::{ShareHeartbeatRequest, ShareHeartbeatResponse, ShareMemberRecord};

use super::{Call, Leader, Reply, Session, code};

fn beat(leader: &mut Leader, member_id: &str, member_epoch: i32) -> ShareHeartbeatResponse {
    let topics = leader.machine.state().topics().map(|(name, _)| name.to_owned()).collect();
    let (group_id, member_id) = ("queue".to_owned(), member_id.to_owned());
    let member =
        Some(ShareMemberRecord { group_id, member_id, topics, session_timeout_ms: 2_000, ..Default::default() });
    let request = ShareHeartbeatRequest { member, member_epoch, has_topics: member_epoch == 0, member_count_max: 2 };
    let ticket = leader.call(Call::ShareHeartbeat(request));
    let Reply::ShareHeartbeat(response) = leader.reply(ticket) else { panic!("another kind of reply") };
    response
}

#[test]
fn an_unchanged_heartbeat_stores_nothing_and_a_lost_response_is_repeated() {
    let leader = &mut Leader::new();
    leader.with_topic();
    let first = beat(leader, "a", 0);
    beat(leader, "b", 0);
    let index = leader.index;
    let second = beat(leader, "a", first.member_epoch);
    assert!(second.has_assignment && second.assignment != first.assignment);
    assert_eq!(beat(leader, "a", first.member_epoch), second);
    assert!(!beat(leader, "a", second.member_epoch).has_assignment);
    assert_eq!(code(&beat(leader, "a", first.member_epoch).error), 110);
    assert_eq!(leader.index, index);
    assert_eq!(code(&beat(leader, "c", 0).error), 81);
}

#[test]
fn members_survive_a_failover_and_a_silent_one_expires() {
    let leader = &mut Leader::new();
    leader.with_topic();
    let (alone, silent) = (beat(leader, "a", 0), beat(leader, "b", 0));
    leader.fail_over();
    leader.pass_ms(1_500);
    let epoch = beat(leader, "a", alone.member_epoch).member_epoch;
    leader.pass_ms(1_500);
    assert_eq!(beat(leader, "a", epoch).assignment, alone.assignment);
    assert_eq!(code(&beat(leader, "b", silent.member_epoch).error), 25);
}

#[test]
fn a_member_that_is_stored_after_a_failover_can_leave_and_expires() {
    let leader = &mut Leader::new();
    leader.with_topic();
    let unaware = Session::restore(leader.settings.clone(), &leader.machine, leader.now);
    beat(leader, "a", 0);
    beat(leader, "b", 0);
    leader.session = unaware;
    assert_eq!(beat(leader, "a", -1).error, None);
    leader.pass_ms(500);
    leader.pass_ms(3_000);
    assert!(leader.machine.state().shares.group("queue").unwrap().members.is_empty());
}
