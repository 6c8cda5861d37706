//! Commands that place partitions on racks of unequal size, while brokers come and go.

use super::*;

/// The command at `step`, from 0 on: each broker registers and is unfenced, and then topics are created and grown.
pub(super) fn command_at(state: &State, step: usize) -> Kind {
    let position = step / 2 % RACKS.len();
    let broker_id = 101 + position as i32;
    let Some(broker) = state.broker(thalweg_model::NodeId(broker_id)) else {
        let request = RegisterBrokerRequest {
            broker_id,
            incarnation: 1,
            rack: RACKS[position].map(str::to_owned),
            log_dirs: vec![LogDir { dir_id: vec![broker_id as u8; 16].into(), ..LogDir::default() }],
            endpoints: vec![Endpoint { host: format!("h{broker_id}"), port: 1, ..Endpoint::default() }],
            levels: Some(Levels::ours()),
            ..RegisterBrokerRequest::default()
        };
        return Kind::RegisterBroker(RegisterBroker { request: Some(request) });
    };
    let (name, broker_epoch) = (format!("racks-{}", step / 2), broker.epoch);
    if broker.fenced {
        Kind::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch })
    } else if step.is_multiple_of(2) {
        let replication_factor = 2 + (step % 5) as i32;
        let topics = vec![NewTopic { name, partitions: 8, replication_factor, ..NewTopic::default() }];
        Kind::CreateTopics(CreateTopics { topics, partitions_max: 12 })
    } else if step.is_multiple_of(3) {
        Kind::FenceBroker(FenceBroker { broker_id, broker_epoch })
    } else {
        let topics = vec![GrowTopic { name, partitions: 12, assignments: vec![] }];
        Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 12 })
    }
}

const RACKS: [Option<&str>; 8] = [Some("a"), Some("a"), Some("a"), Some("a"), Some("b"), Some("b"), Some("c"), None];
