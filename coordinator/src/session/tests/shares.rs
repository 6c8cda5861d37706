//! Members of share groups.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    CreatePartitions, GrowTopic, ShareHeartbeatRequest, ShareHeartbeatResponse, ShareMemberRecord,
};

use super::{Call, Leader, Reply, Session, code, command};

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

#[test]
fn one_heartbeat_follows_any_changes_of_a_topic() {
    let leader = &mut Leader::new();
    leader.with_topic();
    leader.create_u(2);
    let mut epoch = beat(leader, "a", 0).member_epoch;
    for (changes, expected) in [("dc", 2), ("g", 3), ("dcgdc", 2), ("d", 0), ("cdcg", 3), ("dfc", 2)] {
        for change in changes.chars() {
            match change {
                'c' => leader.create_u(2),
                'd' => leader.delete_u(),
                'f' => leader.fail_over(),
                _ => {
                    let topics = vec![GrowTopic { name: "u".into(), partitions: 3, assignments: Vec::new() }];
                    leader.apply(&command(Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 3 })));
                }
            }
        }
        let response = beat(leader, "a", epoch);
        epoch = response.member_epoch;
        let id = leader.machine.state().topic("u").map(|topic| topic.id.0.to_vec());
        let of_u = Vec::from_iter(response.assignment.iter().filter(|set| set.topic != "t"));
        assert!(response.has_assignment && of_u.iter().all(|set| Some(set.topic_id.to_vec()) == id), "{changes}");
        assert_eq!(of_u.iter().map(|set| set.partitions.len()).sum::<usize>(), expected, "{changes}");
    }
}
