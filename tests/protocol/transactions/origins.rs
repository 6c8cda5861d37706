//! Producers on logs that were copied, trimmed or imported from another cluster.

use std::fs;
use std::path::Path;

use thalweg_tests::calls::{create_topic, produce};
use thalweg_tests::transaction::{Producer, committed};
use thalweg_tests::{Batch, Cli, Cluster, Conn, Node, until, until_value};

const SEGMENT: &str = "logs/t-0/00000000000000000000.log";

fn broker(cluster: &Cluster, id: usize) -> Conn {
    Conn::open(cluster.addrs().split(',').nth(id - 1).unwrap())
}

fn move_to(cluster: &Cluster, cli: &Cli, id: usize) {
    cli.ok(&format!("partition move t:0 --to {id}"));
    until("the new leader", || cluster.leader("t") == Some(id - 1));
    cluster.until_in_sync("t", 1);
}

/// The error code of a write, once the new leader serves.
fn send(producer: &Producer, conn: &mut Conn, version: i16, sequence: i32, value: &str) -> i16 {
    until_value(
        "the leader serves",
        || producer.send(conn, version, "t", sequence, value),
        |code| ![3, 6].contains(code),
    )
}

#[test]
fn a_copy_of_a_trimmed_log_refuses_no_sequence_that_it_cannot_know() {
    let cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 1 -r 1 -c min.insync.replicas=1");
    move_to(&cluster, &cli, 1);
    let conn = &mut broker(&cluster, 1);
    let (mut ended, mut open) = (Producer::new(conn), Producer::new(conn));
    assert_eq!(ended.add(conn, 3, "t", &[0]), [0]);
    assert_eq!((send(&ended, conn, 9, 0, "a"), send(&open, conn, 12, 0, "b"), ended.end(conn, 3, true)), (0, 0, 0));
    // This waits for the marker, which is all that the trim leaves.
    assert_eq!(ended.add(conn, 3, "t", &[0]), [0]);
    cli.ok("topic trim t:0 --to 2");
    move_to(&cluster, &cli, 2);
    let conn = &mut broker(&cluster, 2);
    assert_eq!((send(&ended, conn, 9, 1, "c"), send(&open, conn, 12, 1, "d")), (0, 0));
    assert_eq!((ended.end(conn, 3, true), open.end(conn, 5, true)), (0, 0));
    assert_eq!(committed(conn, "t", 2, 7), ["c", "d"]);
}

#[test]
fn the_producers_and_transactions_of_an_imported_log_concern_none_of_this_cluster() {
    let Some((mut old, mut new)) = Node::own(&[]).zip(Node::own(&[])) else { return };
    let conn = &mut old.conn();
    create_topic(conn, "t", 1, &[]);
    let (mut first, second) = (Producer::new(conn), Producer::new(conn));
    assert_eq!((first.send(conn, 12, "t", 0, "old"), first.end(conn, 5, true)), (0, 0));
    assert_eq!(committed(conn, "t", 0, 2), ["old"]);
    assert_eq!(second.send(conn, 12, "t", 0, "undecided"), 0);
    old.stop();

    create_topic(&mut new.conn(), "t", 1, &[]);
    let (mut first, mut second) = (Producer::new(&mut new.conn()), Producer::new(&mut new.conn()));
    new.stop();
    for path in fs::read_dir(old.data_dir().join("logs/t-0")).unwrap().map(|entry| entry.unwrap().path()) {
        if !path.ends_with("partition.metadata") {
            fs::copy(&path, new.data_dir().join("logs/t-0").join(path.file_name().unwrap())).unwrap();
        }
    }
    new.restart();
    let conn = &mut new.conn();
    assert_eq!((send(&first, conn, 12, 0, "a"), send(&second, conn, 12, 0, "b")), (0, 0));
    assert_eq!((first.end(conn, 5, true), second.end(conn, 5, true)), (0, 0));
    assert_eq!(committed(conn, "t", 0, 8), ["old", "a", "b"]);
}

#[test]
fn an_imported_log_with_later_leader_epochs_is_refused_until_it_is_elected() {
    let Some(mut node) = Node::own(&[]) else { return };
    create_topic(&mut node.conn(), "t", 1, &[]);
    node.stop();
    fs::write(node.data_dir().join(SEGMENT), Batch { leader_epoch: 70, ..Batch::values(&["old"]) }.encode()).unwrap();
    node.restart();
    let cli = Cli::at(node.addr());
    assert_ne!(produce(&mut node.conn(), "t", Batch::values(&["refused"]).encode()).error_code, 0);
    until("health names the foreign log", || cli.run("cluster health").out.contains("comes from another cluster"));
    until("the election", || cli.run("partition elect --unclean t:0 --yes").code == 0);
    cli.ok_with("topic produce t", b"new\n");
    node.kill();
    node.restart();
    assert_eq!(cli.ok("topic consume t -e").out, "old\nnew\n");
    cli.ok("partition verify t");
}

#[test]
fn no_command_writes_into_kafkas_directory() {
    let cli = Cli::nowhere();
    let kafka = cli.home().join("kafka");
    fs::create_dir_all(kafka.join("orders-0")).unwrap();
    let fixture = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("fixtures/kafka-log/data");
    fs::copy(fixture.join("meta.properties"), kafka.join("meta.properties")).unwrap();
    let config = cli.home().join("node.toml");
    fs::write(&config, format!("data_dir = {:?}\n[broker]\nlog_dirs = [{kafka:?}]\n", cli.home().join("own"))).unwrap();
    let (path, config) = (kafka.display(), config.display());
    for line in [
        format!("start --stop-with-parent --data-dir {path}"),
        format!("start --stop-with-parent --data-dir {path}/orders-0/inside"),
        format!("start --stop-with-parent --config {config}"),
        format!("dev --data-dir {path}"),
        format!("dev -n 3 --data-dir {path}"),
    ] {
        let ran = cli.run(&line);
        assert!(ran.code != 0 && ran.err.contains("holds the data of a Kafka node"), "{line}: {}", ran.err);
        let count = |dir: &Path| fs::read_dir(dir).unwrap().count();
        assert_eq!((count(&kafka), count(&kafka.join("orders-0"))), (2, 0), "{line}");
    }
}
