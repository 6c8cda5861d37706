//! A leader that clients and the coordinator reach, and its followers do not.

use std::fs;

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest};
use thalweg_tests::calls::{Fetch, metadata, produce, read_from, text, topic_name};
use thalweg_tests::relay::Relay;
use thalweg_tests::{Batch, Cli, Cluster, Conn, until};

/// Goal: silent followers leave the ISR of an idle partition and send their consumers back, and a partition that needs them gets another
/// leader. Method: broker 1 advertises a relay, which then holds everything back.
#[test]
fn followers_that_cannot_reach_their_leader_leave_the_isr_or_take_over() {
    let (cluster, addrs, relay) = first_behind_a_relay();
    let conn = |broker: usize| Conn::open(&addrs[broker]);
    let writes = |broker: usize, topic: &str, value: &str| {
        produce(&mut conn(broker), topic, Batch::values(&[value]).encode()).error_code == 0
    };
    for (topic, min_isr) in [("lone", "1"), ("pair", "2")] {
        create_led_by_first(&mut conn(0), topic, min_isr);
        until("broker 1 takes a record", || writes(0, topic, "before"));
        cluster.until_in_sync(topic, 2);
    }

    let cut = relay.hold();
    let in_rack = Fetch { rack_id: "rack".to_owned(), ..Fetch::default() };
    let read_replica = || in_rack.one(&mut conn(1), "lone", 0).preferred_read_replica.0;
    until("the follower sends consumers to the leader", || read_replica() == 1);
    until("it refuses those without a rack", || Fetch::default().one(&mut conn(1), "lone", 0).error_code == 6);
    until("broker 2 takes a record", || writes(1, "pair", "after"));
    let mut values = read_from(&mut conn(1), "pair", 0);
    // A write that failed may have been stored.
    values.dedup();
    assert_eq!(values, ["before", "after"]);
    let lone = metadata(&mut conn(1), 9, Some(&["lone"]), false).topics.remove(0).partitions.remove(0);
    assert!(lone.isr_nodes.iter().all(|id| id.0 == 1), "{lone:?}");

    drop(cut);
    cluster.until_in_sync("lone", 2);
    until("the follower serves consumers again", || read_replica() == -1);

    Cli::at(&cluster.addrs()).ok("partition move lone --to 1");
    until("the replica is deleted", || !cluster.has_log(1, "lone"));
    until("the former follower sends consumers to the leader", || read_replica() == 1);
}

#[test]
fn a_leader_whose_large_responses_are_lost_is_replaced() {
    let (cluster, addrs, relay) = first_behind_a_relay();
    let writes = |broker: usize, value: &str| {
        produce(&mut Conn::open(&addrs[broker]), "pair", Batch::values(&[value]).encode()).error_code == 0
    };
    create_led_by_first(&mut Conn::open(&addrs[0]), "pair", "2");
    until("broker 1 takes a record", || writes(0, "before"));
    cluster.until_in_sync("pair", 2);

    relay.lose_large_responses();
    let large = "x".repeat(20_000);
    assert!(!writes(0, &large));
    until("broker 2 takes a record", || writes(1, &large));
    assert_eq!(read_from(&mut Conn::open(&addrs[1]), "pair", 0)[0], "before");
}

/// Two brokers, their listeners, and the relay that the first advertises.
fn first_behind_a_relay() -> (Cluster, Vec<String>, Relay) {
    let mut cluster = Cluster::start(2, &["broker.heartbeat.interval.ms = 300", "replica.lag.time.max.ms = 5000"]);
    let addrs = Vec::from_iter(cluster.addrs().split(',').map(str::to_owned));
    let relay = Relay::to(&addrs[0]);
    let config = cluster.log_dir(0).parent().unwrap().with_extension("toml");
    let advertised = format!("[broker]\nadvertised = ['{}']\n", relay.addr());
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("[broker]\n", &advertised)).unwrap();
    cluster.stop(0);
    cluster.restart(0);
    cluster.until_applied();
    (cluster, addrs, relay)
}

pub(crate) fn create_led_by_first(conn: &mut Conn, name: &str, min_isr: &str) {
    let config = CreatableTopicConfig::default().with_name(text("min.insync.replicas")).with_value(Some(text(min_isr)));
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1), BrokerId(2)])])
        .with_configs(vec![config]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(conn.call(7, &request).topics[0].error_code, 0);
}
