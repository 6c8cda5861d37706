//! `thalweg node remove` on clusters of each shape.

use std::fs;

use serde_json::{Value, json};
use thalweg_tests::{Cluster, until};

use crate::recovery::nodes::{Nodes, Shape};

/// The values of `key` in the rows of a list.
fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().into_iter().flatten().map(|row| row[key].clone()).collect()
}

fn start_fourth(nodes: &mut Nodes) {
    nodes.start(4);
    nodes.until("broker 4", |nodes| nodes.json("broker list")[3].is_object());
}

/// Goal: the founder leaves while it leads the coordinators and a partition, and stays out.
fn the_leading_founder_is_removed(shape: Shape, refusal: &str) {
    let mut nodes = Nodes::with_topic(shape, "t");
    let cli = nodes.cli();
    let crowded = cli.run("node remove 1 --yes");
    assert!(crowded.code == 1 && crowded.err.contains("nothing was changed: 1 partition(s) (t-0)"), "{crowded:?}");
    start_fourth(&mut nodes);
    nodes.until("the lead", |_| cli.run("coordinator transfer 1").err.contains("coordinator 1 leads"));
    let asked = cli.run("node remove 1");
    assert!(asked.code == 2 && asked.err.contains(&format!("coordinator 1 at {}", nodes.grpc[&1])), "{asked:?}");
    assert_eq!(column(&cli.json("broker list"), "state"), json!(["active", "active", "active", "active"]));

    cli.ok(&format!("node remove {} --yes", nodes.kafka[&1]));
    nodes.await_removal(1);
    assert!(cli.ok("node remove 1 coordinator/1 --yes").err.contains("broker/1 is not in the cluster"));
    nodes.start(1);
    let last_line = nodes.await_removal(1);
    assert!(["was removed", refusal].iter().any(|text| last_line.contains(text)), "{last_line}");
    assert_eq!(column(&cli.json_when_answered("coordinator list")["coordinators"], "id"), json!([2, 3]));
    assert_eq!(column(&cli.json("broker list"), "replicas"), json!([1, 1, 1]));
    assert_eq!(nodes.read("t -G g"), "b\n");
}

#[test]
fn the_leading_founder_leaves_a_token_cluster() {
    the_leading_founder_is_removed(Shape::Token, "was in this cluster");
}

#[test]
fn the_leading_founder_leaves_a_secured_cluster() {
    the_leading_founder_is_removed(Shape::Secured, "is revoked");
}

/// Goal: `coordinator remove` stops no broker, and the way out that it prints works. Method: it names the leader and a follower.
#[test]
fn a_coordinator_is_removed_only_without_its_broker() {
    let mut nodes = Nodes::with_data();
    let cli = nodes.cli();
    nodes.until("the lead", |_| cli.run("coordinator transfer 1").err.contains("coordinator 1 leads"));
    for id in [1, 3] {
        nodes.until("the refusal", |_| {
            let ran = cli.run(&format!("coordinator remove {id}"));
            assert_ne!(ran.code, 0, "{ran:?}");
            ran.err.contains(&format!("also runs broker {id}, which would stop"))
        });
    }

    nodes.stop(3);
    let config = fs::read_to_string(nodes.config(3)).unwrap();
    let only_broker = format!("roles = ['broker']\nbroker.coordinators = ['{}']\n", nodes.grpc[&1]);
    fs::write(nodes.config(3), only_broker + &config).unwrap();
    nodes.start(3);
    let warning = "2 voter(s) survive no failure";
    assert!(cli.run_until("coordinator remove 3", |ran| ran.code == 0).err.contains(warning));
    cli.run_until("doctor", |ran| ran.code == 0 && ran.out.contains(warning));
    cli.run_until("cluster health --strict", |ran| ran.code == 0);
    cli.run_until("broker safe-to-restart 1", |ran| ran.code == 5 && ran.err.contains("until there are three"));
}

/// Goal: a node that has stored only a removed coordinator learns the present ones. Method: nothing listens at its address.
#[test]
fn a_joined_node_replaces_a_list_of_removed_coordinators() {
    let mut nodes = Nodes::with_topic(Shape::Token, "t");
    nodes.stop(3);
    let path = nodes.data(3).join("node.toml");
    let stored = fs::read_to_string(&path).unwrap();
    let (ids, _) = stored.split_once("coordinators = ").unwrap();
    fs::write(&path, format!("{ids}coordinators = ['9@{}']\n", nodes.grpc[&4])).unwrap();
    nodes.start(3);
    nodes.until("the new list", |nodes| fs::read_to_string(&path).is_ok_and(|text| text.contains(&nodes.grpc[&2])));
}

/// Goal: neither the quorum nor a last copy is given up, and a drain that was begun is continued. Method: node 3 is dead, and
/// leaves together with nodes 2 and 4.
#[test]
fn dead_and_running_nodes_leave_a_static_cluster_together() {
    let mut nodes = Nodes::with_data();
    let cli = nodes.cli();
    start_fourth(&mut nodes);
    cli.ok("topic create last -r 1");
    cli.ok("partition move last --to 3");
    cli.ok("partition move t --to 3,4");
    nodes.kill(3);
    nodes.until("the fencing of broker 3", |nodes| {
        nodes.json("broker list").as_array().is_some_and(|all| all.len() == 3)
    });
    for (names, refusal) in [("2", "the quorum would be lost"), ("3", "(last-0) cannot leave broker 3")] {
        nodes.until(refusal, |_| {
            let ran = cli.run(&format!("node remove {names}"));
            ran.code == 1 && ran.err.contains(refusal)
        });
    }
    assert!(cli.run_until("coordinator remove 2", |ran| ran.is_answered()).err.contains("the quorum would be lost"));
    cli.ok("topic delete last");
    cli.ok("partition move t --to 4");
    cli.ok("broker cordon 1");
    cli.ok("broker drain 4 --no-wait");
    cli.ok("broker uncordon 1");

    cli.ok("node remove 2 3 4 --yes --timeout 3m");
    for id in [2, 4] {
        assert!(nodes.await_removal(id).contains("was removed"), "{}", nodes.log(id));
    }
    assert_eq!(column(&cli.json_when_answered("coordinator list")["coordinators"], "id"), json!([1]));
    assert_eq!(nodes.partition("t")["replicas"], json!([1]));
    assert_eq!(nodes.read("t"), "a\nb\n");
    cli.ok("cluster health");
    assert!(cli.run("node remove 1 --yes").err.contains("no voter would be left"));
}

/// Goal: neither a dead target nor a second removal wedges a removal. Method: broker 4 is dead before the move begins. Then
/// either of two brokers could leave, but not both.
#[test]
fn the_dead_target_of_a_move_is_removed_and_then_one_of_two_rivals() {
    let mut cluster = Cluster::start_with(1, 4, &[]);
    let (cli, coordinators) = (cluster.cli(), cluster.coordinator_addrs());
    let removal = |id: i32| format!("node remove {id} --yes --coordinators {coordinators}");
    cli.ok("topic create t -r 2");
    cli.ok("partition move t --to 1,2");
    cli.ok_with("topic produce t", b"a\n");
    cluster.kill(3);
    // The list fails while it includes a broker that has stopped.
    let states =
        || serde_json::from_str(&cli.run("broker list --format json").out).ok().map(|all| column(&all, "state"));
    until("the fencing", || states().is_some_and(|all| all[3].is_null()));
    cli.ok("partition move t --to 1,4 --no-wait");
    cli.ok(&removal(4));
    until("the old replicas", || cli.json("partition list t")[0]["replicas"] == json!([1, 2]));

    let mut rivals = [1, 2].map(|id| cli.start(&removal(id))).map(|running| running.end());
    rivals.sort_by_key(|ran| ran.code);
    assert!(rivals[0].code == 0 && rivals[1].err.contains("nothing was changed"), "{rivals:?}");
    until("two active brokers", || states() == Some(json!(["active", "active"])));
    assert_eq!(cli.ok("topic consume t -e").out, "a\n");
}
