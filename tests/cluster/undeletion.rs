//! A topic with three replicas is deleted and restored: under kills, with replaced disks, and after its name was used again.

use std::fs;

use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use thalweg_tests::calls::{append, delete_topic, init_producer_id, metadata, produce, read_from, topic_name};
use thalweg_tests::link::Site;
use thalweg_tests::transaction::{Producer, committed};
use thalweg_tests::{Batch, Cli, Cluster, until, until_value};

/// Three brokers, and the topic `t` with one partition that has `a`, `b` and `c`.
fn start() -> (Cluster, Cli) {
    let cluster = Cluster::start(3, &["'group.initial.rebalance.delay.ms' = 0"]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 1 -r 3 -c segment.ms=7654321");
    cluster.until_in_sync("t", 3);
    write(&cluster, "t", &["a", "b", "c"]);
    (cluster, cli)
}

fn write(cluster: &Cluster, topic: &str, values: &[&str]) {
    for value in values {
        append(&mut cluster.leader_conn(topic), topic, Batch::values(&[value]).encode());
    }
}

/// All replicas are in sync, are equal, and have these records.
#[track_caller]
fn assert_whole(cluster: &Cluster, topic: &str, values: &[&str]) {
    cluster.until_in_sync(topic, 3);
    until("the records", || read_from(&mut cluster.leader_conn(topic), topic, 0).len() >= values.len());
    assert_eq!(read_from(&mut cluster.leader_conn(topic), topic, 0), values);
    until("equal logs", || (1..3).all(|broker| cluster.segment(broker, topic) == cluster.segment(0, topic)));
}

/// The broker's directories that have been set aside.
fn set_aside(cluster: &Cluster, broker: usize) -> Vec<String> {
    let names = fs::read_dir(cluster.log_dir(broker)).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter_map(|name| name.into_string().ok()).filter(|name| name.ends_with("-stray")).collect()
}

#[test]
fn a_topic_returns_whole_although_every_node_is_killed_after_the_deletion_and_after_the_undeletion() {
    let (mut cluster, cli) = start();
    assert_eq!(cli.ok("topic consume t -G readers -n 1").out, "a\n");
    assert_eq!(cli.ok("topic consume t -G workers --share -o beginning -n 2").out, "a\nb\n");
    let kill_all = |cluster: &mut Cluster| {
        (0..3).for_each(|broker| cluster.kill(broker));
        cluster.kill_coordinator(0);
        cluster.restart_coordinator(0);
        (0..3).for_each(|broker| cluster.restart(broker));
        cluster.until_applied();
    };

    // One broker misses the deletion.
    cluster.kill(2);
    assert_eq!(delete_topic(&mut cluster.conn(), "t"), 0);
    kill_all(&mut cluster);
    assert_eq!(cli.run("topic describe t").code, 3);
    until("the logs are set aside", || (0..3).all(|broker| set_aside(&cluster, broker).len() == 1));
    for pid in cluster.pids() {
        let open =
            fs::read_dir(format!("/proc/{pid}/fd")).unwrap().filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
        assert_eq!(open.filter(|path| path.to_string_lossy().contains("/t-0")).count(), 0);
    }
    assert_eq!(cli.json("broker strays 1"), serde_json::json!([]));

    cli.ok("topic undelete t --yes");
    kill_all(&mut cluster);
    assert_whole(&cluster, "t", &["a", "b", "c"]);
    assert!(cli.ok("topic describe t").out.contains("7654321"));
    assert_eq!(cli.ok("topic consume t -G readers -n 2").out, "b\nc\n");
    assert_eq!(cli.ok("topic consume t -G workers --share -n 1").out, "c\n");
    assert!((0..3).all(|broker| set_aside(&cluster, broker).is_empty()));
}

#[test]
fn the_last_surviving_log_leads_and_a_stale_one_needs_consent() {
    let (mut cluster, cli) = start();
    cluster.stop(2);
    cluster.until_in_sync("t", 2);
    write(&cluster, "t", &["d"]);
    cli.ok("topic delete t");
    cluster.kill(0);
    cluster.replace_disk(0);
    cluster.restart(0);
    cluster.restart(2);
    cluster.stop(1);

    let refused = cli.run("topic undelete t --yes");
    assert!(refused.code != 0 && refused.err.contains("--accept-data-loss"), "{refused:?}");
    cluster.restart(1);
    cluster.until_applied();
    cli.ok("topic undelete t --yes");
    assert_whole(&cluster, "t", &["a", "b", "c", "d"]);
}

#[test]
fn after_an_accepted_loss_a_group_reads_on_and_the_returning_broker_follows() {
    let (mut cluster, cli) = start();
    cluster.stop(2);
    cluster.until_in_sync("t", 2);
    write(&cluster, "t", &["d", "e"]);
    cli.ok("topic consume t -G readers -n 5");
    cli.ok("topic delete t");
    cluster.kill(0);
    cluster.replace_disk(0);
    cluster.restart(0);
    cluster.restart(2);
    cluster.stop(1);

    cli.ok("topic undelete t --accept-data-loss --yes");
    cluster.until_in_sync("t", 2);
    write(&cluster, "t", &["x", "y", "z"]);
    cluster.restart(1);
    assert_whole(&cluster, "t", &["a", "b", "c", "x", "y", "z"]);
    assert_eq!(cli.ok("topic consume t -G readers -n 1").out, "x\n");
}

#[test]
fn a_consumer_that_runs_throughout_skips_nothing_when_the_topic_replaces_a_newcomer() {
    let (mut cluster, cli) = start();
    assert_eq!(cli.ok("topic consume t -G readers -n 1").out, "a\n");
    cli.ok("topic delete t");
    cli.ok("topic create t -p 1 -r 3");
    cluster.until_in_sync("t", 3);
    let mut consumer = cli.start("topic consume t -G readers");
    write(&cluster, "t", &["1", "2"]);
    assert_eq!([consumer.line(), consumer.line()].map(|line| line.trim().to_owned()), ["1", "2"]);

    assert!(cli.run("topic undelete t --yes").err.contains("--replace"));
    cli.ok("topic undelete t --replace --yes");
    assert_whole(&cluster, "t", &["a", "b", "c"]);
    // It may read `c` from its former position before it learns that it was removed from the group.
    while consumer.line().trim() != "b" {}
    assert_eq!(consumer.line().trim(), "c");

    // One broker misses that the newcomer returns under another name.
    cluster.stop(0);
    cli.ok("topic undelete t --as u --yes");
    cluster.restart(0);
    assert_whole(&cluster, "u", &["1", "2"]);
    until("nothing is left aside", || (0..3).all(|broker| set_aside(&cluster, broker).is_empty()));
}

#[test]
fn clients_that_have_used_the_newcomer_write_on_and_are_sent_to_the_first_record() {
    let (mut cluster, cli) = start();
    let (id, epoch) = init_producer_id(&mut cluster.conn());
    let send = |cluster: &Cluster, sequence: i32| {
        let batch = Batch::values(&["v"]).producer(id, epoch, sequence).encode();
        let conn = &mut cluster.leader_conn("t");
        // A batch after a gap is refused once, so that an earlier one can come first.
        let answer = until_value("an answer", || produce(conn, "t", batch.clone()), |answer| answer.error_code != 19);
        (answer.error_code, answer.base_offset)
    };
    let leader_epoch =
        |cluster: &Cluster| metadata(&mut cluster.conn(), 9, Some(&["t"]), false).topics[0].partitions[0].leader_epoch;
    assert_eq!(send(&cluster, 0), (0, 3));
    let own_epoch = leader_epoch(&cluster);
    cli.ok("topic delete t");
    cli.ok("topic create t -p 1 -r 3");
    cluster.until_in_sync("t", 3);
    assert_eq!(send(&cluster, 1), (0, 0));
    let foreign_epoch = leader_epoch(&cluster);

    cli.ok("topic undelete t --replace --yes");
    cluster.until_in_sync("t", 3);
    cluster.stop(cluster.until_led("t"));
    cluster.until_in_sync("t", 2);
    assert_eq!([0, 2].map(|sequence| send(&cluster, sequence)), [(0, 3), (0, 4)]);
    assert_eq!(send(&cluster, 4).0, 45);
    let ends = [own_epoch, foreign_epoch].map(|epoch| {
        let partitions = vec![OffsetForLeaderPartition::default().with_leader_epoch(epoch)];
        let topics = vec![OffsetForLeaderTopic::default().with_topic(topic_name("t")).with_partitions(partitions)];
        let answer = cluster.leader_conn("t").call(4, &OffsetForLeaderEpochRequest::default().with_topics(topics));
        answer.topics[0].partitions[0].end_offset
    });
    assert_eq!(ends, [4, 0]);
}

#[test]
fn a_broker_that_misses_both_the_deletion_and_the_new_name_renames_its_log() {
    let (mut cluster, cli) = start();
    cluster.stop(0);
    cli.ok("topic delete t");
    cli.ok("topic undelete t --as u --yes");
    fs::write(cluster.log_dir(0).join("t-0/witness"), "").unwrap();
    cluster.restart(0);
    assert_whole(&cluster, "u", &["a", "b", "c"]);
    assert!(cluster.log_dir(0).join("u-0/witness").exists() && !cluster.has_log(0, "t"));
}

#[test]
fn a_transaction_that_commits_while_its_topic_is_deleted_is_committed_in_the_restored_one() {
    let (cluster, cli) = start();
    let conn = &mut cluster.leader_conn("t");
    let [mut committing, mut aborting] = [Producer::new(conn), Producer::new(conn)];
    assert_eq!([committing.send(conn, 12, "t", 0, "kept"), aborting.send(conn, 12, "t", 0, "dropped")], [0, 0]);
    cli.ok("topic delete t");
    assert_eq!([committing.end(conn, 5, true), aborting.end(conn, 5, false)], [0, 0]);
    // After this abort, the producer's own record no longer tells the first outcome.
    assert_eq!(committing.add_group(conn, 3, "g"), 0);
    assert_eq!(committing.end(conn, 5, false), 0);

    cli.ok("topic undelete t --yes");
    cluster.until_in_sync("t", 3);
    assert_eq!(committed(&mut cluster.leader_conn("t"), "t", 0, 7), ["a", "b", "c", "kept"]);
}

#[test]
fn the_logs_go_when_the_grace_ends_also_on_a_broker_that_was_down() {
    let (mut cluster, cli) = start();
    cli.ok("topic delete t");
    until("the logs are set aside", || (0..3).all(|broker| set_aside(&cluster, broker).len() == 1));
    cluster.stop(2);
    cli.ok("cluster config set delete.topic.grace.ms 1");
    until("the grace ends", || cli.json("topic list --deleted") == serde_json::json!([]));
    cluster.restart(2);
    until("the logs go", || (0..3).all(|broker| set_aside(&cluster, broker).is_empty()));
    assert_ne!(cli.run("topic undelete t --yes").code, 0);
}
