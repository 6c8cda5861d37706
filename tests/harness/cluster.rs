//! A cluster of processes of our binary: coordinators and brokers around them, on loopback.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use kafka_protocol::messages::MetadataResponse;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tempfile::TempDir;

use crate::calls::{metadata, until_current};
use crate::cli::Cli;
use crate::node::{binary, free_addr, http_get, wait_for_ready};
use crate::relay::Relay;
use crate::{Conn, ErrorCode, tethered, until_some, until_value, variables};

/// Dropped: every process is killed, and the directory removed unless the test failed.
pub struct Cluster {
    coordinators: Vec<Process>,
    brokers: Vec<Process>,
    following: Following,
    /// The end of each broker's file: the coordinators and the properties.
    broker_settings: String,
    /// Gives a further section for each node's file.
    section: fn() -> String,
    dir: Option<TempDir>,
}

/// The addresses of the brokers that follow the coordinators when they run: all but the paused and the relayed ones.
#[derive(Clone, Default)]
pub(crate) struct Following(Arc<Mutex<BTreeSet<String>>>);

/// One node.
struct Process {
    child: Child,
    config: PathBuf,
    addr: String,
}

impl Cluster {
    /// One coordinator. `properties` of every node, as `key = value` lines of TOML.
    pub fn start(brokers: usize, properties: &[&str]) -> Cluster {
        Cluster::start_with(1, brokers, properties)
    }

    /// Broker at position `n` has the id `n + 1`.
    pub fn start_with(coordinators: usize, brokers: usize, properties: &[&str]) -> Cluster {
        Cluster::start_with_variables(coordinators, brokers, properties, &[])
    }

    /// Every node gets these environment variables, such as [`crate::S3::variables`]. Restarts keep them.
    pub fn start_with_variables(
        coordinators: usize,
        brokers: usize,
        properties: &[&str],
        variables: &[(String, String)],
    ) -> Cluster {
        Cluster::launch(coordinators, brokers, properties, variables, String::new)
    }

    /// Every node serves the schema registry; see [`Cluster::registry_url`].
    pub fn start_with_registries(coordinators: usize, brokers: usize, properties: &[&str]) -> Cluster {
        let section = || format!("{REGISTRY_SECTION}{}'\n", free_addr());
        Cluster::launch(coordinators, brokers, properties, &[], section)
    }

    fn launch(
        coordinators: usize,
        brokers: usize,
        properties: &[&str],
        variables: &[(String, String)],
        section: fn() -> String,
    ) -> Cluster {
        let dir = tempfile::tempdir().expect("a temporary directory");
        variables::store(dir.path(), variables);
        let properties = format!("[properties]\n{}\n", properties.join("\n"));
        let rpcs: Vec<String> = (0..coordinators).map(|_| free_addr()).collect();
        let peers: Vec<String> = (1..).zip(&rpcs).map(|(id, rpc)| format!("'{id}@{rpc}'")).collect();
        let peers = if coordinators == 1 { String::new() } else { format!("peers = [{}]\n", peers.join(", ")) };
        let coordinator = |(id, rpc): (usize, &String)| {
            let config = format!("roles = ['coordinator']\n[coordinator]\nid = {id}\nlisten = '{rpc}'\n{peers}");
            Process::begin(dir.path(), &format!("coordinator-{id}"), rpc, &(config + &properties + &section()))
        };
        // Several wait for each other.
        let coordinators: Vec<_> = (1..).zip(&rpcs).map(coordinator).collect();
        let coordinators = coordinators.into_iter().map(Starting::until_ready).collect();
        let rpcs: Vec<String> = rpcs.iter().map(|rpc| format!("'{rpc}'")).collect();
        let broker_settings = format!("coordinators = [{}]\n{properties}", rpcs.join(", "));
        let following = Following::default();
        let mut cluster =
            Cluster { brokers: Vec::new(), coordinators, following, broker_settings, section, dir: Some(dir) };
        for _ in 0..brokers {
            cluster.add_broker();
        }
        // Each broker knows the others.
        cluster.until_applied();
        cluster
    }

    /// Starts a broker with the next id, and returns its position.
    pub fn add_broker(&mut self) -> usize {
        let (position, addr) = (self.brokers.len(), free_addr());
        let own = format!("roles = ['broker']\n[broker]\nid = {}\nlisten = ['{addr}']\n", position + 1);
        let config = own + &self.broker_settings + &(self.section)();
        let dir = self.dir.as_ref().expect("only a drop takes it").path();
        self.brokers.push(Process::begin(dir, &format!("broker-{position}"), &addr, &config).until_ready());
        self.following.lock().insert(addr);
        position
    }

    /// A user of all brokers. A command that changes metadata returns only when every running broker has applied the change.
    ///
    /// A test of what a broker does while it is behind takes [`Cli::at`] instead.
    pub fn cli(&self) -> Cli {
        let mut cli = Cli::at(&self.addrs());
        cli.following = self.following.clone();
        cli
    }

    /// Waits until every running node has applied what the leading coordinator has committed. Needs a quorum.
    ///
    /// Leaves out brokers that are paused or behind a [`Relay`].
    #[track_caller]
    pub fn until_applied(&self) {
        // This also waits for a leader, which then has the highest index.
        self.following.until_current();
        let indexes = || Vec::from_iter(self.coordinators.iter().filter_map(Process::applied_index));
        let index = indexes().into_iter().max().unwrap_or(0);
        until_value(&format!("all coordinators apply {index}"), indexes, |all| all.iter().all(|one| *one >= index));
    }

    /// For `--coordinators`.
    pub fn coordinator_addrs(&self) -> String {
        Vec::from_iter(self.coordinators.iter().map(|process| process.addr.as_str())).join(",")
    }

    /// As clients are given it.
    pub fn addrs(&self) -> String {
        self.brokers.iter().map(|broker| broker.addr.as_str()).collect::<Vec<_>>().join(",")
    }

    pub fn addr(&self, broker: usize) -> &str {
        &self.brokers[broker].addr
    }

    /// The process ids of the coordinators and brokers that run.
    pub fn pids(&mut self) -> Vec<u32> {
        let nodes = self.coordinators.iter_mut().chain(&mut self.brokers);
        nodes.filter_map(|node| matches!(node.child.try_wait(), Ok(None)).then(|| node.child.id())).collect()
    }

    /// The response to a GET on a broker's HTTP port.
    pub fn http_get(&self, broker: usize, path: &str) -> String {
        http_get(&self.brokers[broker].http_addr(), path)
    }

    pub fn registry_url(&self, broker: usize) -> String {
        self.brokers[broker].registry_url()
    }

    pub fn registry_url_of_coordinator(&self, position: usize) -> String {
        self.coordinators[position].registry_url()
    }

    /// To any broker that answers.
    pub fn conn(&self) -> Conn {
        let alive = self.brokers.iter().find(|broker| TcpStream::connect(&broker.addr).is_ok());
        Conn::open(&alive.expect("a broker answers").addr)
    }

    /// The position of the broker with this address among [`Cluster::addrs`].
    fn position(&self, addr: &str) -> Option<usize> {
        self.brokers.iter().position(|broker| broker.addr == addr)
    }

    fn metadata(&self, topic: &str) -> MetadataResponse {
        metadata(&mut self.conn(), 9, Some(&[topic]), false)
    }

    /// The leader of partition 0 of `topic`.
    pub fn leader(&self, topic: &str) -> Option<usize> {
        self.leader_by(&mut self.conn(), topic)
    }

    fn leader_by(&self, conn: &mut Conn, topic: &str) -> Option<usize> {
        let answer = metadata(conn, 9, Some(&[topic]), false);
        let leader = answer.topics.first()?.partitions.first()?.leader_id;
        let broker = answer.brokers.iter().find(|broker| broker.node_id == leader)?;
        self.position(&format!("{}:{}", broker.host, broker.port))
    }

    /// The leader of partition 0 of `topic`, as soon as that broker says so itself. Others may name it before it has
    /// opened the log.
    pub fn until_led(&self, topic: &str) -> usize {
        let agrees = |leader: &usize| {
            let addr = &self.brokers[*leader].addr;
            TcpStream::connect(addr).is_ok() && self.leader_by(&mut Conn::open(addr), topic) == Some(*leader)
        };
        until_some(&format!("a leader of {topic}"), || self.leader(topic).filter(agrees))
    }

    /// Waits until `count` replicas of partition 0 are in sync and one leads, and every running broker knows it.
    #[track_caller]
    pub fn until_in_sync(&self, topic: &str, count: usize) {
        self.until_applied();
        let partition = || self.metadata(topic).topics.first().and_then(|topic| topic.partitions.first()).cloned();
        until_value(&format!("{count} replicas of {topic} in sync"), partition, |partition| {
            partition
                .as_ref()
                .is_some_and(|one| one.error_code == ErrorCode::None.code() && one.isr_nodes.len() == count)
        });
        self.until_applied();
    }

    /// SIGKILL.
    pub fn kill(&mut self, broker: usize) {
        self.brokers[broker].kill();
    }

    /// SIGSTOP: it answers nothing, and others notice only in time. Ended by [`Cluster::resume`] or [`Cluster::kill`].
    pub fn pause(&self, broker: usize) {
        self.following.lock().remove(&self.brokers[broker].addr);
        pause(&self.brokers[broker].child);
    }

    /// SIGCONT.
    pub fn resume(&self, broker: usize) {
        let pid = Pid::from_raw(self.brokers[broker].child.id() as i32).expect("a process id is not zero");
        kill_process(pid, Signal::CONT).expect("the node is ours to resume");
        self.following.lock().insert(self.brokers[broker].addr.clone());
    }

    /// SIGTERM; the exit code.
    pub fn stop(&mut self, broker: usize) -> Option<i32> {
        self.brokers[broker].stop()
    }

    /// SIGKILL to whichever coordinator leads; its position.
    pub fn kill_leading_coordinator(&mut self) -> usize {
        let position = self.leading_coordinator();
        self.coordinators[position].kill();
        position
    }

    /// SIGSTOP to whichever coordinator leads; its position.
    pub fn pause_leading_coordinator(&self) -> usize {
        let position = self.leading_coordinator();
        pause(&self.coordinators[position].child);
        position
    }

    /// Its position, by `thalweg coordinator list`.
    fn leading_coordinator(&self) -> usize {
        let rpcs: Vec<&str> = self.coordinators.iter().map(|process| process.addr.as_str()).collect();
        let line = format!("coordinator list --coordinators {}", rpcs.join(","));
        let leader = until_some("a leading coordinator", || {
            let listed = Cli::nowhere().json_if_answered(&line)?;
            listed["coordinators"].as_array()?.iter().find(|node| node["leader"] == true).cloned()
        });
        rpcs.iter().position(|rpc| leader["address"] == *rpc).expect("it is one of ours")
    }

    /// Restarts a broker so that it reaches the first coordinator through a [`Relay`].
    pub fn relay_coordinator(&mut self, broker: usize) -> Relay {
        let (direct, process) = (&self.coordinators[0].addr, &mut self.brokers[broker]);
        let relay = Relay::to(direct);
        let config = fs::read_to_string(&process.config).expect("a configuration file");
        let config = config.replace(&format!("'{direct}'"), &format!("'{}'", relay.addr()));
        fs::write(&process.config, config).expect("a configuration file");
        process.stop();
        process.restart();
        self.following.lock().remove(&process.addr);
        relay
    }

    /// SIGKILL.
    pub fn kill_coordinator(&mut self, position: usize) {
        self.coordinators[position].kill();
    }

    pub fn restart_coordinator(&mut self, position: usize) {
        self.coordinators[position].restart();
    }

    pub fn log_dir(&self, broker: usize) -> PathBuf {
        self.brokers[broker].config.with_extension("").join("logs")
    }

    /// Whether the broker's disk holds partition 0 of `topic`.
    pub fn has_log(&self, broker: usize, topic: &str) -> bool {
        self.brokers[broker].config.with_extension("").join(format!("logs/{topic}-0")).exists()
    }

    /// After [`Cluster::kill`] or [`Cluster::stop`]: another disk, an empty one.
    pub fn replace_disk(&self, broker: usize) {
        fs::remove_dir_all(self.brokers[broker].config.with_extension("")).expect("the directory is ours to remove");
    }

    /// After [`Cluster::kill`] or [`Cluster::stop`]: again, over the same directory, until it serves.
    pub fn restart(&mut self, broker: usize) {
        self.brokers[broker].restart();
        self.following.lock().insert(self.brokers[broker].addr.clone());
    }

    /// Restarts a broker with other properties than the cluster was started with.
    pub fn restart_with(&mut self, broker: usize, properties: &[&str]) {
        let path = &self.brokers[broker].config;
        let config = fs::read_to_string(path).expect("a configuration file");
        let (head, rest) = config.split_once("[properties]\n").expect("every file has properties");
        let (_, tail) = rest.split_once("\n[").expect("the HTTP section comes last");
        let config = format!("{head}[properties]\n{}\n[{tail}", properties.join("\n"));
        fs::write(path, config).expect("a configuration file");
        self.stop(broker);
        self.restart(broker);
        self.until_applied();
    }

    /// Restarts a broker with these in `broker.log_dirs`.
    pub fn restart_with_log_dirs(&mut self, broker: usize, dirs: &[&Path]) {
        let path = &self.brokers[broker].config;
        let config = fs::read_to_string(path).expect("a configuration file");
        let config = Vec::from_iter(config.lines().filter(|line| !line.starts_with("log_dirs"))).join("\n");
        let config = config.replacen("[broker]\n", &format!("[broker]\nlog_dirs = {dirs:?}\n"), 1);
        fs::write(path, config + "\n").expect("a configuration file");
        self.stop(broker);
        self.restart(broker);
        self.until_applied();
    }

    /// Kills every node, empties its disk, runs `cluster restore --from` for the first coordinator, and starts all again.
    pub fn wipe_and_restore(&mut self, url: &str) {
        for process in self.brokers.iter_mut().chain(&mut self.coordinators) {
            process.kill();
            fs::remove_dir_all(process.config.with_extension("")).expect("the directory is ours to remove");
        }
        let config = &self.coordinators[0].config;
        let cli = Cli::nowhere().with_variables(variables::beside(config));
        cli.ok(&format!("cluster restore --from {url} --config {} --yes", config.display()));
        self.coordinators.iter_mut().chain(&mut self.brokers).for_each(Process::restart);
    }

    /// The bytes of partition 0's only segment on one broker's disk.
    pub fn segment(&self, broker: usize, topic: &str) -> Vec<u8> {
        let dir = self.brokers[broker].config.with_extension("");
        let path = dir.join(format!("logs/{topic}-0/00000000000000000000.log"));
        fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
    }
}

impl Following {
    pub(crate) fn until_current(&self) {
        let addrs = self.lock().clone();
        addrs.iter().for_each(|addr| until_current(addr));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A node that has not said `ready` yet.
struct Starting {
    child: Child,
    config: PathBuf,
    addr: String,
}

impl Starting {
    fn until_ready(self) -> Process {
        Process { child: until_ready(self.child, &self.config), config: self.config, addr: self.addr }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.brokers.iter_mut().chain(&mut self.coordinators) {
            process.kill();
        }
        if thread::panicking()
            && let Some(dir) = self.dir.take()
        {
            eprintln!("the cluster's directory is kept: {}", dir.keep().display());
        }
    }
}

impl Process {
    fn begin(dir: &Path, name: &str, addr: &str, config: &str) -> Starting {
        let path = dir.join(format!("{name}.toml"));
        let data_dir = path.with_extension("");
        let whole = format!("data_dir = '{}'\n{config}[http]\nlisten = '{}'\n", data_dir.display(), free_addr());
        fs::write(&path, whole).expect("a configuration file");
        Starting { child: spawn(&path), config: path, addr: addr.to_owned() }
    }

    fn http_addr(&self) -> String {
        let config = fs::read_to_string(&self.config).expect("a configuration file");
        config.rsplit('\'').nth(1).expect("the HTTP address comes last").to_owned()
    }

    /// Of a coordinator; `None` if it does not run.
    fn applied_index(&self) -> Option<u64> {
        let addr = self.http_addr();
        TcpStream::connect(&addr).ok()?;
        let page = http_get(&addr, "/metrics");
        let value = page.lines().find_map(|line| line.strip_prefix("thalweg_coordinator_last_applied_index "));
        Some(
            value
                .and_then(|value| value.trim_end_matches(".0").parse().ok())
                .unwrap_or_else(|| panic!("no applied index in {page}")),
        )
    }

    fn registry_url(&self) -> String {
        let config = fs::read_to_string(&self.config).expect("a configuration file");
        let (_, rest) = config.split_once(REGISTRY_SECTION).expect("the cluster was started with registries");
        format!("http://{}", rest.split('\'').next().unwrap_or_default())
    }

    fn kill(&mut self) {
        // Gone already is as good as killed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    fn stop(&mut self) -> Option<i32> {
        let pid = Pid::from_raw(self.child.id() as i32).expect("a process id is not zero");
        kill_process(pid, Signal::TERM).expect("the node is ours to stop");
        self.child.wait().expect("the node was started here").code()
    }

    fn restart(&mut self) {
        self.child = until_ready(spawn(&self.config), &self.config);
    }
}

/// kcat with these arguments; `None`, with a printed line, where there is none.
pub fn kcat(args: &[&str]) -> Option<Command> {
    if let Err(error) = Command::new("kcat").arg("-V").output() {
        println!("not run: kcat does not start: {error}");
        return None;
    }
    let mut kcat = tethered("kcat");
    kcat.args(args).stderr(Stdio::null());
    Some(kcat)
}

fn pause(child: &Child) {
    let pid = Pid::from_raw(child.id() as i32).expect("a process id is not zero");
    kill_process(pid, Signal::STOP).expect("the node is ours to pause");
    // Its other threads run on until the one that takes the signal gets a processor.
    waitpid(Some(pid), WaitOptions::UNTRACED).expect("the node was started here");
}

fn spawn(config: &Path) -> Child {
    let log = config.with_extension("log");
    let log_file = File::options().create(true).append(true).open(&log).expect("a log file");
    variables::apply(&mut tethered(binary()), &variables::beside(config))
        .args(["start", "--config"])
        .arg(config)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log_file)
        .spawn()
        .expect("the binary starts")
}

/// Returns once the node said `ready`.
fn until_ready(mut child: Child, config: &Path) -> Child {
    if !wait_for_ready(&mut child) {
        let _ = child.kill();
        let _ = child.wait();
        panic!("a node is not ready:\n{}", fs::read_to_string(config.with_extension("log")).unwrap_or_default());
    }
    child
}

const REGISTRY_SECTION: &str = "[schema_registry]\nlisten = '";
