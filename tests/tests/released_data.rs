//! Data directories written by release a486749 open with all their records, configs and group offsets.
//!
//! `tests/fixtures/release-a486749/make` wrote the archives. Each holds the directories and an `expected.json`.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use kafka_protocol::messages::FindCoordinatorRequest;
use serde_json::{Map, Value};
use tempfile::TempDir;
use thalweg_tests::node::binary;
use thalweg_tests::{Cli, Conn};

#[test]
fn one_stopped_node_opens() {
    opens_whole("one-node-stopped");
}

#[test]
fn one_killed_node_opens() {
    opens_whole("one-node-killed");
}

#[test]
fn three_stopped_nodes_open() {
    opens_whole("three-nodes-stopped");
}

#[test]
fn three_killed_nodes_open() {
    opens_whole("three-nodes-killed");
}

#[test]
fn transactions_are_refused_with_the_remedy_until_finalize() {
    let mut cluster = Released::unpack("one-node-stopped");
    cluster.start();
    let mut conn = Conn::open(string(&cluster.expected["broker"]));
    let request = FindCoordinatorRequest::default().with_key("id".into()).with_key_type(1);
    for (version, code) in [(2, 53), (3, 35)] {
        let response = conn.call(version, &request);
        assert_eq!(response.error_code, code);
        assert!(response.error_message.is_some_and(|message| message.contains("thalweg cluster upgrade finalize")));
    }
    cluster.until_ok("cluster upgrade finalize");
    until(|| conn.call(3, &request).error_message.map_or(Ok(()), |message| Err(message.to_string())));
}

#[test]
fn compaction_waits_for_finalize() {
    let mut cluster = Released::unpack("one-node-stopped");
    cluster.start();
    let cli = &cluster.cli;
    cli.ok("topic create keyed -p 1 -c cleanup.policy=compact");
    cli.ok_with("topic produce keyed -k a", b"1\n2\n");
    assert!(cli.run("topic compact keyed").err.contains("thalweg cluster upgrade finalize"));
    assert!(cli.ok("topic why-kept keyed").out.contains("thalweg cluster upgrade finalize"));
    assert_eq!(cli.ok("topic consume keyed -e").out, "1\n2\n");
    cluster.until_ok("cluster upgrade finalize");
    cluster.until_ok("topic compact keyed");
    assert_eq!(cli.ok("topic consume keyed -e").out, "2\n");
}

/// Checks the contents at the release's level, and again after new records, `finalize` and a kill of all nodes.
fn opens_whole(archive: &str) {
    let mut cluster = Released::unpack(archive);
    cluster.start();
    assert_eq!(cluster.json("cluster upgrade status")["level"], RELEASE_LEVEL);
    cluster.check();

    cluster.append_to_every_partition();
    cluster.until_ok("cluster upgrade finalize");
    cluster.kill();
    cluster.start();
    assert!(cluster.json("cluster upgrade status")["level"].as_u64() > Some(RELEASE_LEVEL));
    cluster.check();
}

/// Nodes of the binary under test over one unpacked archive.
struct Released {
    dir: TempDir,
    expected: Value,
    cli: Cli,
    nodes: Vec<Child>,
    /// The killed followers had not stored the last trim, so its records return if one of them leads first.
    has_unstored_trim: bool,
    /// The directories store their addresses. Tests that need the same ones take turns by holding this port.
    _turn: TcpListener,
}

impl Released {
    fn unpack(archive: &str) -> Released {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs the test"));
        let path = package.join(format!("fixtures/release-a486749/{archive}.tar.gz"));
        let tar = Command::new("tar").args(["--no-same-owner", "-xzf"]).arg(path).current_dir(dir.path()).status();
        assert!(tar.expect("tar starts").success());
        let text = fs::read(dir.path().join("expected.json")).expect("the archive has expected.json");
        let expected: Value = serde_json::from_slice(&text).expect("it is JSON");
        let broker = string(&expected["broker"]);
        let (host, _) = broker.split_once(':').expect("an address has a port");
        let turn = until(|| TcpListener::bind((host, TURN_PORT)).map_err(|error| error.to_string()));
        Released {
            cli: Cli::at(broker),
            dir,
            expected,
            nodes: Vec::new(),
            has_unstored_trim: archive == "three-nodes-killed",
            _turn: turn,
        }
    }

    fn start(&mut self) {
        let program = binary().canonicalize().expect("the binary exists");
        for flags in array(&self.expected["nodes"]) {
            let log = File::options().create(true).append(true).open(self.dir.path().join("log")).expect("a log file");
            let mut command = Command::new(&program);
            command.arg("start").args(array(flags).iter().map(string)).current_dir(self.dir.path());
            // The commits are as old as the archive.
            command.arg("--set=offsets.retention.minutes=100000000");
            self.nodes.push(command.stdout(Stdio::null()).stderr(log).spawn().expect("the binary starts"));
        }
        until(|| {
            for node in &mut self.nodes {
                assert_eq!(node.try_wait().expect("it was started here"), None, "a node exited");
            }
            let ran = self.cli.run("partition list --unhealthy --format json");
            if ran.out.trim() == "[]" { Ok(()) } else { Err(format!("{ran:?}")) }
        });
    }

    fn kill(&mut self) {
        for mut node in self.nodes.drain(..) {
            // Fails only for a process that has exited.
            let _ = node.kill();
            let _ = node.wait();
        }
    }

    fn check(&self) {
        let topics = object(&self.expected["topics"]);
        let listed = self.json("topic list");
        let mut names: Vec<&str> = topics.keys().map(String::as_str).collect();
        names.sort_unstable();
        assert_eq!(array(&listed).iter().map(|topic| string(&topic["topic"])).collect::<Vec<_>>(), names);
        for (topic, expected) in topics {
            let described = self.json(&format!("topic describe {topic}"));
            assert_eq!(array(&described[0]["partitions"]).len(), array(&expected["partitions"]).len(), "{topic}");
            for (key, value) in object(&expected["configs"]).iter().chain(object(&self.expected["inherited_configs"])) {
                let config = array(&described[0]["configs"]).iter().find(|config| config["name"] == **key);
                assert_eq!(config.map(|config| &config["value"]), Some(value), "{key} of {topic}");
            }
        }
        for (group, offsets) in object(&self.expected["groups"]) {
            let described = self.json(&format!("group describe {group}"));
            let partitions = array(&described[0]["partitions"]).iter();
            assert_eq!(&partitions.map(|one| one["committed_offset"].clone()).collect::<Value>(), offsets, "{group}");
        }
        for node in 1..=self.nodes.len() {
            if self.nodes.len() > 1 {
                self.until_ok(&format!("partition transfer-leader {} --to {node}", names.join(" ")));
            }
            self.check_records(node);
        }
    }

    fn check_records(&self, leader: usize) {
        for (topic, expected) in object(&self.expected["topics"]) {
            for (partition, records) in array(&expected["partitions"]).iter().enumerate() {
                let read =
                    self.until_ok(&format!("topic consume {topic} -p {partition} -o beginning -e -f %o|%k:%s\n"));
                let is_untrimmed = self.has_unstored_trim && topic == "trimmed" && read.starts_with("14|");
                let kept = read.lines().skip(if is_untrimmed { 7 } else { 0 });
                let read: Value = kept.map(|line| line.replacen('|', " ", 1)).collect();
                assert_eq!(&read, records, "{topic}-{partition} on node {leader}");
            }
        }
    }

    fn append_to_every_partition(&mut self) {
        for (topic, expected) in self.expected["topics"].as_object_mut().expect("an object") {
            for (partition, records) in expected["partitions"].as_array_mut().expect("an array").iter_mut().enumerate()
            {
                self.cli.ok_with(&format!("topic produce {topic} -p {partition} -K :"), b"new:record\n");
                let last = array(records).last().and_then(|line| string(line).split(' ').next()?.parse::<u64>().ok());
                let line = format!("{} new:record", last.map_or(0, |last| last + 1));
                records.as_array_mut().expect("an array").push(line.into());
            }
        }
    }

    fn until_ok(&self, line: &str) -> String {
        until(|| {
            let ran = self.cli.run(line);
            if ran.code == 0 { Ok(ran.out) } else { Err(format!("{line}: {ran:?}")) }
        })
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.until_ok(&format!("{line} --format json"))).expect("the output is JSON")
    }
}

impl Drop for Released {
    #[allow(clippy::print_stderr, reason = "the nodes' log explains a failure")]
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.dir.path().join("log")).unwrap_or_default());
        }
    }
}

fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(Instant::now() < deadline, "{why}"),
        }
        thread::sleep(Duration::from_millis(200));
    }
}

fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn array(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn object(value: &Value) -> &Map<String, Value> {
    value.as_object().expect("an object")
}

const RELEASE_LEVEL: u64 = 7;
const TURN_PORT: u16 = 17491;
const DEADLINE: Duration = Duration::from_secs(300);
