//! Choosing records by range, topics by pattern, partitions by key, and offsets from elsewhere.

use serde_json::json;
use thalweg_tests::{Cli, Node, until_value};

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn a_range_includes_its_start_and_excludes_its_end() {
    let Some(node) = Node::own(&["group.initial.rebalance.delay.ms=0"]) else { return };
    let cli = Cli::at(node.addr());
    // Partition 2 stays empty.
    cli.ok("topic create t -p 3 -c retention.ms=-1");
    let records = [0, 1, 2, 3, 4, 5].map(|n| format!(r#"{{"payload":"{n}","ts":10{n},"partition":{}}}"#, n % 2));
    cli.ok_with("topic produce t --json --same-partitions", records.join("\n").as_bytes());
    for (range, expected) in [
        ("--from @101 --to @104", "123"),
        ("--from @105 --to 2999-01-01", "5"),
        ("--from @105 --to now", "5"),
        ("--from @102 --to @102", ""),
        ("--from 2h --to 1h", ""),
        ("--to @100", ""),
        ("-o 1 --to 2", "23"),
        ("--to -1", "0123"),
        ("-G g --to @103", "012"),
        ("-G g -e", "345"),
    ] {
        assert_eq!(sorted(&cli.ok(&format!("topic consume t {range}")).out).concat(), expected, "{range}");
    }
    for range in ["--from 1h --to 2h", "-o 2 --to 1", "--to +1", "--to stored", "-G q --share --to 1"] {
        assert_eq!(cli.run(&format!("topic consume t {range}")).code, 2, "{range}");
    }
}

#[test]
fn a_pattern_chooses_topics_by_their_whole_names() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    for topic in ["a1", "a2", "ba1"] {
        cli.ok(&format!("topic produce {topic} --value {topic}"));
    }
    assert_eq!(cli.run("topic delete --regex a.").code, 2);
    assert_eq!(sorted(&cli.ok("topic consume --regex a. a1 -e").out), ["a1", "a2"]);
    assert_eq!(["a", "("].map(|pattern| cli.run(&format!("topic consume -r {pattern} -e")).code), [3, 2]);
    cli.ok("topic delete --regex a. --yes");
    cli.ok("topic delete --regex a. --if-exists");
    assert_eq!(cli.ok("topic consume --regex .* -e").out, "ba1\n");
}

/// The expected partitions are those of kcat with murmur2_random, consistent_random and fnv1a_random.
#[test]
fn each_partitioner_places_keys_as_librdkafka_does() {
    let Some(node) = Node::own(&["num.partitions=7"]) else { return };
    let cli = Cli::at(node.addr());
    let tombstones = (0..10).map(|n| format!("{n}-user:\n")).collect::<Vec<_>>().concat();
    for (topic, flag, expected) in [
        ("a", "", "1263524402"),
        ("b", " --partitioner murmur2", "1263524402"),
        ("c", " --partitioner crc32", "1432435113"),
        ("d", " -X partitioner=fnv1a_random", "1505145341"),
    ] {
        let ran = cli.ok_with(&format!("topic produce {topic} -K : -Z{flag}"), tombstones.as_bytes());
        assert_eq!(ran.err.matches("--partitioner").count(), usize::from(flag.is_empty()), "{ran:?}");
        let placed = cli.ok(&format!("topic consume {topic} -e -f %k%p\\n")).out;
        assert_eq!(sorted(&placed).iter().filter_map(|line| line.chars().next_back()).collect::<String>(), expected);
    }
}

#[test]
fn a_group_takes_the_offsets_of_a_file_or_of_another_group() {
    let Some(node) = Node::own(&["num.partitions=2"]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t -p 0", b"a\nb\nc\n");
    cli.ok_with("topic produce t -p 1", b"a\nb\nc\n");
    let offsets = |group: &str| {
        let moves = cli.json(&format!("group seek {group} -t t --to 0 --dry-run"));
        [0, 1].map(|partition| moves[partition]["from"].as_i64())
    };
    assert!(cli.ok_with("group seek a --to-file -", b"t 0 2\r\n\nt,1,9\n").err.contains("offset 9 is beyond"));
    for wrong in ["", "t 0 1\nt 1", "t 0 1\nt 0 0", "t 0 -1", "t 0 1\nt 2 0"] {
        assert_ne!(cli.run_with("group seek a --to-file -", wrong.as_bytes()).code, 0, "{wrong}");
    }
    cli.ok("group seek b --to-group a -t t:0");
    assert_eq!([offsets("a"), offsets("b")], [[Some(2), Some(3)], [Some(2), None]]);

    let saved = cli.ok("group describe a b --format wide").out;
    let partial = cli.run("group describe a missing b --format wide");
    assert_eq!((partial.code, partial.out.lines().count()), (3, saved.lines().count()), "{partial:?}");
    cli.ok("group seek a --to 0");
    cli.ok_with("group seek a --to-file -", saved.as_bytes());
    assert!(cli.run_with("group seek c --to-file -", saved.as_bytes()).err.contains("has no group 'c'"));
    cli.ok_with("group seek c --to-file -", cli.ok("group describe b").out.as_bytes());
    assert_eq!([offsets("a"), offsets("c")], [[Some(2), Some(3)], [Some(2), None]]);

    let lags =
        || json!(Vec::from_iter(cli.json("group list").as_array().unwrap().iter().map(|one| one["lag"].clone())));
    until_value("the list has the lags", lags, |lags| *lags == json!([1, 1, 1]));
    let listed = cli.ok("group list c").out;
    assert_eq!(Vec::from_iter(listed.lines().filter_map(|row| row.split_whitespace().nth(2))), ["LAG", "1"]);
}
