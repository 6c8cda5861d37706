//! `topic replay`.

use serde_json::Value;
use thalweg_tests::calls::{append, create_topic};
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
