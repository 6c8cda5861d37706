//! Nodes with logins and without node identity.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Output};

use rustix::process::Signal;
use thalweg_inspect::Question;
use thalweg_tests::cli::Running;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::{Cli, Conn, tethered, until};

use crate::secured::fixture::{ready, stop};

/// The command line of one node. Its clients log in on one listener, and need not on the one for replication.
struct Machine {
    cli: Cli,
    kafka: String,
    grpc_port: String,
    http_port: String,
}

impl Machine {
    fn new() -> Machine {
        let port = || free_addr().replace("127.0.0.1:", "");
        Machine { cli: Cli::nowhere(), kafka: free_addr(), grpc_port: port(), http_port: port() }
    }

    fn start(&self, more: &str) -> Running {
        let Machine { kafka, grpc_port, http_port, .. } = self;
        let line = format!(
            "start --data-dir {}/data --listen PLAINTEXT://{kafka},SASL_PLAINTEXT://{} --coordinator-listen 0.0.0.0:{grpc_port} \
             --http 0.0.0.0:{http_port} {more}",
            self.cli.home().display(),
            free_addr()
        );
        self.cli.start(line.trim_end())
    }

    /// Why it does not start.
    fn refused(&self, more: &str) -> String {
        let mut node = self.start(more);
        assert_eq!(node.line(), "", "it has started");
        node.end().err
    }

    fn grpc(&self) -> String {
        format!("127.0.0.1:{}", self.grpc_port)
    }

    /// Only a listener on all addresses takes a connection to another loopback address.
    fn listens_everywhere(&self) -> bool {
        TcpStream::connect(format!("127.0.0.2:{}", self.grpc_port)).is_ok()
    }
}

#[test]
fn a_lone_node_keeps_its_grpc_port_on_loopback_and_takes_no_other_node() {
    let (first, second) = (Machine::new(), Machine::new());
    let token = format!("cluster token create --coordinators {}", first.grpc());
    for _ in 0..2 {
        let node = ready(first.start(""));
        assert!(!first.listens_everywhere());
        Cli::at(&first.kafka).ok_when_answered("security reset-password admin");
        assert!(first.cli.run(&token).err.contains(OFF));
        let refusal = second.refused(&format!("--roles broker --coordinators {} --set {OFF}", first.grpc()));
        assert!(refusal.contains("takes no other nodes"), "{refusal}");
        assert!(stop(node).contains("instead of 0.0.0.0"));
    }

    let _node = ready(first.start(&format!("--set {OFF}")));
    assert!(first.listens_everywhere());
    let join = format!("--join {} --token {}", first.grpc(), first.cli.ok_when_answered(&token).out.trim());
    let third = Machine::new();
    assert!(third.refused(&join).contains(OFF));
    ready(third.start(&format!("{join} --set {OFF}")));
}

#[test]
fn a_lone_node_needs_no_listener_without_a_login() {
    let (cli, kafka) = (Cli::nowhere(), free_addr());
    let ports =
        format!("--listen SASL_PLAINTEXT://{kafka} --coordinator-listen {} --http {}", free_addr(), free_addr());
    let _node = ready(cli.start(&format!("start --data-dir {}/data {ports}", cli.home().display())));
    assert!(Cli::at(&kafka).run("topic list").err.contains("needs a login"));
}

#[test]
fn no_client_of_a_lone_node_counts_as_a_broker() {
    let machine = Machine::new();
    for (choice, is_denied) in [("auto", true), ("off", false)] {
        let node = ready(machine.start(&format!("--set authorizer.enable=true --set node.authentication={choice}")));
        // An Inspect request that only brokers may send, about the group `g`.
        let mut conn = Conn::open(&machine.kafka);
        let id = conn.send_parts(1_000, 0, 2, &[Question::LedQueues.code().to_be_bytes()[0], 2, b'g', 0]);
        let response = conn.receive_body(1, id);
        assert_eq!(response[5] == CLUSTER_AUTHORIZATION_FAILED, is_denied, "{choice}: {response:?}");
        stop(node);
    }
}

#[test]
#[allow(clippy::print_stdout, reason = "a test that cannot run says so")]
fn other_users_of_the_machine_get_no_backup_password_or_metrics() {
    if !rustix::process::geteuid().is_root() {
        return println!("not run: a command of another user needs root");
    }
    let (machine, folder) = (Machine::new(), tempfile::tempdir().unwrap());
    let _node = ready(machine.start(""));
    // The other user may be unable to enter the checkout.
    let program = folder.path().join("thalweg");
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    if fs::hard_link(binary(), &program).is_err() {
        assert!(Command::new("cp").arg(binary()).arg(&program).status().unwrap().success());
    }
    let run = |uid: u32, line: &str| -> Output {
        let mut command = tethered(&program);
        command.env_clear().uid(uid).args(line.split(' ')).args(["--coordinators", &machine.grpc()]).output().unwrap()
    };

    for line in ["cluster backup -", "security reset-password admin", "cluster token list"] {
        let denied = run(NOBODY, line);
        assert!(String::from_utf8_lossy(&denied.stderr).contains("its own user and root"), "{line}: {denied:?}");
        assert!(!denied.status.success() && denied.stdout.is_empty(), "{line}: {denied:?}");
        assert!(run(0, line).status.success(), "{line}");
    }
    assert!(run(NOBODY, "coordinator list").status.success());

    for (uid, expected) in [(NOBODY, "403"), (0, "200")] {
        let url = format!("http://127.0.0.1:{}/metrics/topic", machine.http_port);
        let asked = Command::new("curl").uid(uid).args(CURL_STATUS).arg(url).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&asked.stdout), expected, "user {uid}");
    }
}

#[test]
fn a_lone_node_serves_its_metrics_only_to_its_machine() {
    let Some(mut lab) = thalweg_tests::netns::Lab::new(&["10.231.7"]) else { return };
    lab.machine("node", &[(0, "10.231.7.1")]);
    lab.machine("other", &[(0, "10.231.7.2")]);
    let status = |machine: &str, url: &str| {
        let asked = lab.on(machine, "curl").args(CURL_STATUS).arg(url).output();
        String::from_utf8(asked.unwrap().stdout).unwrap()
    };

    for (setting, expected) in [("auto", "403"), ("off", "200")] {
        let folder = tempfile::tempdir().unwrap();
        let line =
            format!("start --listen SASL_PLAINTEXT://0.0.0.0:9092 --http 0.0.0.0:9644 --set http.security={setting}");
        let mut command = lab.on("node", binary());
        command.args(line.split(' ')).args(["--log-level", "error", "--data-dir"]).arg(folder.path());
        let mut node = command.stdout(std::process::Stdio::null()).spawn().unwrap();
        until("the node is ready", || status("other", "http://10.231.7.1:9644/health/ready") == "200");
        let remote =
            ["metrics", "metrics/topic"].map(|page| status("other", &format!("http://10.231.7.1:9644/{page}")));
        let local = status("node", "http://127.0.0.1:9644/metrics/topic");
        node.kill().and_then(|()| node.wait()).unwrap();
        assert_eq!((remote, local.as_str()), ([expected; 2].map(str::to_owned), "200"), "{setting}");
    }
}

/// Method: the other machine has a node of its own, on the same loopback port.
#[test]
fn a_remote_command_says_why_it_cannot_reach_a_lone_nodes_coordinator() {
    let Some(mut lab) = thalweg_tests::netns::Lab::new(&["10.231.8"]) else { return };
    lab.machine("node", &[(0, "10.231.8.1")]);
    lab.machine("other", &[(0, "10.231.8.2")]);
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let ran = lab.on("other", binary()).env("HOME", folder.path()).args(line.split(' ')).output().unwrap();
        (ran.status.success(), String::from_utf8(ran.stderr).unwrap())
    };
    let start = |machine: &str, listen: &str, broker: &str| {
        let mut command = lab.on(machine, binary());
        command
            .args(["start", "--listen", listen, "--log-level", "error", "--data-dir"])
            .arg(folder.path().join(machine));
        let node = command.stdout(std::process::Stdio::null()).spawn().unwrap();
        until("the node is ready", || run(&format!("topic list -b {broker}")).0);
        node
    };
    let assert_explained = |cause: &str| {
        for verb in ["coordinator list", "cluster backup -"] {
            let (is_done, said) = run(&format!("{verb} -b 10.231.8.1:9092"));
            assert!(!is_done && said.contains(cause) && said.contains("run the command on that machine"), "{said}");
        }
    };

    let remote = start("node", "PLAINTEXT://0.0.0.0:9092,SASL_PLAINTEXT://0.0.0.0:9094", "10.231.8.1:9092");
    assert_explained("Connection refused");
    let local = start("other", "127.0.0.1:9092", "127.0.0.1:9092");
    assert_explained("belongs to another cluster");
    for mut node in [remote, local] {
        node.kill().and_then(|()| node.wait()).unwrap();
    }
}

/// Method: the second node is only a broker. The cluster is at the highest level, so a restart is checked too.
#[test]
fn several_nodes_need_a_choice_at_every_start() {
    let (first, second) = (Machine::new(), Machine::new());
    let as_broker = format!("--roles broker --coordinators {}", first.grpc());
    for flags in [format!("--coordinator-peers 1@{},2@{}", first.grpc(), second.grpc()), as_broker.clone()] {
        let refusal = Machine::new().refused(&flags);
        assert!(refusal.contains("a new cluster") && refusal.contains(OFF), "{refusal}");
    }

    let founder = ready(first.start(&format!("--set {OFF}")));
    assert!(second.refused(&as_broker).contains(OFF));
    stop(ready(second.start(&format!("{as_broker} --set {OFF}"))));
    assert!(second.refused(&as_broker).contains(OFF));
    stop(founder);
    assert!(first.refused("").contains(OFF));
}

/// Goal: a founder that has lost its disk still hears its cluster, and founds no second one. Method: its broker keeps calling
/// at an address that only a listener on all addresses has.
#[test]
fn an_empty_node_listens_for_its_cluster_before_it_closes_its_port() {
    let (first, second) = (Machine::new(), Machine::new());
    let founder = ready(first.start(&format!("--set {OFF}")));
    let _broker =
        ready(second.start(&format!("--roles broker --coordinators 127.0.0.2:{} --set {OFF}", first.grpc_port)));
    founder.signal(Signal::KILL);
    drop(founder);
    fs::remove_dir_all(first.cli.home().join("data")).unwrap();

    let log = first.cli.home().join("log");
    let line = format!(
        "start --data-dir {}/data --listen SASL_PLAINTEXT://{} --coordinator-listen 0.0.0.0:{} --http {} \
         --set coordinator.election.timeout.ms=20000",
        first.cli.home().display(),
        first.kafka,
        first.grpc_port,
        free_addr()
    );
    let mut empty = first.cli.command(&line).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
    until("the node hears its cluster", || fs::read_to_string(&log).unwrap().contains("founds no cluster"));
    empty.kill().and_then(|()| empty.wait()).unwrap();
}

/// Goal: a neighbour's cluster cannot take over a new node. Method: it has a missing coordinator at that node's address.
#[test]
fn an_empty_node_follows_another_machine_s_recall_only_with_the_choice() {
    let Some(mut lab) = thalweg_tests::netns::Lab::new(&["10.231.8"]) else { return };
    for id in 1..=3 {
        lab.machine(&format!("n{id}"), &[(0, &format!("10.231.8.{id}"))]);
    }
    let folder = tempfile::tempdir().unwrap();
    let start = |id: u32, name: &str, more: &str| {
        let mut command = lab.on(&format!("n{id}"), binary());
        let line =
            format!("start --coordinator-id {id} --coordinator-listen 0.0.0.0:9093 --http 127.0.0.1:9644 {more}");
        command.args(line.split(' ')).arg("--data-dir").arg(folder.path().join(name));
        let log = fs::File::create(folder.path().join(format!("{name}.log"))).unwrap();
        command.stdout(std::process::Stdio::null()).stderr(log).spawn().unwrap()
    };
    let end = |mut node: std::process::Child| node.kill().and_then(|()| node.wait()).map(drop).unwrap();
    let lists_all = |id: u32| {
        let mut command = lab.on(&format!("n{id}"), binary());
        let listed = command.args(["coordinator", "list", "--coordinators", "127.0.0.1:9093"]).output().unwrap();
        String::from_utf8_lossy(&listed.stdout).lines().filter(|line| line.ends_with(" ok")).count() == 3
    };

    let peers = "--roles coordinator --coordinator-peers 1@10.231.8.1:9093,2@10.231.8.2:9093,3@10.231.8.3:9093";
    let [first, second, third] = [1, 2, 3].map(|id| start(id, &id.to_string(), peers));
    until("the cluster has formed", || lists_all(1));
    end(first);

    let lone = "--listen PLAINTEXT://127.0.0.1:9094,SASL_PLAINTEXT://0.0.0.0:9092";
    let empty = start(1, "empty", &format!("{lone} --set coordinator.election.timeout.ms=20000"));
    until("the node refuses the recall and names the way back", || {
        let log = fs::read_to_string(folder.path().join("empty.log")).unwrap();
        log.contains("cannot tell them from strangers")
    });
    assert!(!lists_all(2));
    end(empty);

    let returned = start(1, "empty", &format!("{lone} --set {OFF}"));
    until("the node is back in the cluster", || lists_all(1));
    [returned, second, third].into_iter().for_each(end);
}

const CURL_STATUS: [&str; 8] = ["-q", "-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"];
const OFF: &str = "node.authentication=off";
const NOBODY: u32 = 65_534;
const CLUSTER_AUTHORIZATION_FAILED: u8 = 31;
