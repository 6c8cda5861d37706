//! Unpacks an archive and runs nodes on it.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::{env, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Map, Value};
use tempfile::TempDir;
use thalweg_tests::node::binary;
use thalweg_tests::wait::until_within;
use thalweg_tests::{Cli, DEADLINE, tethered, until_value};

/// Nodes of the binary under test over one unpacked archive.
pub(super) struct Released {
    dir: TempDir,
    pub expected: Value,
    pub cli: Cli,
    /// The source of a link comes last.
    nodes: Vec<Child>,
    /// Each node gets these besides those of the archive.
    pub flags: Vec<String>,
    /// The killed followers had not stored the last trim, so its records return if one of them leads first.
    pub has_unstored_trim: bool,
    /// The directories store their addresses. Tests that need the same ones take turns by holding this port.
    _turn: TcpListener,
}

#[derive(Clone, Copy)]
pub(super) struct Release {
    pub commit: &'static str,
    /// Its highest feature level.
    pub level: u64,
}

impl Released {
    pub(super) fn unpack(release: Release, archive: &str) -> Released {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs the test"));
        let path = package.join(format!("fixtures/release-{}/{archive}.tar.gz", release.commit));
        let tar = Command::new("tar").args(["--no-same-owner", "-xzf"]).arg(path).current_dir(dir.path()).status();
        assert!(tar.expect("tar starts").success());
        let text = fs::read(dir.path().join("expected.json")).expect("the archive has expected.json");
        let expected: Value = serde_json::from_slice(&text).expect("it is JSON");
        let broker = string(&expected["broker"]);
        let (host, _) = broker.split_once(':').expect("an address has a port");
        // All other tests of these addresses may come first.
        let take_turn = || TcpListener::bind((host, TURN_PORT));
        let turn = until_within(6 * DEADLINE, "this test's turn", take_turn, Result::is_ok).expect("it is bound");
        Released {
            cli: Cli::at(broker),
            dir,
            expected,
            nodes: Vec::new(),
            flags: Vec::new(),
            has_unstored_trim: release.level < LEVEL_OF_STORED_TRIMS && archive == "three-nodes-killed",
            _turn: turn,
        }
    }

    pub(super) fn start(&mut self) {
        let all = array(&self.expected["nodes"]).iter().chain(self.expected.get("link_source"));
        self.nodes = all.map(|flags| self.spawn(flags)).collect();
        let unhealthy = || {
            for node in &mut self.nodes {
                assert_eq!(node.try_wait().expect("it was started here"), None, "a node exited");
            }
            self.cli.run("partition list --unhealthy --format json")
        };
        until_value("healthy partitions", unhealthy, |ran| ran.out.trim() == "[]");
    }

    /// Does not wait for them.
    pub(super) fn start_first(&mut self, count: usize) {
        self.nodes = array(&self.expected["nodes"])[..count].iter().map(|flags| self.spawn(flags)).collect();
    }

    /// The gRPC address of the first node.
    pub(super) fn coordinator(&self) -> &str {
        let mut flags = array(&self.expected["nodes"][0]).iter();
        flags.find_map(|flag| string(flag).strip_prefix("--coordinator-listen=")).expect("the archive names it")
    }

    fn spawn(&self, flags: &Value) -> Child {
        let log = File::options().create(true).append(true).open(self.dir.path().join("log")).expect("a log file");
        let mut command = tethered(binary().canonicalize().expect("the binary exists"));
        command.arg("start").args(array(flags).iter().map(string)).current_dir(self.dir.path());
        // The commits are as old as the archive.
        command.arg("--set=offsets.retention.minutes=100000000").args(&self.flags);
        command.stdout(Stdio::null()).stderr(log).spawn().expect("the binary starts")
    }

    /// Stops the node at `position` in order, and starts it again.
    pub(super) fn restart(&mut self, position: usize) {
        kill_process(Pid::from_child(&self.nodes[position]), Signal::TERM).expect("the node is ours to stop");
        assert!(self.nodes[position].wait().expect("it was started here").success());
        self.nodes[position] = self.spawn(&self.expected["nodes"][position]);
    }

    /// Of all nodes.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Replaces the data directory of the only node by one that is restored from the bucket.
    pub(super) fn restore(&self) {
        fs::remove_dir_all(self.dir.path().join("1")).expect("the archive has this directory");
        Cli::nowhere().ok(&self.located("cluster restore --from file://DIR/bucket --data-dir DIR/1 --yes"));
    }

    pub(super) fn kill(&mut self) {
        for mut node in self.nodes.drain(..) {
            // Fails only for a process that has exited.
            let _ = node.kill();
            let _ = node.wait();
        }
    }

    pub(super) fn level(&self) -> u64 {
        let line = format!("cluster upgrade status --coordinators {}", self.coordinator());
        self.json(&self.as_admin(&line))["level"].as_u64().expect("a number")
    }

    /// Adds the flags that a command needs for the gRPC port of this cluster.
    pub(super) fn as_admin(&self, line: &str) -> String {
        self.expected["admin_flags"].as_str().map_or(line.to_owned(), |flags| format!("{line} {}", self.located(flags)))
    }

    /// Replaces `DIR` with the path of the unpacked archive.
    pub(super) fn located(&self, line: &str) -> String {
        line.replace("DIR", self.dir.path().to_str().expect("the path is text"))
    }

    pub(super) fn until_ok(&self, line: &str) -> String {
        self.cli.run_until(line, |ran| ran.code == 0).out
    }

    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.until_ok(&format!("{line} --format json"))).expect("the output is JSON")
    }
}

impl Drop for Released {
    #[allow(clippy::print_stderr, reason = "the nodes' log explains a failure")]
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

pub(super) fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}

pub(super) fn array(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

pub(super) fn object(value: &Value) -> &Map<String, Value> {
    value.as_object().expect("an object")
}

const LEVEL_OF_STORED_TRIMS: u64 = 9;
const TURN_PORT: u16 = 17491;
