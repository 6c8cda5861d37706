//! `link reverse`: the pair's source is the old primary, and copies back through a link named `back`.

use serde_json::{Value, json};
use thalweg_tests::calls::{append, produce, produce_request};
use thalweg_tests::link::{Pair, Site, commit, committed_offset};
use thalweg_tests::restore::await_restorable;
use thalweg_tests::transaction::Producer;
use thalweg_tests::{Batch, Cli, Cluster, Node, S3, until, until_value};

use super::following::until_shown;

pub(super) fn reverse_line(at: &Cli, name: &str, from: &dyn Site) -> String {
    format!("link reverse {name} --from {} --topics .* --yes --set-aside {}", from.bootstrap(), at.home().display())
}

pub(super) fn write(at: &Cli, topic: &str, words: &str) {
    let flags = if words.contains(':') { "-p 0 -K:" } else { "-p 0" };
    at.ok_with(&format!("topic produce {topic} {flags}"), words.replace(' ', "\n").as_bytes());
}

pub(super) fn read(at: &Cli, words: &str) -> String {
    at.ok(&format!("topic consume {words}")).out.trim().replace('\n', " ")
}

/// The kept end of the topic's first partition, and the values in its file.
fn outcome(report: &Value, topic: &str) -> (i64, String) {
    let partition =
        &report["topics"].as_array().unwrap().iter().find(|one| one["name"] == topic).unwrap()["partitions"][0];
    let text = partition["file"].as_str().map(|path| std::fs::read_to_string(path).unwrap()).unwrap_or_default();
    let value = |line| serde_json::from_str::<Value>(line).unwrap()["payload"].as_str().unwrap().to_owned();
    let values = Vec::from_iter(text.lines().map(value));
    assert_eq!(partition["set_aside_count"], values.len());
    (partition["kept_end_offset"].as_i64().unwrap(), values.join(" "))
}

fn fail_over<S: Site>(pair: &Pair<S>, topics: &[&str]) {
    pair.link("--topics .*");
    topics.iter().for_each(|topic| _ = pair.until_copied(topic));
    pair.new.ok("link promote old --force --yes");
}

/// Method: more partitions than are compared at once, each with batches that exceed its share of a response.
#[test]
fn partitions_that_share_their_fetches_each_keep_and_set_aside_their_own_records() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t -p 110");
    let write_each = |at: &Node, value: &dyn Fn(i32) -> String| {
        let mut conn = at.conn();
        for index in 0..110 {
            let request = produce_request(-1, "t", &[(index, Some(Batch::values(&[&value(index)]).encode()))]);
            until("the write", || conn.call(9, &request).responses[0].partition_responses[0].error_code == 0);
        }
    };
    write_each(&pair.source, &|index| "c".repeat(if index % 10 == 0 { 400_000 } else { 1 }));
    pair.link("--topics .*");
    new.ok("link promote old");
    write_each(&pair.source, &|index| format!("lost-{index}"));
    write_each(&pair.target, &|index| format!("new-{index}"));

    let report = old.json(&reverse_line(old, "back", &pair.target));
    let partitions = report["topics"][0]["partitions"].as_array().unwrap();
    assert_eq!((partitions.len(), report["set_aside_count"].as_u64()), (110, Some(110)));
    for (index, partition) in partitions.iter().enumerate() {
        let saved = std::fs::read_to_string(partition["file"].as_str().unwrap()).unwrap();
        assert!(partition["kept_end_offset"] == 1 && saved.contains(&format!("\"lost-{index}\"")), "{partition}");
    }
}

#[test]
fn groups_and_queues_go_on_where_the_new_primary_left_them_in_both_directions() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t");
    old.ok("group seek workers -t t --to earliest --share");
    write(old, "t", "a b");
    fail_over(&pair, &["t"]);
    write(old, "t", "c d e f g");
    assert_eq!(read(old, "t -G workers --share -c 7"), "a b c d e f g");
    ["moved", "stayed"].iter().for_each(|group| commit(&mut pair.source.conn(), group, "t", 7, 0, ""));
    new.ok("group seek workers -t t --to 2 --share");
    write(new, "t", "x");
    assert_eq!(read(new, "t -G workers --share -c 1"), "x");
    assert_eq!(read(new, "t -G moved -o beginning -c 3"), "a b x");
    write(new, "t", "y z");

    let forth = reverse_line(new, "old", &pair.source);
    assert!(new.run(&forth).err.contains("may have the newer records"));
    let back = reverse_line(old, "back", &pair.target);
    let plan = old.json(&format!("{back} --dry-run"));
    assert_eq!((&plan["set_aside_count"], &plan["missing"]), (&json!(5), &json!([])));
    assert_eq!(old.json("link list"), json!([]));
    let report = old.json(&back);
    assert_eq!(outcome(&report, "t"), (2, "c d e f g".to_owned()));
    assert_eq!(old.json(&back)["topics"], report["topics"]);
    pair.assert_same_log("t", 0);
    new.ok("link delete old");
    assert!(new.run(&forth).err.contains("the source still copies t"));
    old.ok("link promote back");
    assert_eq!(committed_offset(&mut pair.source.conn(), "stayed", "t").0, 2);
    assert_eq!(read(old, "t -G moved -c 2"), "y z");
    assert_eq!(read(old, "t -G workers --share -c 2"), "y z");

    old.ok(&format!(
        "topic produce t --json --file {}",
        report["topics"][0]["partitions"][0]["file"].as_str().unwrap()
    ));
    assert_eq!(new.json(&forth)["set_aside_count"], 0);
    new.ok("link promote old");
    assert_eq!(read(new, "t -G workers --share -c 5"), "c d e f g");
    assert_eq!(read(new, "t -e"), "a b x y z c d e f g");
}

#[test]
fn a_link_copies_protection_and_follows_its_source_and_a_failback_rewinds() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t -c deletion.protection=true -c retention.ms=9000000");
    write(old, "t", "a b");
    pair.link("--topics t --follow-trims");
    pair.until_copied("t");
    assert!(new.run("topic trim t --to 1").err.contains("deletion.protection=true"));

    old.ok("topic alter t --unset deletion.protection");
    old.ok("topic trim t --to 1");
    old.ok("topic alter t --set deletion.protection=true --set retention.ms=8000000");
    new.ok("link retry old");
    until_shown(new, "topic describe t -a", &["deletion.protection true", " retention.ms 8000000"], &[]);
    new.run_until("topic consume t -e", |ran| ran.out == "b\n");

    new.ok("link promote old");
    write(old, "t", "c");
    write(new, "t", "x");
    assert_eq!(outcome(&old.json(&reverse_line(old, "back", &pair.target)), "t"), (2, "c".to_owned()));
    old.run_until("topic consume t -e", |ran| ran.out == "b\nx\n");
    assert!([old, new].iter().all(|at| at.run("topic delete t").err.contains("deletion.protection=true")));
}

#[test]
fn a_torn_transaction_is_set_aside_whole_and_compacted_values_come_back() {
    let pair = Pair::start();
    let (old, mut conn) = (&pair.old, pair.source.conn());
    old.ok("topic create t");
    old.ok("topic create keyed -c cleanup.policy=compact");
    old.ok("topic create purged");
    write(old, "keyed", "k:common other:kept");
    let mut producer = Producer::new(&mut conn);
    assert_eq!(producer.add(&mut conn, 3, "t", &[0]), [0]);
    assert_eq!(producer.send(&mut conn, 9, "t", 0, "A"), 0);
    fail_over(&pair, &["t", "keyed", "purged"]);
    assert_eq!(producer.send(&mut conn, 9, "t", 1, "B"), 0);
    write(old, "keyed", "k:lost");
    old.ok("topic compact keyed");
    assert_eq!(read(old, "keyed -e"), "kept lost");
    write(old, "purged", "gone");
    commit(&mut conn, "stayed", "purged", 1, 0, "");
    old.ok("topic trim purged --to 1");
    write(&pair.new, "purged", "x y");

    let reversal = old.start(&format!("{} --format json", reverse_line(old, "back", &pair.target)));
    until("the link exists", || old.run("link status back").code == 0);
    assert_eq!(producer.end(&mut conn, 3, true), 0);
    let ran = reversal.end();
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(!old.ok("link status back").out.contains("exists here"));
    let report = serde_json::from_str(&ran.out).unwrap();
    assert_eq!([outcome(&report, "t"), outcome(&report, "keyed")], [(1, "A B".to_owned()), (0, "lost".to_owned())]);
    old.ok("link promote back");
    let mut producer = producer.successor(&mut conn);
    assert_eq!(producer.add(&mut conn, 3, "t", &[0]), [0]);
    assert_eq!(producer.send(&mut conn, 9, "t", 0, "C"), 0);
    assert_eq!(producer.end(&mut conn, 3, true), 0);
    assert_eq!(read(old, "t --committed -c 1"), "C");
    assert_eq!([read(old, "keyed -e"), read(old, "purged -e")], ["common kept", "x y"]);
    assert_eq!(committed_offset(&mut conn, "stayed", "purged").0, 0);
}

#[test]
fn a_source_that_shows_no_promotion_of_a_topic_needs_force() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t");
    write(old, "t", "a");
    fail_over(&pair, &["t"]);
    write(new, "t", "x");
    for (at, word) in [(new, "theirs"), (old, "ours")] {
        at.ok("topic create namesake");
        write(at, "namesake", word);
    }

    let back = reverse_line(old, "back", &pair.target);
    assert!(old.run(&back).err.contains("no promotion from this cluster for 1 topic(s), such as namesake"));
    new.ok("link delete old");
    assert!(new.run(&reverse_line(new, "wrong", &pair.source)).err.contains("for 2 topic(s)"));
    assert_eq!([old.json("link list"), new.json("link list")], [json!([]), json!([])]);
    assert_eq!(outcome(&old.json(&format!("{back} --force")), "namesake"), (0, "ours".to_owned()));
}

#[test]
fn an_unfinished_failback_keeps_all_records_across_a_crash_and_can_go_on_or_be_given_up() {
    let mut pair = Pair::start();
    let topics = ["goes-on", "given-up"];
    for topic in topics {
        pair.old.ok(&format!("topic create {topic} -p 1"));
        write(&pair.old, topic, "a");
    }
    fail_over(&pair, &topics);
    for topic in topics {
        pair.old.ok(&format!("topic add-partitions {topic} --to 2"));
        write(&pair.old, topic, "b");
    }
    let back = reverse_line(&pair.old, "back", &pair.target);
    assert!(pair.old.run(&back).err.contains("partition 1 does not exist at the source"));
    pair.source.kill();
    pair.source.restart();
    pair.old.run("link retry back");
    assert!(pair.old.run("link promote back").err.contains("has not finished"));
    assert_ne!(
        produce(&mut pair.source.leader_conn("goes-on"), "goes-on", Batch::values(&["c"]).encode()).error_code,
        0
    );

    let status = pair.old.run("link status back").out;
    assert!(status.contains("reversing 2 topic(s)") && !status.contains("delete the topic"), "{status}");
    pair.new.ok("topic delete given-up");
    assert!(pair.old.run(&back).err.contains("no longer lists given-up"));
    pair.old.ok("link promote back --topics given-up --force --yes");
    pair.new.ok("topic add-partitions goes-on --to 2");
    assert_eq!(outcome(&pair.old.json(&format!("{back} --exclude-topics given-up")), "goes-on"), (1, "b".to_owned()));
    pair.old.ok("link promote back");
    topics.iter().for_each(|topic| write(&pair.old, topic, "c"));
    pair.source.kill();
    pair.source.restart();
    assert_eq!(topics.map(|topic| read(&pair.old, &format!("{topic} -e"))), ["a c", "a b c"]);
}

#[test]
fn replicas_that_were_down_truncate_also_after_the_link_is_gone() {
    let mut pair = Pair::of(Cluster::start(4, &["broker.heartbeat.interval.ms = 200"]), Node::start(&[]));
    pair.old.ok("topic create t -r 4 -c min.insync.replicas=1");
    pair.source.until_in_sync("t", 4);
    pair.write("t", &["a"]);
    fail_over(&pair, &["t"]);
    pair.write("t", &["b", "c", "d"]);
    append(&mut pair.target.leader_conn("t"), "t", Batch::values(&["x"]).encode());
    pair.source.stop(2);
    pair.source.stop(3);

    let old = pair.source.cli();
    assert_eq!(outcome(&old.json(&reverse_line(&old, "back", &pair.target)), "t"), (1, "b c d".to_owned()));
    pair.source.restart(2);
    pair.source.until_in_sync("t", 3);
    old.ok("link promote back");
    old.ok("link delete back");
    pair.source.restart(3);
    pair.source.until_in_sync("t", 4);
    assert_eq!(read(&old, "t -e"), "a x");
    until("equal replicas", || (1..4).all(|broker| pair.source.segment(broker, "t") == pair.source.segment(0, "t")));
}

/// Method: the old primary has evicted and read the records that only it has. They begin within an object, with an object, or in a
/// compacted log, and a transaction that it committed is open at the fork.
#[test]
fn a_rewind_removes_the_records_from_the_bucket_too() {
    let s3 = S3::start();
    let settings = ["log.retention.check.interval.ms=100", "remote.delete.delay.ms=100"];
    let mut pair = Pair::of(Node::start_with_variables(&settings, &s3.variables()), Node::start(&[]));
    let topics = ["within", "between", "keyed"];
    let until_uploaded = |old: &Cli, topic: &str, end: i64| {
        let tier = || old.json_when_answered(&format!("topic describe {topic}"))[0]["partitions"][0]["tier"].clone();
        until_value("the upload and the eviction", tier, |tier| {
            tier["uploaded_end_offset"] == end && (topic == "keyed" || tier["local_start_offset"] == end)
        });
    };
    let (old, mut conn) = (&pair.old, pair.source.conn());
    old.ok(&format!("cluster config set remote.storage.url {}", s3.url()));
    for (topic, own) in
        topics.into_iter().zip(["local.retention.bytes=0", "local.retention.bytes=0", "cleanup.policy=compact"])
    {
        old.ok(&format!(
            "topic create {topic} -c remote.storage.enable=true -c remote.upload.interval.ms=100 -c {own}"
        ));
        write(old, topic, "k:a");
        until_uploaded(old, topic, 1);
    }
    old.ok("topic alter within --set remote.upload.interval.ms=600000");
    write(old, "within", "k:b");
    let mut producer = Producer::new(&mut conn);
    assert_eq!(producer.add(&mut conn, 3, "within", &[0]), [0]);
    assert_eq!(producer.send(&mut conn, 9, "within", 0, "torn"), 0);
    fail_over(&pair, &topics);
    assert_eq!(producer.end(&mut conn, 3, true), 0);
    for topic in topics {
        write(old, topic, "other:lost");
        write(&pair.new, topic, "new:x");
    }
    old.ok("topic alter within --set remote.upload.interval.ms=100");
    topics.into_iter().zip([5, 2, 2]).for_each(|(topic, end)| until_uploaded(old, topic, end));
    let all = |at: &Cli| topics.map(|topic| read(at, &format!("{topic} --committed -e")));
    assert_eq!(all(old), ["a b torn lost", "a lost", "a lost"]);

    let report = old.json(&reverse_line(old, "back", &pair.target));
    assert_eq!(
        topics.map(|topic| outcome(&report, topic)),
        [(3, "torn lost"), (1, "lost"), (0, "lost")].map(|(end, lost)| (end, lost.to_owned()))
    );
    for topic in topics {
        until_uploaded(old, topic, pair.until_copied(topic));
    }
    assert_eq!(all(old), ["a b x", "a x", "a x"]);
    pair.source.kill();
    pair.source.restart();
    pair.old.ok_when_answered("link promote back");
    assert_eq!(all(&pair.old), ["a b x", "a x", "a x"]);
    pair.old.run_until("cluster health", |ran| ran.code == 0);
}

#[test]
fn followers_that_evicted_the_removed_records_lead_after_a_rewind_of_the_bucket() {
    let s3 = S3::start();
    let properties = [
        "'broker.heartbeat.interval.ms' = 200",
        "'log.retention.check.interval.ms' = 100",
        "'remote.backup.interval.ms' = 200",
    ];
    let mut pair = Pair::of(Cluster::start_with_variables(1, 3, &properties, &s3.variables()), Node::start(&[]));
    pair.old.ok(&format!("cluster config set remote.storage.url {}", s3.url()));
    let tiering = "-c remote.storage.enable=true -c remote.upload.interval.ms=100 -c local.retention.bytes=0";
    pair.old.ok(&format!("topic create t -r 3 -c min.insync.replicas=1 {tiering}"));
    pair.source.until_in_sync("t", 3);
    pair.write("t", &["a"]);
    fail_over(&pair, &["t"]);
    pair.write("t", &["b", "c", "d"]);
    write(&pair.new, "t", "x");
    let tier = || pair.old.json_when_answered("topic describe t")[0]["partitions"][0]["tier"].clone();
    until_value("the eviction", tier, |tier| tier["local_start_offset"] == 4);
    pair.source.stop(2);

    let old = pair.source.cli().with_variables(s3.variables());
    assert_eq!(outcome(&old.json(&reverse_line(&old, "back", &pair.target)), "t"), (1, "b c d".to_owned()));
    old.ok("link promote back");
    pair.source.restart(2);
    pair.source.until_in_sync("t", 3);
    let brokers = old.json("topic describe t")[0]["partitions"][0]["replicas"].clone();
    for broker in brokers.as_array().unwrap() {
        let leader = || old.json("topic describe t")[0]["partitions"][0]["leader"].clone();
        old.run_until(&format!("partition transfer-leader t --to {broker}"), |_| leader() == *broker);
        assert_eq!(read(&old, "t -e"), "a x");
    }

    await_restorable(&old, &s3.url(), &[("t", 2)]);
    pair.source.wipe_and_restore(&s3.url());
    pair.source.leader_conn("t");
    assert_eq!(read(&pair.source.cli(), "t -e"), "a x");
}
