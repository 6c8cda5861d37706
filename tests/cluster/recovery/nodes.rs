//! Three nodes with both roles, set up in one of the ways that the manual describes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::rc::Rc;
use std::thread;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use thalweg_tests::calls::init_producer_id;
use thalweg_tests::group::stable_group_on;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::page::Deployment;
use thalweg_tests::{Cli, Conn, tethered, until, until_some};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Fixed ids and peers, as in the Helm chart.
    Static,
    /// Node 1 starts alone, and the others join with a token.
    Token,
    /// As `Token`, with the files of `thalweg security init`.
    Secured,
}

/// Nodes 1 to 3 have both roles. Node 4 is only a broker, and does not run at first.
pub(crate) struct Nodes {
    pub shape: Shape,
    pub dir: TempDir,
    pub kafka: BTreeMap<usize, String>,
    pub grpc: BTreeMap<usize, String>,
    /// Each later start gets these with `--set`.
    pub settings: Vec<&'static str>,
    /// Each later start gets this with `--instance`.
    pub instance: Option<&'static str>,
    /// Each later start gets these in its environment.
    pub variables: Vec<(&'static str, &'static str)>,
    /// Has the profile of an administrator.
    cli: Rc<Cli>,
    running: BTreeMap<usize, Child>,
}

impl Nodes {
    pub(crate) fn with_data() -> Nodes {
        Nodes::with_topic(Shape::Static, "t")
    }

    /// The topic has the records a and b on nodes 1 to 3, and group `g` has read a.
    pub(crate) fn with_topic(shape: Shape, topic: &str) -> Nodes {
        Nodes::with_settings(shape, topic, Vec::new())
    }

    pub(crate) fn with_settings(shape: Shape, topic: &str, settings: Vec<&'static str>) -> Nodes {
        let mut nodes = Nodes::configured(shape);
        nodes.settings = settings;
        let cli = nodes.cli();
        for id in 1..=3 {
            nodes.start(id);
            // One at a time, so that the assigned ids are the nodes' numbers.
            if shape != Shape::Static {
                nodes.until("a new broker", |nodes| nodes.json("broker list").as_array().map(Vec::len) == Some(id));
            }
            if shape != Shape::Static && id == 1 {
                let create = format!("cluster token create --out {}", nodes.path("token").display());
                nodes.until("a token", |_| cli.run(&create).code == 0);
            }
        }
        nodes.until("three brokers", |_| cli.run(&format!("topic create {topic} -r 3 --if-not-exists")).code == 0);
        nodes.await_voters();
        nodes.until("the order of replicas", |_| cli.run(&format!("partition move {topic}:0 --to 1,2,3")).code == 0);
        cli.ok_with(&format!("topic produce {topic}"), b"a\nb\n");
        assert_eq!(cli.ok(&format!("topic consume {topic} -G g -c 1")).out, "a\n");
        nodes
    }

    fn configured(shape: Shape) -> Nodes {
        let addresses = || (1..=4).map(|id| (id, free_addr())).collect();
        let (dir, cli) = (tempfile::tempdir().unwrap(), Rc::new(Cli::nowhere()));
        let (settings, running) = (Vec::new(), BTreeMap::new());
        let nodes = Nodes {
            shape,
            dir,
            kafka: addresses(),
            grpc: addresses(),
            settings,
            instance: None,
            variables: Vec::new(),
            cli,
            running,
        };
        let mut profile = format!("profile create test -b {}", Vec::from_iter(nodes.kafka.values().cloned()).join(","));
        if shape == Shape::Secured {
            let dir = nodes.path("thalweg-security").display().to_string();
            nodes.cli.ok(&format!("security init --dir {dir} --no-profile"));
            profile += &format!(
                " --tls-ca {dir}/ca.pem --tls-cert {dir}/admin.pem --tls-key {dir}/admin.key --sasl-user admin \
                 --sasl-password-file {dir}/admin.password"
            );
        }
        nodes.cli.ok(&profile);
        for id in 1..=4 {
            let times = "group.initial.rebalance.delay.ms = 0\nbroker.heartbeat.interval.ms = 500\n";
            fs::write(nodes.config(id), nodes.config_text(id) + times).unwrap();
        }
        nodes
    }

    /// Ends within the table of properties.
    fn config_text(&self, id: usize) -> String {
        let (kafka, grpc, http) = (&self.kafka[&id], &self.grpc[&id], free_addr());
        let mut text = if id == 4 { "roles = ['broker']\n".to_owned() } else { String::new() };
        if self.shape == Shape::Secured {
            let file = self.path(if id == 1 { "thalweg-security/thalweg.toml" } else { "thalweg-security/join.toml" });
            let given = fs::read_to_string(file).unwrap().replace("127.0.0.1:9092", kafka);
            return text + &given.replace("127.0.0.1:9093", grpc).replace("127.0.0.1:9644", &http);
        }
        if self.shape == Shape::Static {
            let voters = Vec::from_iter(self.grpc.values().take(3));
            let peers = Vec::from_iter((1..).zip(&voters).map(|(id, address)| format!("{id}@{address}")));
            text += &format!("data_dir = '{}'\nbroker.id = {id}\n", self.data(id).display());
            text += &match id {
                4 => format!("broker.coordinators = {voters:?}\n"),
                _ => format!("coordinator.id = {id}\ncoordinator.peers = {peers:?}\n"),
            };
        }
        format!(
            "{text}coordinator.listen = '{grpc}'\nbroker.listen = ['{kafka}']\nhttp.listen = '{http}'\n\
             [properties]\nauthorizer.enable = true\nsuper.users = 'User:ANONYMOUS'\n"
        )
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn data(&self, id: usize) -> PathBuf {
        self.path(&id.to_string())
    }

    pub(crate) fn config(&self, id: usize) -> PathBuf {
        self.data(id).with_extension("toml")
    }

    pub(crate) fn log(&self, id: usize) -> String {
        fs::read_to_string(self.data(id).with_extension("log")).unwrap_or_default()
    }

    pub(crate) fn cli(&self) -> Rc<Cli> {
        Rc::clone(&self.cli)
    }

    /// The node's usual command, which is the same for every start.
    pub(crate) fn command(&self, id: usize) -> Command {
        let mut command = tethered(binary());
        command.args(["start", "--config"]).arg(self.config(id)).arg("--data-dir").arg(self.data(id));
        if self.shape != Shape::Static && id > 1 {
            command.args(["--join", &self.grpc[&1], "--token-file"]).arg(self.path("token"));
        }
        command.envs(self.variables.iter().copied());
        command.args(self.instance.iter().flat_map(|instance| ["--instance", instance]));
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting])).stdin(Stdio::null());
        command
    }

    pub(crate) fn start(&mut self, id: usize) {
        let log = File::options().create(true).append(true).open(self.data(id).with_extension("log")).unwrap();
        self.running.insert(id, self.command(id).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    pub(crate) fn stop(&mut self, id: usize) {
        let mut child = self.running.remove(&id).unwrap();
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        assert!(child.wait().unwrap().success(), "node {id} stops cleanly");
    }

    /// Returns the last line of the node's log.
    pub(crate) fn await_exit(&mut self, id: usize) -> String {
        until_some(&format!("the exit of node {id}"), || self.running.get_mut(&id).unwrap().try_wait().unwrap());
        self.running.remove(&id);
        self.log(id).lines().last().unwrap_or_default().to_owned()
    }

    /// As [`Nodes::await_exit`], and the exit is a success.
    pub(crate) fn await_removal(&mut self, id: usize) -> String {
        let status = until_some("the exit", || self.running.get_mut(&id).unwrap().try_wait().unwrap());
        assert!(status.success(), "node {id} exits with {status}");
        self.await_exit(id)
    }

    pub(crate) fn await_voters(&mut self) {
        self.until("three voters", |nodes| {
            let listed = nodes.json("coordinator list");
            listed["coordinators"].as_array().into_iter().flatten().filter(|node| node["voter"] == true).count() == 3
        });
    }

    /// Null while the command fails.
    pub(crate) fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.cli.run(&format!("{words} --format json")).out).unwrap_or_default()
    }

    pub(crate) fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.running.remove(&id) {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// A node that can take the lead is a voter and has every entry.
    pub(crate) fn start_and_await_rebuild(&mut self, ids: &[usize]) {
        // A node with fixed peers asks for its vote; one that joined by token is given it.
        let promotions = |nodes: &Nodes| {
            let logs: String = (1..=3).map(|id| nodes.log(id)).collect();
            logs.matches("has become a voter").count() + logs.matches("changed who coordinates").count()
        };
        let before = promotions(self);
        ids.iter().for_each(|id| self.start(*id));
        self.until("a promotion", |nodes| promotions(nodes) > before);
        for id in ids {
            let leads = format!("coordinator {id} leads");
            self.until(&leads, |nodes| nodes.cli().run(&format!("coordinator transfer {id}")).err.contains(&leads));
        }
    }

    pub(crate) fn await_isr(&mut self, topic: &str, count: usize) {
        self.until(&format!("{count} in sync for {topic}"), |nodes| {
            let partition = nodes.partition(topic);
            partition["leader"].is_number() && partition["isr"].as_array().is_some_and(|isr| isr.len() == count)
        });
    }

    /// Fails if a node exits meanwhile.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, is_done: impl Fn(&Nodes) -> bool) {
        until(what, || {
            if is_done(self) {
                return true;
            }
            for (id, child) in &mut self.running {
                assert_eq!(child.try_wait().unwrap(), None, "node {id} exited during the wait for {what}");
            }
            false
        });
    }

    /// Partition 0; null while the topic cannot be described.
    pub(crate) fn partition(&self, topic: &str) -> Value {
        self.json(&format!("topic describe {topic}"))[0]["partitions"][0].clone()
    }

    pub(crate) fn read(&self, words: &str) -> String {
        self.cli().ok(&format!("topic consume {words} -e")).out
    }

    /// A new producer id, a new generation of a group that no backup has, and the leader epoch of a partition that has moved.
    pub(crate) fn counters(&self) -> [i64; 3] {
        let mut conn = Conn::open(&self.kafka[&4]);
        let producer_id = init_producer_id(&mut conn).0;
        let generation = stable_group_on(conn, "newer").generation;
        [producer_id, generation.into(), self.partition("moved")["leader_epoch"].as_i64().unwrap()]
    }
}

impl Deployment for Nodes {
    fn prepare(&self, shell: &mut Command) {
        shell.current_dir(self.dir.path()).env("HOME", self.cli.home());
    }

    fn until(&mut self, what: &str, is_done: impl Fn(&Nodes) -> bool) {
        Nodes::until(self, what, is_done);
    }
}

impl Drop for Nodes {
    #[allow(clippy::print_stderr, reason = "the kept files explain a failure")]
    fn drop(&mut self) {
        (1..=4).for_each(|id| self.kill(id));
        if thread::panicking() {
            self.dir.disable_cleanup(true);
            eprintln!("the nodes' directory is kept: {}", self.dir.path().display());
        }
    }
}

pub(crate) fn newest(store: &Path, extension: &str) -> PathBuf {
    let paths = fs::read_dir(store.join("db")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|found| found == extension)).max().unwrap()
}

/// In the first record of a write-ahead log, or the first block of a table.
pub(crate) fn flip(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[10] ^= 1;
    fs::write(path, bytes).unwrap();
}

pub(crate) fn copy(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}
