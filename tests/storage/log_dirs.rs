//! Replicas move between the log directories of a broker (REPLICATION M1 to M3), and directories are added and retired.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use serde_json::json;
use thalweg_tests::batch::Batch;
use thalweg_tests::calls::{append, produce, read_from, text, topic_name};
use thalweg_tests::{Cluster, Conn, tethered, until, until_some};

use crate::full_disk::small_disk;

/// Goal: clients notice nothing. Method: all three replicas move back and forth while a producer, which never retries, writes and
/// reads its record.
#[test]
fn replicas_move_while_they_serve_without_an_error_or_a_new_leader() {
    let (cluster, dirs) = with_two_dirs(3);
    cluster.cli().ok("topic create t -p 1 -r 3 -c segment.bytes=1Mi");
    let leader = cluster.until_led("t");
    let mut conn = Conn::open(cluster.addr(leader));
    let mut written = Vec::from_iter((0..30).map(large));
    written.iter().for_each(|value| _ = append(&mut conn, "t", Batch::values(&[value]).encode()));

    thread::scope(|scope| {
        let mover = scope.spawn(|| {
            for round in 0..12 {
                let broker = round % 3;
                let to = dirs[broker].iter().find(|dir| !dir.join("t-0").exists()).unwrap();
                assert_eq!(alter(&cluster, broker, "t", to), 0);
                until("the replica has moved", || places(&cluster, broker, "t") == [(to.clone(), false)]);
            }
        });
        while !mover.is_finished() {
            let value = written.len().to_string();
            let offset = append(&mut conn, "t", Batch::values(&[&value]).encode());
            assert_eq!(read_from(&mut conn, "t", offset), [value.as_str()]);
            written.push(value);
        }
    });

    assert!(read_from(&mut conn, "t", 0) == written);
    assert_eq!(cluster.leader("t"), Some(leader));
    cluster.until_in_sync("t", 3);
    cluster.cli().ok("partition verify t");
}

#[test]
fn a_throttled_move_outlasts_a_kill_and_ends_with_its_replica_or_a_cancellation() {
    let (mut cluster, dirs) = with_two_dirs(2);
    let cli = cluster.cli();
    cli.ok(&format!("cluster config set {THROTTLE} 1000"));
    cli.ok("broker cordon 2");
    let written = Vec::from_iter((0..20).map(large));
    let targets = ["kept", "deleted", "reassigned", "cancelled"].map(|topic| {
        cli.ok(&format!("topic create {topic} -p 1 -r 1"));
        let mut conn = Conn::open(cluster.addr(0));
        written.iter().for_each(|value| _ = append(&mut conn, topic, Batch::values(&[value]).encode()));
        let from = places(&cluster, 0, topic)[0].0.clone();
        let to = dirs[0].iter().find(|dir| **dir != from).unwrap().clone();
        assert_eq!(alter(&cluster, 0, topic, &to), 0);
        (from, to)
    });
    cli.ok("broker uncordon 2");

    cluster.kill(0);
    cluster.restart(0);
    let (from, to) = &targets[0];
    let found = places(&cluster, 0, "kept");
    assert!(
        found.len() == 2 && found.contains(&(from.clone(), false)) && found.contains(&(to.clone(), true)),
        "{found:?}"
    );
    assert!(cli.ok_when_answered("rebalance status").out.contains("broker 1: 4 replica(s)"));

    cli.ok("topic delete deleted --yes");
    cli.ok("partition move reassigned --to 2");
    assert_eq!(alter(&cluster, 0, "cancelled", &targets[3].0), 0);
    let futures = || dirs[0].iter().flat_map(|dir| names(dir)).filter(|name| name.ends_with("-future")).count();
    until("only one copy is left", || futures() == 1);

    cli.ok(&format!("cluster config set {THROTTLE} 1000000000"));
    cli.ok("rebalance status --watch");
    assert_eq!(places(&cluster, 0, "kept"), [(to.clone(), false)]);
    assert_eq!(places(&cluster, 0, "cancelled"), [(targets[3].0.clone(), false)]);
    cluster.kill(0);
    cluster.restart(0);
    cluster.until_led("kept");
    assert!(read_from(&mut Conn::open(cluster.addr(0)), "kept", 0) == written);
}

#[test]
fn rebalance_apply_follows_the_log_dirs_of_a_reassignment() {
    let (cluster, dirs) = with_two_dirs(2);
    let cli = cluster.cli();
    cli.ok("broker cordon 2");
    cli.ok("topic create t u -p 1 -r 1");
    cli.ok("broker uncordon 2");
    let apply = |replicas: &[i32], log_dirs: &[&Path]| {
        let target = |topic| json!({"topic": topic, "partition": 0, "replicas": replicas, "log_dirs": log_dirs});
        cli.run_with("rebalance apply -", json!({"partitions": [target("t"), target("u")]}).to_string().as_bytes())
    };

    let refused = apply(&[1, 2], &[Path::new("any"), Path::new("/nowhere")]);
    assert!(refused.code == 3 && refused.err.contains("broker 2 has no log directory /nowhere"), "{refused:?}");
    assert_eq!(places(&cluster, 1, "t"), []);

    for side in [1, 0] {
        let ran = apply(&[1, 2], &[&dirs[0][side], &dirs[1][side]]);
        assert_eq!(ran.code, 0, "{ran:?}");
        for (broker, topic) in [(0, "t"), (0, "u"), (1, "t"), (1, "u")] {
            assert_eq!(places(&cluster, broker, topic), [(dirs[broker][side].clone(), false)]);
        }
    }
    assert!(apply(&[1, 2], &[&dirs[0][0], &dirs[1][0]]).err.contains("moves nothing"));
}

#[test]
fn a_deleted_topic_that_is_being_drained_survives_a_kill_and_is_purged_with_its_partial_copy() {
    let (mut cluster, dirs) = with_two_dirs(1);
    let cli = cluster.cli();
    cli.ok(&format!("cluster config set {THROTTLE} 1000"));
    cli.ok("topic create t -p 1");
    let written = Vec::from_iter((0..20).map(large));
    written.iter().for_each(|value| _ = append(&mut cluster.conn(), "t", Batch::values(&[value]).encode()));
    let drain = format!("broker drain 1 --no-wait --log-dir {}", places(&cluster, 0, "t")[0].0.display());
    let folders = || dirs[0].iter().flat_map(|dir| names(dir)).filter(|name| name.contains("-0"));
    let until_copying =
        || until("the copy", || folders().any(|name| name.starts_with("kept-0") && name.ends_with("-future")));

    cli.ok("topic delete t");
    cli.ok(&drain);
    until_copying();
    cluster.kill(0);
    cluster.restart(0);
    cli.ok_when_answered("topic undelete t --yes");
    cluster.until_led("t");
    assert!(read_from(&mut cluster.conn(), "t", 0) == written);

    until("the copy is discarded", || !folders().any(|name| name.starts_with("kept-0")));
    cli.ok("topic delete t");
    until_copying();
    cli.ok("topic delete t --purge");
    assert_eq!(Vec::from_iter(folders()), Vec::<String>::new());
}

/// Method: the directory is that of the first start, and each partition has one replica.
#[test]
fn a_drain_outlasts_kills_names_what_it_leaves_and_lets_the_directory_retire() {
    let mut cluster = Cluster::start(1, &[]);
    let (cli, old) = (cluster.cli(), cluster.log_dir(0));
    let topics = Vec::from_iter((0..12).map(|number| format!("t{number}")));
    cli.ok(&format!("topic create {} deleted -p 1", topics.join(" ")));
    for topic in topics.iter().map(String::as_str).chain(["deleted"]) {
        append(&mut cluster.conn(), topic, Batch::values(&[topic]).encode());
    }
    cli.ok("topic delete deleted --yes");
    let drain = format!("broker drain 1 --log-dir {}", old.display());
    assert!(cli.run(&drain).err.contains("no other log directory"));
    let new = old.with_file_name("new");
    cluster.restart_with_log_dirs(0, &[&old, &new]);
    assert!(cli.run("broker drain 1 --log-dir /nowhere").err.contains(&*new.to_string_lossy()));

    cli.ok(&format!("{drain} --no-wait"));
    for count in [1, 4, 7] {
        until("replicas arrive", || names(&new).iter().filter(|name| name.ends_with("-0")).count() >= count);
        cluster.kill(0);
        cluster.restart(0);
    }
    cli.ok_when_answered("topic create later -p 4");
    assert_eq!(places(&cluster, 0, "later"), vec![(new.clone(), false); 4]);
    assert_eq!(alter(&cluster, 0, "later", &old), 39);
    let stray = old.join("lost-0.0123-stray");
    fs::create_dir(&stray).unwrap();
    let refused = cli.run(&drain);
    assert!(refused.code != 0 && refused.err.contains("it keeps lost-0.0123-stray."), "{}", refused.err);
    fs::remove_dir(&stray).unwrap();
    assert!(cli.ok(&drain).err.contains("remove it from broker.log_dirs"));
    assert!(!names(&old).iter().any(|name| old.join(name).is_dir()), "{:?}", names(&old));
    assert!(cli.ok("broker describe 1").out.contains("draining"));

    cluster.restart_with_log_dirs(0, &[&new]);
    cli.ok_when_answered("topic undelete deleted --yes");
    for topic in topics.iter().map(String::as_str).chain(["deleted"]) {
        cluster.until_led(topic);
        assert_eq!(read_from(&mut cluster.conn(), topic, 0), [topic]);
    }
}

#[test]
fn writes_resume_after_an_empty_disk_is_added_and_the_advice_of_health_is_followed() {
    let Some(root) = small_disk(1) else { return };
    let [old, new] = ["old", "new"].map(|name| {
        let point = root.join(name);
        fs::create_dir(&point).unwrap();
        assert!(
            tethered("mount").args(["-t", "tmpfs", "-o", "size=24m", "none"]).arg(&point).status().unwrap().success()
        );
        point.join("logs")
    });
    let mut cluster = Cluster::start(1, &["'log.dir.reserve.bytes' = '2097152'", "'log.journal.enable' = 'false'"]);
    cluster.restart_with_log_dirs(0, &[&old]);
    let (cli, topics) = (cluster.cli(), ["a", "b", "c", "d"]);
    cli.ok("topic create a b c d -p 1");
    let write =
        |conn: &mut Conn, topic: &str| produce(conn, topic, Batch::values(&[&large(0)]).encode()).error_code == 0;
    let mut conn = cluster.conn();
    let count = topics.iter().cycle().take_while(|topic| write(&mut conn, topic)).count();
    cli.run_until("cluster health", |ran| ran.out.contains("To add a disk"));

    cluster.restart_with_log_dirs(0, &[&old, &new]);
    assert!(cli.run(&format!("broker drain 1 --log-dir {}", old.display())).err.contains("have room for"));
    cli.ok("topic create later -p 3");
    assert_eq!(places(&cluster, 0, "later"), vec![(new.clone(), false); 3]);
    let advice = until_some("health names the new disk", || {
        Some(cli.run("cluster health").out.split_once("has room; move")?.1.to_owned())
    });
    for command in advice.split('`').skip(1).step_by(2).take(2) {
        let ran = cli
            .without_brokers()
            .command(command.strip_prefix("thalweg ").unwrap())
            .current_dir(cli.home())
            .output()
            .unwrap();
        assert!(ran.status.success(), "{command}: {ran:?}");
    }

    let mut conn = cluster.conn();
    assert_eq!(topics.iter().filter(|topic| places(&cluster, 0, topic)[0].0 == new).count(), 2);
    assert_eq!(topics.iter().map(|topic| read_from(&mut conn, topic, 0).len()).sum::<usize>(), count);
    topics.iter().for_each(|topic| until("writes resume", || write(&mut conn, topic)));
    cli.run_until("cluster health", |ran| ran.code == 0);
}

fn with_two_dirs(broker_count: usize) -> (Cluster, Vec<[PathBuf; 2]>) {
    let mut cluster = Cluster::start(broker_count, &[]);
    let add = |broker| {
        let dirs = [cluster.log_dir(broker), cluster.log_dir(broker).with_file_name("second")];
        cluster.restart_with_log_dirs(broker, &[&dirs[0], &dirs[1]]);
        dirs
    };
    let dirs = (0..broker_count).map(add).collect();
    (cluster, dirs)
}

/// Asks for a move of partition 0, and returns the error code.
fn alter(cluster: &Cluster, broker: usize, topic: &str, to: &Path) -> i16 {
    let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(topic)).with_partitions(vec![0]);
    let dir = AlterReplicaLogDir::default().with_path(text(to.to_str().unwrap())).with_topics(vec![topic]);
    let response =
        Conn::open(cluster.addr(broker)).call(2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]));
    response.results[0].partitions[0].error_code
}

/// The directory of each replica of the topic that DescribeLogDirs lists, and whether it is a future one.
fn places(cluster: &Cluster, broker: usize, topic: &str) -> Vec<(PathBuf, bool)> {
    let response = Conn::open(cluster.addr(broker)).call(4, &DescribeLogDirsRequest::default().with_topics(None));
    let places = response.results.iter().flat_map(|dir| {
        let partitions = dir.topics.iter().filter(|one| one.name.as_str() == topic).flat_map(|one| &one.partitions);
        partitions.map(|partition| (PathBuf::from(dir.log_dir.as_str()), partition.is_future_key))
    });
    places.collect()
}

fn names(dir: &Path) -> Vec<String> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

fn large(number: usize) -> String {
    format!("{number} {}", "x".repeat(200_000))
}

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
