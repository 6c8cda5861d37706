//! The limits of the registries: for callers of gRPC, and for entries that an earlier release committed.

use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::features::command;
use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::registry::{Machine, features};
use thalweg_coordinator::{Coordinator, CoordinatorConfig, MemStore};
use thalweg_model::Timestamp;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::config_change::Op;
use thalweg_proto::v1::group_client::GroupClient;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_proto::v1::*;
use thalweg_world::Clock;
use tonic::transport::Channel;

/// Changes a key of broker 1. The registries accept any value there.
fn change(key: &str, op: Op, value: &str) -> ConfigResource {
    let changes = vec![ConfigChange { key: key.into(), op: op.into(), value: Some(value.into()) }];
    ConfigResource { kind: 4, name: "1".into(), changes, replace_all: false }
}

/// Seven bytes for each item, with its comma.
fn items(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{number:06}")).collect::<Vec<_>>().join(",")
}

fn code(error: &Option<KafkaError>) -> i32 {
    error.as_ref().map_or(0, |error| error.code)
}

fn apply(machine: &mut Machine, kind: Kind) -> Outcome {
    let index = machine.progress().next_index;
    let context = Context { index, time: Timestamp(0), seed: Seed::new(1, 1), default_min_isr: 1 };
    let (outcome, _) = machine.execute(&context, &command(kind)).unwrap();
    machine.end_entry(index);
    outcome
}

/// The error code, and the length of the list afterwards.
fn edit(machine: &mut Machine, op: Op, value: &str) -> (i32, usize) {
    let kind = Kind::AlterConfigs(AlterConfigs { resources: vec![change("list", op, value)], ..Default::default() });
    let Outcome::AlteredConfigs(results) = apply(machine, kind) else { panic!("another outcome") };
    let stored = machine.state().config(config_record::Resource::Broker, "1");
    (code(&results[0].error), stored.map_or(0, |stored| stored["list"].len()))
}

/// A search of the list for each item would take hours here.
#[test]
fn a_long_list_that_an_earlier_release_committed_applies_and_then_only_shrinks() {
    let mut machine = Machine::default();
    apply(&mut machine, features::founding_at([3; 16], 11));
    assert_eq!(edit(&mut machine, Op::Append, &items(0..300_000)), (0, 2_099_999));
    assert_eq!(apply(&mut machine, Kind::RaiseLevel(RaiseLevel { level: 12, ..Default::default() })), Outcome::Done);
    assert_eq!(edit(&mut machine, Op::Subtract, &items(10_000..300_000)), (0, 69_999));
    assert_eq!(edit(&mut machine, Op::Append, "more"), (40, 69_999));
    assert_eq!(edit(&mut machine, Op::Delete, ""), (0, 0));
    assert_eq!(edit(&mut machine, Op::Append, &items(0..4_681)), (0, 32_766));
    assert_eq!(edit(&mut machine, Op::Append, "x"), (40, 32_766));
}

async fn start() -> (Coordinator, Channel) {
    let config = CoordinatorConfig { listen: SocketAddr::from(([127, 0, 0, 1], 0)), ..CoordinatorConfig::default() };
    let coordinator = Coordinator::start(config, Arc::new(MemStore::new()), Clock::real()).await.unwrap();
    let channel =
        Channel::from_shared(format!("http://{}", coordinator.local_addr())).unwrap().connect().await.unwrap();
    (coordinator, channel)
}

async fn alter(channel: &Channel, resources: Vec<ConfigResource>) -> i32 {
    let request = AlterConfigsRequest { resources, validate_only: false, ..Default::default() };
    code(&AdminClient::new(channel.clone()).alter_configs(request).await.unwrap().get_ref().resources[0].error)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_above_a_limit_are_refused_before_raft() {
    let (coordinator, channel) = start().await;
    assert_eq!(alter(&channel, vec![change("list", Op::Append, &items(0..4_000))]).await, 0);
    let next_index = || coordinator.shared().machine().progress().next_index;
    let (before, long) = (next_index(), "x".repeat(32_768));

    assert_eq!(alter(&channel, vec![change("other", Op::Set, &long)]).await, 42);
    assert_eq!(alter(&channel, vec![change("list", Op::Append, &items(4_000..5_000))]).await, 40);
    assert_eq!(
        alter(&channel, vec![ConfigResource { kind: 32, name: long.clone(), ..change("k", Op::Set, "v") }]).await,
        42
    );
    assert_eq!(alter(&channel, vec![ConfigResource { kind: 2, ..change("k", Op::Set, "v") }]).await, 3);
    let groups = (0..10_001).map(|id| ConfigResource { kind: 32, name: id.to_string(), ..change("k", Op::Set, "v") });
    assert_eq!(alter(&channel, groups.collect()).await, 44);

    let topic =
        |name: &str| NewTopic { name: name.into(), partitions: 60_000, replication_factor: 1, ..Default::default() };
    for validate_only in [false, true] {
        let request = CreateTopicsRequest { topics: vec![topic("a"), topic("b")], validate_only, timeout_ms: 0 };
        let created = AdminClient::new(channel.clone()).create_topics(request).await.unwrap().into_inner();
        assert!(created.topics[1].error.as_ref().unwrap().message.contains("100000 new partitions"));
    }

    let mut groups = GroupClient::new(channel.clone());
    let offsets = vec![CommitOffset::default()];
    let commit = GroupCommit { group_id: long.clone(), generation_id: -1, offsets, ..Default::default() };
    let committed = groups.commit(CommitRequest { groups: vec![commit] }).await.unwrap().into_inner();
    assert_eq!(committed.groups[0].errors[0].code, 42);
    let join = JoinRequest { group_id: "g".into(), session_timeout_ms: 10_000, ..Default::default() };
    let many = JoinRequest { protocols: vec![JoinProtocol::default(); 101], ..join.clone() };
    for (request, expected) in [(JoinRequest { client_id: long.clone(), ..join }, 42), (many, 44)] {
        assert_eq!(code(&groups.join(request).await.unwrap().get_ref().error), expected);
    }

    let registration = RegisterBrokerRequest { rack: Some(long), ..Default::default() };
    let registered = RegistryClient::new(channel.clone()).register_broker(registration).await.unwrap().into_inner();
    assert!(registered.error.unwrap().message.contains("the limit is 32767"));
    assert_eq!(next_index(), before);
}
