//! Commands and settings that delete records or move offsets never act on a guess.

use std::fs::File;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{
    ApiVersionsRequest, DeleteRecordsRequest, DescribeTopicPartitionsRequest, MetadataRequest, OffsetCommitRequest,
};
use rustix::process::Signal;
use thalweg_tests::calls::{create_topic, group_id, text, topic_name};
use thalweg_tests::node::binary;
use thalweg_tests::relay::Relay;
use thalweg_tests::{Cli, Cluster, Conn, ErrorCode, Node, tethered};

/// A node with ten records in topic `t`.
fn node_with_records() -> Option<(Node, Cli)> {
    let node = Node::own(&["group.initial.rebalance.delay.ms=0"])?;
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t", "x\n".repeat(10).as_bytes());
    Some((node, cli))
}

fn assert_refused(cli: &Cli, line: &str, reason: &str) {
    let ran = cli.run(line);
    assert!(ran.code == 1 && ran.err.contains(reason), "{line}: {ran:?}");
}

fn committed(cli: &Cli, group: &str) -> i64 {
    cli.json(&format!("group describe {group}"))[0]["partitions"][0]["committed_offset"].as_i64().unwrap_or(0)
}

#[test]
fn trim_beyond_the_end_of_any_partition_deletes_nothing() {
    let Some((_node, cli)) = node_with_records() else { return };
    for (place, reason) in [
        ("11", "which is offset 10"),
        ("+11", "--to latest"),
        ("20200101", "--to 2020-01-01"),
        ("1700000000", "--to @1700000000000"),
        ("1700000000123", "--to @1700000000123"),
        ("2999-01-01", "in the future"),
    ] {
        assert_refused(&cli, &format!("topic trim t --to {place}"), reason);
    }
    cli.ok("topic add-partitions t -n 1");
    assert_refused(&cli, "topic trim t --to 5", "t-1");
    assert_eq!(cli.json("topic trim t:0 --to 10")[0]["deleted"], 10, "all were left, and the end itself is allowed");
}

#[test]
fn seek_and_export_refuse_a_date_written_as_an_offset() {
    let Some((_node, cli)) = node_with_records() else { return };
    cli.ok("group seek g -t t --to 3");
    assert_refused(&cli, "group seek g --to 20200101", "--to 2020-01-01");
    assert_eq!(committed(&cli, "g"), 3);
    assert!(cli.ok("group seek g --to 999999999").err.contains("using the end"));
    let line = format!("export t -G e --dir {} --from 20200101", cli.home().display());
    assert_refused(&cli, &line, "--from 2020-01-01");
}

/// Commits as Kafka's tools do, and consumers that assign partitions themselves.
fn commit_without_joining(node: &Node, group: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_group_id(group_id(group)).with_topics(vec![topic]);
    assert_eq!(node.conn().call(8, &request).topics[0].partitions[0].error_code, 0);
}

#[test]
fn export_leaves_the_group_of_a_stopped_application_alone() {
    let Some((node, cli)) = node_with_records() else { return };
    cli.ok("topic consume t -G joined -c 3");
    commit_without_joining(&node, "assigned", 3);
    for group in ["joined", "assigned"] {
        let line = format!("export t -G {group} --dir {}", cli.home().join(group).display());
        assert_refused(&cli, &line, "--adopt-group");
        cli.ok(&format!("group seek {group} --to +1"));
        assert_refused(&cli, &line, "--adopt-group");
        assert_eq!(committed(&cli, group), 4);
        cli.ok(&format!("{line} --adopt-group --to 6"));
        cli.ok(&line);
        assert_eq!(committed(&cli, group), 10);
    }
}

#[test]
fn export_keeps_its_group_after_a_seek_and_notices_a_consumer() {
    let Some((node, cli)) = node_with_records() else { return };
    let line = |dir: &str| format!("export t -G e --to +1 --dir {}", cli.home().join(dir).display());
    cli.ok("group seek e -t t --to 1");
    cli.ok(&line("first"));
    cli.ok("group seek e --to 4");
    cli.ok(&line("second"));
    commit_without_joining(&node, "e", 7);
    cli.ok(&line("second"));
    assert_eq!(committed(&cli, "e"), 8);
    cli.ok("topic consume t -G e -c 1");
    assert_refused(&cli, &line("second"), "--adopt-group");
}

/// Goal: `-e` commits no record that came after its end. Method: records are appended while its join is delayed.
#[test]
fn consume_to_the_end_commits_only_what_it_printed() {
    let Some(node) = Node::own(&["group.initial.rebalance.delay.ms=3000"]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t", b"early\n");
    let consumer = cli.start("topic consume t -G g -e");
    assert!((0..10_000).any(|_| cli.run("group describe g").code == 0), "the consumer never joined");
    cli.ok_with("topic produce t", b"late\n");
    assert_eq!(consumer.end().out, "early\n");
    assert_eq!(committed(&cli, "g"), 1);
}

#[test]
fn consume_commits_nothing_that_it_could_not_write() {
    let Some((node, cli)) = node_with_records() else { return };
    let full = File::options().write(true).open("/dev/full").unwrap();
    let words = ["topic", "consume", "t", "-G", "g", "-e", "-b", node.addr()];
    assert_eq!(tethered(binary()).args(words).stdout(full).output().unwrap().status.code(), Some(1));
    assert_eq!(committed(&cli, "g"), 0);
}

/// Goal: a full pipe blocks no signal. Method: the output is not read until the member has left its group.
#[test]
fn consume_with_a_full_pipe_ends_at_a_signal_and_the_next_run_prints_the_rest() {
    let Some(node) = Node::own(&["group.initial.rebalance.delay.ms=0"]) else { return };
    let cli = Cli::at(node.addr());
    let lines: String = (0..2_000).map(|number| format!("{number:01000}\n")).collect();
    cli.ok("topic create t -p 1");
    cli.ok_with("topic produce t", lines.as_bytes());

    for (group, flag) in [("g", ""), ("s", " --share")] {
        let command = format!("topic consume t -G {group} -e{flag}");
        let mut blocked = cli.start(&command);
        let first = blocked.line();
        blocked.signal(Signal::TERM);
        cli.run_until(&format!("group describe {group}"), |ran| ran.out.to_lowercase().contains("empty"));
        let rest = cli.ok(&command).out;
        let ran = blocked.end();
        assert_eq!(ran.code, 0, "{}", ran.err);

        let mut printed: Vec<&str> = first.lines().chain(ran.out.lines()).chain(rest.lines()).collect();
        printed.sort_unstable();
        assert!(printed.into_iter().eq(lines.lines()), "group {group} lost or repeated records");
    }
}

#[test]
fn appending_to_an_inherited_cleanup_policy_does_not_add_delete() {
    let Some((_node, cli)) = node_with_records() else { return };
    cli.ok("cluster config set log.cleanup.policy compact");
    cli.ok("topic alter t --append cleanup.policy=compact");
    assert_eq!(cli.run("topic trim t --to 1").code, 1, "a topic that is only compacted cannot be trimmed");
    cli.ok("topic alter t --append cleanup.policy=delete");
    cli.ok("topic trim t --to 1");
}

#[test]
fn a_topic_that_gains_replicas_requires_the_clusters_min_isr() {
    let cluster = Cluster::start(2, &["min.insync.replicas = 2"]);
    let cli = Cli::at(&cluster.addrs());
    cli.ok("topic create t -r 1");
    cli.ok_with("topic produce t", b"one replica is enough while there is only one\n");
    cli.ok("partition move t --to 1,2");
    let described = cli.ok("topic describe t").out;
    assert!(described.lines().any(|line| line.starts_with("min in-sync") && line.ends_with(" 2")), "{described}");
}

#[test]
fn a_trim_is_acknowledged_only_when_the_in_sync_followers_have_it() {
    let cluster = Cluster::start(2, &["replica.lag.time.max.ms = 600000", "broker.session.timeout.ms = 60000"]);
    let cli = Cli::at(&cluster.addrs());
    cli.ok("topic create t -p 1 -r 2");
    cluster.until_in_sync("t", 2);
    cli.ok("partition transfer-leader t --to 1");
    cli.ok_with("topic produce t", "x\n".repeat(10).as_bytes());
    let mut conn = cluster.conn();
    let mut trim = |offset, timeout_ms| {
        let partition = DeleteRecordsPartition::default().with_offset(offset);
        let topic = DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms);
        conn.call(2, &request).topics[0].partitions[0].error_code
    };
    assert_eq!(trim(3, 60_000), 0);
    assert!(cluster.log_dir(1).join("t-0/00000000000000000003.start").exists());
    cluster.pause(1);
    assert_eq!(trim(6, 200), 7, "REQUEST_TIMED_OUT");
}

/// Broker 2 hears from the coordinator through the relay. Also returns both brokers' addresses.
fn cluster_with_late_broker() -> (Cluster, Relay, [String; 2]) {
    let mut cluster = Cluster::start(2, &["log.cleaner.backoff.ms = 3600000", "broker.session.timeout.ms = 600000"]);
    let relay = cluster.relay_coordinator(1);
    let addrs = Vec::from_iter(cluster.addrs().split(',').map(str::to_owned)).try_into().unwrap();
    (cluster, relay, addrs)
}

/// Method: broker 2 hears of each change only well after the next command has begun, later than a read would wait.
#[test]
fn a_late_broker_deletes_records_only_under_the_settings_that_were_just_made() {
    let (cluster, relay, [prompt, late]) = cluster_with_late_broker();
    let cli = Cli::at(&prompt);
    cli.ok("topic create t -p 1 -r 2");
    cluster.until_in_sync("t", 2);
    cli.ok("partition transfer-leader t --to 2");
    cli.ok_with("topic produce t -K =", b"a=1\na=2\na=3\n");
    let whole = cluster.segment(1, "t");
    let release = |held| {
        sleep(Duration::from_millis(1500));
        drop(held);
    };

    let partitions = vec![DeleteRecordsPartition::default().with_offset(2)];
    let topic = DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(partitions);
    let (mut conn, held) = (Conn::open(&late), relay.hold());
    cli.ok("topic alter t --set cleanup.policy=compact");
    let id = conn.send(2, &DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000));
    release(held);
    let trimmed = conn.receive::<DeleteRecordsRequest>(2, id);
    assert_eq!(trimmed.topics[0].partitions[0].error_code, ErrorCode::PolicyViolation.code());

    let held = relay.hold();
    cli.ok("topic alter t --set min.compaction.lag.ms=86400000");
    let compacting = cli.start("topic compact t");
    release(held);
    let ran = compacting.end();
    assert!(ran.code == 1 && ran.err.contains("2 of 2") && ran.err.contains("min.compaction.lag.ms"), "{ran:?}");
    assert_eq!(cluster.segment(1, "t"), whole);
}

/// A broker may answer a read from older metadata after it has waited for a second, as it can on a slow machine.
#[test]
fn a_late_broker_describes_a_topic_that_was_just_created() {
    let (_cluster, relay, [prompt, late]) = cluster_with_late_broker();
    let began = Instant::now();
    let (mut ours, mut other, held) = (Conn::open(&late), Conn::open(&late), relay.hold());
    assert_eq!(create_topic(&mut Conn::open(&prompt), "t", 1, &[]).error_code, 0);
    let hello = ApiVersionsRequest::default().with_client_software_name(text("thalweg"));
    let hello = ours.send(3, &hello.with_client_software_version(text("1")));
    let listed = ours.send(9, &MetadataRequest::default().with_topics(None));
    let described = other.send(0, &DescribeTopicPartitionsRequest::default());
    sleep(Duration::from_millis(200));
    drop(held);
    ours.receive::<ApiVersionsRequest>(3, hello);
    let listed = ours.receive::<MetadataRequest>(9, listed).topics.len();
    let described = other.receive::<DescribeTopicPartitionsRequest>(0, described).topics.len();
    assert!((listed, described) == (1, 1) || began.elapsed() >= Duration::from_secs(1), "{listed} and {described}");
}
