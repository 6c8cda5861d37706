//! Replicas whose files were removed, shortened or changed, on real brokers.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use thalweg_tests::calls::Fetch;
use thalweg_tests::cluster::kcat;
use thalweg_tests::{Cli, Cluster, ErrorCode, until};

const SEGMENT: &str = "t-0/00000000000000000000.log";
/// No checkpoint tells a killed broker how far its log went.
const NO_CHECKPOINTS: [&str; 4] = [
    // A replay would restore the records that these tests remove.
    "log.journal.enable = false",
    "replica.high.watermark.checkpoint.interval.ms = 3600000",
    "log.flush.offset.checkpoint.interval.ms = 3600000",
    "log.flush.start.offset.checkpoint.interval.ms = 3600000",
];

/// Topic `t` on all brokers, led by the first.
fn start(brokers: usize, min_isr: usize, properties: &[&str]) -> (Cluster, Cli) {
    let cluster = Cluster::start(brokers, &[&["broker.heartbeat.interval.ms = 200"], properties].concat());
    let cli = cluster.cli();
    cli.ok(&format!("topic create t -p 1 -r {brokers} -c min.insync.replicas={min_isr}"));
    cluster.until_in_sync("t", brokers);
    cli.ok("partition transfer-leader t --to 1");
    until("the first broker leads", || cluster.until_led("t") == 0);
    (cluster, cli)
}

/// One batch each, too large for recovery to read the earlier ones again.
fn produce(cli: &Cli, letters: &str) {
    for letter in letters.chars() {
        cli.ok_with("topic produce t", format!("{}\n", letter.to_string().repeat(5000)).as_bytes());
    }
}

fn letters(lines: &str) -> String {
    assert!(lines.lines().all(|line| line == line[..1].repeat(5000)), "a record has changed");
    lines.lines().map(|line| &line[..1]).collect()
}

fn consume(cli: &Cli) -> String {
    letters(&cli.ok("topic consume t -e").out)
}

fn until_equal(cluster: &Cluster, brokers: usize, good: &[u8]) {
    let is_good = |broker| fs::read(cluster.log_dir(broker).join(SEGMENT)).is_ok_and(|bytes| bytes == good);
    until("all replicas are complete", || (0..brokers).all(is_good));
    cluster.until_in_sync("t", brokers);
}

fn open(log_dir: &Path) -> fs::File {
    fs::File::options().write(true).open(log_dir.join(SEGMENT)).unwrap()
}

fn change_second_batch(log_dir: &Path) {
    open(log_dir).write_all_at(b"!", 7000).unwrap();
}

fn shorten(log_dir: &Path) {
    open(log_dir).set_len(7000).unwrap();
}

/// Renames it first: a running broker may create files in a directory that is half removed.
fn remove_directory(log_dir: &Path) {
    let removed = log_dir.with_extension("removed");
    fs::rename(log_dir.join("t-0"), &removed).unwrap();
    until("the directory is removed", || fs::remove_dir_all(&removed).is_ok());
}

/// The first broker is the last one in sync, and the second one is in the ELR if there are three.
fn kill_all(cluster: &mut Cluster, brokers: usize) {
    for broker in (1..brokers).rev() {
        cluster.kill(broker);
        cluster.until_in_sync("t", broker);
    }
    cluster.kill(0);
}

#[test]
fn a_leader_that_cannot_know_of_its_loss_makes_no_copy_shorter() {
    for accident in [shorten, remove_directory] {
        let (mut cluster, cli) = start(3, 2, &[&NO_CHECKPOINTS[..], &["replica.lag.time.max.ms = 600000"]].concat());
        produce(&cli, "abcd");
        let good = cluster.segment(0, "t");
        kill_all(&mut cluster, 3);
        accident(&cluster.log_dir(0));
        [0, 2, 1].into_iter().for_each(|broker| cluster.restart(broker));
        cluster.until_in_sync("t", 3);
        assert_eq!(consume(&cli), "abcd");
        until_equal(&cluster, 3, &good);
    }
}

#[test]
fn a_running_replica_is_repaired_whatever_happens_to_its_files() {
    let (cluster, cli) = start(3, 2, &["log.scrub.interval.ms = 200"]);
    produce(&cli, "abcd");
    let good = cluster.segment(0, "t");
    for accident in [change_second_batch, shorten, remove_directory] {
        for from_leader in [0, 1] {
            accident(&cluster.log_dir((cluster.until_led("t") + from_leader) % 3));
            until_equal(&cluster, 3, &good);
        }
    }
    assert_eq!(consume(&cli), "abcd");
}

#[test]
fn a_follower_that_cannot_get_past_a_batch_has_the_leader_repaired() {
    let (mut cluster, cli) = start(3, 2, &["log.scrub.bytes.per.second = 0"]);
    cluster.stop(2);
    produce(&cli, "abcd");
    let good = cluster.segment(0, "t");
    change_second_batch(&cluster.log_dir(0));
    cluster.restart(2);
    until_equal(&cluster, 3, &good);
}

/// A broker verifies whatever it has written before its last start, although the page cache still has it.
fn restart_leader(cluster: &mut Cluster, cli: &Cli, in_sync_count: usize) {
    cluster.stop(0);
    cluster.restart(0);
    cluster.until_in_sync("t", in_sync_count);
    cli.ok("partition transfer-leader t --to 1");
    until("the first broker leads", || cluster.until_led("t") == 0);
}

#[test]
fn a_consumer_that_meets_damage_has_the_leader_repaired_and_misses_nothing() {
    let (mut cluster, cli) = start(2, 1, &["log.scrub.bytes.per.second = 0"]);
    produce(&cli, "abcd");
    let good = cluster.segment(0, "t");
    restart_leader(&mut cluster, &cli, 2);
    change_second_batch(&cluster.log_dir(0));
    assert_eq!(consume(&cli), "abcd");
    until_equal(&cluster, 2, &good);
}

#[test]
fn without_another_replica_a_consumer_gets_the_batches_before_the_damage_and_an_error() {
    let (mut cluster, cli) = start(1, 1, &["log.scrub.bytes.per.second = 0"]);
    produce(&cli, "abcd");
    restart_leader(&mut cluster, &cli, 1);
    change_second_batch(&cluster.log_dir(0));

    let fetch = |offset| Fetch::default().one(&mut cluster.conn(), "t", offset);
    let records = fetch(0).records.unwrap();
    assert!((5000..5100).contains(&records.len()) && records.windows(5000).any(|value| value == [b'a'; 5000]));
    assert_eq!(fetch(1).error_code, ErrorCode::CorruptMessage.code());

    until("health names the remedy", || cli.run("cluster health").out.contains("partition elect --unclean t:0"));
    assert!(cli.elect_unclean("t:0").out.contains("Lost: offsets 1."));
    assert_eq!(consume(&cli), "acd");
}

/// Method: the last batch gets the next leader epoch, which no checksum covers and a follower would accept.
#[test]
fn a_damaged_leader_epoch_is_not_copied_to_a_follower() {
    let (mut cluster, cli) = start(3, 1, &["log.scrub.bytes.per.second = 0"]);
    cluster.stop(2);
    produce(&cli, "abcd");
    let good = cluster.segment(0, "t");
    restart_leader(&mut cluster, &cli, 2);
    let position = good.len() / 4 * 3 + 15;
    open(&cluster.log_dir(0)).write_all_at(&[good[position] + 1], position as u64).unwrap();
    cluster.restart(2);
    until_equal(&cluster, 3, &good);
}

#[test]
fn verify_names_a_damaged_replica_and_one_that_differs() {
    let (cluster, cli) = start(3, 2, &["log.scrub.bytes.per.second = 0"]);
    produce(&cli, "abcd");
    let good = cluster.segment(0, "t");
    let is_verified = || {
        let ran = cli.run("partition verify t");
        ran.code == 0 && ran.out.contains(" 0-3 ")
    };
    until("all replicas verify", is_verified);
    change_second_batch(&cluster.log_dir(1));
    let ran = cli.run("partition verify");
    assert!(ran.code == 1 && ran.out.contains("broker 2: ") && ran.out.contains("at offset 1"), "{}", ran.out);
    until("all replicas verify", is_verified);

    // The second batch from its CRC on, in the place of the first: valid, and not what was written.
    let size = good.len() / 4;
    open(&cluster.log_dir(2)).write_all_at(&good[size + 17..2 * size], 17).unwrap();
    let ran = cli.run("partition verify");
    assert!(ran.code == 1 && ran.out.contains("differ within offsets 0-3"), "{}", ran.out);
    cli.ok("partition rebuild t:0 --broker 3 --yes");
    until_equal(&cluster, 3, &good);
}

#[test]
fn a_refused_rebuild_does_not_stop_those_of_other_partitions() {
    let (cluster, cli) = start(2, 1, &[]);
    cli.ok("topic create alone -p 1 -r 1");
    cli.ok("topic create wide -p 3 -r 2");
    cluster.until_in_sync("wide", 2);
    let broker = cluster.until_led("alone") + 1;
    cli.run_until("partition verify", |ran| ran.code == 0);
    let ran = cli.run(&format!("partition rebuild alone wide --broker {broker} --yes"));
    assert!(ran.code == 1 && ran.err.contains("no other replica of alone-0"), "{}", ran.err);
    assert_eq!(ran.err.matches("is copying wide-").count(), 3, "{}", ran.err);
}

/// A new segment gets its marker at once (J2), so it may be empty because the journal alone had its first records.
#[test]
fn a_lost_journal_damages_a_replica_whose_segment_is_empty() {
    let (mut cluster, cli) = start(1, 1, &[]);
    cli.ok_with("topic produce t", b"acknowledged");
    cluster.kill(0);
    let logs = cluster.log_dir(0);
    // As a power cut leaves it.
    open(&logs).set_len(0).unwrap();
    fs::remove_file(logs.join("thalweg.journal.0")).unwrap();
    cluster.restart(0);
    assert!(cli.elect_unclean("t").out.contains("from offset 0 on is lost"));
}

#[test]
fn verify_names_a_producer_state_and_a_log_start_that_differ() {
    let (mut cluster, cli) = start(2, 1, &[]);
    produce(&cli, "abcd");
    cli.ok("topic trim t:0 --to 1");
    cli.ok("partition verify t");

    // Each producer in the snapshot gets another epoch, under a valid checksum.
    cluster.stop(1);
    let dir = cluster.log_dir(1).join("t-0");
    let mut bytes = fs::read(dir.join("00000000000000000004.snapshot")).unwrap();
    for producer in 0..4 {
        bytes[10 + 46 * producer + 9] = 7;
    }
    let crc = crc32c::crc32c(&bytes[6..]);
    bytes[2..6].copy_from_slice(&crc.to_be_bytes());
    fs::write(dir.join("00000000000000000004.snapshot"), bytes).unwrap();
    fs::rename(dir.join("00000000000000000001.start"), dir.join("00000000000000000002.start")).unwrap();
    cluster.restart(1);
    cluster.until_in_sync("t", 2);
    let ran = cli.run("partition verify t");
    assert!(ran.code == 1 && ran.out.contains("differ in the state of producer"), "{}", ran.out);
    assert!(ran.out.contains("the log starts differ") && ran.out.contains("2 on broker 2"), "{}", ran.out);
}

#[test]
fn without_a_good_copy_the_operator_sees_the_lost_offsets_and_goes_on() {
    let (mut cluster, cli) = start(1, 1, &[]);
    produce(&cli, "abcde");
    cli.ok("topic create other");
    change_second_batch(&cluster.log_dir(0));
    assert_eq!(cli.run("partition verify t").code, 1);
    until("the partition is offline", || cluster.leader("t").is_none());
    cluster.stop(0);
    cluster.restart(0);
    cli.ok_with("topic produce other", b"still served\n");
    for verb in ["cluster health", "doctor"] {
        let ran = cli.run(verb);
        assert!(ran.code == 1 && ran.out.contains("t-0 on broker 1 is damaged"), "{}", ran.out);
    }
    let asked = cli.run("partition elect --unclean");
    assert!(asked.code != 0 && asked.out.contains("Lost: offsets 1."), "{}{}", asked.out, asked.err);
    assert_eq!(cluster.leader("t"), None);
    cli.ok("partition elect --unclean t:0 --yes");
    produce(&cli, "f");
    assert_eq!(consume(&cli), "acdef");
    cli.ok("partition verify");
    let Some(mut kcat) = kcat(&["-b", &cluster.addrs(), "-Ce", "-t", "t", "-o", "1", "-Xcheck.crcs=true"]) else {
        return;
    };
    assert_eq!(letters(&String::from_utf8(kcat.output().unwrap().stdout).unwrap()), "cdef");
}

#[test]
fn a_removed_directory_of_the_only_replica_is_not_replaced_by_an_empty_log() {
    let (mut cluster, cli) = start(1, 1, &[]);
    produce(&cli, "ab");
    cluster.stop(0);
    remove_directory(&cluster.log_dir(0));
    cluster.restart(0);
    assert_eq!(cluster.leader("t"), None);
    assert!(cli.ok("partition elect --unclean --yes").out.contains("Lost: offsets 0-1."));
    produce(&cli, "c");
    assert_eq!(cli.json("partition verify t")[0]["to"], 3);
}

#[test]
fn after_an_unclean_election_returning_replicas_give_up_what_the_leader_lacks() {
    let (mut cluster, cli) = start(3, 2, &[]);
    produce(&cli, "a");
    cluster.stop(2);
    produce(&cli, "bc");
    cluster.stop(1);
    cluster.stop(0);
    cluster.restart(2);
    let served = fs::File::open(cluster.log_dir(0).join(SEGMENT)).unwrap();
    let len = served.metadata().unwrap().len();
    assert!(cli.elect_unclean("t").out.contains("from offset 1 on is lost"));
    cluster.restart(0);
    cluster.restart(1);
    cluster.until_in_sync("t", 3);
    produce(&cli, "d");
    assert_eq!(consume(&cli), "ad");
    until_equal(&cluster, 3, &cluster.segment(2, "t"));
    assert_eq!(served.metadata().unwrap().len(), len, "the file that consumers were served from has changed");
}

#[test]
fn a_follower_keeps_committed_records_that_its_leader_has_replaced() {
    let (mut cluster, cli) = start(2, 1, &NO_CHECKPOINTS);
    produce(&cli, "abcd");
    let good = cluster.segment(0, "t");
    cluster.stop(1);
    cluster.kill(0);
    shorten(&cluster.log_dir(0));
    cluster.restart(0);
    produce(&cli, "x");
    cluster.restart(1);
    until("health reports it", || cli.run("cluster health").out.contains("lacks the committed offsets 1 to"));
    assert_eq!(cluster.segment(1, "t"), good);
    cli.ok("partition rebuild t:0 --broker 2 --yes");
    until_equal(&cluster, 2, &cluster.segment(0, "t"));
}

#[test]
fn an_old_copy_of_a_log_directory_does_not_lead_and_catches_up() {
    let (mut cluster, cli) = start(3, 2, &[]);
    let (logs, copy) = (cluster.log_dir(0), cli.home().join("copy"));
    produce(&cli, "a");
    cluster.stop(0);
    assert!(std::process::Command::new("cp").arg("-a").args([&logs, &copy]).status().unwrap().success());
    cluster.restart(0);
    cluster.until_in_sync("t", 3);
    produce(&cli, "bc");
    let good = cluster.segment(0, "t");
    kill_all(&mut cluster, 3);
    fs::remove_dir_all(&logs).unwrap();
    fs::rename(copy, logs).unwrap();
    (0..3).for_each(|broker| cluster.restart(broker));
    until_equal(&cluster, 3, &good);
}

#[test]
fn a_follower_copies_a_batch_that_the_log_start_lies_in() {
    let (mut cluster, cli) = start(3, 2, &[]);
    cluster.stop(2);
    let batch = thalweg_tests::Batch::values(&["a", "b", "c"]).encode();
    thalweg_tests::calls::append(&mut cluster.conn(), "t", batch);
    cli.ok("topic trim t --to 2");
    cluster.restart(2);
    until_equal(&cluster, 3, &cluster.segment(0, "t"));
    cli.ok("partition transfer-leader t --to 3");
    assert_eq!(cli.ok("topic consume t -e").out, "c\n");
}

#[test]
fn with_every_copy_damaged_one_is_salvaged_and_the_others_are_kept() {
    let (mut cluster, cli) = start(3, 2, &[]);
    produce(&cli, "abcd");
    for broker in 0..3 {
        cluster.stop(broker);
        shorten(&cluster.log_dir(broker));
    }
    (0..3).for_each(|broker| cluster.restart(broker));

    // A directory in the place of the temporary file makes the first salvage fail.
    let obstacle = cluster.log_dir(0).join(format!("{SEGMENT}.tmp"));
    fs::create_dir(&obstacle).unwrap();
    cli.ok("partition elect --unclean t --broker 1 --yes");
    until("health reports it", || cli.run("cluster health").out.contains("could not be rewritten"));
    assert!(cli.elect_unclean("t --broker 2").err.contains("led by broker 2"));

    cluster.until_in_sync("t", 3);
    produce(&cli, "e");
    assert_eq!(consume(&cli), "ae");
    until("the other copy is kept", || cli.run("broker strays 3").out.contains("t-0"));
}

#[test]
fn a_copy_that_was_set_aside_can_be_elected_when_its_source_is_damaged_too() {
    let (mut cluster, cli) = start(2, 1, &["log.scrub.bytes.per.second = 0"]);
    produce(&cli, "abcd");
    cluster.stop(1);
    open(&cluster.log_dir(1)).set_len(17_000).unwrap();
    open(&cluster.log_dir(0)).write_all_at(&[b'!'; 12_000], 100).unwrap();
    cluster.restart(1);
    until("the better copy is offered", || cli.run("partition elect --unclean -n").out.contains("elect broker 2"));
    assert!(cli.ok("partition elect --unclean --yes").out.contains("Lost: offsets 3."));
    cluster.until_in_sync("t", 2);
    assert_eq!(consume(&cli), "abc");
}
