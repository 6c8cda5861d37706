//! Coordinators keep working on slow links, with large groups and at new addresses, and a node's shutdown always ends.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use tempfile::TempDir;
use thalweg_tests::calls::{create_replicated_topic, create_topic, group_id, text, topic_name};
use thalweg_tests::group::Join;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::relay::Relay;
use thalweg_tests::{Cli, Conn, ErrorCode, Node, tethered, until, until_value};

/// A node with full control over its addresses. Killed when dropped.
struct Process {
    child: Option<Child>,
    dir: TempDir,
    kafka: String,
    grpc: String,
    http: String,
}

impl Process {
    fn new() -> Process {
        Process {
            child: None,
            dir: tempfile::tempdir().unwrap(),
            kafka: free_addr(),
            grpc: free_addr(),
            http: free_addr(),
        }
    }

    fn start(&mut self, flags: &str) {
        let log = File::create(self.dir.path().join("log")).unwrap();
        self.start_with_output(flags, log.into());
    }

    fn start_with_output(&mut self, flags: &str, log: OwnedFd) {
        let mut command = tethered(binary());
        command.args(["start", "--listen", &self.kafka, "--coordinator-listen", &self.grpc, "--http", &self.http]);
        command.arg("--data-dir").arg(self.dir.path().join("data")).args(flags.split_whitespace());
        self.child = Some(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    fn until_ready(&mut self) {
        until("the node is ready", || {
            assert_eq!(self.child.as_mut().unwrap().try_wait().unwrap(), None, "{}", self.log());
            self.log().contains("ready, listening")
        });
    }

    fn metric(&self, name: &str) -> Option<u64> {
        let mut stream = TcpStream::connect(&self.http).ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
        let page = std::io::read_to_string(stream).ok()?;
        let value = page.lines().find_map(|line| line.strip_prefix(&format!("thalweg_coordinator_{name} ")))?;
        value.trim_end_matches(".0").parse().ok()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.child.as_ref().unwrap()), signal).unwrap();
    }

    /// SIGTERM; returns the exit code.
    fn stop(&mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        let child = self.child.as_mut().unwrap();
        until("the node exits", || child.try_wait().unwrap().is_some());
        child.wait().unwrap().code()
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts the nodes that are not running. `route` maps a listener to the address that its peers use.
fn start_cluster(nodes: &mut [Process], route: impl Fn(&str) -> String, flags: &str) {
    let peers: Vec<String> = (1..).zip(&*nodes).map(|(id, node)| format!("{id}@{}", route(&node.grpc))).collect();
    for (id, node) in (1..).zip(nodes.iter_mut()).filter(|(_, node)| node.child.is_none()) {
        node.start(&format!("--coordinator-id {id} --coordinator-peers {} {flags}", peers.join(",")));
    }
    nodes.iter_mut().for_each(Process::until_ready);
}

fn three() -> [Process; 3] {
    [(); 3].map(|()| Process::new())
}

fn leader(nodes: &[Process]) -> usize {
    let mut found = None;
    until("a coordinator leads", || {
        found = nodes.iter().position(|node| node.metric("leader") == Some(1));
        found.is_some()
    });
    found.unwrap()
}

/// Waits until every node has applied `index`.
fn until_applied(nodes: &[Process], index: u64) {
    until("all nodes apply", || nodes.iter().all(|node| node.metric("last_applied_index") >= Some(index)));
}

/// Three nodes, and the relays through which their coordinators are called.
fn relayed_cluster(round_trip_ms: u64) -> ([Process; 3], [Relay; 3]) {
    let mut nodes = three();
    let listeners = nodes.each_ref().map(|node| node.grpc.clone());
    let relays = listeners.each_ref().map(|listener| Relay::to(listener));
    relays.iter().for_each(|relay| relay.set_round_trip_ms(round_trip_ms));
    let route = |to: &str| relays[listeners.iter().position(|listener| listener == to).unwrap()].addr().to_string();
    start_cluster(&mut nodes, route, "--set group.initial.rebalance.delay.ms=0");
    (nodes, relays)
}

fn until_joined(node: &Process, group: &str, subscription_bytes: usize) {
    let mut conn = Conn::open(&node.kafka);
    let subscription: &[u8] = vec![0; subscription_bytes].leak();
    let join = Join { instance_id: Some("one".into()), protocols: vec![("range", subscription)], ..Join::new(group) };
    until("the generation is stored", || join.call(&mut conn).error_code == 0);
}

#[test]
fn a_large_entry_commits_at_150_ms_round_trip_and_so_do_later_ones() {
    let (nodes, _) = relayed_cluster(150);
    until_joined(&nodes[0], "large", 8 << 20);
    until_joined(&nodes[0], "small", 1);
}

#[test]
fn coordinators_commit_and_fail_over_at_750_ms_round_trip() {
    let (mut nodes, relays) = relayed_cluster(0);
    relays.iter().for_each(|relay| relay.set_round_trip_ms(750));
    let first = leader(&nodes);
    until_joined(&nodes[first], "before", 1);
    nodes[first].kill();
    until_joined(&nodes[leader(&nodes)], "after", 1);
}

/// librdkafka abandons a heartbeat after the interval that it was last given.
#[test]
fn a_member_that_waits_for_partitions_gets_an_interval_that_slow_coordinators_can_meet() {
    let (nodes, relays) = relayed_cluster(0);
    let mut conn = Conn::open(&nodes[leader(&nodes)].kafka);
    create_topic(&mut conn, "t", 2, &[]);
    let mut join = |member_id: &str| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id("g"))
            .with_member_id(text(member_id))
            .with_rebalance_timeout_ms(300_000)
            .with_subscribed_topic_names(Some(vec![topic_name("t")]))
            .with_topic_partitions(Some(Vec::new()));
        until_value("the member joins", || conn.call(1, &request), |response| response.error_code == 0)
    };
    join("owner");

    relays.iter().for_each(|relay| relay.set_round_trip_ms(400));
    let interval_ms = join("waiting").heartbeat_interval_ms;
    assert!(interval_ms >= 1_600, "{interval_ms}");
}

/// Method: a fenced broker starts the surveys, and only their padding is large enough to be lost.
#[test]
fn a_leader_behind_a_path_that_loses_large_packets_hands_over() {
    let (nodes, relays) = relayed_cluster(0);
    let mut broker = Process::new();
    broker
        .start(&format!("--roles broker --coordinators {}", nodes.each_ref().map(|node| node.grpc.clone()).join(",")));
    broker.until_ready();
    assert_eq!(broker.stop(), Some(0));

    let first = leader(&nodes);
    relays[first].lose_large_responses();
    until("another coordinator leads", || leader(&nodes) != first);
}

/// Goal: a pause of the whole machine causes no election. Method: the followers wake first, so no heartbeat waits for them. A busy
/// machine can add enough silence for an election, but not in every attempt.
#[test]
fn followers_do_not_take_their_own_pause_for_a_dead_leader() {
    let mut nodes = three();
    start_cluster(&mut nodes, str::to_owned, "--roles coordinator --set coordinator.election.timeout.ms=2000");
    until("the leader outlasts a pause", || {
        let first = leader(&nodes);
        nodes.swap(0, first);
        until_applied(&nodes, nodes[0].metric("last_log_index").unwrap());
        let term = nodes[0].metric("raft_term");
        let (old, followers) = nodes.split_at(1);
        let steps = [
            (old, Signal::STOP, 100),
            (followers, Signal::STOP, 2_600),
            (followers, Signal::CONT, 400),
            (old, Signal::CONT, 1_000),
        ];
        for (group, signal, pause_ms) in steps {
            group.iter().for_each(|node| node.signal(signal));
            thread::sleep(Duration::from_millis(pause_ms));
        }
        nodes.iter().all(|node| node.metric("raft_term") == term)
    });
}

#[test]
fn three_hundred_members_with_subscriptions_to_a_thousand_topics_form_one_generation() {
    let Some(node) = Node::own(&[]) else { return };
    let subscription: &[u8] = vec![0; 1_000 * 32].leak();
    let protocols = vec![("range", subscription), ("cooperative-sticky", subscription)];
    let join = Join { protocols, session_timeout: 600_000, rebalance_timeout: 600_000, ..Join::new("g") };
    let mut conns: Vec<Conn> = (0..300).map(|_| node.conn()).collect();
    let joins: Vec<Join> = conns.iter_mut().map(|conn| join.clone().with_id(conn)).collect();
    // The first generation has one member. The second waits for every member id that was issued.
    assert_eq!(joins[0].call(&mut conns[0]).error_code, 0);
    let changed = Join { protocols: vec![("range", subscription)], ..joins[0].clone() };
    let joins = std::iter::once(&changed).chain(&joins[1..]);
    let sent: Vec<i32> = joins.zip(&mut conns).map(|(join, conn)| join.send(conn)).collect();
    let responses: Vec<_> = conns.iter_mut().zip(sent).map(|(conn, id)| join.receive(conn, id)).collect();
    assert!(responses.iter().all(|response| (response.error_code, response.generation_id) == (0, 2)));
    assert_eq!(responses[0].members.len(), 300);
}

/// Goal: resets of many streams do not close the shared connection. Method: the coordinator is paused meanwhile.
#[test]
fn cancelled_joins_do_not_fail_the_join_of_another_group() {
    let (mut coordinator, mut broker) = (Process::new(), Process::new());
    coordinator.start("--roles coordinator --set group.initial.rebalance.delay.ms=0");
    broker.start(&format!("--roles broker --coordinators {}", coordinator.grpc));
    broker.until_ready();
    let mut conn = Conn::open(&broker.kafka);
    let join = Join { session_timeout: 600_000, ..Join::new("stays") }.with_id(&mut conn);
    let mut leaving: Vec<Conn> = (0..60).map(|_| Conn::open(&broker.kafka)).collect();
    coordinator.signal(Signal::STOP);
    let waiting = join.send(&mut conn);
    for conn in &mut leaving {
        Join::new("leaves").send(conn);
    }
    thread::sleep(Duration::from_millis(400));
    drop(leaving);
    thread::sleep(Duration::from_millis(400));
    coordinator.signal(Signal::CONT);
    assert_eq!(join.receive(&mut conn, waiting).error_code, 0);
}

#[test]
fn a_node_whose_only_peer_is_itself_serves_at_its_first_start() {
    for _ in 0..5 {
        let mut nodes = [Process::new()];
        start_cluster(&mut nodes, str::to_owned, "");
        assert_eq!(create_topic(&mut Conn::open(&nodes[0].kafka), "t", 1, &[]).error_code, ErrorCode::None.code());
    }
}

#[test]
fn coordinators_elect_a_leader_after_all_addresses_changed_or_were_swapped() {
    let mut nodes = three();
    start_cluster(&mut nodes, str::to_owned, COORDINATOR);
    let [a, b, c] = [(); 3].map(|()| free_addr());
    for addresses in [[&a, &b, &c], [&b, &c, &a]] {
        let index = nodes[leader(&nodes)].metric("last_log_index").unwrap();
        until_applied(&nodes, index);
        for (node, address) in nodes.iter_mut().zip(addresses) {
            node.kill();
            node.grpc.clone_from(address);
        }
        start_cluster(&mut nodes, str::to_owned, COORDINATOR);
        // The new term's first entry, and one for each address.
        until_applied(&nodes, index + 4);
    }
}

#[test]
fn the_leader_replicates_to_a_follower_at_its_new_address() {
    let mut nodes = three();
    start_cluster(&mut nodes, str::to_owned, COORDINATOR);
    let leader = leader(&nodes);
    let index = nodes[leader].metric("last_log_index").unwrap();
    until_applied(&nodes, index);
    let follower = &mut nodes[(leader + 1) % 3];
    follower.kill();
    follower.grpc = free_addr();
    start_cluster(&mut nodes, str::to_owned, COORDINATOR);
    until_applied(&nodes, index + 1);
}

#[test]
fn a_longer_election_timeout_keeps_a_leader_that_pauses() {
    let mut nodes = three();
    start_cluster(&mut nodes, str::to_owned, "--roles coordinator --set coordinator.election.timeout.ms=30000");
    let leader = leader(&nodes);
    until_applied(&nodes, 1);
    let follower = &nodes[(leader + 1) % 3];
    let term = follower.metric("raft_term").unwrap();
    nodes[leader].signal(Signal::STOP);
    thread::sleep(Duration::from_secs(3));
    assert_eq!(follower.metric("raft_term"), Some(term));
}

#[test]
fn shutdown_does_not_wait_for_a_connection_that_never_sent_anything() {
    let mut node = Process::new();
    node.start(COORDINATOR);
    node.until_ready();
    let mut silent = TcpStream::connect(&node.grpc).unwrap();
    // The server's SETTINGS frame shows that it has accepted the connection.
    silent.read_exact(&mut [0]).unwrap();
    assert_eq!(node.stop(), Some(0));
    assert!(!node.log().contains("does not end"), "{}", node.log());
}

/// The port's share is 128 descriptors. The server's SETTINGS frame shows that it has accepted a connection.
#[test]
fn silent_connections_do_not_fill_the_grpc_port() {
    let mut node = Process::new();
    node.start(COORDINATOR);
    node.until_ready();
    let limit = Rlimit { current: Some(512), maximum: Some(512) };
    prlimit(node.child.as_ref().map(Pid::from_child), Resource::Nofile, limit).unwrap();
    let accepted = |_| {
        let mut silent = TcpStream::connect(&node.grpc).unwrap();
        silent.read_exact(&mut [0]).unwrap();
        silent
    };
    let _held: Vec<TcpStream> = (0..150).map(accepted).collect();
}

/// Goal: a system call that never returns does not keep the process. Method: a file that RocksDB opens is a FIFO.
#[test]
fn a_node_exits_at_the_shutdown_timeout_while_its_disk_hangs() {
    let mut node = Process::new();
    node.start(COORDINATOR);
    node.until_ready();
    assert_eq!(node.stop(), Some(0));
    let path = node.dir.path().join("data/coordinator/db/CURRENT");
    fs::remove_file(&path).unwrap();
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    node.start("--roles coordinator --set node.shutdown.timeout.ms=1000");
    let writer = thread::spawn(move || File::options().write(true).open(path).unwrap());
    until("the node reads the file", || writer.is_finished());
    let _open = writer.join().unwrap();
    assert_eq!(node.stop(), Some(1));
}

/// Method: both streams are a full socket, as under a journal daemon that hangs.
#[test]
fn a_node_serves_while_nobody_reads_its_output() {
    let (mut reader, mut output) = UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while output.write_all(b"\n").is_ok() {}
    output.set_nonblocking(false).unwrap();
    let mut node = Process::new();
    node.start_with_output("", output.into());
    until("the node listens", || TcpStream::connect(&node.kafka).is_ok());
    assert_eq!(create_topic(&mut Conn::open(&node.kafka), "t", 1, &[]).error_code, ErrorCode::None.code());

    let mut log = File::create(node.dir.path().join("log")).unwrap();
    thread::spawn(move || std::io::copy(&mut reader, &mut log));
    node.until_ready();
    assert_eq!(node.stop(), Some(0));
}

/// Goal: a node gives up on a coordinator, a leader, an OAuth provider and a link's source that never answer. Method: all are one
/// socket whose connections only the kernel accepts.
#[test]
fn a_node_goes_on_without_peers_that_accept_and_stay_silent() {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = socket.local_addr().unwrap();
    let [mut leader, mut follower, mut linked] = three();
    let stays_leader = "--set broker.session.timeout.ms=600000 --set replica.lag.time.max.ms=600000";
    leader.start(&format!("--advertised {silent} {stays_leader}"));
    let oauth = format!(
        "--set sasl.enabled.mechanisms=OAUTHBEARER --set sasl.oauthbearer.jwks.endpoint.url=http://{silent}/ \
         --set sasl.oauthbearer.expected.issuer=i --set sasl.oauthbearer.expected.audience=a"
    );
    linked.start(&format!("--listen SASL_PLAINTEXT://{} {oauth}", free_addr()));
    leader.until_ready();
    let coordinators = format!("{silent},{}", leader.grpc);
    follower.start(&format!("--roles broker --coordinators {coordinators} --set replica.socket.timeout.ms=500"));

    let source = Node::start(&[]);
    assert_eq!(create_topic(&mut source.conn(), "t", 1, &[]).error_code, 0);
    linked.until_ready();
    let create = format!("link create old --from {silent},{} --topics t --dry-run", source.addr());
    Cli::at(&linked.kafka).run_until(&create, |ran| ran.code == 0);
    until("the download ends", || linked.log().contains("the JWKS cannot be loaded"));

    follower.until_ready();
    assert_eq!(create_replicated_topic(&mut Conn::open(&leader.kafka), "t", 2, 2, &[]).error_code, 0);
    until("the fetch ends", || follower.log().contains("no answer for"));
}

const COORDINATOR: &str = "--roles coordinator";
