//! The records that a link copies, and the ways in which a copy fails.

use std::fs;

use thalweg_tests::batch::{Codec, Record, read_batches};
use thalweg_tests::calls::{Fetch, append, list_offset, produce};
use thalweg_tests::link::{Pair, Site, batch_bytes};
use thalweg_tests::transaction::{Producer, committed, read_committed};
use thalweg_tests::{Batch, Cluster, Conn, until_value};

const NOT_ENOUGH_REPLICAS: i16 = 19;

fn start_and_end(conn: &mut Conn, topic: &str) -> (i64, i64) {
    (list_offset(conn, topic, 0, -2).1, list_offset(conn, topic, 0, -1).1)
}

#[test]
fn batches_and_transactions_are_copied_unchanged_and_their_producers_end_with_the_promotion() {
    let mut pair = Pair::start();
    pair.old.ok("topic create t -c max.message.bytes=20000000");
    let mut source = pair.source.conn();
    for (sequence, codec) in (0..).zip(Codec::ALL) {
        let batch = Batch::of(vec![Record::keyed("k", "old")]).codec(codec).producer(7, 0, sequence);
        append(&mut source, "t", batch.encode());
    }
    // Larger than a whole response.
    append(&mut source, "t", Batch::values(&[&"x".repeat(9 << 20)]).encode());
    let mut producers = [(); 3].map(|()| Producer::new(&mut source));
    for (producer, value) in producers.iter().zip(["aborted", "committed", "open"]) {
        assert_eq!(producer.add(&mut source, 3, "t", &[0]), [0]);
        assert_eq!(producer.send(&mut source, 9, "t", 0, value), 0);
    }
    assert_eq!((producers[0].end(&mut source, 3, false), producers[1].end(&mut source, 3, true)), (0, 0));
    until_value("both markers", || start_and_end(&mut source, "t").1, |end| *end == 11);
    pair.link("--topics t");
    pair.assert_same_log("t", 0);

    pair.target.kill();
    pair.target.restart();
    let mut target = pair.target.leader_conn("t");
    assert_eq!(read_committed().one(&mut target, "t", 6).last_stable_offset, 8);
    let refused = produce(&mut target, "t", Batch::values(&["early"]).encode());
    assert_eq!(refused.error_code, NOT_ENOUGH_REPLICAS);
    assert!(refused.error_message.unwrap().contains("link promote"));
    // Neither an operator nor a local transaction puts a marker into the copy.
    assert_ne!(producers[2].write_marker(&mut target, "t", false), 0);
    let mut local = Producer::new(&mut target);
    assert_eq!(local.add(&mut target, 3, "t", &[0]), [0]);
    let response = target.call(12, &local.request("t", 0, "early"));
    assert_eq!(response.responses[0].partition_responses[0].error_code, NOT_ENOUGH_REPLICAS);
    assert_eq!(local.end(&mut target, 3, false), 0);
    local.successor(&mut target);
    assert_eq!(pair.write("t", &["plain"]), 11);
    pair.assert_same_log("t", 6);

    pair.new.ok("link promote old --force --yes");
    let batch = Batch::values(&["new"]).producer(7, 0, 4).encode();
    assert_eq!(produce(&mut target, "t", batch.clone()).error_code, NOT_ENOUGH_REPLICAS, "the producer is forgotten");
    let offset = append(&mut target, "t", batch);
    assert_eq!(offset, 14, "after the abort and the clearing, and not a repeat");
    assert_eq!(committed(&mut target, "t", 6, 15), ["committed", "plain", "new"]);
}

#[test]
fn a_copy_starts_where_its_source_does_and_fails_alone_when_it_is_overtaken() {
    let mut pair = Pair::start();
    let topics = ["expired", "overtaken", "app-x-repartition", "limited"];
    for topic in topics {
        pair.old.ok(&format!("topic create {topic} -c retention.ms=-1"));
        pair.write(topic, &["a"; 1000]);
    }
    pair.old.ok("topic alter limited --set retention.bytes=1000000000");
    pair.old.ok("topic trim expired --to 1000");
    pair.link("--topics .*");
    let mut target = pair.target.leader_conn("expired");
    until_value("an empty copy", || start_and_end(&mut target, "expired"), |ends| *ends == (1000, 1000));
    topics.iter().for_each(|topic| assert_eq!(pair.until_copied(topic), 1000));

    pair.new.ok("link pause old");
    for topic in &topics[1..] {
        pair.write(topic, &["lost"; 5]);
        pair.write(topic, &["kept"]);
        pair.old.ok(&format!("topic trim {topic} --to 1005"));
    }
    pair.write("expired", &["b"]);
    // Else: 1. a waiting fetch gets the lost records; 2. the copier stalls for the whole pause; 3. it appends them.
    pair.target.kill();
    pair.target.restart();
    let mut target = pair.target.leader_conn("expired");
    pair.new.ok("link resume old");
    pair.until_status("the source deleted offsets 1000 to 1004 before they were copied");
    pair.assert_same_log("expired", 1000);
    pair.assert_same_log("app-x-repartition", 1005);
    assert_eq!(start_and_end(&mut target, "overtaken"), (0, 1000));
    until_value("the purge", || start_and_end(&mut target, "app-x-repartition"), |ends| *ends == (1005, 1006));
    pair.assert_same_log("limited", 1005);
    assert_eq!(start_and_end(&mut target, "limited"), (0, 1006));

    pair.new.ok("link update old --follow-trims");
    pair.new.ok("link retry old");
    until_value("the copy follows the trim", || start_and_end(&mut target, "overtaken"), |ends| *ends == (1005, 1006));
    pair.assert_same_log("overtaken", 1005);
    pair.new.ok("link promote old");
    let status = pair.status();
    let counts: Vec<_> =
        status["topics"].as_array().unwrap().iter().map(|topic| topic["expired_count"].clone()).collect();
    assert_eq!(counts, [5, 0, 5, 5]);
}

#[test]
fn records_that_were_deleted_here_are_missing_once_the_source_keeps_them_for_ever() {
    let pair = Pair::start();
    pair.old.ok("topic create t");
    pair.write("t", &["a", "b", "c"]);
    pair.link("--topics t");
    pair.until_copied("t");
    pair.new.ok("topic trim t --to 2");
    pair.old.ok("topic alter t --set retention.ms=-1");
    assert_eq!(pair.new.run("link promote old").code, 1);
    pair.until_status("offsets 0 to 1 of partition 0 were deleted here");
    pair.old.ok("topic trim t --to 2");
    until_value("nothing is missing", || pair.status(), |status| !status.to_string().contains("were deleted here"));
    pair.new.ok("link promote old");
}

#[test]
fn a_promotion_appends_nothing_to_a_log_without_transactions() {
    let mut pair = Pair::start();
    pair.old.ok("topic create t");
    // Each cluster's first producer writes its first batch.
    pair.old.ok_with("topic produce t", b"old\n");
    pair.link("--topics t");
    pair.new.ok("link promote old");
    pair.assert_same_log("t", 0);
    pair.target.kill();
    pair.target.restart();
    pair.new.ok_with("topic produce t", b"new\n");
    let batches = batch_bytes(&mut pair.target.leader_conn("t"), "t", 0);
    let ids: Vec<_> = batches.iter().map(|batch| i64::from_be_bytes(batch[43..51].try_into().unwrap())).collect();
    assert!(matches!(ids[..], [old, new] if old >= 0 && new >= 0 && old != new), "{ids:?}");
}

#[test]
fn gaps_are_copied_unless_tombstones_may_be_among_them() {
    let mut pair = Pair::start();
    let write = |pair: &Pair, topic: &str, records: &str| {
        for (key, value) in records.split(' ').filter_map(|record| record.split_once('=')) {
            append(&mut pair.source.leader_conn(topic), topic, Batch::of(vec![Record::keyed(key, value)]).encode());
        }
        until_value("the compaction", || pair.old.run(&format!("topic compact {topic}")).code, |code| *code == 0);
    };
    for (topic, retention_ms) in [("patient", 86_400_000), ("hasty", 0)] {
        pair.old.ok(&format!("topic create {topic} -c cleanup.policy=compact -c delete.retention.ms={retention_ms}"));
    }
    write(&pair, "patient", "a=1 b=1 a=2 a=3");
    write(&pair, "hasty", "a=1");
    pair.link("--topics .*");
    pair.assert_same_log("patient", 0);
    pair.until_copied("hasty");
    pair.new.ok("link pause old");
    // Ends the waiting fetch, which would get the next record before its compaction.
    pair.source.stop();
    pair.source.restart();
    for topic in ["patient", "hasty"] {
        write(&pair, topic, "c=1 c=2 a=4");
    }
    pair.new.ok("link resume old");
    pair.until_status("longer than delete.retention.ms=0");
    pair.assert_same_log("patient", 4);
    let mut target = pair.target.conn();
    let copied = read_batches(&Fetch::default().one(&mut target, "patient", 0).records.unwrap());
    assert_eq!(copied.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(), [1, 3, 5, 6]);
    assert_eq!(start_and_end(&mut target, "hasty"), (0, 1));
}

/// Two brokers share the source's partition. One that has missed records is elected.
#[test]
fn an_unclean_election_at_the_source_fails_the_partition_and_its_records_stay() {
    let source = Cluster::start(2, &["broker.heartbeat.interval.ms = 200"]);
    let mut pair = Pair::of(source, thalweg_tests::Node::start(&[]));
    pair.old.ok("topic create t -r 2 -c min.insync.replicas=1");
    pair.source.until_in_sync("t", 2);
    pair.write("t", &["a"]);
    pair.link("--topics t");
    let leader = pair.source.until_led("t");
    pair.source.kill(1 - leader);
    pair.source.until_in_sync("t", 1);
    pair.write("t", &["lost"]);
    pair.until_copied("t");
    let copied = batch_bytes(&mut pair.target.conn(), "t", 0);

    pair.new.ok("link pause old");
    pair.source.kill(leader);
    pair.source.restart(1 - leader);
    pair.old.elect_unclean("t:0");
    assert_eq!((pair.write("t", &["other"]), pair.write("t", &["more"])), (1, 2));
    pair.new.ok("link resume old");
    pair.until_status("the source has other records at offset 1");
    assert_eq!(batch_bytes(&mut pair.target.conn(), "t", 0), copied);
}

#[test]
fn leaders_that_die_on_both_sides_leave_an_exact_copy_on_every_replica() {
    let properties =
        ["broker.heartbeat.interval.ms = 200", "default.replication.factor = 2", "min.insync.replicas = 1"];
    let mut pair = Pair::of(Cluster::start(2, &properties), Cluster::start(2, &properties));
    pair.old.ok("topic create t -r 2");
    pair.source.until_in_sync("t", 2);
    pair.write("t", &["trimmed"]);
    pair.old.ok("topic trim t --to 1");
    pair.link("--topics t");
    pair.target.until_in_sync("t", 2);
    let write = |pair: &Pair<Cluster, Cluster>| (0..20).for_each(|_| _ = pair.write("t", &["a", "b"]));
    write(&pair);
    let dead = pair.target.until_led("t");
    pair.target.kill(dead);
    write(&pair);
    let leader = pair.source.until_led("t");
    pair.source.kill(leader);
    write(&pair);
    pair.target.restart(dead);
    assert_eq!(pair.until_copied("t"), 121);
    pair.assert_same_log("t", 1);
    pair.target.until_in_sync("t", 2);
    until_value("equal replicas", || pair.new.run("partition verify t").code, |code| *code == 0);
    assert!(
        fs::read_dir(pair.target.log_dir(dead)).unwrap().all(|entry| !entry
            .unwrap()
            .path()
            .to_string_lossy()
            .contains("stray"))
    );
}
