//! Commands that create a topic again after elections, while its broker restarts and changes its address. A group reads it.

use super::*;

pub(super) const STEP_COUNT: u64 = 27;

/// The command at `step`, from 0 on.
pub(super) fn command_at(state: &State, step: u64) -> Kind {
    let (broker_id, round) = (201, step / 9);
    let broker_epoch = state.broker(thalweg_model::NodeId(broker_id)).map_or(0, |broker| broker.epoch);
    let (name, assignment) =
        (String::from("again"), |partition| ReplicaAssignment { partition, replicas: vec![broker_id] });
    match step % 9 {
        0 | 3 => {
            let request = RegisterBrokerRequest {
                broker_id,
                incarnation: step + 1,
                log_dirs: vec![LogDir { dir_id: vec![201; 16].into(), ..LogDir::default() }],
                endpoints: vec![Endpoint { host: format!("h{}", round / 2), port: 1, ..Endpoint::default() }],
                levels: Some(Levels::ours()),
                ..RegisterBrokerRequest::default()
            };
            Kind::RegisterBroker(RegisterBroker { request: Some(request) })
        }
        1 | 4 => Kind::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch }),
        2 => {
            let assignments = vec![assignment(0)];
            let topics =
                vec![NewTopic { name, partitions: -1, replication_factor: -1, assignments, ..NewTopic::default() }];
            Kind::CreateTopics(CreateTopics { topics, partitions_max: 2 })
        }
        5 => {
            let metadata = [&[0, 0, 0, 0, 0, 1, 0, 5], name.as_bytes()].concat().into();
            let protocols = vec![GroupProtocol { name: "range".into(), metadata }];
            let group = GroupRecord {
                group_id: "reads-again".into(),
                protocol_type: "consumer".into(),
                generation_id: round as i32 + 1,
                members: vec![GroupMember { protocols, ..GroupMember::default() }],
                ..GroupRecord::default()
            };
            Kind::SaveGeneration(SaveGeneration { group: Some(group) })
        }
        6 => {
            let topics = vec![GrowTopic { name, partitions: 2, assignments: vec![assignment(1)] }];
            Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 2 })
        }
        7 => Kind::FenceBroker(FenceBroker { broker_id, broker_epoch }),
        _ => Kind::DeleteTopics(DeleteTopics {
            topics: vec![TopicRef { name, ..TopicRef::default() }],
            ..Default::default()
        }),
    }
}

/// Goal: the recording fixes what level 16 decides.
#[test]
fn the_level_16_recording_has_joins_and_continued_epochs() {
    let (mut machine, mut text) = (Machine::default(), String::new());
    for (index, batch) in (1..).zip(entries(include_bytes!("../../golden/level-16.bin"))) {
        text += &format!("{:?}", apply(&mut machine, index, &batch).0);
    }
    for wanted in [
        "joined_epoch: Some(0)",
        "next_leader_epoch: 4,",
        "next_leader_epoch: 12,",
        "\"reads-again\", topic: \"again\"",
    ] {
        assert!(text.contains(wanted), "{wanted}");
    }
}
