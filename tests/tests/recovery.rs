//! The procedures of docs/RECOVERY.md for the coordinators' data, on real nodes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;
use thalweg_tests::calls::init_producer_id;
use thalweg_tests::group::stable_group_on;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::{Cli, Conn, Node};

#[test]
fn a_lone_node_refuses_a_damaged_store_and_recover_is_the_way_out() {
    let Some(mut node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create t");
    let (store, old) = (node.data_dir().join("coordinator"), cli.home().join("old"));
    node.stop();
    copy(&store, &old);
    node.restart();
    let accidents: [&dyn Fn(); 4] =
        [&|| copy(&old, &store), &|| flip(&newest(&store, "log")), &|| flip(&newest(&store, "sst")), &|| {
            fs::remove_dir_all(&store).unwrap()
        }];
    for (round, accident) in accidents.iter().enumerate() {
        cli.ok_with("topic produce t", b"a\n");
        cli.ok(&format!("topic consume t -G g{round} -e"));
        node.kill();
        accident();
        let refusal = Node::try_start_in(node.data_dir(), &[]).err().expect("the node refuses to start");
        assert!(refusal.lines().last().unwrap().contains("thalweg coordinator recover"), "{refusal}");
        let recover = format!("coordinator recover --data-dir {}", node.data_dir().display());
        let unconfirmed = Cli::nowhere().run(&recover);
        assert!(unconfirmed.code == 2 && unconfirmed.err.contains("What may be lost"), "{unconfirmed:?}");
        assert!(Node::try_start_in(node.data_dir(), &[]).is_err(), "nothing was changed");
        Cli::nowhere().ok(&format!("{recover} --yes"));
        node.restart();
        assert_eq!(cli.ok("topic consume t -e").out, "a\n".repeat(round + 1));
    }
}

/// Every node loses its store in turn, so the committed offset survives only through rebuilt ones.
#[test]
fn a_member_with_a_damaged_lost_or_old_store_is_rebuilt() {
    let mut nodes = Nodes::with_data();
    let old = nodes.dir.path().join("old");
    nodes.kill(1);
    copy(&nodes.data(1), &old);
    flip(&newest(&nodes.data(1).join("coordinator"), "log"));
    nodes.start_and_await_rebuild(&[1]);

    nodes.kill(2);
    fs::remove_dir_all(nodes.data(2)).unwrap();
    nodes.start_and_await_rebuild(&[2]);
    nodes.await_isr("t", 3);

    nodes.kill(3);
    fs::remove_file(newest(&nodes.data(3).join("coordinator"), "log")).unwrap();
    nodes.start_and_await_rebuild(&[3]);

    // With its own mark, only the other coordinators can tell that the copy is old.
    nodes.kill(1);
    copy(&old.join("coordinator"), &nodes.data(1).join("coordinator"));
    fs::copy(old.join("coordinator.synced"), nodes.data(1).join("coordinator.synced")).unwrap();
    nodes.start_and_await_rebuild(&[1]);
    nodes.await_isr("t", 3);
    assert_eq!(nodes.read("t -G g"), "b\n");
}

#[test]
fn a_restore_keeps_what_is_newer_than_the_backup_and_repeats_no_number() {
    let mut nodes = Nodes::with_data();
    let (cli, backup) = (nodes.cli(), nodes.dir.path().join("backup").display().to_string());
    cli.ok("topic create moved -r 1 -c retention.ms=3600000");
    cli.ok("partition move moved:0 --to 1");
    cli.ok("topic create deleted recreated -r 3");
    cli.ok("user create alice");
    cli.ok("quota set --user alice --produce 1MiB");
    let acls = cli.json("acl add --principal alice --producer --topic t");
    cli.ok(&format!("cluster backup {backup}"));
    assert_eq!(fs::metadata(&backup).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(cli.run(&format!("cluster backup {backup}")).code, 2, "a file is not replaced without confirmation");

    // Node 4 is a broker that the backup does not know, and that keeps running throughout.
    nodes.start(4);
    nodes.until("broker 4", |_| cli.run("partition move moved:0 --to 4").code == 0);
    cli.ok("topic delete deleted recreated");
    cli.ok("topic create newer recreated -r 3");
    cli.ok("topic add-partitions t --to 2");
    cli.ok("topic alter moved --set retention.ms=7777777777");
    let written = ["moved", "newer", "recreated", "t -p 1"];
    for topic in written {
        cli.ok_with(&format!("topic produce {topic}"), b"1\n");
    }
    nodes.until("the catalog", |nodes| {
        String::from_utf8_lossy(&fs::read(nodes.data(4).join("logs/topic-catalog")).unwrap_or_default())
            .contains("7777777777")
    });
    let before = nodes.counters();
    // The leader of t:0 in the backup misses the last record.
    nodes.kill(1);
    nodes.await_isr("t", 2);
    nodes.cli().ok_with("topic produce t -p 0", b"c\n");
    let restore = format!("cluster restore {backup} --config {} --yes", nodes.config(1).display());
    assert!(Cli::nowhere().run(&restore).err.contains("leads a working majority"));

    for id in [1, 2, 3] {
        nodes.kill(id);
        fs::remove_dir_all(nodes.data(id).join("coordinator")).unwrap();
    }
    Cli::nowhere().ok(&restore);
    nodes.start(1);
    nodes.until("the wait for brokers", |nodes| nodes.log(1).contains("wait for the logs of brokers"));
    nodes.start_and_await_rebuild(&[2, 3]);
    for (topic, count) in [("t", 3), ("moved", 1), ("newer", 3), ("recreated", 3)] {
        nodes.await_isr(topic, count);
    }
    assert_eq!(nodes.read("t -p 0"), "a\nb\nc\n");
    let mut unread: Vec<char> = nodes.read("t -G g").replace('\n', "").chars().collect();
    unread.sort_unstable();
    assert_eq!(unread, ['1', 'b', 'c']);
    assert_eq!(cli.json("acl list"), acls);
    let quotas = cli.json("quota list").to_string();
    assert!(quotas.contains("alice") && quotas.contains("1048576"), "{quotas}");
    assert_eq!(cli.json("user list")[0]["name"], "alice");
    for topic in written {
        cli.ok_with(&format!("topic produce {topic}"), b"2\n");
        assert_eq!(nodes.read(topic), "1\n2\n", "{topic}");
    }
    assert_eq!(nodes.partition("moved")["replicas"], json!([4]));
    assert!(cli.json("topic describe moved").to_string().contains("7777777777"));
    assert_eq!(cli.run("topic describe deleted").code, 3);
    let after = nodes.counters();
    assert!(before.iter().zip(after).all(|(before, after)| after > *before), "{before:?}, then {after:?}");
}

#[test]
fn one_survivor_becomes_a_quorum_and_the_others_return_with_or_without_data() {
    let mut nodes = Nodes::with_data();
    nodes.cli().ok("topic create only-on-2 -r 1");
    nodes.cli().ok("partition move only-on-2:0 --to 2");
    nodes.cli().ok_with("topic produce only-on-2", b"x\n");
    nodes.until("node 1 to have every entry", |nodes| nodes.cli().run("coordinator transfer 1").code == 0);
    let recover = format!("coordinator recover --config {} --without-brokers 2,3,7 --yes", nodes.config(1).display());
    assert!(Cli::nowhere().run(&recover).err.contains("another thalweg process"));
    [1, 2, 3].into_iter().for_each(|id| nodes.kill(id));
    let shown = Cli::nowhere().ok(&recover).err;
    assert!(shown.contains("no broker 7") && !shown.contains("no broker 2"), "{shown}");
    assert!(shown.contains("only-on-2:0"), "{shown}");

    nodes.start(1);
    nodes.await_isr("t", 1);
    nodes.cli().ok("topic alter t --set min.insync.replicas=1");
    nodes.cli().ok_with("topic produce t", b"c\n");
    assert_eq!(nodes.read("t -G g"), "b\nc\n");

    fs::remove_dir_all(nodes.data(3)).unwrap();
    nodes.start_and_await_rebuild(&[2, 3]);
    nodes.await_isr("t", 3);
    let mut folders = fs::read_dir(nodes.data(2).join("logs")).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(folders.any(|name| name.to_string_lossy().ends_with("-stray")), "the late broker's log of t is kept");
    nodes.kill(1);
    nodes.await_isr("t", 2);
    assert_eq!((nodes.read("t"), nodes.read("only-on-2")), ("a\nb\nc\n".to_owned(), "x\n".to_owned()));
}

/// Nodes 1 to 3 have both roles, with fixed ids and peers as in the Helm chart. Node 4 is only a broker.
struct Nodes {
    dir: TempDir,
    kafka: BTreeMap<usize, String>,
    running: BTreeMap<usize, Child>,
}

impl Nodes {
    /// Topic `t` has the records a and b on nodes 1 to 3, and group `g` has read a.
    fn with_data() -> Nodes {
        let kafka = (1..=4).map(|id| (id, free_addr())).collect();
        let mut nodes = Nodes { dir: tempfile::tempdir().unwrap(), kafka, running: BTreeMap::new() };
        let grpc = [free_addr(), free_addr(), free_addr()];
        let peers: Vec<String> = (1..).zip(&grpc).map(|(id, address)| format!("{id}@{address}")).collect();
        for (&id, kafka) in &nodes.kafka {
            let role = match grpc.get(id - 1) {
                Some(own) => format!("coordinator = {{ id = {id}, listen = '{own}', peers = {peers:?} }}"),
                None => format!("roles = ['broker']\nbroker.coordinators = {grpc:?}"),
            };
            let config = format!(
                "data_dir = '{}'\n{role}\nbroker.id = {id}\nbroker.listen = ['{kafka}']\nhttp.listen = '{}'\n\
                 properties.group.initial.rebalance.delay.ms = 0\n\
                 properties.authorizer.enable = true\nproperties.super.users = 'User:ANONYMOUS'\n",
                nodes.data(id).display(),
                free_addr()
            );
            fs::write(nodes.config(id), config).unwrap();
        }
        (1..=3).for_each(|id| nodes.start(id));
        let cli = nodes.cli();
        nodes.until("three brokers", |_| cli.run("topic create t -r 3 --if-not-exists").code == 0);
        cli.ok("partition move t:0 --to 1,2,3");
        cli.ok_with("topic produce t", b"a\nb\n");
        assert_eq!(cli.ok("topic consume t -G g -c 1").out, "a\n");
        nodes
    }

    fn data(&self, id: usize) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    fn config(&self, id: usize) -> PathBuf {
        self.data(id).with_extension("toml")
    }

    fn log(&self, id: usize) -> String {
        fs::read_to_string(self.data(id).with_extension("log")).unwrap_or_default()
    }

    fn cli(&self) -> Cli {
        Cli::at(&self.running.keys().map(|id| self.kafka[id].as_str()).collect::<Vec<_>>().join(","))
    }

    fn start(&mut self, id: usize) {
        let log = File::options().create(true).append(true).open(self.data(id).with_extension("log")).unwrap();
        let mut command = Command::new(binary());
        command.args(["start", "--config"]).arg(self.config(id)).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.running.insert(id, command.spawn().unwrap());
    }

    fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.running.remove(&id) {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// A node that can take the lead is a voter and has every entry.
    fn start_and_await_rebuild(&mut self, ids: &[usize]) {
        let promotions =
            |nodes: &Nodes| (1..=3).map(|id| nodes.log(id).matches("has become a voter").count()).sum::<usize>();
        let before = promotions(self);
        ids.iter().for_each(|id| self.start(*id));
        self.until("a promotion", |nodes| promotions(nodes) > before);
        for id in ids {
            let leads = format!("coordinator {id} leads");
            self.until(&leads, |nodes| nodes.cli().run(&format!("coordinator transfer {id}")).err.contains(&leads));
        }
    }

    fn await_isr(&mut self, topic: &str, count: usize) {
        self.until(&format!("{count} in sync for {topic}"), |nodes| {
            let partition = nodes.partition(topic);
            partition["leader"].is_number() && partition["isr"].as_array().is_some_and(|isr| isr.len() == count)
        });
    }

    /// Fails if a node exits meanwhile.
    fn until(&mut self, what: &str, is_done: impl Fn(&Nodes) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(180);
        while !is_done(self) {
            for (id, child) in &mut self.running {
                assert_eq!(child.try_wait().unwrap(), None, "node {id} exited during the wait for {what}");
            }
            assert!(Instant::now() < deadline, "timed out waiting for {what}");
            thread::sleep(Duration::from_millis(200));
        }
    }

    /// Partition 0; null while the topic cannot be described.
    fn partition(&self, topic: &str) -> Value {
        let described = self.cli().run(&format!("topic describe {topic} --format json")).out;
        serde_json::from_str::<Value>(&described).unwrap_or_default()[0]["partitions"][0].clone()
    }

    fn read(&self, words: &str) -> String {
        self.cli().ok(&format!("topic consume {words} -e")).out
    }

    /// A new producer id, a new generation of a group that no backup has, and the leader epoch of a partition that has moved.
    fn counters(&self) -> [i64; 3] {
        let mut conn = Conn::open(&self.kafka[&4]);
        let producer_id = init_producer_id(&mut conn).0;
        let generation = stable_group_on(conn, "newer").generation;
        [producer_id, generation.into(), self.partition("moved")["leader_epoch"].as_i64().unwrap()]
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

fn newest(store: &Path, extension: &str) -> PathBuf {
    let paths = fs::read_dir(store.join("db")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|found| found == extension)).max().unwrap()
}

/// In the first record of a write-ahead log, or the first block of a table.
fn flip(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[10] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn copy(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}
