//! Recovery on real nodes: the procedures of docs/operate/recovery.md, and further accidents of the coordinators' data.

mod lost_node;
pub(crate) mod nodes;
mod procedures;
mod rejoin;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;
use thalweg_tests::{Cli, Node};

use crate::recovery::nodes::{Nodes, copy, flip, newest};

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
    cli.ok("limit set shop --prefix shop. --partitions 1");
    let acls = cli.json("acl add --principal alice --producer --topic t");
    cli.ok_when_answered(&format!("cluster backup {backup}"));
    assert_eq!(fs::metadata(&backup).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(cli.run(&format!("cluster backup {backup}")).code, 2, "a file is not replaced without confirmation");

    // Node 4 is a broker that the backup does not know, and that keeps running throughout.
    nodes.start(4);
    nodes.until("broker 4", |_| cli.run("partition move moved:0 --to 4").code == 0);
    cli.ok("topic add-partitions deleted --to 2");
    cli.ok("topic produce deleted -p 1 --value late");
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
    nodes.until("the wait for brokers", |nodes| nodes.log(1).contains("waits for the logs of brokers"));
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
    assert!(cli.run("topic create shop.a -p 2").err.contains("limit 'shop'"));
    assert_eq!(cli.json("user list")[0]["name"], "alice");
    for topic in written {
        cli.ok_with(&format!("topic produce {topic}"), b"2\n");
        assert_eq!(nodes.read(topic), "1\n2\n", "{topic}");
    }
    assert_eq!(nodes.partition("moved")["replicas"], json!([4]));
    assert!(cli.json("topic describe moved").to_string().contains("7777777777"));
    assert_eq!(cli.run("topic describe deleted").code, 3);
    cli.ok("topic undelete deleted --accept-data-loss --yes");
    nodes.until("the restored records", |_| cli.run("topic consume deleted -e").out == "late\n");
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
