//! What brokers report about their security: an expired certificate, and their settings.

use thalweg_model::NodeId;
use thalweg_proto::v1::command::Kind;

use super::*;

/// Brokers 1 to 3, at the given feature level.
fn cluster(level: u32) -> Leader {
    let mut leader = Leader::new();
    leader.machine = Machine::default();
    leader.apply(&command(features::founding_at([9; 16], level)));
    for broker_id in 1..=3 {
        let request = RegisterBrokerRequest {
            broker_id,
            incarnation: 1,
            log_dirs: vec![LogDir { dir_id: vec![broker_id as u8; 16].into(), ..LogDir::default() }],
            endpoints: vec![Endpoint { host: "h".into(), port: 1, ..Endpoint::default() }],
            levels: Some(Levels::ours()),
            ..RegisterBrokerRequest::default()
        };
        leader.apply(&command(Kind::RegisterBroker(RegisterBroker { request: Some(request) })));
        let broker_epoch = leader.machine.state().broker(NodeId(broker_id)).unwrap().epoch;
        leader.apply(&command(Kind::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch })));
    }
    leader.fail_over();
    leader
}

fn report(leader: &mut Leader, broker_id: i32, has_expired_certificate: bool) {
    leader.call(Call::BrokerHeartbeat(BrokerHeartbeatRequest {
        broker_id,
        broker_epoch: leader.machine.state().broker(NodeId(broker_id)).unwrap().epoch,
        resources: Some(BrokerResources { has_expired_certificate, replica_count_max: 99, ..Default::default() }),
        ..BrokerHeartbeatRequest::default()
    }));
}

/// The brokers that got replicas, or the refusal.
fn create(leader: &mut Leader, topic: NewTopic) -> Result<Vec<i32>, String> {
    let name = topic.name.clone();
    let outcome = leader.apply(&command(Kind::CreateTopics(CreateTopics { topics: vec![topic], partitions_max: 99 })));
    let state = leader.machine.state();
    let partitions = state.partitions_of(state.topic(&name).ok_or(format!("{outcome:?}"))?.id);
    let hosts = std::collections::BTreeSet::from_iter(partitions.flat_map(|(_, partition)| &partition.replicas));
    Ok(hosts.into_iter().map(|id| id.0).collect())
}

fn spread(name: &str, replication_factor: i32) -> NewTopic {
    NewTopic { name: name.into(), partitions: 6, replication_factor, ..NewTopic::default() }
}

fn assigned(name: &str, broker_id: i32) -> NewTopic {
    let assignments = vec![ReplicaAssignment { partition: 0, replicas: vec![broker_id] }];
    NewTopic { partitions: -1, assignments, ..spread(name, -1) }
}

#[test]
fn a_broker_gets_no_replicas_until_its_certificate_is_renewed() {
    let mut leader = cluster(12);
    create(&mut leader, assigned("moved", 1)).unwrap();
    report(&mut leader, 3, true);
    assert!(leader.machine.state().is_eligible(NodeId(3)) && !leader.machine.state().takes_replicas(NodeId(3)));
    assert_eq!(create(&mut leader, spread("two", 2)), Ok(vec![1, 2]));
    let topic_id = leader.machine.state().topic("moved").unwrap().id.0.to_vec().into();
    let step = PlanStep { topic: "moved".into(), topic_id, from: vec![1], to: vec![3], ..PlanStep::default() };
    for refusal in [
        create(&mut leader, spread("three", 3)).unwrap_err(),
        create(&mut leader, assigned("chosen", 3)).unwrap_err(),
        format!("{:?}", leader.apply(&command(Kind::StartPlan(StartPlan { steps: vec![step] })))),
    ] {
        assert!(refusal.contains("broker 3 has an expired certificate"), "{refusal}");
    }
    report(&mut leader, 3, false);
    assert_eq!(create(&mut leader, spread("three", 3)), Ok(vec![1, 2, 3]));
}

/// Goal: coordinators of the previous release, which do not know the report, decide the same.
#[test]
fn below_level_12_the_report_is_neither_stored_nor_proposed_again() {
    let mut leader = cluster(11);
    report(&mut leader, 3, false);
    let proposals = leader.proposals;
    report(&mut leader, 3, true);
    assert_eq!(leader.proposals, proposals);
    assert_eq!(create(&mut leader, spread("three", 3)), Ok(vec![1, 2, 3]));
}

#[test]
fn security_settings_are_stored_from_level_14_and_proposed_once() {
    let access = Some(BrokerAccess { has_authorizer: Some(true), requires_login: true, ..Default::default() });
    for (level, expected) in [(13, (None, 0)), (14, (access, 1))] {
        let mut leader = cluster(level);
        let (broker_epoch, before) = (leader.machine.state().broker(NodeId(1)).unwrap().epoch, leader.proposals);
        let access = access.map(|stored| BrokerAccess {
            is_private: true,
            lacks_node_choice: true,
            opens_without_acls: true,
            ..stored
        });
        let heartbeat = BrokerHeartbeatRequest { broker_id: 1, broker_epoch, access, ..Default::default() };
        leader.call(Call::BrokerHeartbeat(heartbeat.clone()));
        leader.call(Call::BrokerHeartbeat(heartbeat));

        let stored = leader.machine.state().broker(NodeId(1)).unwrap().access;
        assert_eq!((stored, leader.proposals - before), expected, "level {level}");
    }
}
