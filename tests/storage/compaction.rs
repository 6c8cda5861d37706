//! Compacted topics on real brokers.

use std::fs;
use std::io::{BufRead, BufReader, read_to_string};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use thalweg_client::{Client, ClientConfig, ProducerConfig, ProducerRecord, TransactionConfig, TransactionalProducer};
use thalweg_tests::calls::{append, init_producer_id};
use thalweg_tests::{Batch, Cli, Cluster, Node, Record, until};

const COMPACTED: &str = "-p 1 -c cleanup.policy=compact -c delete.retention.ms=0";
const FIRST_SEGMENT: &str = "t-0/00000000000000000000.log";
const THROTTLE: &str = "log.cleaner.io.max.bytes.per.second";

/// Topic `t` on the first `replicas` of three brokers, led by the first. Only `topic compact` cleans it.
fn cluster(replicas: usize) -> (Cluster, Cli) {
    let cluster = Cluster::start(3, &["broker.heartbeat.interval.ms = 200", "log.cleaner.backoff.ms = 3600000"]);
    let cli = cluster.cli();
    cli.ok(&format!("topic create t -r {replicas} {COMPACTED} -c min.insync.replicas=1"));
    cli.ok(&format!("partition move t:0 --to {}", ["1", "2", "3"][..replicas].join(",")));
    cluster.until_in_sync("t", replicas);
    lead(&cluster, &cli, 1);
    (cluster, cli)
}

fn node(properties: &[&str]) -> (Node, Cli) {
    let node = Node::start(&[&["log.cleaner.backoff.ms=20"], properties].concat());
    let cli = Cli::at(node.addr());
    cli.ok(&format!("topic create t {COMPACTED}"));
    (node, cli)
}

fn lead(cluster: &Cluster, cli: &Cli, id: usize) {
    cli.ok(&format!("partition transfer-leader t --to {id}"));
    until("the new leader is known", || cluster.leader("t") == Some(id - 1));
}

/// `records` is a list such as `a=1 b=`; an empty value is a tombstone.
fn produce(cli: &Cli, records: &str) {
    produce_to(cli, "t", records);
}

fn produce_to(cli: &Cli, topic: &str, records: &str) {
    cli.ok_with(&format!("topic produce {topic} -K = -Z"), records.replace(' ', "\n").as_bytes());
}

fn consume(cli: &Cli) -> String {
    cli.ok("topic consume t -e --committed -K =").out.trim().replace('\n', " ")
}

fn numbered(count: usize, value: &str) -> String {
    (0..count).map(|key| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

fn status(cli: &Cli) -> Value {
    cli.json("topic why-kept t")[0]["compaction"][0].clone()
}

fn metric(node: &Node, name: &str) -> u64 {
    let page = node.http_get("/metrics?tier=topic");
    let line = page.lines().find(|line| line.starts_with(name));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
}

fn compact_until(cli: &Cli, expected: &str) {
    until(expected, || cli.run("topic compact t").code == 0 && consume(cli) == expected);
}

/// Returns when the command says that it waits. The result waits for its success, and gives its stdout and the rest of its stderr.
fn start_waiting(cli: &Cli, line: &str) -> impl FnOnce() -> String + use<> {
    let mut child = cli.command(&format!("{line} --timeout 2m")).spawn().unwrap();
    let mut said = BufReader::new(child.stderr.take().unwrap());
    assert!((&mut said).lines().any(|line| line.unwrap().contains("waiting for up to")), "{line} does not wait");
    move || {
        let (said, ended) = (read_to_string(said).unwrap(), child.wait_with_output().unwrap());
        assert!(ended.status.success(), "{said}");
        String::from_utf8(ended.stdout).unwrap() + &said
    }
}

fn has_file(dir: &Path, suffix: &str) -> bool {
    fs::read_dir(dir).unwrap().any(|entry| entry.unwrap().file_name().to_string_lossy().ends_with(suffix))
}

#[test]
fn the_cleaner_follows_the_topic_settings_and_says_what_it_waits_for() {
    let (node, cli) = node(&["log.cleaner.dedupe.buffer.size=1024"]);
    cli.ok("topic alter t --set min.compaction.lag.ms=3600000 --set delete.retention.ms=3600000");
    produce(&cli, &format!("{} {} x=", numbered(200, "old"), numbered(200, "new")));
    assert_eq!(status(&cli)["waits_for"], "active segment");
    let ran = cli.run("topic compact t");
    assert!(ran.code == 1 && ran.err.contains("min.compaction.lag.ms"), "{ran:?}");

    cli.ok("topic alter t --unset min.compaction.lag.ms");
    until("the log is cleaned", || status(&cli)["cleaned_offset"] == 401);
    assert_eq!(consume(&cli), numbered(200, "new") + " x=");
    assert!(metric(&node, "thalweg_cleaner_passes") > 3, "200 keys do not fit into one map");
    assert!(cli.ok("topic why-kept t").out.contains("delete.retention.ms keeps tombstones"));

    cli.ok("topic alter t --set max.compaction.lag.ms=1 --set delete.retention.ms=0");
    produce(&cli, &(numbered(200, "") + " x=1"));
    until("the idle log is rolled and loses its tombstones", || consume(&cli) == "x=1");
}

/// Goal: passes that overlap lose no cleaned offset. Method: many small logs are compacted together, and the node is killed.
#[test]
fn small_logs_that_are_compacted_together_are_all_in_the_checkpoint() {
    let (mut node, cli) = node(&[]);
    cli.ok("topic create many -p 24 -c cleanup.policy=compact");
    produce_to(&cli, "many", &format!("{} {}", numbered(400, "old"), numbered(400, "new")));
    let results = cli.json("topic compact many");
    node.kill();

    let checkpoint = fs::read_to_string(node.data_dir().join("logs/cleaner-offset-checkpoint")).unwrap();
    let mut cleaned_count = 0;
    for result in results.as_array().unwrap() {
        let line = format!("\nmany {} {}\n", result["partition"], result["cleaned_offset"]);
        assert!(checkpoint.contains(&line), "{line} is not in {checkpoint}");
        cleaned_count += result["cleaned_offset"].as_i64().unwrap();
    }
    assert_eq!(cleaned_count, 800);
    node.restart();
    let values = cli.ok_when_answered("topic consume many -e").out;
    assert_eq!(values, "new\n".repeat(400));
}

#[test]
fn a_pause_keeps_the_tombstones_that_its_group_has_not_read() {
    let (_node, cli) = node(&[]);
    produce(&cli, "read= a=1");
    cli.ok("group seek mirror -t t --to latest");
    cli.ok("topic compact t");
    cli.ok("group pause mirror");
    produce(&cli, "a= b=1");
    compact_until(&cli, "a= b=1");
    until("the cleaner waits", || status(&cli)["tombstones"].to_string().contains("is paused"));
    assert_eq!(consume(&cli), "a= b=1");

    cli.ok("group resume mirror");
    compact_until(&cli, "b=1");
}

#[test]
fn bad_input_is_refused_with_the_way_out() {
    let (_node, cli) = node(&["log.cleaner.enable=false"]);
    cli.ok("topic create plain");
    for (line, expected) in [
        ("topic compact plain", "--append cleanup.policy=compact"),
        ("topic compact t", "log.cleaner.enable"),
        ("topic compact t:7", "7"),
        ("topic produce t", "key"),
    ] {
        let ran = cli.run_with(line, b"value\n");
        assert!(ran.code != 0 && ran.err.contains(expected), "{line}: {ran:?}");
        assert!(!ran.err.contains("a policy refuses"), "{line}: {ran:?}");
    }
}

#[test]
fn readers_pass_gaps_and_empty_batches_also_after_the_policy_is_delete_again() {
    let (mut node, cli) = node(&[]);
    let (mut conn, hour_ago) = (node.conn(), thalweg_tests::batch::now_ms() - 3_600_000);
    let (id, epoch) = init_producer_id(&mut conn);
    append(&mut conn, "t", Batch::of(vec![Record::keyed("a", "1")]).producer(id, epoch, 0).encode());
    for record in [Record::keyed("b", "1"), Record::keyed("a", "2").at(hour_ago)] {
        append(&mut conn, "t", Batch::of(vec![record]).encode());
    }
    produce(&cli, "b=");
    compact_until(&cli, "a=2");
    cli.ok("topic alter t --set cleanup.policy=delete");
    node.kill();
    node.restart();

    assert_eq!(consume(&cli), "a=2");
    assert_eq!(cli.ok("topic consume t -e -o 3").out, "");
    let files = cli.ok(&format!("export t -G e --format json --dir {}", cli.home().display())).out;
    assert_eq!(fs::read_to_string(files.trim()).unwrap().lines().count(), 1);
    let lag_ms = |offset: i64| {
        cli.ok(&format!("group seek g -t t --to {offset}"));
        cli.json("group describe g")[0]["partitions"][0]["time_lag_ms"].as_i64()
    };
    assert_eq!(lag_ms(3), Some(0));
    assert!(lag_ms(0) >= Some(3_600_000));
    until("the metric agrees", || (3600..7200).contains(&metric(&node, "thalweg_group_lag_seconds{group=\"g\"")));
    cli.ok("partition verify t");
    cli.ok("topic trim t --to 1");
    assert_eq!(consume(&cli), "a=2");
    node.stop();
    let logs = node.data_dir().join("logs");
    Cli::nowhere().ok(&format!("log verify {}", logs.display()));
    assert!(Cli::nowhere().ok(&format!("log dump {}", logs.join(FIRST_SEGMENT).display())).out.contains("count: 0"));
}

#[test]
fn a_stop_or_a_kill_during_a_throttled_pass_loses_nothing() {
    let (mut node, cli) = node(&[]);
    let (dir, latest) = (node.data_dir().join("logs/t-0"), numbered(1000, &"n".repeat(1000)));
    produce(&cli, &format!("0=old {latest}"));
    cli.ok(&format!("cluster config set {THROTTLE} 1"));
    let _compact = cli.start("topic compact t");
    until("the pass has begun", || metric(&node, "thalweg_cleaner_io_bytes") > 0);
    assert_eq!(node.stop(), Some(0));
    assert!(!node.log().contains("did not end in time") && !node.log().contains("log compacted"));

    node.restart();
    cli.ok(&format!("cluster config set {THROTTLE} 1000000"));
    until("a new segment is written", || has_file(&dir, ".cleaned") || has_file(&dir, ".deleted"));
    node.kill();
    node.restart();
    assert!(consume(&cli).ends_with(&latest));
    cli.ok(&format!("cluster config set {THROTTLE} 1000000000"));
    cli.ok("topic compact t");
    assert!(consume(&cli) == latest && !has_file(&dir, ".cleaned"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_waits_for_the_transaction_below_its_end_and_for_no_later_one() {
    let (node, cli) = node(&["log.cleaner.backoff.ms=3600000"]);
    produce(&cli, "a=1 a=2");
    let client = Client::connect(ClientConfig::new(node.addr())).await.unwrap();
    let mut producer =
        TransactionalProducer::init(&client, TransactionConfig::new("id"), ProducerConfig::default()).await.unwrap();
    producer.begin().unwrap();
    producer.send(ProducerRecord::new("t").key("a").value("3")).await.unwrap();
    producer.flush().await.unwrap();

    let finish = start_waiting(&cli, "topic compact t");
    producer.commit().await.unwrap();
    producer.begin().unwrap();
    producer.send(ProducerRecord::new("t").key("b").value("open")).await.unwrap();
    producer.flush().await.unwrap();
    finish();
    assert_eq!(consume(&cli), "a=3");
}

/// Method: broker 2 is dead until all commands wait for it. Meanwhile `moved` leaves it, and `gone` is deleted.
#[test]
fn compact_and_verify_outlast_a_restart_follow_a_move_and_skip_a_deleted_topic() {
    let (mut cluster, cli) = cluster(2);
    for topic in ["moved", "gone"] {
        cli.ok(&format!("topic create {topic} -r 2 {COMPACTED} -c min.insync.replicas=1"));
        cli.ok(&format!("partition move {topic} --to 1,2"));
        cli.ok(&format!("partition transfer-leader {topic}"));
        cli.ok_with(&format!("topic produce {topic} -k a"), b"1\n2\n");
    }
    produce(&cli, "a=1 a=2");
    cluster.kill(1);
    cluster.until_in_sync("t", 1);
    let [compact, verify] = ["topic compact t moved gone", "partition verify"].map(|line| start_waiting(&cli, line));

    cli.ok("topic delete gone --yes");
    cli.ok("partition move moved --to 1,3");
    cluster.restart(1);
    let (compacted, verified) = (compact(), verify());
    let rows = compacted.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let rows = Vec::from_iter(rows.filter(|row| row.contains(&"ok")).map(|row| row[..4].join(" ")));
    assert_eq!(rows, ["moved 0 1 2", "moved 0 3 2", "t 0 1 2", "t 0 2 2"], "{compacted}");
    assert!(compacted.contains("topic gone was deleted"), "{compacted}");
    assert!(verified.contains("deleted meanwhile: gone") && verified.contains(" 1,3 "), "{verified}");
}

#[test]
fn a_replica_that_was_away_still_gets_the_tombstone_and_may_lead() {
    let (mut cluster, cli) = cluster(3);
    produce(&cli, "a=1 b=1");
    cluster.kill(2);
    cluster.until_in_sync("t", 2);
    produce(&cli, "a= b=2");
    let ran = cli.run("topic compact t --timeout 3s");
    assert!(ran.code == 1 && ran.err.contains("compacted: t-0 on broker 3: broker 3 is down"), "{ran:?}");
    assert_eq!(consume(&cli), "a= b=2");
    assert!(cli.ok("topic why-kept t").out.contains("until broker 3 is in sync"));

    cluster.restart(2);
    cluster.until_in_sync("t", 3);
    lead(&cluster, &cli, 3);
    assert_eq!(consume(&cli), "a=1 b=1 a= b=2");
    cli.ok("partition verify t");
    compact_until(&cli, "b=2");
}

/// Without the abort marker, the returning replica would take the producer's next commit for the end of the aborted transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_away_during_an_abort_shows_no_aborted_data() {
    let (mut cluster, cli) = cluster(3);
    produce(&cli, "a=1");
    let client = Client::connect(ClientConfig::new(&cluster.addrs())).await.unwrap();
    let mut producer =
        TransactionalProducer::init(&client, TransactionConfig::new("id"), ProducerConfig::default()).await.unwrap();
    producer.begin().unwrap();
    producer.send(ProducerRecord::new("t").key("a").value("aborted")).await.unwrap();
    producer.flush().await.unwrap();
    let ran = cli.run("topic compact t --timeout 3s");
    assert!(ran.code == 1 && ran.err.contains("open transaction"), "{ran:?}");
    cluster.kill(2);
    cluster.until_in_sync("t", 2);
    producer.abort().await.unwrap();
    producer.begin().unwrap();
    producer.send(ProducerRecord::new("t").key("b").value("1")).await.unwrap();
    producer.commit().await.unwrap();
    until("the marker is held", || cli.run("topic compact t --timeout 3s").out.contains("until broker 3 is in sync"));

    cluster.restart(2);
    cluster.until_in_sync("t", 3);
    lead(&cluster, &cli, 3);
    until("only committed data shows", || consume(&cli) == "a=1 b=1");
    cli.ok("partition verify t");
    compact_until(&cli, "a=1 b=1");
    assert_eq!(cli.ok("topic consume t -e").out, "1\n1\n");
}

/// The leader at the end never removed the tombstone itself: it copied a log without it, and restarted.
#[test]
fn an_old_copy_of_a_data_directory_brings_no_key_back() {
    let (mut cluster, cli) = cluster(2);
    produce(&cli, "a=1 b=1");
    cluster.stop(1);
    let (logs, backup) = (cluster.log_dir(1), cli.home().join("backup"));
    assert!(Command::new("cp").arg("-a").args([&logs, &backup]).status().unwrap().success());
    cluster.restart(1);
    produce(&cli, "a= b=2");
    compact_until(&cli, "b=2");
    cli.ok("topic alter t --set cleanup.policy=delete");
    cli.ok("partition move t:0 --to 3,2");
    cluster.kill(2);
    cluster.until_in_sync("t", 1);
    cluster.restart(2);
    cluster.until_in_sync("t", 2);

    cluster.stop(1);
    cluster.until_in_sync("t", 1);
    fs::remove_dir_all(&logs).unwrap();
    fs::rename(&backup, &logs).unwrap();
    cluster.restart(1);
    cluster.until_in_sync("t", 2);
    assert!(has_file(&logs, "-stray"), "the old log was set aside");
    lead(&cluster, &cli, 2);
    assert_eq!(consume(&cli), "b=2");
}

/// Broker 3 copies the old value from broker 1, which has not cleaned, and the rest from broker 2, which has.
#[test]
fn a_move_that_continues_under_a_cleaner_leader_brings_no_key_back() {
    let (cluster, cli) = cluster(2);
    produce(&cli, "gone=1");
    // A throttled copy still takes a batch each second, and must not end before the leader changes.
    produce(&cli, &vec![format!("filler={}", "x".repeat(500_000)); 60].join(" "));
    produce(&cli, "gone= filler= kept=1");
    cli.ok(&format!("cluster config set {THROTTLE} 1 --broker 1"));
    let _compact = cli.start("topic compact t");
    until("broker 2 removes the tombstones", || has_file(&cluster.log_dir(1).join("t-0"), "thalweg.compaction"));

    cli.ok("cluster config set leader.replication.throttled.rate 10000 --broker 1");
    cli.ok("partition move t:0 --to 1,2,3 --no-wait");
    until("the copy has begun", || {
        fs::metadata(cluster.log_dir(2).join(FIRST_SEGMENT)).is_ok_and(|file| file.len() > 0)
    });
    lead(&cluster, &cli, 2);
    cluster.until_in_sync("t", 3);
    assert!(has_file(&cluster.log_dir(2), "-stray"), "the first part of the copy was set aside");
    lead(&cluster, &cli, 3);
    assert_eq!(consume(&cli), "kept=1");
    cli.ok("partition verify t");
}

#[test]
fn after_an_unclean_election_a_follower_gets_back_the_values_that_it_had_removed() {
    let (mut cluster, cli) = cluster(2);
    produce(&cli, "a=1 b=1");
    cluster.kill(1);
    cluster.until_in_sync("t", 1);
    produce(&cli, "a=2");
    cli.run("topic compact t --timeout 3s");
    assert_eq!(consume(&cli), "b=1 a=2");
    cluster.kill(0);
    cluster.restart(1);
    cli.elect_unclean("t:0");
    cluster.restart(0);
    cluster.until_in_sync("t", 2);
    lead(&cluster, &cli, 1);
    assert_eq!(consume(&cli), "a=1 b=1");
}

#[test]
fn verify_finds_a_different_value_and_the_cleaner_has_damage_repaired() {
    let (cluster, cli) = cluster(3);
    ["a=1", "b=1", "b=2"].into_iter().for_each(|record| produce(&cli, record));
    let (good, path) = (cluster.segment(2, "t"), cluster.log_dir(2).join(FIRST_SEGMENT));
    let (file, size) = (fs::File::options().write(true).open(path).unwrap(), good.len() / 3);
    // The second batch from its CRC on, in the place of the first: valid, and not what was written.
    file.write_all_at(&good[size + 17..2 * size], 17).unwrap();
    let ran = cli.run("partition verify t");
    assert!(ran.code == 1 && ran.out.contains("3 (1 keys)") && ran.out.contains("last value of a key"), "{ran:?}");

    file.write_all_at(b"!", size as u64 - 2).unwrap();
    cli.ok(&format!("topic create other -r 3 {COMPACTED}"));
    cli.ok_with("topic produce other -k a", b"1\n2\n");
    let ran = cli.run("topic compact t other");
    assert!(ran.code == 0 || ran.err.contains("1 of 6 replicas"), "{ran:?}");
    until("the replica is set aside", || has_file(&cluster.log_dir(2), "-damaged-stray"));
    compact_until(&cli, "a=1 b=2");
    until("all replicas agree", || cli.run("partition verify t").code == 0);
}
