//! One test for each section of the manual's recovery pages and each shape of cluster. A test fails unless it runs every command of its
//! section. `make test` runs one shape of each, and `make test-recovery` also the ignored ones.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use thalweg_tests::node::binary;
use thalweg_tests::page::Section;
use thalweg_tests::restore::await_restorable;
use thalweg_tests::{Cli, Node};

use crate::recovery::nodes::{Nodes, Shape, flip, newest};

macro_rules! procedures {
    ($($heading:literal => $procedure:ident, $usual:ident, [$($other:ident),*];)*) => {
        const TESTED: &[&str] = &[$($heading),*];
        $(mod $procedure {
            #[test]
            fn $usual() {
                super::check($heading, super::$procedure, super::$usual);
            }
            $(
                #[test]
                #[ignore = "make test-recovery"]
                fn $other() {
                    super::check($heading, super::$procedure, super::$other);
                }
            )*
        })*
    };
}

procedures! {
    "Recovery" => first_look, on_secured, [on_static, on_token];
    "Crash or power cut" => crash, on_token, [on_static, on_secured];
    "Full disk or too few file descriptors" => full_disk, on_static, [on_token, on_secured];
    "Failed disk" => failed_disk, on_token, [on_static, on_secured];
    "Damaged replica" => damaged_replica, on_secured, [on_static, on_token];
    "Partition without a good replica" => no_good_replica, on_secured, [on_static, on_token];
    "Stray logs" => stray_logs, on_static, [on_token, on_secured];
    "Damaged coordinator store" => damaged_store, on_token, [on_static, on_secured];
    "Lost coordinator majority" => lost_majority, on_token, [on_static, on_secured];
    "Without some brokers" => without_brokers, on_token, [on_static, on_secured];
    "Without a store or a backup" => only_catalogs, on_secured, [on_static, on_token];
    "Using a backup file" => restore, on_secured, [on_static, on_token];
    "Restore from a bucket" => from_bucket, on_secured, [on_static, on_token];
    "Lost admin password" => lost_password, on_secured, [on_static, on_token];
    "Startup errors" => startup_errors, on_static, [on_token, on_secured];
    "Client errors" => client_errors, on_static, [on_token, on_secured];
}

/// `lost_node` covers the first, and the restore scenario of `make apps` the second.
const TESTED_ELSEWHERE: [&str; 2] = ["Lost node", "Groups and transactions"];

/// The coordinator's tests compare the table of the first with the code, and tests/storage/tiering/partial_restores.rs covers the next
/// two. `quorum_away`, the broker's `hanging_disk`, the unit tests of `thalweg_world::names` and `coordinator_liveness` cover the next
/// five, and `late_mounts` the one after them. The rest introduce a page, or give the rules of a procedure above.
const WITHOUT_COMMANDS: &[&str] = &[
    "What a recovery keeps",
    "Partition without any replica",
    "Lost objects",
    "While the coordinators are away",
    "Stuck or slow disk",
    "Disk timing",
    "Slow or silent peers",
    "Blocked output",
    "Late or lost mount",
    "Backup and restore",
    "Failure and recovery rules",
    "Shortages",
    "What a bucket restores",
];

#[test]
fn every_section_has_a_test() {
    let mut headings = BTreeSet::new();
    for section in sections() {
        let heading = section.heading.as_str();
        if WITHOUT_COMMANDS.contains(&heading) {
            assert!(section.commands.is_empty(), "no test runs the commands of '{heading}'");
        } else if !TESTED_ELSEWHERE.contains(&heading) {
            assert!(headings.insert(heading.to_owned()), "two sections are named '{heading}'");
        }
    }
    assert_eq!(headings, BTreeSet::from_iter(TESTED.iter().copied().map(str::to_owned)));
}

/// After any procedure the cluster is healthy, has three voters, and stores a record on three replicas.
fn check(heading: &str, procedure: fn(&mut Section, &mut Nodes), cluster: fn() -> Nodes) {
    let mut page = sections().find(|section| section.heading == heading).unwrap();
    let mut nodes = cluster();
    procedure(&mut page, &mut nodes);
    page.assert_all_ran();
    await_health(&mut nodes);
    produce(&nodes, "last");
    assert!(nodes.read("orders").ends_with("last\n"));
}

fn sections() -> impl Iterator<Item = Section> {
    let errors = ["Startup errors", "Client errors"].map(|heading| Section::of("operate/troubleshooting.md", heading));
    let pages = ["operate/recovery.md", "operate/backup-and-restore.md", "reference/recovery.md"];
    pages.into_iter().flat_map(Section::all).chain(errors)
}

fn on_static() -> Nodes {
    Nodes::with_topic(Shape::Static, "orders")
}

fn on_token() -> Nodes {
    Nodes::with_topic(Shape::Token, "orders")
}

fn on_secured() -> Nodes {
    Nodes::with_topic(Shape::Secured, "orders")
}

fn first_look(page: &mut Section, nodes: &mut Nodes) {
    page.until(nodes, "cluster health", 0);
    page.until(nodes, "doctor", 0);
    nodes.stop(3);
    page.until(nodes, "cluster health", 1);
    page.until(nodes, "doctor", 1);
    nodes.start(3);
}

fn crash(page: &mut Section, nodes: &mut Nodes) {
    ALL.into_iter().for_each(|id| nodes.kill(id));
    ALL.into_iter().for_each(|id| nodes.start(id));
    await_health(nodes);
    assert_eq!(nodes.read("orders -G g"), "b\n");
    verify_files(page, nodes, 2);
}

/// A reserve above the free space stands for a full disk. tests/storage/full_disk.rs fills a real one.
fn full_disk(page: &mut Section, nodes: &mut Nodes) {
    nodes.stop(1);
    nodes.settings = vec!["log.dir.reserve.bytes=1000000000000000000"];
    nodes.start(1);
    nodes.until("health to report the shortage", |nodes| nodes.cli().run("cluster health").out.contains("is full"));
    produce(nodes, "c");
    assert_ne!(nodes.partition("orders")["leader"], 1);
    page.set("OFFSET", "1");
    page.until(nodes, "topic trim", 0);
    assert_eq!(nodes.read("orders"), "b\nc\n");
    nodes.stop(1);
    nodes.settings.clear();
    nodes.start(1);
}

/// Node 1 has no file with its ids unless it is static, so it differs from node 2.
fn failed_disk(_: &mut Section, nodes: &mut Nodes) {
    for id in [2, 1] {
        nodes.stop(id);
        fs::remove_dir_all(logs(nodes, id)).unwrap();
        fs::write(logs(nodes, id), "").unwrap();
        assert!(refusal(nodes, id).contains("logs"));
        fs::remove_file(logs(nodes, id)).unwrap();
        nodes.start(id);
        nodes.until("the copy", |nodes| segment(nodes, id).exists());
        await_health(nodes);
    }
    assert_eq!(nodes.read("orders"), "a\nb\n");

    // A detached mount leaves an empty directory.
    let detached = nodes.path("detached");
    fs::rename(logs(nodes, 3), &detached).unwrap();
    fs::create_dir(logs(nodes, 3)).unwrap();
    nodes.await_exit(3);
    assert!(nodes.log(3).contains("once its disk is in place"));
    fs::remove_dir_all(logs(nodes, 3)).unwrap();
    fs::rename(&detached, logs(nodes, 3)).unwrap();
    nodes.start(3);
    await_health(nodes);
    assert_eq!(nodes.read("orders"), "a\nb\n");
}

fn damaged_replica(page: &mut Section, nodes: &mut Nodes) {
    produce(nodes, "victim");
    await_copies(nodes, "victim");
    damage(nodes, 3, "victim");
    assert_eq!(page.run(nodes, "partition verify").code, 1);
    await_copies(nodes, "victim");
    page.until(nodes, "partition verify", 0);
    page.ok(nodes, "partition rebuild");
    nodes.until("the old files", |nodes| nodes.json("broker strays 2")[0].is_object());
    await_copies(nodes, "victim");
    await_health(nodes);
    verify_files(page, nodes, 2);
}

fn no_good_replica(page: &mut Section, nodes: &mut Nodes) {
    produce(nodes, "victim");
    produce(nodes, "c");
    await_copies(nodes, "victim");
    ALL.into_iter().for_each(|id| damage(nodes, id, "victim"));
    nodes.until("the partition to go offline", |nodes| {
        nodes.cli().run("partition verify orders --timeout 5");
        nodes.partition("orders").get("leader") == Some(&Value::Null)
    });
    page.until(nodes, "--dry-run", 0);
    assert!(nodes.partition("orders")["leader"].is_null());
    assert!(page.ok(nodes, "partition elect").out.contains("Lost: offsets 2."));
    nodes.await_isr("orders", 3);
    page.set("GROUP", "g");
    page.set("OFFSET", "0");
    page.ok(nodes, "group seek");
    assert_eq!(nodes.read("orders -G g"), "a\nb\nc\n");
}

fn stray_logs(page: &mut Section, nodes: &mut Nodes) {
    produce(nodes, "kept");
    await_copies(nodes, "kept");
    nodes.cli().ok("partition rebuild orders:0 --broker 2 --yes");
    nodes.until("a stray log", |nodes| nodes.json("broker strays 2")[0].is_object());
    await_health(nodes);
    let stray = nodes.json("broker strays 2")[0].clone();
    let [dir, name] = ["log_dir", "name"].map(|key| stray[key].as_str().unwrap());
    page.set("ID", "2");
    page.set("DIR", dir);
    page.set("NAME", name);
    assert!(page.ok(nodes, "broker strays").out.contains(name));
    assert!(page.ok(nodes, "log dump").out.contains("kept"));
    page.ok(nodes, "--delete");
    assert!(!PathBuf::from(dir).join(name).exists());
}

fn damaged_store(_: &mut Section, nodes: &mut Nodes) {
    for id in [1, 2] {
        nodes.until("the list of members", |nodes| nodes.data(id).join("coordinator.peers").exists());
        nodes.kill(id);
        flip(&newest(&nodes.data(id).join("coordinator"), "log"));
        nodes.start_and_await_rebuild(&[id]);
        assert!(nodes.log(id).contains("coordinator.replaced-"));
    }
    await_health(nodes);
    assert_eq!(nodes.read("orders -G g"), "b\n");
}

/// The survivor is not the founder. Node 1 loses its store, node 3 keeps it, and node 4 is a broker that keeps running.
fn lost_majority(page: &mut Section, nodes: &mut Nodes) {
    nodes.start(4);
    nodes.until("broker 4", |nodes| nodes.json("broker list")[3].is_object());
    take_lead(nodes, 2);
    ALL.into_iter().for_each(|id| nodes.kill(id));
    remove_stores(nodes, &[1]);
    aim(page, nodes, 2);
    assert!(page.ok(nodes, "coordinator recover").err.contains("Rolled back"));
    nodes.start(2);
    nodes.start_and_await_rebuild(&[1, 3]);
    await_health(nodes);
    assert_eq!(nodes.read("orders -G g"), "b\n");
}

fn without_brokers(page: &mut Section, nodes: &mut Nodes) {
    await_copies(nodes, "b");
    take_lead(nodes, 1);
    ALL.into_iter().for_each(|id| nodes.kill(id));
    aim(page, nodes, 1);
    page.ok(nodes, "coordinator recover");
    nodes.start(1);
    nodes.await_isr("orders", 1);
    page.until(nodes, "topic alter", 0);
    produce(nodes, "c");
    assert_eq!(nodes.read("orders -G g"), "b\nc\n");
    nodes.start_and_await_rebuild(&[2, 3]);
}

fn only_catalogs(page: &mut Section, nodes: &mut Nodes) {
    let status = format!("cluster upgrade status --coordinators {}", nodes.grpc[&1]);
    let level = |nodes: &Nodes| nodes.cli().json_when_answered(&status)["level"].clone();
    let before = level(nodes);
    assert!(before.as_u64() > Some(9));
    nodes.cli().ok("group alter workers --set share.auto.offset.reset=earliest");
    await_catalogs(nodes, "earliest");
    aim(page, nodes, 1);
    let recover = |nodes: &mut Nodes| {
        ALL.into_iter().for_each(|id| nodes.kill(id));
        remove_stores(nodes, &ALL);
        assert!(page.ok(nodes, "coordinator recover").err.contains("users and passwords (none will be left)"));
        ALL.into_iter().for_each(|id| nodes.start(id));
    };
    recover(nodes);
    await_health(nodes);
    assert_eq!((level(nodes), nodes.read("orders")), (before.clone(), "a\nb\n".to_owned()));
    assert_eq!(group_setting(nodes, "share.auto.offset.reset"), "earliest");

    nodes.settings = vec!["allow.everyone.if.no.acl.found=true"];
    recover(nodes);
    nodes.until("a level without users", |nodes| nodes.json(&status)["level"] == 9);
    let finalize = format!("cluster upgrade finalize --level 16 --coordinators {}", nodes.grpc[&1]);
    nodes.until("the lock", |nodes| nodes.cli().run(&finalize).err.contains("restart brokers 1,2,3 without"));
    assert_eq!(level(nodes), 9);
    nodes.settings.clear();
    ALL.into_iter().for_each(|id| nodes.kill(id));
    ALL.into_iter().for_each(|id| nodes.start(id));
    page.until(nodes, "finalize", 0);
    nodes.until("the former level", |nodes| nodes.json(&status)["level"] == before);
}

fn restore(page: &mut Section, nodes: &mut Nodes) {
    let cli = nodes.cli();
    cli.ok("user create alice");
    cli.ok("acl add --principal alice --producer --topic orders");
    cli.ok("quota set --user alice --produce 1MiB");
    cli.ok("group alter workers --set share.isolation.level=read_committed");
    let saved = |nodes: &Nodes| json!(["user list", "acl list", "quota list"].map(|words| nodes.cli().json(words)));
    let before = saved(nodes);
    page.ok(nodes, "cluster backup");
    cli.ok("user create bob");
    cli.ok("group alter workers --set share.auto.offset.reset=earliest");
    cli.ok("topic create newer");
    produce(nodes, "c");
    await_catalogs(nodes, "newer");

    ALL.into_iter().for_each(|id| nodes.kill(id));
    remove_stores(nodes, &ALL);
    aim(page, nodes, 3);
    assert!(page.ok(nodes, "cluster restore").err.contains("- ACLs: "));
    nodes.start(3);
    nodes.start_and_await_rebuild(&[1, 2]);
    await_health(nodes);
    assert_eq!(saved(nodes), before);
    assert_eq!(group_setting(nodes, "share.isolation.level"), "read_committed");
    assert_eq!(group_setting(nodes, "share.auto.offset.reset"), "earliest");
    assert_eq!((nodes.read("orders -G g"), nodes.read("newer")), ("b\nc\n".to_owned(), String::new()));
}

/// First a drill on one node beside the running cluster, then the loss of every disk.
fn from_bucket(page: &mut Section, nodes: &mut Nodes) {
    let (cli, url) = (nodes.cli(), format!("file://{}", nodes.path("bucket").display()));
    cli.ok(&format!("cluster config set remote.storage.url={url}"));
    cli.ok("topic alter orders --set remote.storage.enable=true --set remote.upload.interval.ms=100");
    cli.ok("acl add --principal alice --producer --topic orders");
    let acls = cli.json("acl list");
    await_restorable(&cli, &url, &[("orders", 2)]);
    page.set("URL", url);
    page.set("DIR", nodes.path("drill").display().to_string());
    page.ok(nodes, "--broker-count 1");
    let drill = Node::try_start_in(&nodes.path("drill"), &[]).unwrap();
    assert_eq!(Cli::at(drill.addr()).ok("topic consume orders -e").out, "a\nb\n");
    drop(drill);

    ALL.into_iter().for_each(|id| nodes.kill(id));
    ALL.into_iter().for_each(|id| fs::remove_dir_all(nodes.data(id)).unwrap());
    aim(page, nodes, 1);
    assert!(page.ok(nodes, "URL --config").out.contains("orders"));
    nodes.start(1);
    page.set("FILE", nodes.path("token").display().to_string());
    page.until(nodes, "token create", 0);
    (2..=3).for_each(|id| nodes.start(id));
    await_health(nodes);
    assert_eq!((nodes.read("orders"), nodes.read("orders -G g")), ("a\nb\n".to_owned(), "b\n".to_owned()));
    assert_eq!((cli.json("acl list"), cli.json("broker list").as_array().unwrap().len()), (acls, 3));
}

/// The open clusters have no `admin`, so there the command creates it.
fn lost_password(page: &mut Section, nodes: &mut Nodes) {
    let file = nodes.path("thalweg-security/admin.password");
    if nodes.shape == Shape::Secured {
        fs::remove_file(&file).unwrap();
        assert_ne!(nodes.cli().run("topic list").code, 0);
        let stranger = thalweg_tests::Cli::nowhere();
        assert_ne!(stranger.run(&format!("security reset-password admin --coordinators {}", nodes.grpc[&2])).code, 0);
    } else {
        fs::create_dir(file.parent().unwrap()).unwrap();
    }
    page.set("HOST:PORT", &nodes.grpc[&2]);
    page.ok(nodes, "reset-password");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    for kafka in nodes.kafka.values().take(3).cloned().collect::<Vec<_>>() {
        let dir = file.parent().unwrap().display();
        let login = format!(" --tls-ca {dir}/ca.pem --sasl-user admin --sasl-password-file {}", file.display());
        let list = format!("user list -b {kafka}{}", if nodes.shape == Shape::Secured { &login } else { "" });
        nodes.until("admin", |nodes| nodes.json(&list)[0]["name"] == "admin");
    }
}

/// Provokes three of the errors. Of the others it checks that the program has their words.
fn startup_errors(page: &mut Section, nodes: &mut Nodes) {
    let cells = page.prose.lines().filter_map(|row| row.strip_prefix("| `")?.split_once("` |"));
    let messages = Vec::from_iter(cells.flat_map(|(cell, _)| cell.split("`, `")));
    for words in messages.iter().flat_map(|message| message.split(['M', 'N', 'X', 'Y'])).map(str::trim) {
        let found = Command::new("grep").args(["-qaF", "-e", words]).arg(binary()).status().unwrap();
        assert!(found.success(), "no message has the words '{words}'");
    }
    let is_refused = |nodes: &Nodes, message: &str| {
        let shown = refusal(nodes, 3);
        assert!(messages.contains(&message) && shown.contains(message), "{message}: {shown}");
    };
    is_refused(nodes, "another thalweg process uses the data directory");
    nodes.stop(3);
    let taken = TcpListener::bind(&nodes.kafka[&3]).unwrap();
    is_refused(nodes, "cannot listen on");
    drop(taken);
    let identity = logs(nodes, 3).join("meta.properties");
    let intact = fs::read(&identity).unwrap();
    fs::write(&identity, "version=1\n").unwrap();
    is_refused(nodes, "is damaged");
    fs::write(&identity, intact).unwrap();
    nodes.start(3);
}

fn client_errors(page: &mut Section, nodes: &mut Nodes) {
    page.until(nodes, "doctor", 0);
    page.until(nodes, "doctor listeners", 0);
    let shown = page.ok(nodes, "doctor listeners").out;
    assert!(nodes.kafka.values().take(3).all(|address| shown.contains(address)), "{shown}");
}

/// The page's commands then name this node.
fn aim(page: &mut Section, nodes: &Nodes, id: usize) {
    page.set("FILE", nodes.config(id).to_string_lossy());
    page.set("DIR", nodes.data(id).to_string_lossy());
    page.set("HOST:PORT", &nodes.grpc[&id]);
}

fn verify_files(page: &mut Section, nodes: &mut Nodes, id: usize) {
    nodes.stop(id);
    page.set("DIR", logs(nodes, id).to_string_lossy());
    page.ok(nodes, "log verify");
    nodes.start(id);
}

fn await_health(nodes: &mut Nodes) {
    nodes.await_isr("orders", 3);
    nodes.await_voters();
    nodes.until("health", |nodes| nodes.cli().run("cluster health --strict").code == 0);
}

/// The leader has every entry.
fn take_lead(nodes: &mut Nodes, id: usize) {
    nodes.until("the lead", |nodes| nodes.cli().run(&format!("coordinator transfer {id}")).code == 0);
}

fn await_copies(nodes: &mut Nodes, text: &str) {
    nodes.until("three copies", |nodes| ALL.iter().all(|id| position(segment(nodes, *id), text).is_some()));
}

fn await_catalogs(nodes: &mut Nodes, text: &str) {
    let has_text = |nodes: &Nodes, id| position(logs(nodes, id).join("topic-catalog"), text).is_some();
    nodes.until("the catalogs", |nodes| ALL.iter().all(|id| has_text(nodes, *id)));
}

fn produce(nodes: &Nodes, value: &str) {
    nodes.cli().ok_with("topic produce orders", format!("{value}\n").as_bytes());
}

fn group_setting(nodes: &Nodes, key: &str) -> String {
    let shown = nodes.cli().ok("group config workers").out;
    let value = shown.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
    value.unwrap_or_default().to_owned()
}

fn damage(nodes: &Nodes, id: usize, text: &str) {
    let file = fs::File::options().write(true).open(segment(nodes, id)).unwrap();
    file.write_all_at(b"!", position(segment(nodes, id), text).unwrap() as u64).unwrap();
}

fn position(file: PathBuf, text: &str) -> Option<usize> {
    fs::read(file).ok()?.windows(text.len()).position(|bytes| bytes == text.as_bytes())
}

fn remove_stores(nodes: &Nodes, ids: &[usize]) {
    ids.iter().for_each(|id| fs::remove_dir_all(nodes.data(*id).join("coordinator")).unwrap());
}

/// What a node prints when it does not start.
fn refusal(nodes: &Nodes, id: usize) -> String {
    let command = nodes.command(id);
    let output =
        Command::new("timeout").arg("180").arg(command.get_program()).args(command.get_args()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default().to_owned()
}

fn logs(nodes: &Nodes, id: usize) -> PathBuf {
    nodes.data(id).join("logs")
}

fn segment(nodes: &Nodes, id: usize) -> PathBuf {
    logs(nodes, id).join("orders-0/00000000000000000000.log")
}

const ALL: [usize; 3] = [1, 2, 3];
