//! `topic replay`.

use serde_json::Value;
use thalweg_tests::calls::{append, create_topic, produce_request};
use thalweg_tests::registry::register;
use thalweg_tests::{Batch, Cli, Node, Record, until, until_some};

use crate::share::dead_letters::{COPY_TO_DLQ, ENABLE};
use crate::share::member::{Member, REJECT, counts};
use crate::share::{delete_records, start};

/// Rejects `count` records from `first` on, and waits for their letters.
fn reject(node: &Node, member: &mut Member, first: i64, count: usize) {
    let mut fetched = 0;
    until("all records", || {
        fetched += member.fetch().len();
        fetched >= count
    });
    let before = counts(&mut node.conn()).map_or(0, |counts| counts[3]);
    assert_eq!(member.ack(first, &vec![REJECT; count]), 0);
    until_some("the dead letters", || counts(&mut node.conn()).filter(|counts| counts[3] == before + count as u64));
}

/// The exit code, and each outcome with its number of letters.
fn replay(cli: &Cli, flags: &str) -> (i32, String) {
    let ran = cli.run(&format!("topic replay dlq.t --format json{flags}"));
    let rows: Vec<Value> = serde_json::from_str(&ran.out).unwrap_or_else(|_| panic!("{ran:?}"));
    let rows = rows.iter().map(|row| format!("{} {}", row["outcome"].as_str().unwrap(), row["letters"]));
    (ran.code, Vec::from_iter(rows).join(", "))
}

fn records(cli: &Cli, from: i64) -> String {
    cli.ok(&format!("topic consume t -e -o {from} -f %k:%s:%h|")).out
}

#[test]
fn letters_are_replayed_once_and_only_up_to_the_limit() {
    let node = start(&[], &COPY_TO_DLQ);
    create_topic(&mut node.conn(), "dlq.t", 1, &[ENABLE]);
    let (cli, mut member) = (Cli::at(node.addr()), Member::join(node.conn()));
    reject(&node, &mut member, 0, 3);
    delete_records(&mut node.conn(), 3);
    assert_eq!(replay(&cli, " --dry-run"), (0, "replayed 3".to_owned()));
    assert_eq!(records(&cli, 3), "");
    assert_eq!(replay(&cli, ""), (0, "replayed 3".to_owned()));
    assert_eq!(replay(&cli, ""), (0, String::new()));
    assert_eq!(records(&cli, 3), ["a", "b", "c"].map(|key| format!("{key}:{key}:__dlq.replay.count=1|")).concat());

    reject(&node, &mut member, 3, 3);
    assert_eq!(replay(&cli, " --dry-run --max-replays 2"), (0, "replayed 3".to_owned()));
    let predicted = cli.ok("topic replay dlq.t --dry-run --max-replays 1").err;
    assert!(predicted.contains("would leave 3 letter(s) and exit with 1"), "{predicted}");
    assert_eq!(replay(&cli, " --max-replays 1"), (1, "replay_limit 3".to_owned()));
    assert_eq!(records(&cli, 3).matches('|').count(), 3);
    assert!(cli.run("topic replay dlq.t -G g").err.contains("a --group of its own"));
}

#[test]
fn letters_without_a_copy_are_read_from_the_source() {
    let node = start(&[], &COPY_TO_DLQ[..1]);
    create_topic(&mut node.conn(), "dlq.t", 1, &[ENABLE]);
    let cli = Cli::at(node.addr());
    reject(&node, &mut Member::join(node.conn()), 0, 3);
    delete_records(&mut node.conn(), 1);
    let letter = |topic: &str, offset: &str| {
        let headers = [("topic", topic), ("partition", "0"), ("offset", offset)];
        let headers = headers.map(|(key, value)| (format!("__dlq.errors.{key}"), Some(value.to_owned().into())));
        Record { value: None, headers: headers.into(), ..Record::of("") }
    };
    let others = vec![letter("t", "1"), letter("t", "9"), letter("gone", "0"), letter("dlq.t", "0"), Record::of("x")];
    append(&mut node.conn(), "dlq.t", Batch::of(others).encode());
    let expected = "not_a_letter 1, not_a_letter 1, topic_deleted 1, replayed 2, duplicate 1, record_deleted 2";
    assert_eq!(replay(&cli, ""), (1, expected.to_owned()));
    assert_eq!(records(&cli, 3), "b:b:__dlq.replay.count=1|c:c:__dlq.replay.count=1|");
}

/// Writes a letter with a copy for each record of topic `t`.
fn write_letters(node: &Node, records: Vec<Record>) {
    let letters = records.into_iter().enumerate().map(|(offset, record)| {
        let headers = [("topic", "t".to_owned()), ("partition", "0".to_owned()), ("offset", offset.to_string())];
        let headers = headers.map(|(key, value)| (format!("__dlq.errors.{key}"), Some(value.into())));
        Record { headers: headers.into(), ..record }
    });
    create_topic(&mut node.conn(), "dlq.t", 1, &[]);
    append(&mut node.conn(), "dlq.t", Batch::of(letters.collect()).encode());
}

fn framed(key: &str, schema_id: i64, size: usize) -> Record {
    let value = [&[0][..], &(schema_id as i32).to_be_bytes(), &vec![0; size]].concat();
    Record { value: Some(value.into()), ..Record::keyed(key, "") }
}

#[test]
fn refused_letters_are_predicted_and_abort_nothing() {
    let node = Node::start_with_registry(&[]);
    let (cli, url) = (Cli::at(node.addr()), node.registry_url());
    let (id, other_id) = (register(&url, "t-value", "Value"), register(&url, "u-value", "Other"));
    cli.ok("topic create t -p 1 -c value.schema.validation=true -c cleanup.policy=compact -c max.message.bytes=300");
    cli.ok("topic alter t --set max.decompressed.message.bytes=5000");
    let noise = String::from_iter((0..40).map(|_| uuid::Uuid::new_v4().to_string()));
    let records = vec![
        framed("a", id, 1),
        Record::keyed("no id", "plain"),
        framed("another subject", other_id, 1),
        framed("unknown id", 999, 1),
        Record { key: None, ..framed("", id, 1) },
        framed(&noise, id, 1),
        framed("too large unpacked", id, 6_000),
        framed("fits packed", id, 4_000),
    ];
    write_letters(&node, records);

    let (flags, expected) = (format!(" --schema-registry {url}"), "replayed 2, refused 6".to_owned());
    assert_eq!(replay(&cli, &format!("{flags} --dry-run")), (0, expected.clone()));
    assert_eq!(replay(&cli, &flags), (1, expected));
    assert_eq!(cli.ok("topic consume t -e -o 0 -f %k|").out, "a|fits packed|");
    assert!(node.http_get("/metrics").contains("thalweg_schema_refused_batches_total 0"));
}

/// Method: the command is given another cluster's registry, so only the broker can tell which id is unknown.
#[test]
fn a_letter_that_is_refused_unexpectedly_holds_up_no_other() {
    let (node, other) = (Node::start_with_registry(&[]), Node::start_with_registry(&[]));
    let (cli, id) = (Cli::at(node.addr()), register(&node.registry_url(), "t-value", "Value"));
    cli.ok("topic create t -p 1 -c value.schema.validation=true");
    write_letters(&node, vec![framed("a", id, 1), framed("b", 999, 1), framed("c", id, 1), framed("d", 999, 1)]);

    let flags = format!(" --schema-registry {}", other.registry_url());
    assert_eq!(replay(&cli, &flags), (1, "replayed 2, refused 2".to_owned()));
    assert_eq!(replay(&cli, &flags), (0, String::new()));
    assert_eq!(cli.ok("topic consume t -e -o 0 --committed -f %k|").out, "a|c|");
}

/// Goal: a worker that reads aborted records gets a letter at most twice. Method: the broker refuses the last of 8 partitions.
#[test]
fn a_refusal_repeats_the_letters_of_other_partitions_at_most_once() {
    let (node, other) = (Node::start_with_registry(&[]), Node::start_with_registry(&[]));
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -p 1");
    cli.ok("topic create strict -p 1 -c value.schema.validation=true");
    cli.ok("topic create dlq.t -p 9");
    for partition in 0..8 {
        let topic = if partition == 7 { "strict" } else { "t" };
        let headers = [("topic", topic.to_owned()), ("partition", "0".to_owned()), ("offset", partition.to_string())];
        let headers = headers.map(|(key, value)| (format!("__dlq.errors.{key}"), Some(value.into())));
        let letter = Record { headers: headers.into(), ..framed(&partition.to_string(), 999, 1) };
        let request = produce_request(-1, "dlq.t", &[(partition, Some(Batch::of(vec![letter]).encode()))]);
        until("the write", || node.conn().call(9, &request).responses[0].partition_responses[0].error_code == 0);
    }

    let flags = format!(" --schema-registry {}", other.registry_url());
    assert_eq!(replay(&cli, &flags), (1, "refused 1, replayed 7".to_owned()));
    assert_eq!(cli.ok("topic consume t -e -o 0 --committed -f %k").out, "0123456");
    let all = cli.ok("topic consume t -e -o 0 --uncommitted -f %k").out;
    assert!(all.chars().all(|key| all.matches(key).count() <= 2), "{all}");
}

/// Goal: letters of many partitions share transactions, and each record returns once. Method: letters without copies name the
/// source's partitions in turns and out of order, more than one transaction takes, and the broker refuses one record.
#[test]
fn letters_of_several_partitions_return_their_own_records_in_order() {
    let (node, other) = (Node::start_with_registry(&[]), Node::start_with_registry(&[]));
    let (cli, id) = (Cli::at(node.addr()), register(&node.registry_url(), "t-value", "Value"));
    cli.ok("topic create t -p 3");
    cli.ok("topic create dlq.t -p 4");
    let write = |topic: &str, partition: i32, records: Vec<Record>| {
        let request = produce_request(-1, topic, &[(partition, Some(Batch::of(records).encode()))]);
        until("the write", || node.conn().call(9, &request).responses[0].partition_responses[0].error_code == 0);
    };
    let key = |(partition, offset): (i32, i32)| format!("{partition}.{offset}");
    for partition in 0..3 {
        let record = |at| framed(&key((partition, at)), if (partition, at) == (1, 190) { 999 } else { id }, 1);
        write("t", partition, (0..200).map(record).collect());
    }
    cli.ok("topic alter t --set value.schema.validation=true");

    let mut origins = Vec::from_iter((0..200).flat_map(|offset| (0..3).map(move |partition| (partition, offset))));
    origins.swap(0, 30);
    let letter = |(partition, offset): &(i32, i32)| {
        let headers = [("topic", "t".to_owned()), ("partition", partition.to_string()), ("offset", offset.to_string())];
        let headers = headers.map(|(key, value)| (format!("__dlq.errors.{key}"), Some(value.into())));
        Record { value: None, headers: headers.into(), ..Record::of("") }
    };
    for (partition, some) in [(0, &origins[..560]), (2, &origins[560..569]), (3, &origins[569..574])] {
        write("dlq.t", partition, some.iter().map(letter).collect());
    }

    let flags = format!(" --schema-registry {}", other.registry_url());
    assert_eq!(replay(&cli, &flags), (1, "replayed 573, refused 1".to_owned()));
    assert_eq!(replay(&cli, &flags), (0, String::new()));
    for partition in 0..3 {
        let own = origins[..574].iter().filter(|origin| origin.0 == partition && **origin != (1, 190));
        let read = cli.ok(&format!("topic consume t -p {partition} -e -o 200 --committed -f %k|")).out;
        assert_eq!(read, String::from_iter(own.map(|origin| key(*origin) + "|")));
    }
}
