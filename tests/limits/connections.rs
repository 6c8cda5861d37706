//! Limits on connections hold for clients, and leave room for the cluster's own traffic.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use thalweg_tests::calls::{Fetch, append, create_replicated_topic, metadata, text};
use thalweg_tests::node::free_addr;
use thalweg_tests::{Batch, Cli, Cluster, Conn, ErrorCode, Node, until, until_some};

/// `None`: the node hangs up.
pub(crate) fn served(addr: &str) -> Option<Conn> {
    served_as(addr, "application")
}

fn served_as(addr: &str, client_id: &str) -> Option<Conn> {
    let (mut conn, length) = (Conn::open(addr), client_id.len() as u8);
    // ApiVersions 0. The node may have hung up before.
    conn.send_bytes_anyway(
        &[&[0, 0, 0, 10 + length, 0, 18, 0, 0, 0, 0, 0, 1, 0, length], client_id.as_bytes()].concat(),
    );
    conn.receive_frame().map(|_| conn)
}

/// Opens `count` connections, which must be all that the node allows.
fn fill(addr: &str, count: usize) -> Vec<Conn> {
    let held = (0..count).map(|_| until_some("a free connection", || served(addr))).collect();
    assert!(served(addr).is_none(), "more than {count} connections");
    held
}

/// Goal: clients cannot keep a follower from a leader with one listener. Method: while the follower is down, they take every
/// connection, and all request memory with fetches that wait and are too small to be reclaimed.
#[test]
fn a_follower_catches_up_while_clients_hold_all_connections_and_request_memory() {
    let mut cluster = Cluster::start(2, &["max.connections = 100", "queued.max.request.bytes = 1048576"]);
    let addrs = cluster.addrs();
    let (leader, follower) = addrs.split_once(',').unwrap();
    assert_eq!(create_replicated_topic(&mut cluster.conn(), "t", 1, 2, &[("min.insync.replicas", "1")]).error_code, 0);
    cluster.until_in_sync("t", 2);
    cluster.stop(1);
    cluster.until_in_sync("t", 1);
    assert_eq!(cluster.until_led("t"), 0);
    let mut held = fill(leader, 100);
    append(&mut held[0], "t", Batch::values(&["v"]).encode());
    let waiting = Fetch { max_wait_ms: i32::MAX, ..Fetch::default() };
    for conn in &mut held {
        conn.client_id = Some("x".repeat(15_000));
        conn.send(waiting.version, &waiting.request("t", Default::default(), &[(0, 1)]));
    }
    cluster.restart(1);
    let mut conn = Conn::open(follower);
    until("the follower is in sync", || {
        let topics = metadata(&mut conn, 9, Some(&["t"]), false).topics;
        topics[0].partitions.first().is_some_and(|partition| partition.isr_nodes.len() == 2)
    });
}

#[test]
fn a_node_gets_in_when_clients_hold_all_their_descriptors() {
    let Some(node) = Node::own(&[]) else { return };
    node.limit_open_files(128);
    let _held: Vec<Conn> = std::iter::from_fn(|| served(node.addr())).collect();
    let _http: Vec<_> = (0..16).map(|_| TcpStream::connect(node.http_addr()).unwrap()).collect();
    until_some("a node is served", || served_as(node.addr(), "thalweg-follower"));
    until("the log names the limit", || node.log().contains("the limit of open files"));
}

#[test]
fn listeners_have_limits_of_their_own_and_the_inter_broker_listener_only_that() {
    let (dir, a, b) = (tempfile::tempdir().unwrap(), free_addr(), free_addr());
    let settings = [
        "max.connections=5",
        "listener.name.a.max.connections=2",
        "listener.name.c.max.connections=1",
        "listener.name.plaintext.max.connections=100",
    ];
    let node = Node::try_start_listening(dir.path(), &[&format!("A://{a}"), &format!("B://{b}")], &settings).unwrap();
    let _held = (fill(&a, 2), fill(&b, 3));
    assert!(served_as(&b, "thalweg-follower").is_none(), "nodes do not use this listener");
    until("health names the limit", || {
        assert!(served(&a).is_none());
        Cli::at(node.addr()).run("cluster health").out.contains("max.connections")
    });
    assert!(node.log().contains("listener.name.c.max.connections"), "no warning of the unknown listener");
}

#[test]
fn an_inter_broker_listener_without_a_limit_of_its_own_has_the_brokers() {
    let (dir, other) = (tempfile::tempdir().unwrap(), format!("A://{}", free_addr()));
    let node = Node::try_start_listening(dir.path(), &[&other], &["max.connections=2"]).unwrap();
    fill(node.addr(), 2);
}

/// At 4 a second, the first 4 connections are free and the next 2 take half a second.
fn expect_4_per_second(addr: &str) {
    let began = Instant::now();
    assert!((0..6).all(|_| served(addr).is_some()));
    assert!(began.elapsed() >= Duration::from_millis(500));
}

#[test]
fn the_rates_of_a_listener_and_of_the_broker_delay_connections() {
    let (dir, a, b) = (tempfile::tempdir().unwrap(), free_addr(), free_addr());
    let settings = ["listener.name.a.max.connection.creation.rate=4"];
    let node = Node::try_start_listening(dir.path(), &[&format!("A://{a}"), &format!("B://{b}")], &settings).unwrap();
    expect_4_per_second(&a);
    Cli::at(node.addr()).ok("cluster config set max.connection.creation.rate 4");
    expect_4_per_second(&b);
}

#[test]
fn a_quota_by_address_is_checked_stored_and_enforced() {
    let Some(mut node) = Node::own(&[]) else { return };
    let (cli, mut conn) = (Cli::at(node.addr()), node.conn());
    cli.ok("cluster config set max.connection.creation.rate.per.ip.::1 7");
    assert!(cli.ok("cluster config list").out.contains("max.connection.creation.rate.per.ip.::1"));
    for bad in ["0::1 7", "10.0.0.0/8 7", "::1 0"] {
        assert_ne!(cli.run(&format!("cluster config set max.connection.creation.rate.per.ip.{bad}")).code, 0, "{bad}");
    }
    for (address, rate) in [("localhost", 1.0), ("::1", 0.0), ("::1", 1.5), ("::1", 1e10), ("::1", f64::NAN)] {
        assert_eq!(alter(&mut conn, Some(address), Some(rate)), ErrorCode::InvalidRequest.code(), "{address} {rate}");
    }
    assert_eq!(alter(&mut conn, None, Some(1_000.0)), 0);
    assert_eq!(alter(&mut conn, Some("::ffff:127.0.0.1"), Some(4.0)), 0);
    node.kill();
    node.restart();
    let mut conn = node.conn();
    assert_eq!(rates(&mut conn, 0, Some("0:0:0:0:0:0:0:1")), [7.0]);
    assert_eq!(rates(&mut conn, 1, None), [1_000.0]);
    assert_eq!(alter(&mut conn, Some("::1"), None), 0);
    assert_eq!(rates(&mut conn, 2, None), [1_000.0, 4.0]);
    expect_4_per_second(node.addr());
}

fn alter(conn: &mut Conn, address: Option<&str>, rate: Option<f64>) -> i16 {
    let entity = EntityData::default().with_entity_type(text("ip")).with_entity_name(address.map(text));
    let op = OpData::default().with_key(text("connection_creation_rate")).with_value(rate.unwrap_or_default());
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op.with_remove(rate.is_none())]);
    conn.call(1, &AlterClientQuotasRequest::default().with_entries(vec![entry])).entries[0].error_code
}

fn rates(conn: &mut Conn, match_type: i8, address: Option<&str>) -> Vec<f64> {
    let filter = ComponentData::default().with_entity_type(text("ip")).with_match_type(match_type);
    let request = DescribeClientQuotasRequest::default().with_components(vec![filter.with_match(address.map(text))]);
    conn.call(1, &request).entries.unwrap().iter().map(|entry| entry.values[0].value).collect()
}
