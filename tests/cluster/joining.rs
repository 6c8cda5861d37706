//! Machines become nodes of a cluster with a token, and the cluster outlives its first node.

use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::Value;
use thalweg_tests::cli::{Ran, Running};
use thalweg_tests::node::{free_addr, http_get};
use thalweg_tests::{Cli, Numbers, until};

/// One node, started as a person would.
struct Machine {
    /// `None` while it does not run.
    running: Option<Running>,
    data_dir: PathBuf,
    kafka: String,
    coordinator: String,
    http: String,
}

impl Machine {
    fn new(folder: &Path, name: &str) -> Machine {
        let (kafka, coordinator, http) = (free_addr(), free_addr(), free_addr());
        Machine { running: None, data_dir: folder.join(name), kafka, coordinator, http }
    }

    /// `more`: further words of the command line.
    fn start(&mut self, more: &str) {
        self.begin(more);
        self.until_ready();
    }

    fn begin(&mut self, more: &str) {
        self.running = Some(Cli::nowhere().start(&self.line(more)));
    }

    fn until_ready(&mut self) {
        let mut running = self.running.take().expect("it was started");
        let first = running.line();
        if !first.contains("ready") {
            panic!("it is not ready: {:?}", running.end());
        }
        self.running = Some(running);
    }

    /// Why it does not start.
    fn refused(&self, more: &str) -> String {
        let mut running = Cli::nowhere().start(&self.line(more));
        assert_eq!(running.line(), "", "it has started");
        let Ran { code, err, .. } = running.end();
        assert_eq!(code, 1, "{err}");
        err
    }

    fn line(&self, more: &str) -> String {
        let Machine { kafka, coordinator, http, .. } = self;
        let data_dir = self.data_dir.display();
        let listens = format!("--listen {kafka} --coordinator-listen {coordinator} --http {http}");
        let settings = "--set broker.heartbeat.interval.ms=300";
        format!("start --data-dir {data_dir} {listens} --log-level warn {settings} {more}").trim_end().to_owned()
    }

    fn signal(&mut self, signal: Signal) -> Option<Ran> {
        let running = self.running.take().expect("it runs");
        running.signal(signal);
        // Ended by a signal it has no code to tell.
        if signal == Signal::KILL { None } else { Some(running.end()) }
    }
}

/// 0 while the coordinators have no leader.
fn voters(cli: &Cli) -> usize {
    let listed = cli.json_if_answered("coordinator list").unwrap_or_default();
    let nodes = listed["coordinators"].as_array().into_iter().flatten();
    nodes.filter(|node| node["voter"] == true).count()
}

fn in_sync(cli: &Cli, topic: &str) -> usize {
    let listed: Value = cli.json(&format!("partition list {topic}"));
    listed[0]["isr"].as_array().map_or(0, Vec::len)
}

/// Goal: `--join` finds a cluster whose stored addresses are all outdated. Method: three voters, a spare and a broker that knows only
/// the spare restart on other ports, one of them on another's.
#[test]
fn a_joined_cluster_serves_again_after_every_address_has_changed() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let machines = || ["1", "2", "3", "4", "5"].map(|name| Machine::new(folder.path(), name));
    let mut before = machines();
    before[0].start("");
    let cli = Cli::at(&before[0].kafka);
    let token = cli.ok("cluster token create").out;
    let join = |nodes: &mut [Machine; 5], index: usize| {
        let (seed, roles) = [(0, ""), (0, ""), (4, "--roles broker"), (0, "--roles coordinator")][index - 1];
        let flags = format!("--join {} --token {} {roles}", nodes[seed].coordinator, token.trim());
        nodes[index].begin(&flags);
    };
    for pair in [[1, 2], [4, 3]] {
        for index in pair {
            join(&mut before, index);
            before[index].until_ready();
        }
        until("three coordinators vote", || voters(&cli) == 3);
    }
    for node in &mut before {
        node.signal(Signal::KILL);
    }

    let mut after = machines();
    after[1].coordinator.clone_from(&before[2].coordinator);
    after[0].begin("");
    (1..5).for_each(|index| join(&mut after, index));

    let cli = Cli::at(&after[3].kafka);
    cli.run_until("coordinator list", |ran| after[..3].iter().all(|node| ran.out.contains(&node.coordinator)));
    cli.run_until("doctor", |ran| ran.out.contains("12 of 12 paths"));
}

/// Goal: a preferred id never costs a broker its id or its data. Method: the first broker gets id 1 by assignment and then prefers
/// 2; the second prefers 1. The second then loses its disk.
#[test]
fn a_preferred_broker_id_yields_to_stored_and_registered_ids() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut coordinator, mut first, mut second, mut third] =
        ["c", "1", "2", "3"].map(|name| Machine::new(folder.path(), name));
    coordinator.start("--roles coordinator");
    let broker = format!("--roles broker --coordinators {}", coordinator.coordinator);
    let id_after_start = |machine: &mut Machine, preferred: u16| {
        machine.start(&format!("{broker} --preferred-broker-id {preferred}"));
        let line = format!("broker safe-to-restart {}", machine.kafka);
        Cli::at(&machine.kafka).json(&line)["broker"].as_i64().expect("an id")
    };
    first.start(&broker);
    first.signal(Signal::TERM);
    assert_eq!(id_after_start(&mut second, 1), 2, "the stopped broker has id 1");
    assert_eq!(id_after_start(&mut first, 2), 1, "the stored id");
    assert_eq!(id_after_start(&mut third, 7), 7);
    let ambiguous = Cli::at(&third.kafka).run("broker safe-to-restart 127.0.0.1");
    assert!(ambiguous.code == 3 && ambiguous.err.contains("several brokers"), "{ambiguous:?}");
    second.signal(Signal::TERM);
    std::fs::remove_dir_all(&second.data_dir).expect("a data directory");
    assert_eq!(id_after_start(&mut second, 9), 2, "the id that its address had");
}

/// Goal: a forgotten setting does not open a secured cluster. Method: a node joins without the authorizer, twice, and then with it.
/// A rolling restart may still turn it off, and `doctor` reports the difference.
#[test]
fn a_new_broker_must_name_the_authorizer_of_a_cluster_that_has_one() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut first, mut second, mut third] = ["1", "2", "3"].map(|name| Machine::new(folder.path(), name));
    first.start("--set authorizer.enable=true --set super.users=User:ANONYMOUS;User:admin");
    let cli = Cli::at(&first.kafka);
    let join = format!("--join {} --token {}", first.coordinator, cli.ok("cluster token create").out.trim());

    for _ in 0..2 {
        let refusal = second.refused(&join);
        assert!(refusal.contains("broker 1 enforces ACLs"), "{refusal}");
    }
    let refusal =
        Machine::new(folder.path(), "4").refused(&format!("--roles broker --coordinators {}", first.coordinator));
    assert!(refusal.contains("broker 1 enforces ACLs"), "{refusal}");

    let class = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer";
    second
        .start(&format!("{join} --set {class} --set ssl.client.auth=NONE --set super.users=User:admin;User:ANONYMOUS"));
    until("both brokers are listed", || cli.json("cluster info")["brokers"].as_array().map(Vec::len) == Some(2));
    let findings = cli.run("doctor").out;
    assert!(findings.contains("broker 2") && !findings.contains("access settings"), "{findings}");

    second.signal(Signal::TERM);
    second.start("--set authorizer.enable=false");
    third.start(&format!("{join} --set authorizer.enable=false"));
    for difference in [r#"authorizer.enable is "false" on broker 2, 3,"#, r#"super.users is "" on broker 2, 3,"#] {
        cli.run_until("doctor", |ran| ran.out.contains(difference));
    }
}

/// Goal: the check of a restart needs no coordinator. Method: two voters are killed, and each starts alone.
#[test]
fn a_restart_drops_the_authorizer_only_if_a_setting_says_so() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = ["1", "2"].map(|name| Machine::new(folder.path(), name));
    let peers = format!("--coordinator-peers 1@{},2@{}", nodes[0].coordinator, nodes[1].coordinator);
    let run_and_kill = |nodes: &mut [Machine; 2], setting: &str| {
        for (id, node) in (1..).zip(nodes.iter_mut()) {
            node.begin(&format!("--coordinator-id {id} {peers} {setting}"));
        }
        nodes.iter_mut().for_each(Machine::until_ready);
        for node in nodes {
            node.signal(Signal::KILL);
        }
    };

    run_and_kill(&mut nodes, "--set authorizer.enable=true");
    for (id, node) in (1..).zip(&nodes) {
        let refusal = node.refused(&format!("--coordinator-id {id} {peers}"));
        assert!(refusal.contains("authorizer.enable=false"), "{refusal}");
    }

    run_and_kill(&mut nodes, "--set authorizer.enable=false");
    run_and_kill(&mut nodes, "");
}

/// Goal: either the log directory or the metadata is enough to remember the authorizer, and a refusal erases neither.
#[test]
fn a_lone_node_must_name_its_authorizer_after_a_restore_and_on_an_emptied_disk() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut node = Machine::new(folder.path(), "1");
    let authorizer = "--set authorizer.enable=true --set super.users=User:ANONYMOUS";
    let is_refused = |node: &Machine| (0..2).all(|_| node.refused("").contains("authorizer.enable=false"));
    let backup = folder.path().join("backup");
    node.start(authorizer);
    Cli::at(&node.kafka).ok(&format!("cluster backup {}", backup.display()));
    node.signal(Signal::TERM);
    assert!(is_refused(&node));

    Cli::nowhere().ok(&format!("cluster restore {} --data-dir {} --yes", backup.display(), node.data_dir.display()));
    assert!(is_refused(&node));
    node.start(authorizer);
    node.signal(Signal::TERM);

    std::fs::remove_dir_all(node.data_dir.join("logs")).expect("a log directory");
    assert!(is_refused(&node));
    node.start("--set authorizer.enable=false");
}

/// Goal: the check needs no running broker and no stored ACL. Method: all nodes are killed, and only the coordinator returns.
#[test]
fn a_restarted_coordinator_remembers_the_authorizer_of_a_stopped_broker() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut coordinator, mut first, second] = ["0", "1", "2"].map(|name| Machine::new(folder.path(), name));
    coordinator.start("--roles coordinator");
    let broker = format!("--roles broker --coordinators {}", coordinator.coordinator);
    first.start(&format!("{broker} --set authorizer.enable=true --set super.users=User:ANONYMOUS"));

    first.signal(Signal::KILL);
    coordinator.signal(Signal::KILL);
    coordinator.start("--roles coordinator");
    let refusal = second.refused(&broker);
    assert!(refusal.contains("broker 1 enforces ACLs"), "{refusal}");
}

/// Goal: no quorum depends on a node that stops because its broker is refused. Method: static membership, where a second
/// coordinator would vote at once.
#[test]
fn a_node_that_leaves_out_the_authorizer_gets_no_vote() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut first, second] = ["1", "2"].map(|name| Machine::new(folder.path(), name));
    let peers = format!("--coordinator-peers 1@{}", first.coordinator);
    first.start(&format!("--coordinator-id 1 {peers} --set authorizer.enable=true --set super.users=User:ANONYMOUS"));

    let refusal = second.refused(&format!("--coordinator-id 2 {peers}"));
    assert!(refusal.contains("broker 1 enforces ACLs"), "{refusal}");
    let cli = Cli::at(&first.kafka);
    cli.ok("topic create t");
    assert_eq!(voters(&cli), 1);
}

/// Goal: the check also holds before any broker of a restored cluster has registered. Method: the restore waits for the logs of a
/// broker that stays down.
#[test]
fn a_restore_that_waits_for_logs_refuses_a_node_without_the_authorizer() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut first, mut second, third] = ["1", "2", "3"].map(|name| Machine::new(folder.path(), name));
    let authorizer = "--set authorizer.enable=true --set super.users=User:ANONYMOUS";
    first.start(authorizer);
    second.start(&format!("--roles broker --coordinators {} {authorizer}", first.coordinator));
    let (cli, backup) = (Cli::at(&first.kafka), folder.path().join("backup"));
    cli.ok("topic create t");
    cli.ok(&format!("cluster backup {}", backup.display()));
    second.signal(Signal::KILL);
    first.signal(Signal::KILL);

    Cli::nowhere().ok(&format!("cluster restore {} --data-dir {} --yes", backup.display(), first.data_dir.display()));
    let log = folder.path().join("log");
    let stderr = std::fs::File::create(&log).expect("a log file");
    let mut restored =
        cli.without_brokers().command(&first.line(authorizer)).stderr(stderr).spawn().expect("it starts");
    until("the restore waits", || std::fs::read_to_string(&log).is_ok_and(|text| text.contains("waits for the logs")));

    let refusal = third.refused(&format!("--coordinator-id 4 --coordinator-peers 1@{}", first.coordinator));
    restored.kill().expect("it runs");
    restored.wait().expect("it ends");
    assert!(refusal.contains("broker 1 enforces ACLs"), "{refusal}");
}

/// Goal: a person starts one node, makes a token, starts two more with it, and may then lose any node. Method: an unmodified
/// client writes from the first moment; the topic gets its replicas as brokers come; the first node is killed when three
/// coordinators vote; compare what was acknowledged with what is there. A restart needs no token.
#[test]
fn a_cluster_grows_from_one_node_by_tokens_and_outlives_that_node() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut first, mut second, mut third] = ["1", "2", "3"].map(|name| Machine::new(folder.path(), name));
    let brokers = [&first, &second, &third].map(|node| node.kafka.clone()).join(",");
    first.start("");
    let cli = Cli::at(&brokers);
    cli.ok("topic create t --partitions 1");
    assert_eq!(in_sync(&cli, "t"), 1, "there is one broker");
    let Some(mut numbers) = Numbers::start(&brokers, "t") else { return };
    numbers.write_some();

    let nowhere = Cli::nowhere();
    let token = nowhere.ok(&format!("cluster token create --coordinators {}", first.coordinator)).out;
    let join = format!("--join {}", first.coordinator);
    second.start(&format!("{join} --token {}", token.trim()));
    let seen = Cli::at(&second.kafka).json("cluster info");
    assert_eq!(seen["brokers"].as_array().map(Vec::len), Some(2), "a client of the second sees both at once: {seen}");
    // It waits for its token, which another process writes to the file.
    let file = folder.path().join("token");
    third.begin(&format!("{join} --token-file {}", file.display()));
    Cli::at(&second.kafka).ok(&format!("cluster token create --out {}", file.display()));
    third.until_ready();
    // Any broker names the coordinators, and any coordinator names their leader.
    let through = Cli::at(&third.kafka);
    let tokens = through.json_when_answered("cluster token list");
    let joined: Vec<_> = tokens.as_array().expect("a list").iter().map(|token| &token["joined"]).collect();
    assert_eq!(joined, [1, 1]);
    until("three voters", || voters(&through) == 3);
    // An election between the two questions shows in the second answer alone.
    until("the same word of a follower", || {
        let of_a_follower = nowhere.json_if_answered(&format!("coordinator list --coordinators {}", third.coordinator));
        of_a_follower.is_some() && of_a_follower == through.json_if_answered("coordinator list")
    });
    numbers.write_some();
    until("three replicas", || in_sync(&cli, "t") == 3);
    numbers.write_some();

    first.signal(Signal::KILL);
    numbers.write_some();
    until("the two that are left", || in_sync(&cli, "t") == 2);
    assert_eq!(third.signal(Signal::TERM).map(|ran| ran.code), Some(0));
    third.start("");
    until("the third's return", || in_sync(&cli, "t") == 2);
    numbers.finish();
    let upgrade = Cli::at(&second.kafka).json_when_answered("cluster upgrade status");
    assert!(upgrade["nodes"].as_array().is_some_and(|nodes| nodes.len() == 6), "{upgrade}");
}

/// Goal: nodes that join rack by rack outlive their first rack. Method: racks a, a and b vote, and `doctor` warns. Once rack c has
/// joined, a topic is created, and rack a is killed.
#[test]
fn a_cluster_that_joined_rack_by_rack_outlives_its_largest_rack() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = ["1", "2", "3", "4"].map(|name| Machine::new(folder.path(), name));
    nodes[0].start("--rack a");
    let token = Cli::at(&nodes[0].kafka).ok("cluster token create").out;
    let join = format!("--join {} --token {}", nodes[0].coordinator, token.trim());
    nodes[1].start(&format!("{join} --rack a"));
    nodes[2].start(&format!("{join} --rack b"));
    let cli = Cli::at(&nodes[2].kafka);
    cli.run_until("doctor", |ran| ran.out.contains("without coordinator(s) 1, 2, only 1 of 3 voters are left"));

    nodes[3].start(&format!("{join} --rack c"));
    cli.run_until("topic create t -p 4 -r 3 -c min.insync.replicas=2 --if-not-exists", |ran| ran.code == 0);
    cli.run_until("doctor", |ran| ran.out.matches("if it fails, nothing stops").count() == 3);
    let has_no_metadata = |node: &Machine| http_get(&node.http, "/metrics").contains("thalweg_coordinator_brokers 0");
    until("the former voter to drop its old figures", || nodes[..2].iter().any(has_no_metadata));
    nodes[0].signal(Signal::KILL);
    nodes[1].signal(Signal::KILL);
    for partition in 0..4 {
        until("a write without rack a", || cli.run_with(&format!("topic produce t -p {partition}"), b"x\n").code == 0);
    }
}

/// Goal: an address in `--join` stays good while its node has no vote. Method: of two coordinators, the second is a spare.
#[test]
fn a_spare_sends_a_joining_node_to_the_leader() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut first, mut spare, mut third] = ["1", "2", "3"].map(|name| Machine::new(folder.path(), name));
    first.start("");
    let token = Cli::at(&first.kafka).ok("cluster token create").out;
    spare.start(&format!("--join {} --token {}", first.coordinator, token.trim()));
    third.start(&format!("--join {} --token {}", spare.coordinator, token.trim()));
    assert_eq!(Cli::at(&third.kafka).json("cluster info")["brokers"].as_array().map(Vec::len), Some(3));
}

/// Each with its reason and the way out, and none of them is part of anything afterwards.
#[test]
fn a_refused_join_names_the_cause_and_the_remedy() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let [mut first, mut other, newcomer] = ["first", "other", "new"].map(|name| Machine::new(folder.path(), name));
    first.start("");
    other.start("");
    let nowhere = Cli::nowhere();
    let make = |node: &Machine| {
        let ran = nowhere.ok(&format!("cluster token create --expires 30m --coordinators {}", node.coordinator));
        ran.out.trim().to_owned()
    };
    let (token, foreign, revoked) = (make(&first), make(&other), make(&first));
    let id = revoked.split('.').nth(2).expect("a token has five parts");
    nowhere.ok(&format!("cluster token revoke {id} --coordinators {}", first.coordinator));
    let to_first = format!("--join {}", first.coordinator);
    for (words, reason) in [
        (to_first.clone(), "thalweg cluster token create"),
        (format!("{to_first} --token {}", &token[..token.len() - 2]), "garbled"),
        (format!("{to_first} --token {foreign}"), "name a node of that cluster with --join"),
        (format!("{to_first} --token {revoked}"), "was revoked"),
        (format!("{to_first} --token {token} --broker-id 7"), "assigns the ids"),
        (format!("--token {token}"), "--join HOST"),
    ] {
        let said = newcomer.refused(&words);
        assert!(said.contains(reason), "{words}: {said}");
    }
    // A node of another cluster is not made one of this.
    other.signal(Signal::TERM);
    let said = other.refused(&format!("{to_first} --token {token}"));
    assert!(said.contains("already holds a node's data") && said.contains("an empty directory"), "{said}");
    other.start("");

    let refused = nowhere.run(&format!("cluster token create --expires 90d --coordinators {}", first.coordinator));
    assert!(refused.code == 1 && refused.err.contains("30 days"), "{refused:?}");
    let refused = nowhere.run(&format!("cluster token revoke {id} --coordinators {}", first.coordinator));
    assert!(refused.code == 1 && refused.err.contains("no token"), "{refused:?}");
    let cli = Cli::at(&first.kafka);
    for (line, reason) in [
        ("cluster config set coordinators 4", "1 or 3 or 5"),
        ("cluster config set coordinators 3 --broker 1", "the cluster's"),
    ] {
        let refused = cli.run(line);
        assert!(refused.code != 0 && refused.err.contains(reason), "{line}: {refused:?}");
    }
    let info = cli.json("cluster info");
    assert_eq!(info["brokers"].as_array().map(Vec::len), Some(1), "{info}");

    // An unanswered command names the address that it tried, and the remedy.
    let nobody = free_addr();
    let in_vain = cli.run(&format!("coordinator list --coordinators {nobody}"));
    assert!(in_vain.code == 4 && in_vain.err.contains(&nobody) && in_vain.err.contains("(-b)"), "{in_vain:?}");
    let kafka = Cli::at(&nobody).run("cluster token list");
    assert!(kafka.code == 4 && kafka.err.contains(&nobody) && kafka.err.contains("with -b"), "{kafka:?}");
}
